//! Parses the bodies of SQL functions, and checks that they return the declared type.

use std::sync::Arc;

use quire_binder::{Binder, FunctionArguments, Options, Type};
use quire_error::sqlstate;
use quire_settings::postgres_version::PostgresVersion;
use quire_syntax::parse;
use quire_syntax::parse::{ParsedStatement, TextSource};
use quire_types::{Catalog, FunctionBody, FunctionDef, FunctionKind, FunctionType};
use sqlparser::ast;

use crate::SqlError;
use crate::lower::environment::SessionEnvironment;
use crate::names::functions::{is_polymorphic, shown_type};
use crate::planner::statement_context::StatementContext;

/// Parses a function's body into statements. A BEGIN ATOMIC body is always parsed as a definition, since Quire wrote it.
pub(crate) fn statements_of(function: &FunctionDef, catalog: &Catalog, from: TextSource) -> Result<Vec<ParsedStatement>, SqlError> {
    let (sql, from) = match &function.body {
        FunctionBody::Text(sql) => (sql, from),
        FunctionBody::Parsed { sql, .. } => (sql, TextSource::Definition),
    };
    parse::split_body(&Arc::<str>::from(sql.as_str()).into(), catalog, from).map_err(SqlError::without_place)
}

impl StatementContext {
    /// Checks the body of a new SQL function by binding it. Fails with 42P13 if the body does not return the declared type.
    pub(crate) fn check_body(&self, function: &FunctionDef) -> Result<(), SqlError> {
        use ast::Statement::{Delete, Insert, Merge, Query, Update};
        if function.language != "sql" || function.types().any(is_polymorphic) || matches!(function.kind, FunctionKind::Aggregate(_)) {
            return Ok(());
        }
        let (env, mut returned, mut has_utility) = (SessionEnvironment::new(&self.cell), None, false);
        for parsed in statements_of(function, &self.cell.catalog(), TextSource::User)? {
            let Some(statement @ (Query(_) | Insert(_) | Update(_) | Delete(_) | Merge(_))) = parsed.command.sql() else {
                (returned, has_utility) = (None, true);
                continue;
            };
            returned = match FunctionArguments(function).bind(&env, statement, false) {
                // Unlike in PostgreSQL, a statement may use the table that an earlier one creates.
                Err(error) if has_utility && error.code == sqlstate::UNDEFINED_TABLE => return Ok(()),
                bound => {
                    bound.map_err(SqlError::without_place)?.0.columns().map(|all| all.iter().map(|column| column.ty).collect::<Vec<_>>())
                }
            };
        }
        let detail = match returned {
            _ if function.returns == FunctionType::VOID => None,
            None => Some(self.no_final_rows().to_string()),
            Some(returned) => mismatch(&Binder::new(&env, Options::default(), vec![]), function, &returned),
        };
        detail.map_or(Ok(()), |detail| Err(self.return_type_mismatch(function, &detail)))
    }

    /// Builds the error (42P13) for a function whose body does not return the declared type.
    pub(crate) fn return_type_mismatch(&self, function: &FunctionDef, detail: &str) -> SqlError {
        let returns = shown_type(&self.cell.catalog(), &self.search_path(), function.returns);
        SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, format!("return type mismatch in function declared to return {returns}"))
            .with_detail(detail)
    }

    /// Returns the error detail for a function body whose last statement returns no rows.
    pub(crate) fn no_final_rows(&self) -> &'static str {
        match self.in_force().planning.postgres_version {
            PostgresVersion::V15 => "Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING.",
            PostgresVersion::V18 => "Function's final statement must be SELECT or INSERT/UPDATE/DELETE/MERGE RETURNING.",
        }
    }
}

/// Returns the error detail if columns of the types `returned` do not fit the function's return type.
fn mismatch(binder: &Binder<'_>, function: &FunctionDef, returned: &[Type]) -> Option<String> {
    let (ty, fits) = (Type::of_function(function.returns), |from, to| binder.can_assign(from, to));
    let wanted: Vec<Type> = match (binder.fields(ty), returned) {
        (_, [only]) if fits(*only, ty) => return None,
        _ if ty == Type::RECORD => function.results().map(|result| Type::of_function(result.ty)).collect(),
        (Some(fields), _) => fields.into_iter().map(|(_, ty)| ty).collect(),
        (None, [only]) => return Some(format!("Actual return type is {}.", binder.shown(*only))),
        (None, _) => return Some("Final statement must return exactly one column.".into()),
    };
    if let Some(at) = returned.iter().zip(&wanted).position(|(from, to)| !fits(*from, *to)) {
        let (actual, wanted) = (binder.shown(returned[at]), binder.shown(wanted[at]));
        return Some(format!("Final statement returns {actual} instead of {wanted} at column {}.", at + 1));
    }
    let count = if returned.len() > wanted.len() { "many" } else { "few" };
    (returned.len() != wanted.len() && !wanted.is_empty()).then(|| format!("Final statement returns too {count} columns."))
}
