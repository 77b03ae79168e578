//! Errors on their way from a task to the coordinator. The library keeps only an error's text, so the error is encoded in it as JSON.

use datafusion::common::DataFusionError;
use quire_error::{SqlError, sqlstate};
use quire_values::intern_sqlstate;
use serde::{Deserialize, Serialize};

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
            DataFusionError::External(status) if status.is::<tonic::Status>() => Failure::Lost { node, reason: status.to_string() },
            root => Failure::Refused { node, reason: root.to_string() },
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
                    .with_detail(reason)
                    .with_hint("The result is incomplete. Run the query again.")
            }
        }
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
