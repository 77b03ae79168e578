//! Errors on their way from a task to the coordinator. The library keeps only an error's text, so the error is encoded in it as JSON.

use std::error::Error;

use datafusion::common::DataFusionError;
use quire_error::{SqlError, sqlstate};
use quire_values::intern_sqlstate;
use serde::{Deserialize, Serialize};
use tonic::Status;

const MARK: &str = "quire:";

/// The reason why a task of a distributed query failed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Failure {
    /// An SQL error that the query would also have raised on a single node.
    Sql { code: String, message: String, detail: Option<String>, hint: Option<String>, context: Option<String> },
    /// A node did not answer, or does not accept tasks.
    Lost { node: u64, reason: String },
    /// A node rejected its task, for example because it could not decode it.
    Refused { node: u64, reason: String },
}

impl Failure {
    /// Decodes the task failure that an error carries, if any.
    pub(crate) fn of(error: &DataFusionError) -> Option<Failure> {
        let DataFusionError::Execution(text) = error.find_root() else { return None };
        serde_json::from_str(text.strip_prefix(MARK)?).ok()
    }

    /// Classifies the error of a call to a node as a task failure.
    pub(crate) fn of_call(node: u64, error: &DataFusionError) -> Failure {
        Failure::of(error).unwrap_or_else(|| match error.find_root() {
            DataFusionError::ResourcesExhausted(reason) => {
                SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory").with_detail(reason.clone()).into()
            }
            DataFusionError::External(status) if status.is::<Status>() => Failure::Lost { node, reason: first_cause(status.as_ref()) },
            root => {
                let reason = root.to_string();
                spill_limit_in(&reason).map_or(Failure::Refused { node, reason }, Failure::from)
            }
        })
    }

    /// Converts a task failure to the SQL error for the client. `name` returns a node's name from its id.
    pub(crate) fn into_sql(self, name: impl Fn(u64) -> String) -> SqlError {
        match self {
            Failure::Sql { code, message, detail, hint, context } => {
                let mut error = SqlError::new(intern_sqlstate(&code), message);
                (error.detail, error.hint, error.context) = (detail, hint, context);
                error
            }
            Failure::Refused { node, reason } => {
                SqlError::internal(format!("compute node \"{}\" has refused a task of the query: {reason}", name(node)))
            }
            Failure::Lost { node, reason } => {
                SqlError::new(sqlstate::SERIALIZATION_FAILURE, format!("compute node \"{}\" was lost during the query", name(node)))
                    .with_detail(format!("The call to the node failed: {reason}."))
                    .with_hint("The result is incomplete. Run the query again.")
            }
        }
    }
}

/// Finds an exceeded limit of spill files in an error's text. The library puts a shuffle above the task's own operators, so its errors
/// arrive without the encoding.
fn spill_limit_in(text: &str) -> Option<SqlError> {
    let code = sqlstate::CONFIGURATION_LIMIT_EXCEEDED;
    text.split_once(&format!("{code}: ")).map(|(_, message)| SqlError::new(code, message.to_string()))
}

/// Returns the message of the innermost cause of an error. A gRPC status would print its causes in Rust's debug notation.
fn first_cause(mut error: &(dyn Error + 'static)) -> String {
    while let Some(cause) = error.source() {
        error = cause;
    }
    match error.downcast_ref::<Status>() {
        Some(status) if status.message().is_empty() => status.code().to_string(),
        Some(status) => status.message().to_string(),
        None => error.to_string(),
    }
}

impl From<SqlError> for Failure {
    fn from(error: SqlError) -> Failure {
        let error = error.into_fields();
        Failure::Sql {
            code: error.code.to_string(),
            message: error.message,
            detail: error.detail,
            hint: error.hint,
            context: error.context,
        }
    }
}

impl From<Failure> for DataFusionError {
    fn from(failure: Failure) -> DataFusionError {
        DataFusionError::Execution(format!("{MARK}{}", serde_json::to_string(&failure).expect("a failure is plain data")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shuffle_beyond_the_limit_of_spill_files_is_no_refusal() {
        let exceeded = SqlError::new(sqlstate::CONFIGURATION_LIMIT_EXCEEDED, "temporary file size exceeds temp_file_limit (2048kB)");
        let received = DataFusionError::IoError(std::io::Error::other(exceeded.to_string()));
        assert_eq!(Failure::of_call(1, &received).into_sql(|_| String::new()), exceeded);
    }

    #[test]
    fn the_detail_of_a_lost_node_is_a_sentence() {
        let broken = Status::from_error(Box::new(std::io::Error::other("broken pipe")));
        for (status, reason) in [(broken, "broken pipe"), (Status::unavailable("the node is draining"), "the node is draining")] {
            let error = Failure::of_call(1, &DataFusionError::External(Box::new(status))).into_sql(|_| String::new());
            assert_eq!(error.detail, Some(format!("The call to the node failed: {reason}.")));
        }
    }
}
