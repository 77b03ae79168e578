//! The SQL inside a PL/pgSQL function, parsed once, with the function's variables as parameters.

use std::sync::Arc;

use quire_binder::{Type, VariableConflict};
use quire_error::sqlstate;
use quire_plpgsql::{Conflict, Error, Mention, Sql};
use quire_syntax::parse;
use quire_syntax::parse::{ParsedStatement, TextSource};
use quire_syntax::precedence::with_boolean_result;
use quire_syntax::source_text::SourceText;
use quire_syntax::statements::Command;
use quire_types::Catalog;
use sqlparser::ast::{Declare, DeclareSeparator, DeclareType, Ident, Statement};

use crate::SqlError;
use crate::planner::parameters::{Parameters, StatementOrigin};
use crate::planner::statement_context::StatementContext;
use crate::session::procedural::errors::{inner, inner_in};
use crate::session::procedural::types::collation_of;
use crate::session::procedural::variants::Variants;
use crate::session::transactions::transaction_block::is_transaction_control;

/// The prefix that turns a PL/pgSQL expression into a query.
const SELECT: &str = "SELECT ";

/// A parsed SQL statement or expression of a PL/pgSQL function.
pub(crate) struct Text {
    pub(crate) parsed: Arc<ParsedStatement>,
    /// The SQL text as written in the function.
    shown: Arc<str>,
    /// The number of characters that were prepended to the function's SQL text before parsing.
    prefix_length: usize,
    pub(super) variants: Variants,
}

impl Text {
    /// Parses a SQL statement or expression of a PL/pgSQL function. Fails with 42601 unless the text is exactly one statement.
    pub(crate) fn read(sql: &str, kind: Sql, catalog: &Catalog, from: TextSource) -> Result<Text, Error> {
        let mut all = Text::read_all(sql, kind, catalog, from)?;
        match (all.pop(), all.is_empty()) {
            (Some(text), true) => Ok(text),
            (None, _) => Err(Error::syntax("missing SQL statement")),
            (Some(_), false) => Err(Error::syntax("cannot insert multiple commands into a prepared statement")),
        }
    }

    /// Parses the text of an EXECUTE, which may have any number of statements.
    pub(super) fn read_dynamic(sql: &str, catalog: &Catalog) -> Result<Arc<[Arc<Text>]>, Error> {
        Text::read_all(sql, Sql::Statement, catalog, TextSource::User)?.into_iter().map(|text| text.allowed().map(Arc::new)).collect()
    }

    fn read_all(sql: &str, kind: Sql, catalog: &Catalog, from: TextSource) -> Result<Vec<Text>, Error> {
        let prefix_length = if kind == Sql::Statement { 0 } else { SELECT.len() };
        let text = format!("{}{sql}", &SELECT[..prefix_length]);
        let source = SourceText::from(Arc::<str>::from(text));
        let mut parsed =
            parse::split_body(&source, catalog, from).map_err(|error| inner_in(error.located_in(&source), sql, prefix_length))?;
        if let (Sql::Condition, [ParsedStatement { command: Command::Sql(query), .. }]) = (kind, parsed.as_mut_slice())
            && let Some(with_cast) = with_boolean_result(query)
        {
            **query = with_cast;
        }
        let shown: Arc<str> = sql.into();
        let text_of = |parsed| Text { parsed: Arc::new(parsed), shown: shown.clone(), prefix_length, variants: Variants::default() };
        Ok(parsed.into_iter().map(text_of).collect())
    }

    /// Declares the PL/pgSQL variables that the SQL mentions, so that the binder resolves them as parameters.
    pub(crate) fn with_variables(self, mentions: Vec<Mention>, conflict: Conflict, statement: &StatementContext) -> Result<Text, Error> {
        let conflict = match conflict {
            Conflict::Error => VariableConflict::Error,
            Conflict::Variable => VariableConflict::UseVariable,
            Conflict::Column => VariableConflict::UseColumn,
        };
        // An assignment has checked a variable's domain, so the variable is read by its base type.
        let declared = |mention: &Mention| mention.declared.map(|(oid, modifier)| Type { oid, modifier }).filter(|ty| ty.is_builtin());
        let declared = mentions.iter().map(declared).collect();
        let mut collations = vec![];
        for (place, mention) in mentions.iter().enumerate() {
            collations.extend(collation_of(statement, mention).map_err(inner)?.map(|collation| (place, collation)));
        }
        let sender = StatementOrigin::Procedural(mentions.into_iter().map(|mention| mention.name).collect(), conflict);
        Ok(Text { variants: Variants::new(Parameters { sender, collations, ..Parameters::default() }, declared), ..self })
    }

    /// Fails with 0A000 if the statement is a transaction command, which PL/pgSQL cannot run as SQL.
    pub(super) fn allowed(self) -> Result<Text, Error> {
        let is_refused = |sql: &Statement| {
            is_transaction_control(sql) || matches!(sql, Statement::Savepoint { .. } | Statement::ReleaseSavepoint { .. })
        };
        if self.parsed.command.sql().is_some_and(is_refused) {
            return Err(Error::new(sqlstate::FEATURE_NOT_SUPPORTED, "unsupported transaction command in PL/pgSQL"));
        }
        Ok(self)
    }

    /// Converts an error of this statement to a PL/pgSQL error with its position in the function's SQL text.
    pub(crate) fn error(&self, error: SqlError) -> Error {
        inner_in(error.located_in(&self.parsed.source), &self.shown, self.prefix_length)
    }

    /// Returns the SELECT that wraps a PL/pgSQL expression; `None` if the text is a statement.
    #[inline]
    pub(super) fn expression(&self) -> Option<&Statement> {
        self.parsed.command.sql().filter(|_| self.prefix_length > 0)
    }

    /// Builds a DECLARE CURSOR statement for this query.
    pub(crate) fn declared_as(&self, name: &str, scroll: Option<bool>) -> Result<Arc<ParsedStatement>, Error> {
        let Some(Statement::Query(query)) = self.parsed.command.sql() else {
            return Err(Error::new(sqlstate::INVALID_CURSOR_DEFINITION, "cannot open non-SELECT query as cursor"));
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
        Ok(Arc::new(ParsedStatement {
            command: Command::Sql(Box::new(Statement::Declare { stmts: vec![declare], separator: DeclareSeparator::Semicolon })),
            source: self.parsed.source.clone(),
        }))
    }
}
