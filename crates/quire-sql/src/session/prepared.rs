//! A statement that may run many times, what a client is told of it, and one of its runs.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use quire_binder::Type;
use quire_node::statement_shape::Shape;
use quire_syntax::outline::StatementKind;
use quire_syntax::parse::Parsed;
use quire_syntax::source_text::SourceText;
use quire_syntax::statements::{Command, PgStatement};
use sqlparser::ast::Statement;

use crate::base::result::OutputColumn;
use crate::base::row_value::RowValue;
use crate::base::wire_type::WireType;
use crate::ddl::locks::lock_waits::is_of_rows;
use crate::planner::binding_context::BindingContext;
use crate::planner::parameters::Parameters;
use crate::planner::statement_context::StatementContext;
use crate::session::executable::Executable;

/// A statement of a client or of a function. A query or a change is prepared when it first runs, and again when its context has changed.
pub(crate) struct KeptStatement {
    pub(crate) parsed: Arc<Parsed>,
    /// Their values, if any, are only samples that give the fields of anonymous rows.
    pub(crate) parameters: Parameters,
    /// It is a query or a change.
    pub(super) is_of_rows: bool,
    /// It is no reason to keep compute nodes running.
    pub(super) is_lightweight: bool,
    /// It stands for texts that have constants in the places of its parameters, but only in the context of its first executable.
    pub(super) is_template: bool,
    pub(super) shape: OnceLock<Option<Shape>>,
    executable: Mutex<Option<Arc<Executable>>>,
}

impl KeptStatement {
    pub(crate) fn new(parsed: Arc<Parsed>, parameters: Parameters) -> KeptStatement {
        KeptStatement {
            is_of_rows: parsed.command.sql().is_some_and(is_of_rows),
            is_lightweight: parsed.kind() == StatementKind::Lightweight,
            is_template: false,
            parsed,
            parameters,
            shape: OnceLock::new(),
            executable: Mutex::default(),
        }
    }

    /// A statement without parameters.
    pub(crate) fn of(parsed: Parsed) -> KeptStatement {
        KeptStatement::new(Arc::new(parsed), Parameters::default())
    }

    /// The executable, if there is one that holds in the current scope.
    #[inline]
    pub(super) fn executable(&self, cx: &StatementContext) -> Option<Arc<Executable>> {
        self.executable.lock().as_ref().filter(|executable| executable.holds(cx)).cloned()
    }

    pub(super) fn keep(&self, executable: Executable) -> Arc<Executable> {
        self.executable.lock().insert(Arc::new(executable)).clone()
    }
}

/// A parsed and analysed statement.
pub struct Prepared {
    pub(crate) statement: Arc<KeptStatement>,
    /// Types of `$1`, `$2`, ….
    pub parameters: Vec<WireType>,
    /// Columns of the result; `None` when it has no rows.
    pub columns: Option<Arc<Vec<OutputColumn>>>,
    /// Set if another analysis of the same text may be spared.
    pub(super) analysed: Option<Analysed>,
}

/// All that the analysis of a text depends on.
#[derive(PartialEq)]
pub(crate) struct Analysed {
    pub(super) context: BindingContext,
    pub(super) given: Vec<Type>,
    pub(super) is_named: bool,
}

impl Prepared {
    /// The statement's text, shortened, for logs.
    pub fn summary(&self) -> String {
        self.statement.parsed.summary()
    }
}

/// A session's prepared statements by name; the unnamed one is named "". None for an empty query string.
pub(crate) type Statements = HashMap<String, Option<Arc<Prepared>>, foldhash::fast::RandomState>;

/// A run that a client has asked for.
pub struct Request {
    pub(super) statement: Arc<KeptStatement>,
    pub(super) values: Vec<RowValue>,
    /// The text as the client sent it.
    pub(super) source: SourceText,
    /// The statement as it was prepared before its snapshot.
    pub(super) expected: Option<Arc<Executable>>,
}

impl Request {
    /// A run with a value for each parameter.
    pub fn new(prepared: &Prepared, values: Vec<RowValue>) -> Request {
        Request::of(prepared.statement.clone(), values)
    }

    pub(super) fn of(statement: Arc<KeptStatement>, values: Vec<RowValue>) -> Request {
        Request { source: statement.parsed.source.clone(), statement, values, expected: None }
    }

    /// The statement's text, shortened, for logs.
    pub fn summary(&self) -> String {
        quire_syntax::parse::summary(&self.source)
    }
}

/// One run of a statement.
#[derive(Clone, Copy)]
pub(crate) struct Job<'a> {
    pub(crate) statement: &'a KeptStatement,
    pub(crate) values: &'a [RowValue],
    /// A query gives, and locks, no more rows than these.
    pub(crate) rows_max: Option<usize>,
}

impl<'a> Job<'a> {
    #[inline]
    pub(crate) fn new(statement: &'a KeptStatement, values: &'a [RowValue]) -> Job<'a> {
        Job { statement, values, rows_max: None }
    }

    /// The statement, if sqlparser knows its kind.
    pub(crate) fn sql(self) -> Option<&'a Statement> {
        self.statement.parsed.command.sql()
    }

    /// The statement, if sqlparser does not know its kind.
    pub(crate) fn pg(self) -> Option<&'a PgStatement> {
        if let Command::Pg(statement) = &self.statement.parsed.command { Some(statement) } else { None }
    }
}
