//! SQL of a function: read once, with its variables as parameters.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{Declare, DeclareType, Ident, Statement};
use parking_lot::Mutex;
use quire_binder::{Type, VariableConflict};
use quire_plpgsql::{Arguments, Conflict, Error, Mention, Query, Sql, Value};

use crate::SqlError;
use crate::planner::parameters::{Parameters, Sender};
use crate::planner::statement_context::StatementContext;
use crate::session::prepared::Repeated;
use crate::session::procedural::compiled::Compiled;
use crate::session::procedural::errors::{inner, inner_in, outer};
use crate::session::procedural::values::to_array;
use crate::session::transaction_block::is_transaction_control;
use crate::syntax::parse::{self, Parsed, TextSource};
use crate::syntax::pg_statement::Command;
use crate::syntax::source_text::SourceText;

/// What stands before an expression, to make a query of it.
const SELECT: &str = "SELECT ";

/// A statement of a function.
pub(crate) struct Text {
    pub(crate) parsed: Arc<Parsed>,
    /// The text as the function has it.
    shown: Arc<str>,
    /// Characters that were put before that text.
    put_before: usize,
    sender: Sender,
    /// The types of those variables whose values do not tell them, such as `refcursor`.
    declared: Vec<Option<Type>>,
    /// The expression as it was last compiled.
    compiled: Mutex<Option<Arc<Compiled>>>,
    pub(crate) repeated: Repeated,
}

impl Text {
    /// 42601 unless it is one statement.
    pub(crate) fn read(sql: &str, kind: Sql, from: TextSource) -> Result<Text, Error> {
        let put_before = if kind == Sql::Expression { SELECT.len() } else { 0 };
        let text = if kind == Sql::Expression { format!("{SELECT}{sql}") } else { sql.to_string() };
        let source = SourceText::from(Arc::<str>::from(text));
        let mut parsed = parse::split_from(&source, from).map_err(|error| inner_in(error.located_in(&source), sql, put_before))?;
        match (parsed.pop(), parsed.is_empty()) {
            (Some(parsed), true) => Ok(Text {
                parsed: Arc::new(parsed),
                shown: sql.into(),
                put_before,
                sender: Sender::Client,
                declared: vec![],
                compiled: Mutex::default(),
                repeated: Repeated::default(),
            }),
            (None, _) => Err(Error::syntax("missing SQL statement")),
            (Some(_), false) => Err(Error::syntax("cannot insert multiple commands into a prepared statement")),
        }
    }

    /// Lets the binder find these variables.
    pub(crate) fn with_variables(self, mentions: Vec<Mention>, conflict: Conflict) -> Text {
        let conflict = match conflict {
            Conflict::Error => VariableConflict::Error,
            Conflict::Variable => VariableConflict::UseVariable,
            Conflict::Column => VariableConflict::UseColumn,
        };
        // An assignment has checked a variable's domain, so the variable is read by its base type.
        let declared = |mention: &Mention| mention.declared.map(|(oid, modifier)| Type { oid, modifier }).filter(|ty| ty.is_builtin());
        let declared = mentions.iter().map(declared).collect();
        Text { sender: Sender::Procedural(mentions.into_iter().map(|mention| mention.name).collect(), conflict), declared, ..self }
    }

    /// A statement with its parameters. 0A000 for what a function cannot run.
    pub(crate) fn of(query: Query<'_>, arguments: Arguments) -> Result<(Arc<Text>, Parameters), Error> {
        let text: Arc<Text> = match query {
            Query::Prepared(prepared) => prepared.plan.clone().downcast().map_err(|_| Error::new("XX000", "SQL was not prepared here"))?,
            Query::Text(sql) => Arc::new(Text::read(sql, Sql::Statement, TextSource::User)?),
        };
        let is_refused = |sql: &Statement| {
            is_transaction_control(sql) || matches!(sql, Statement::Savepoint { .. } | Statement::ReleaseSavepoint { .. })
        };
        if text.parsed.command.sql().is_some_and(is_refused) {
            return Err(Error::new("0A000", "unsupported transaction command in PL/pgSQL"));
        }
        let type_of = |(at, value): (usize, &Value)| text.declared.get(at).copied().flatten().unwrap_or_else(|| Type::of(value.ty));
        let types = arguments.values.iter().enumerate().map(type_of).collect();
        let values = arguments.values.iter().map(to_array).collect::<Result<_, _>>().map_err(inner)?;
        let missing = arguments.missing.into_iter().map(|(at, error)| (at, outer(error))).collect();
        let parameters = Parameters { missing, ..Parameters::new(types, values, text.sender.clone()) };
        Ok((text, parameters))
    }

    /// An error of the statement, with its place in the function's text.
    pub(crate) fn error(&self, error: SqlError) -> Error {
        inner_in(error.located_in(&self.parsed.source), &self.shown, self.put_before)
    }

    /// The value of an expression that needs no query.
    pub(crate) fn computed(&self, statement: &StatementContext, parameters: &Parameters) -> Result<Option<Value>, SqlError> {
        let Some(query) = self.parsed.command.sql().filter(|_| self.put_before > 0 && parameters.missing.is_empty()) else {
            return Ok(None);
        };
        let known = self.compiled.lock().clone().filter(|compiled| compiled.is_for(parameters, statement));
        let compile = || {
            statement
                .compiled(parameters, &mut |binder| binder.statement(query))
                .map(|new| self.compiled.lock().insert(Arc::new(new)).clone())
        };
        // A query gets a new snapshot, and reports the error if that is still there.
        known.or_else(|| compile().ok()).map_or(Ok(None), |compiled| statement.compute(&compiled, parameters))
    }

    /// DECLARE of the query.
    pub(crate) fn declared_as(&self, name: &str, scroll: Option<bool>) -> Result<Arc<Parsed>, Error> {
        let Some(Statement::Query(query)) = self.parsed.command.sql() else {
            return Err(Error::new("42P11", "cannot open non-SELECT query as cursor"));
        };
        let declare = Declare {
            names: vec![Ident::with_quote('"', name)],
            data_type: None,
            assignment: None,
            declare_type: Some(DeclareType::Cursor),
            binary: None,
            sensitive: None,
            scroll,
            hold: None,
            for_query: Some(query.clone()),
        };
        Ok(Arc::new(Parsed {
            command: Command::Sql(Box::new(Statement::Declare { stmts: vec![declare] })),
            source: self.parsed.source.clone(),
        }))
    }
}
