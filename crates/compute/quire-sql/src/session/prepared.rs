//! Statements that may run many times, their descriptions for clients, and requests to execute them.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use quire_binder::Type;
use quire_node::logged_text::LoggedText;
use quire_node::statement_shape::Shape;
use quire_syntax::identifiers::fold;
use quire_syntax::outline::StatementKind;
use quire_syntax::parse::ParsedStatement;
use quire_syntax::source_text::SourceText;
use quire_syntax::statements::{Command, PgStatement};
use sqlparser::ast::{DataType, Statement};

use crate::SqlError;
use crate::base::result::OutputColumn;
use crate::base::row_value::RowValue;
use crate::base::wire_type::WireType;
use crate::ddl::locks::lock_waits::is_of_rows;
use crate::planner::binding_context::BindingContext;
use crate::planner::parameters::Parameters;
use crate::planner::statement_context::StatementContext;
use crate::session::executable::Executable;

/// A reusable statement of a client or function, with its cached executable. A query or DML statement is prepared on its first execution,
/// and again when its binding context changes.
pub(crate) struct ReusableStatement {
    pub(crate) parsed: Arc<ParsedStatement>,
    /// The statement's parameters. Their values, if any, are only samples that show the fields of anonymous records.
    pub(crate) parameters: Parameters,
    /// Whether the statement is a query or DML, as opposed to a utility statement.
    pub(super) is_of_rows: bool,
    /// Whether the statement does not count as activity that keeps compute nodes running.
    pub(super) is_lightweight: bool,
    /// Whether the statement is a template for query strings that have literals in place of its parameters. It is valid as such only under
    /// the role, settings and catalog with which it was first prepared.
    pub(super) is_template: bool,
    pub(super) shape: OnceLock<Option<Shape>>,
    executable: Mutex<Option<Arc<Executable>>>,
}

impl ReusableStatement {
    pub(crate) fn new(parsed: Arc<ParsedStatement>, parameters: Parameters) -> ReusableStatement {
        ReusableStatement {
            is_of_rows: parsed.command.sql().is_some_and(is_of_rows),
            is_lightweight: parsed.kind() == StatementKind::Lightweight,
            is_template: false,
            parsed,
            parameters,
            shape: OnceLock::new(),
            executable: Mutex::default(),
        }
    }

    /// Creates a reusable statement without parameters.
    pub(crate) fn of(parsed: ParsedStatement) -> ReusableStatement {
        ReusableStatement::new(Arc::new(parsed), Parameters::default())
    }

    /// Returns the statement's cached bound and prepared form, if that is still valid for the session.
    #[inline]
    pub(super) fn executable(&self, cx: &StatementContext) -> Option<Arc<Executable>> {
        self.executable.lock().as_ref().filter(|executable| executable.holds(cx)).cloned()
    }

    pub(super) fn keep(&self, executable: Executable) -> Arc<Executable> {
        self.executable.lock().insert(Arc::new(executable)).clone()
    }
}

/// A prepared statement, with its parameter types and result columns.
pub struct Prepared {
    pub(crate) statement: Arc<ReusableStatement>,
    /// The types of the parameters `$1`, `$2`, ….
    pub parameters: Vec<WireType>,
    /// The result columns; `None` if the statement returns no rows.
    pub columns: Option<Arc<Vec<OutputColumn>>>,
    /// The state that the inferred parameter and result types of a prepared statement depend on. Set if those types can be reused for the
    /// same text.
    pub(super) analysed: Option<AnalysisKey>,
}

/// Everything besides its text that the inferred parameter and result types of a statement depend on.
#[derive(PartialEq)]
pub(crate) struct AnalysisKey {
    pub(super) context: BindingContext,
    pub(super) given: Vec<Type>,
    pub(super) is_named: bool,
}

impl Prepared {
    pub fn logged_text(&self) -> LoggedText {
        LoggedText::shared(&self.statement.parsed.source)
    }
}

/// A session's prepared statements by name. The unnamed statement has the name "". The value is `None` for an empty query string.
pub(crate) type Statements = HashMap<String, Option<Arc<Prepared>>, foldhash::fast::RandomState>;

/// A client's request to execute a statement with given parameter values.
pub struct Request {
    pub(super) statement: Arc<ReusableStatement>,
    pub(super) values: Vec<RowValue>,
    /// The statement's text as the client sent it.
    pub(super) source: SourceText,
    /// The statement as it was bound and prepared speculatively, before its snapshot was taken.
    pub(super) expected: Option<Arc<Executable>>,
}

impl Request {
    /// Creates a request to execute a prepared statement, with one value for each parameter.
    pub fn new(prepared: &Prepared, values: Vec<RowValue>) -> Request {
        Request::of(prepared.statement.clone(), values)
    }

    pub(super) fn of(statement: Arc<ReusableStatement>, values: Vec<RowValue>) -> Request {
        Request { source: statement.parsed.source.clone(), statement, values, expected: None }
    }

    pub fn logged_text(&self) -> LoggedText {
        LoggedText::shared(&self.source)
    }
}

/// One execution of a statement, with its parameter values.
#[derive(Clone, Copy)]
pub(crate) struct Job<'a> {
    pub(crate) statement: &'a ReusableStatement,
    pub(crate) values: &'a [RowValue],
    /// The maximum number of rows that a query returns and locks.
    pub(crate) rows_max: Option<usize>,
}

impl<'a> Job<'a> {
    #[inline]
    pub(crate) fn new(statement: &'a ReusableStatement, values: &'a [RowValue]) -> Job<'a> {
        Job { statement, values, rows_max: None }
    }

    /// Returns the statement's syntax tree, if it is of a kind that sqlparser supports.
    pub(crate) fn sql(self) -> Option<&'a Statement> {
        self.statement.parsed.command.sql()
    }

    /// Returns the statement's syntax tree, if it is of a PostgreSQL kind that sqlparser does not support.
    pub(crate) fn pg(self) -> Option<&'a PgStatement> {
        if let Command::Pg(statement) = &self.statement.parsed.command { Some(statement) } else { None }
    }
}

/// Finds the last PREPARE of this name among a text's statements. Returns what it prepares, and the parameter types that it lists.
pub(super) fn prepared_in(statements: Vec<ParsedStatement>, name: &str) -> Result<(ParsedStatement, Vec<DataType>), SqlError> {
    let prepare = statements.into_iter().rev().find_map(|ParsedStatement { command, source }| match command.sql()? {
        Statement::Prepare { name: named, data_types, statement } if fold(named) == name => {
            Some((ParsedStatement { command: Command::Sql(statement.clone()), source }, data_types.clone()))
        }
        _ => None,
    });
    prepare.ok_or_else(|| SqlError::internal(format!("the text of \"{name}\" does not prepare it")))
}
