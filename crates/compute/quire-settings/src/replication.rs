//! The startup parameter `replication`, by which a client asks for a replication connection.

/// Whether the parameters of a startup message ask for a logical replication connection.
pub fn asks_for_replication(parameters: &[(String, String)]) -> bool {
    parameters.iter().any(|(name, value)| name == "replication" && value == "database")
}
