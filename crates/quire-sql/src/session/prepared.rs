//! A prepared statement, and what a transaction can be given to run.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::Statement;
use parking_lot::Mutex;

use crate::base::result::{OutputColumn, ParamValue, WireType};
use crate::dml::prepared_point::Ready;
use crate::names::required_rights::Want;
use crate::syntax::parse::Parsed;
use crate::syntax::pg_statement::PgStatement;

/// A parsed and analysed statement.
pub struct Prepared {
    pub(crate) statement: Parsed,
    /// Types of `$1`, `$2`, ….
    pub parameters: Vec<WireType>,
    /// Columns of the result; `None` when it has no rows.
    pub columns: Option<Arc<Vec<OutputColumn>>>,
    /// Taken apart, when it is of a shape that needs no plan.
    pub(crate) ready: Option<Ready>,
    /// It is ready, and over in no time for as long as it is.
    pub(crate) is_brief: bool,
    /// What it needs rights for.
    pub(crate) wants: Vec<Want>,
}

impl Prepared {
    /// The statement's text, shortened, for logs.
    pub fn summary(&self) -> String {
        self.statement.summary()
    }
}

/// A session's prepared statements by name; the unnamed one is named "". None for an empty query string.
pub(crate) type Statements = HashMap<String, Option<Arc<Prepared>>>;

/// What is to be run in a transaction.
#[derive(Clone)]
pub(crate) enum Job {
    Statement(Box<Statement>),
    /// One that the parser does not know.
    Pg(Arc<PgStatement>),
    /// A prepared statement that is ready.
    Ready {
        prepared: Arc<Prepared>,
        parameters: Vec<ParamValue>,
    },
}

/// What is known of a function's statement, which runs again and again.
#[derive(Default)]
pub(crate) struct Repeated(pub(super) Mutex<Known>);

#[derive(Default)]
pub(super) enum Known {
    #[default]
    Nothing,
    /// It has run.
    Ran,
    /// As it was prepared for parameters of these types; `None` if it takes a plan.
    Prepared { types: Vec<WireType>, ready: Option<Arc<Prepared>> },
}
