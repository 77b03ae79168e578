//! Errors on their way from a task to the coordinator. The library keeps only an error's text, so the text is JSON.

use datafusion::common::DataFusionError;
use quire_error::{SqlError, sqlstate};
use quire_values::intern_sqlstate;
use serde::{Deserialize, Serialize};

const MARK: &str = "quire:";

/// Why a task has failed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Failure {
    /// For a reason that the query would have met on one node, too.
    Sql { code: String, message: String, detail: Option<String>, hint: Option<String>, context: Option<String> },
    /// A node did not answer, or takes no tasks.
    Lost { node: u64, reason: String },
    /// A node could not make sense of its task.
    Refused { node: u64, reason: String },
}

impl Failure {
    /// The failure that an error carries.
    pub(crate) fn of(error: &DataFusionError) -> Option<Failure> {
        let DataFusionError::Execution(text) = error.find_root() else { return None };
        serde_json::from_str(text.strip_prefix(MARK)?).ok()
    }

    /// The error of a call to a node.
    pub(crate) fn of_call(node: u64, error: &DataFusionError) -> Failure {
        Failure::of(error).unwrap_or_else(|| match error.find_root() {
            DataFusionError::ResourcesExhausted(reason) => {
                SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory").with_detail(reason.clone()).into()
            }
            DataFusionError::External(status) if status.is::<tonic::Status>() => Failure::Lost { node, reason: status.to_string() },
            root => Failure::Refused { node, reason: root.to_string() },
        })
    }

    /// As the client is told it. `name` gives a node's.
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
