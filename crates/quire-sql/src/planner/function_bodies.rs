//! The bodies of functions in SQL: their statements, and whether these give what the functions promise.

use std::sync::Arc;

use arrow::array::new_empty_array;
use arrow::datatypes::Field;
use datafusion::sql::sqlparser::ast::{Ident, Insert, ObjectName, Statement, TableObject};
use quire_types::{
    Catalog, ColumnDef, ColumnId, FIELD_SQL_TYPE, FunctionBody, FunctionDef, FunctionKind, FunctionType, SqlType, TypeId, ViewRead,
};

use crate::base::result::{OutputColumn, WireType};
use crate::names::functions::{is_polymorphic, shown_type, value_type};
use crate::names::resolver::{Relation, Resolver};
use crate::names::views_as_now;
use crate::names::{function_parameters, view_references};
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::postgres::oids::schema_name;
use crate::syntax::bound_parameters;
use crate::syntax::modifying_ctes::changes_within;
use crate::syntax::parse::{self, Parsed, TextSource};
use crate::syntax::pg_statement::Command;
use crate::{SqlError, values};

/// Whether a statement changes rows and gives some.
fn gives_changed_rows(statement: &Statement) -> bool {
    match statement {
        Statement::Insert(insert) => insert.returning.is_some(),
        Statement::Update(update) => update.returning.is_some(),
        Statement::Delete(delete) => delete.returning.is_some(),
        Statement::Query(query) => !changes_within(query).is_empty(),
        _ => false,
    }
}

impl StatementContext {
    /// The statements of a function's body, with numbers for its parameters.
    pub(crate) fn statements_of(&self, function: &FunctionDef) -> Result<Vec<Parsed>, SqlError> {
        let (sql, reads) = match &function.body {
            FunctionBody::Text(sql) => (sql, None),
            FunctionBody::Parsed { sql, reads } => (sql, Some(reads)),
        };
        let mut parsed = parse::split_from(&Arc::<str>::from(sql.as_str()).into(), TextSource::Stored)?;
        let (path, catalog) = (self.search_path(), self.cell.catalog());
        let resolver = Resolver { catalog: &catalog, search_path: &path };
        for parsed in &mut parsed {
            let Command::Sql(statement) = &mut parsed.command else { continue };
            if let Some(reads) = reads {
                views_as_now::check_columns(statement, reads, &catalog)?;
                views_as_now::in_statement(statement, reads, &catalog);
            }
            function_parameters::number(statement, function, &resolver);
        }
        Ok(parsed)
    }

    /// The text of a body whose names mean for ever what they mean now, and the relations that it reads.
    pub(crate) fn lasting_body(&self, sql: &str, catalog: &Catalog) -> Result<(String, Vec<ViewRead>), SqlError> {
        let (mut texts, mut reads) = (vec![], vec![]);
        for statement in parse::parse_from(sql, TextSource::User).map_err(SqlError::without_place)? {
            let mut statement = self.resolve_to_keep(statement).map_err(SqlError::without_place)?;
            self.qualify_target(&mut statement, catalog)?;
            for read in view_references::reads(&statement, catalog) {
                if !reads.contains(&read) {
                    reads.push(read);
                }
            }
            texts.push(statement.to_string());
        }
        Ok((texts.join("; "), reads))
    }

    /// What an INSERT adds rows to has its schema, as what others change has already.
    fn qualify_target(&self, statement: &mut Statement, catalog: &Catalog) -> Result<(), SqlError> {
        let Statement::Insert(Insert { table: TableObject::TableName(name), .. }) = statement else { return Ok(()) };
        let path = self.search_path();
        let found = match (Resolver { catalog, search_path: &path }).find_relation(name)? {
            Some(Relation::Table(table)) => Some((table.schema, table.name.clone())),
            Some(Relation::View(view)) => Some((view.schema, view.name.clone())),
            _ => None,
        };
        if let Some((schema, table)) = found {
            *name = ObjectName::from(vec![Ident::with_quote('"', schema_name(catalog, schema)), Ident::with_quote('"', table)]);
        }
        Ok(())
    }

    /// Plans a body in SQL as a call would. 42P13 when its value is of another type than the function's.
    pub(crate) async fn check_body(&mut self, function: &FunctionDef) -> Result<(), SqlError> {
        let polymorphic = function.types().any(is_polymorphic);
        if function.language != "sql" || polymorphic || matches!(function.kind, FunctionKind::Aggregate(_)) {
            return Ok(());
        }
        if let FunctionBody::Text(sql) = &function.body {
            // `statements_of` reads the body as a stored one, and so refuses fewer clauses.
            parse::split(&Arc::<str>::from(sql.as_str()).into()).map_err(SqlError::without_place)?;
        }
        let types: Vec<WireType> = function.given().map(|argument| WireType::of(value_type(argument.ty))).collect();
        let (mut last, mut returns_changed) = (None, false);
        for parsed in self.statements_of(function).map_err(SqlError::without_place)? {
            let Command::Sql(statement) = parsed.command else {
                (last, returns_changed) = (None, false);
                continue;
            };
            returns_changed = gives_changed_rows(&statement);
            last = self.columns_of(*statement, &types).await.map_err(SqlError::without_place)?;
        }
        // What RETURNING gives is looked at when it is there.
        if returns_changed || function.returns == FunctionType::VOID {
            return Ok(());
        }
        let (catalog, path) = (self.cell.catalog(), self.search_path());
        let mismatch = |detail: String| {
            let returns = shown_type(&catalog, &path, function.returns);
            Err(SqlError::new("42P13", format!("return type mismatch in function declared to return {returns}")).with_detail(detail))
        };
        let Some(columns) = last else {
            return mismatch("Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING.".into());
        };
        let ty = value_type(function.returns);
        let results: Vec<SqlType> = function.results().map(|result| value_type(result.ty)).collect();
        let wanted = match (ty, results.as_slice()) {
            (_, [_, _, ..]) => results,
            (SqlType::Composite(TypeId::RECORD), _) => return Ok(()),
            (SqlType::Composite(_), _) if columns.len() != 1 => return Ok(()),
            _ => vec![ty],
        };
        if wanted.len() != columns.len() {
            return match wanted.len() {
                1 => mismatch("Final statement must return exactly one column.".into()),
                more if more < columns.len() => mismatch("Final statement returns too many columns.".into()),
                _ => mismatch("Final statement returns too few columns.".into()),
            };
        }
        for (at, (column, wanted)) in columns.iter().zip(&wanted).enumerate() {
            if !self.is_assignable(column, *wanted) {
                let actual = shown_type(&catalog, &path, FunctionType::Value(column.ty.stored(), None));
                return match columns.len() {
                    1 => mismatch(format!("Actual return type is {actual}.")),
                    _ => {
                        let wanted = shown_type(&catalog, &path, FunctionType::Value(*wanted, None));
                        mismatch(format!("Final statement returns {actual} instead of {wanted} at column {}.", at + 1))
                    }
                };
            }
        }
        Ok(())
    }

    async fn columns_of(&self, statement: Statement, types: &[WireType]) -> Result<Option<Arc<Vec<OutputColumn>>>, SqlError> {
        let given: Vec<Option<WireType>> = types.iter().copied().map(Some).collect();
        let statement = self.resolve(bound_parameters::with_row_types(statement, &given))?;
        Ok(match &statement {
            Statement::Query(query) if changes_within(query).is_empty() => {
                let nulls = bound_parameters::with_nulls(statement.clone(), types);
                Some(query::plan_shown(&self.context, nulls).await?.columns)
            }
            _ => None,
        })
    }

    fn is_assignable(&self, column: &OutputColumn, wanted: SqlType) -> bool {
        let ty = column.ty.stored();
        // Some of what is a text here has a type of its own in PostgreSQL, but none of that is a number.
        let is_number = matches!(wanted, SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Float4 | SqlType::Float8 | SqlType::Bool);
        if ty == SqlType::Text {
            return !is_number && !matches!(wanted, SqlType::Numeric { .. });
        }
        if matches!(ty, SqlType::Composite(_)) {
            return matches!(wanted, SqlType::Text | SqlType::Varchar(_) | SqlType::Citext | SqlType::Composite(_));
        }
        let noted = [(FIELD_SQL_TYPE.to_string(), ty.name())].into();
        let from = Field::new(&column.name, ty.arrow(), true).with_metadata(noted);
        let to = ColumnDef::new(ColumnId(0), &column.name, wanted);
        values::coerce(new_empty_array(&ty.arrow()), &from, &to, "", &self.statement_home()).is_ok()
    }
}
