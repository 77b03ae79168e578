//! Messages for the client that do not fail the statement.

/// A NOTICE or WARNING for the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The notice's severity: `NOTICE`, `WARNING` or `INFO`.
    pub severity: &'static str,
    /// The notice's five-character SQLSTATE.
    pub code: &'static str,
    /// The notice's primary message.
    pub message: String,
    /// The notice's DETAIL: a secondary message with more information.
    pub detail: Option<String>,
    /// The notice's HINT: advice for the user.
    pub hint: Option<String>,
}
