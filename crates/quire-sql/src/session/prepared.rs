//! A prepared statement, and what a transaction can be given to run.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::Statement;
use parking_lot::Mutex;
use quire_binder::{Privilege, Type};

use crate::base::result::{OutputColumn, ParamValue};
use crate::base::wire_type::WireType;
use crate::dml::prepared_point::Ready;
use crate::planner::parameters::{Parameters, Sender};
use crate::syntax::parse::Parsed;
use crate::syntax::pg_statement::{Command, PgStatement};

/// A parsed and analysed statement.
pub struct Prepared {
    pub(crate) statement: Arc<Parsed>,
    pub(crate) sender: Sender,
    /// Types of `$1`, `$2`, ….
    pub parameters: Vec<WireType>,
    /// Columns of the result; `None` when it has no rows.
    pub columns: Option<Arc<Vec<OutputColumn>>>,
    /// Taken apart, when it is of a shape that needs no plan.
    pub(crate) ready: Option<Ready>,
    /// It is ready, and over in no time for as long as it is.
    pub(crate) is_brief: bool,
    /// What the statement needs while it is ready.
    pub(crate) privileges: Vec<Privilege>,
}

impl Prepared {
    /// The statement's text, shortened, for logs.
    pub fn summary(&self) -> String {
        self.statement.summary()
    }

    pub(crate) fn with_values(&self, values: Vec<ParamValue>) -> Parameters {
        Parameters::new(self.parameters.iter().map(|ty| ty.bound).collect(), values, self.sender.clone())
    }

    /// One execution of the statement.
    pub(crate) fn job(self: &Arc<Self>, parameters: Vec<ParamValue>) -> Job {
        match self.ready {
            Some(_) => Job::Ready { prepared: self.clone(), parameters },
            None => Job::Statement(self.statement.clone(), Arc::new(self.with_values(parameters))),
        }
    }
}

/// A session's prepared statements by name; the unnamed one is named "". None for an empty query string.
pub(crate) type Statements = HashMap<String, Option<Arc<Prepared>>>;

/// What is to be run in a transaction.
#[derive(Clone)]
pub(crate) enum Job {
    Statement(Arc<Parsed>, Arc<Parameters>),
    /// A prepared statement that is ready.
    Ready {
        prepared: Arc<Prepared>,
        parameters: Vec<ParamValue>,
    },
}

impl Job {
    /// A statement without parameters.
    pub(crate) fn of(parsed: Parsed) -> Job {
        Job::Statement(Arc::new(parsed), Arc::default())
    }

    pub(crate) fn parsed(&self) -> &Arc<Parsed> {
        match self {
            Job::Statement(parsed, _) => parsed,
            Job::Ready { prepared, .. } => &prepared.statement,
        }
    }

    /// The statement, if sqlparser knows its kind.
    pub(crate) fn sql(&self) -> Option<&Statement> {
        self.parsed().command.sql()
    }

    /// The statement, if sqlparser does not know its kind.
    pub(crate) fn pg(&self) -> Option<&PgStatement> {
        if let Command::Pg(statement) = &self.parsed().command { Some(statement) } else { None }
    }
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
    Prepared { types: Vec<Type>, ready: Option<Arc<Prepared>> },
}
