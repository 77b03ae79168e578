//! Binds the stored expressions of tables, triggers and domains, and compiles them for evaluation without a plan.

use std::sync::Arc;

use datafusion::execution::SessionState;
use datafusion::physical_expr::PhysicalExpr;
use quire_binder::stored::{Definition, Site, expression_text, key_type};
use quire_binder::tree::{Column, Expr, Statement};
use quire_binder::{Binder, Clause, Dependency, Environment, FunctionArguments, Options, Type};
use quire_error::sqlstate::{self, class};
use quire_syntax::parse;
use quire_types::{ColumnDef, ColumnId, FunctionBody, FunctionDef, IndexForm, KeyPart, TableDef, WHOLE_ROW};

use crate::SqlError;
use crate::lower::environment::SessionEnvironment;
use crate::lower::row_expressions;
use crate::transaction::scope::ScopeCell;

type CompiledExpr = Arc<dyn PhysicalExpr>;

/// Bound expressions, with the columns of the row that they are evaluated on.
pub(crate) struct BoundRow {
    pub(crate) columns: Vec<Column>,
    pub(crate) exprs: Vec<Expr>,
}

impl BoundRow {
    pub(crate) fn of(mut definition: Definition<'_>) -> BoundRow {
        definition.expand_hidden_columns();
        BoundRow { columns: definition.relations.into_iter().flat_map(|relation| relation.columns).collect(), exprs: vec![definition.expr] }
    }

    /// Returns the indexes of the columns that the expressions read.
    pub(crate) fn reads(&self) -> Vec<usize> {
        let is_read = |column: &Column| self.exprs.iter().any(|expr| expr.any(&mut |part| part.as_column() == Some(column.id)));
        (0..self.columns.len()).filter(|at| is_read(&self.columns[*at])).collect()
    }

    /// Compiles the expressions for batches of `columns`.
    pub(crate) fn compile(&self, state: &SessionState, cell: &ScopeCell) -> Result<Vec<CompiledExpr>, SqlError> {
        self.exprs.iter().map(|expr| row_expressions::compile(state, cell, expr, &self.columns)).collect()
    }
}

/// Binds a table's stored conditions and key expressions. A key gets the type that is stored with it.
pub(crate) fn bind_over(cell: &ScopeCell, table: &TableDef, texts: &[(&str, Clause)]) -> Result<BoundRow, SqlError> {
    let env = SessionEnvironment::new(cell);
    let mut binder = Binder::new(&env, Options::default(), vec![]);
    let relation = binder.add_table(&Arc::new(table.clone()), None);
    // A partition's rows are tested by the keys of the tables above it.
    let above = env.catalog().ancestors(table);
    let bind = |&(text, clause): &(&str, Clause)| match (
        clause,
        key_type(table, text).or_else(|| above.iter().find_map(|above| key_type(above, text))),
    ) {
        (Clause::Check | Clause::IndexPredicate, _) => binder.stored_condition(text, clause),
        (_, Some(ty)) => binder.stored_key(text, ty),
        (_, None) => binder.stored_expression(text, clause),
    };
    let mut exprs: Vec<Expr> = texts.iter().map(bind).collect::<Result<_, _>>()?;
    if texts.iter().any(|(text, _)| text.contains(WHOLE_ROW)) {
        // A batch has only the columns, so the whole row is built from them.
        let values = relation.replaced_by(relation.columns.iter().map(|column| column.expr()).collect());
        exprs = exprs.iter().map(|expr| expr.with_columns(&values)).collect();
    }
    Ok(BoundRow { columns: relation.columns, exprs })
}

/// Compiles a table's stored condition or key expression for batches of all the table's columns.
pub(crate) fn compile_stored(
    state: &SessionState,
    cell: &ScopeCell,
    table: &TableDef,
    sql: &str,
    clause: Clause,
) -> Result<CompiledExpr, SqlError> {
    Ok(bind_over(cell, table, &[(sql, clause)])?.compile(state, cell)?.remove(0))
}

/// Compiles a generated column for batches of all the table's columns.
pub(crate) fn compile_generated(
    state: &SessionState,
    cell: &ScopeCell,
    table: &TableDef,
    column: &ColumnDef,
    sql: &str,
) -> Result<CompiledExpr, SqlError> {
    let bound = Site::Generated(table, &column.name, Type::of_column(column, &cell.catalog())).read(&SessionEnvironment::new(cell), sql)?;
    Ok(BoundRow::of(bound).compile(state, cell)?.remove(0))
}

/// Binds a column's DEFAULT or the next value of its identity, in the column's type; `None` if it has neither.
pub(crate) fn bind_default(cell: &ScopeCell, column: &ColumnDef) -> Result<Option<Expr>, SqlError> {
    Binder::new(&SessionEnvironment::new(cell), Options::default(), vec![]).column_default(column)
}

/// Compiles a column's default (see [`bind_default`]) for batches without columns.
pub(crate) fn compile_default(state: &SessionState, cell: &ScopeCell, column: &ColumnDef) -> Result<Option<CompiledExpr>, SqlError> {
    bind_default(cell, column)?.map(|default| row_expressions::compile(state, cell, &default, &[])).transpose()
}

/// Binds a trigger's WHEN condition, over the columns of OLD followed by those of NEW.
pub(crate) fn trigger_condition(cell: &ScopeCell, table: &TableDef, sql: &str) -> Result<BoundRow, SqlError> {
    Site::Trigger(table).read(&SessionEnvironment::new(cell), sql).map(BoundRow::of)
}

/// Binds a domain's CHECK condition, over one column of the base type.
pub(crate) fn domain_check(cell: &ScopeCell, base: Type, sql: &str) -> Result<BoundRow, SqlError> {
    Site::Domain(base).read(&SessionEnvironment::new(cell), sql).map(BoundRow::of)
}

/// Returns the columns that a table's stored expression references, in the order of their first use.
pub(crate) fn columns_read(cell: &ScopeCell, table: &TableDef, sql: &str) -> Result<Vec<ColumnId>, SqlError> {
    Ok(Site::Table(table, Clause::IndexExpression).read(&SessionEnvironment::new(cell), sql)?.columns())
}

/// Binds the SQL-standard body of a function. Returns its statements and their dependencies, or nothing for a quoted body.
pub(crate) fn bound_body(env: &dyn Environment, function: &FunctionDef) -> Result<(Vec<Statement>, Vec<Dependency>), SqlError> {
    let (mut statements, mut dependencies) = (vec![], vec![]);
    if let FunctionBody::Parsed { sql, .. } = &function.body {
        for statement in parse::parse_from(sql, parse::TextSource::Definition)? {
            let (bound, findings) = FunctionArguments(function).bind(env, &statement, false)?;
            statements.push(bound);
            dependencies.extend(findings.dependencies);
        }
    }
    Ok((statements, dependencies))
}

/// Turns the error of a stored definition that no longer binds, because an object that it names is gone, into `None`. Such a definition
/// depends on nothing.
pub(crate) fn if_still_valid<T>(bound: Result<T, SqlError>) -> Result<Option<T>, SqlError> {
    let invalid =
        [class::SYNTAX_ERROR_OR_ACCESS_RULE_VIOLATION, class::DATA_EXCEPTION, class::INVALID_SCHEMA_NAME, class::FEATURE_NOT_SUPPORTED];
    match bound {
        Err(error) if sqlstate::is_in(error.code, &invalid) => Ok(None),
        other => other.map(Some),
    }
}

/// Returns the names that PostgreSQL gives the columns of an index: the keys, then the INCLUDE columns.
pub(crate) fn index_column_names(cell: &ScopeCell, table: &TableDef, form: &IndexForm) -> Vec<String> {
    let column = |id: &ColumnId| table.column(*id).map(|column| column.name.clone());
    let keys = form.keys.iter().map(|key| match &key.part {
        KeyPart::Column(id) => column(id),
        KeyPart::Expression { sql, .. } => {
            let env = SessionEnvironment::new(cell);
            let name = Binder::new(&env, Options::default(), vec![]).column_name(&expression_text(&env, sql).ok()?);
            Some(name).filter(|name| name != "?column?")
        }
    });
    let mut names: Vec<String> = vec![];
    for name in keys.chain(form.included.iter().map(column)).map(|name| name.unwrap_or_else(|| "expr".into())) {
        let free = std::iter::once(name.clone()).chain((1..).map(|number| format!("{name}{number}"))).find(|name| !names.contains(name));
        names.extend(free);
    }
    names
}

/// Returns the collation of an index key that has no COLLATE clause; `None` for the database's default.
pub(crate) fn collation_of(cell: &ScopeCell, table: &TableDef, part: &KeyPart) -> Result<Option<quire_types::Collation>, SqlError> {
    match part {
        KeyPart::Column(id) => Ok(table.column(*id).and_then(|column| column.collation.clone())),
        KeyPart::Expression { sql, .. } => {
            Ok(Site::Table(table, Clause::IndexExpression).read(&SessionEnvironment::new(cell), sql)?.collation)
        }
    }
}
