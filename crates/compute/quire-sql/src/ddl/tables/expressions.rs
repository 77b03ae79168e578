//! The expressions in a table's definition: validates new ones, builds their stored texts, and updates those texts when a column changes.

use std::sync::Arc;

use quire_binder::stored::{Definition, Site};
use quire_binder::tree::walk::NodeMut;
use quire_binder::tree::{Constant, Expr, ExprKind, Function, HiddenColumn, Volatility};
use quire_binder::{Clause, Environment, Type};
use quire_error::sqlstate;
use quire_syntax::expressions::parse_sql_expression;
use quire_table::indexes::run_form::is_error_of_row;
use quire_types::{Catalog, CatalogChange, ColumnDef, ColumnId, ConstraintDef, ConstraintKind, Generated, KeyPart, TableDef};
use sqlparser::ast;

use crate::SqlError;
use crate::ddl::tables::column_types::ColumnType;
use crate::ddl::types::type_checks::check_part_type;
use crate::lower::definitions::{collation_of, columns_read, compile_default, compile_generated, compile_stored};
use crate::lower::environment::SessionEnvironment;
use crate::planner::statement_context::StatementContext;
use crate::transaction::scope::ScopeCell;
use crate::transaction::state::Transaction;

/// Binds a default and returns its stored text. Returns `None` for NULL, unless the NULL overrides a domain's default.
pub(crate) fn default_text(cell: &ScopeCell, name: &str, ty: Type, written: &ast::Expr) -> Result<Option<String>, SqlError> {
    let env = SessionEnvironment::new(cell);
    let bound = Site::Default(name, ty).bind(&env, written)?;
    let is_null = bound.expr.without_implicit_casts().as_constant() == Some(&Constant::Null);
    (!is_null || ty.is_domain(env.catalog())).then(|| bound.stored(&env)).transpose()
}

/// Binds and validates the expression of a generated column, and returns its stored text.
pub(super) fn generated_text(cell: &ScopeCell, table: &TableDef, column: &ColumnDef, written: &ast::Expr) -> Result<String, SqlError> {
    let env = SessionEnvironment::new(cell);
    let ty = Type::of_column(column, &env.catalog);
    if column.is_virtual && (column.domain.is_some() || !ty.is_builtin()) {
        let what = if column.domain.or(env.catalog.types.domain_of_bounds(column.ty)).is_some() { "domain" } else { "user-defined" };
        let message = format!("virtual generated column \"{}\" cannot have a {what} type", column.name);
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    let bound = Site::Generated(table, &column.name, ty).bind(&env, written)?;
    check_hidden_columns(&bound, Clause::Generated)?;
    if let Some(other) = generated_column_in(&bound, table) {
        return Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            format!("cannot use generated column \"{other}\" in column generation expression"),
        )
        .with_detail("A generated column cannot reference another generated column."));
    }
    if bound.expr.is_volatile() || builtin_volatility(bound.expr.without_implicit_casts(), &env) != Volatility::Immutable {
        return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, "generation expression is not immutable"));
    }
    if column.is_virtual {
        check_builtin_only(&bound.expr)?;
    }
    bound.stored(&env)
}

/// Fails with 0A000 if the expression of a virtual column uses a user-defined function or type.
fn check_builtin_only(expr: &Expr) -> Result<(), SqlError> {
    let calls_user = expr.any(&mut |part| matches!(&part.kind, ExprKind::Call(call) if matches!(call.function, Function::User(_))));
    if !calls_user && !expr.any(&mut |part| !part.ty.is_builtin()) {
        return Ok(());
    }
    let what = if calls_user { "function" } else { "type" };
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("generation expression uses user-defined {what}"))
        .with_detail(format!("Virtual generated columns that make use of user-defined {what}s are not yet supported.")))
}

/// Binds and validates a CHECK or an index predicate, and returns its stored text.
pub(crate) fn condition_text(cell: &ScopeCell, table: &TableDef, clause: Clause, written: &ast::Expr) -> Result<String, SqlError> {
    let env = SessionEnvironment::new(cell);
    checked(&env, table, clause, written)?.stored(&env)
}

/// Binds and validates one key of an index or of a partition key, as a column or an expression.
pub(crate) fn key_part(cell: &ScopeCell, table: &TableDef, clause: Clause, written: &ast::Expr) -> Result<KeyPart, SqlError> {
    let env = SessionEnvironment::new(cell);
    let bound = checked(&env, table, clause, written)?;
    match bound.columns().as_slice() {
        [column] if bound.expr.as_column().is_some() => return Ok(KeyPart::Column(*column)),
        [] if clause == Clause::PartitionKey => {
            return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, "cannot use constant expression as partition key"));
        }
        _ => {}
    }
    let ty = ColumnType::of(bound.expr.ty, env.catalog(), cell)?.ty;
    check_part_type("row", ty)?;
    Ok(KeyPart::Expression { sql: bound.stored(&env)?, ty })
}

fn checked<'a>(env: &dyn Environment, table: &'a TableDef, clause: Clause, written: &ast::Expr) -> Result<Definition<'a>, SqlError> {
    let bound = Site::Table(table, clause).bind(env, written)?;
    if clause == Clause::PartitionKey {
        check_no_virtual_key(&bound, table)?;
    }
    check_hidden_columns(&bound, clause)?;
    let place = match clause {
        Clause::IndexExpression => "index expression",
        Clause::IndexPredicate => "index predicate",
        Clause::PartitionKey => "partition key expression",
        _ => return Ok(bound),
    };
    match builtin_volatility(&bound.expr, env) {
        Volatility::Immutable => Ok(bound),
        _ => Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, format!("functions in {place} must be marked IMMUTABLE"))),
    }
}

/// Fails with 42P17 if the expression of a partition key reads a virtual column, alone or with the whole row.
fn check_no_virtual_key(bound: &Definition<'_>, table: &TableDef) -> Result<(), SqlError> {
    let (read, reads_all) = (bound.columns(), bound.ids().contains(&HiddenColumn::WholeRow.id(bound.relations[0].id)));
    let Some(column) = table.columns.iter().find(|column| column.is_virtual && (reads_all || read.contains(&column.id))) else {
        return Ok(());
    };
    Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, "cannot use generated column in partition key")
        .with_detail(format!("Column \"{}\" is a generated column.", column.name)))
}

/// Returns an expression's volatility, ignoring what Quire accepts in a table's definition and PostgreSQL does not: user-defined functions,
/// and casts that involve no date or time, such as from an enum to `text`.
fn builtin_volatility(expr: &Expr, env: &dyn Environment) -> Volatility {
    let (mut rest, catalog) = (expr.clone(), env.catalog());
    let is_temporal = |ty: Type| matches!(ty.category(catalog), b'D' | b'T');
    rest.walk_mut(&mut |node| {
        let NodeMut::Expr(expr) = node else { return true };
        let ty = expr.ty;
        let operands = match &mut expr.kind {
            ExprKind::Call(call) if matches!(call.function, Function::User(_)) => std::mem::take(&mut call.args),
            ExprKind::Cast(value, _) if !is_temporal(value.ty) && !is_temporal(ty) => vec![Expr::take(value)],
            _ => return true,
        };
        expr.kind = ExprKind::Array(operands);
        true
    });
    rest.volatility(catalog)
}

/// Rejects system columns, which a row lacks before it is written, and whole rows in a table's expression. A generated column may
/// read `tableoid`, and a CHECK the whole row.
fn check_hidden_columns(bound: &Definition<'_>, clause: Clause) -> Result<(), SqlError> {
    let ids = bound.ids();
    let is_refused = |hidden: &HiddenColumn| {
        ids.contains(&hidden.id(bound.relations[0].id))
            && !matches!((hidden, clause), (HiddenColumn::TableOid, Clause::Generated) | (HiddenColumn::WholeRow, Clause::Check))
    };
    let Some(hidden) = HiddenColumn::ALL.into_iter().find(is_refused) else { return Ok(()) };
    Err(match (hidden.name(), clause) {
        (None, Clause::Generated) => {
            SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, "cannot use whole-row variable in column generation expression")
                .with_detail("This would cause the generated column to depend on its own value.")
        }
        (None, _) => SqlError::unsupported("a whole row in a table's definition"),
        (Some(_), Clause::IndexExpression | Clause::IndexPredicate) => SqlError::unsupported("index creation on system columns"),
        (Some(_), Clause::PartitionKey) => {
            SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, "partition key expressions cannot contain system column references")
        }
        (Some("tableoid"), _) => SqlError::unsupported("tableoid in a table's definition"),
        (Some(name), Clause::Check) => {
            SqlError::new(sqlstate::INVALID_COLUMN_REFERENCE, format!("system column \"{name}\" reference in check constraint is invalid"))
        }
        (Some(name), _) => SqlError::new(
            sqlstate::INVALID_COLUMN_REFERENCE,
            format!("cannot use system column \"{name}\" in column generation expression"),
        ),
    })
}

fn generated_column_in<'t>(bound: &Definition<'_>, table: &'t TableDef) -> Option<&'t str> {
    let mut read = bound.columns().into_iter().filter_map(|id| table.column(id));
    read.find(|column| matches!(column.generated, Some(Generated::Stored(_)))).map(|column| column.name.as_str())
}

/// Returns the stored SQL expressions of a table, except its policies', for editing. Each comes with its place (default, CHECK and so on)
/// in `before`, of which `table` is a copy.
pub(crate) fn stored_texts_mut<'t, 's>(
    table: &'t mut TableDef,
    before: &'s TableDef,
    catalog: &Catalog,
) -> Vec<(Site<'s>, &'t mut String)> {
    let mut texts = vec![];
    for (column, was) in table.columns.iter_mut().zip(&before.columns) {
        texts.extend(column.default.as_mut().map(|sql| (Site::Default(&was.name, Type::of_column(was, catalog)), sql)));
        if let Some(Generated::Stored(sql)) = &mut column.generated {
            texts.push((Site::Generated(before, &was.name, Type::of_column(was, catalog)), sql));
        }
    }
    for constraint in &mut table.constraints {
        match &mut constraint.kind {
            ConstraintKind::Check(sql) => texts.push((Site::Table(before, Clause::Check), sql)),
            ConstraintKind::Index { form: Some(form), .. } => {
                texts.extend(form.texts_mut().map(|sql| (Site::Table(before, Clause::IndexExpression), sql)))
            }
            _ => {}
        }
    }
    for key in table.inheritance.key.iter_mut().flat_map(|key| &mut key.parts) {
        if let KeyPart::Expression { sql, .. } = &mut key.part {
            texts.push((Site::Table(before, Clause::PartitionKey), sql));
        }
    }
    texts
}

/// Returns a stored SQL text with the column at position `place` renamed to `name`.
pub(crate) fn with_column_renamed(cell: &ScopeCell, site: Site<'_>, sql: &str, place: usize, name: &str) -> Result<String, SqlError> {
    let env = SessionEnvironment::new(cell);
    let mut bound = site.read(&env, sql)?;
    let ids = bound.ids();
    if !bound.relations.iter().any(|relation| ids.contains(&relation.columns[place].id)) {
        return Ok(sql.into());
    }
    bound.relations.iter_mut().for_each(|relation| relation.columns[place].name = name.into());
    bound.stored(&env)
}

/// Converts a stored expression back to the syntax that a user would write. PostgreSQL rebinds that form when a column's type changes.
pub(super) fn as_written(cell: &ScopeCell, site: Site<'_>, sql: &str) -> Result<ast::Expr, SqlError> {
    let env = SessionEnvironment::new(cell);
    parse_sql_expression(&site.read(&env, sql)?.shown(&env, true)?)
}

/// Rebinds a constraint or index of `before` as if it were newly declared on `table`. Old and new spellings of one definition give the same
/// result.
pub(super) fn rebind_constraint(
    cell: &ScopeCell,
    kind: &ConstraintKind,
    before: &TableDef,
    table: &TableDef,
) -> Result<ConstraintKind, SqlError> {
    let written = |sql: &str, clause| as_written(cell, Site::Table(before, clause), sql);
    let condition = |sql: &str, clause| condition_text(cell, table, clause, &written(sql, clause)?).map_err(SqlError::without_place);
    Ok(match kind {
        ConstraintKind::Check(sql) => ConstraintKind::Check(condition(sql, Clause::Check)?),
        ConstraintKind::Index { unique, form: Some(form), .. } => {
            let mut form = form.as_ref().clone();
            for key in &mut form.keys {
                if let KeyPart::Expression { sql, .. } = &key.part {
                    let is_derived = key.collation == collation_of(cell, before, &key.part)?;
                    key.part = key_part(cell, table, Clause::IndexExpression, &written(sql, Clause::IndexExpression)?)
                        .map_err(SqlError::without_place)?;
                    if is_derived {
                        key.collation = collation_of(cell, table, &key.part)?;
                    }
                }
            }
            form.predicate = form.predicate.as_deref().map(|sql| condition(sql, Clause::IndexPredicate)).transpose()?;
            ConstraintKind::index(*unique, form)
        }
        other => other.clone(),
    })
}

/// Returns the columns that the expressions of a constraint or index read.
pub(crate) fn columns_in_texts(cell: &ScopeCell, table: &TableDef, kind: &ConstraintKind) -> Result<Vec<ColumnId>, SqlError> {
    let check = if let ConstraintKind::Check(sql) = kind { Some(sql.as_str()) } else { None };
    let texts = kind.index_form().into_iter().flat_map(|form| form.texts()).chain(check);
    Ok(texts.map(|sql| columns_read(cell, table, sql)).collect::<Result<Vec<_>, _>>()?.concat())
}

/// Evaluates the constant parts of a new index's expressions as the table's owner, as PostgreSQL does even for a table without rows. An
/// error in evaluating a value is raised only when a row needs that value.
pub(crate) fn evaluate_constants(
    cx: &mut StatementContext,
    table: &TableDef,
    index: &ConstraintKind,
    transaction: &Transaction,
) -> Result<(), SqlError> {
    let Some(form) = index.index_form().filter(|form| form.texts().next().is_some()) else { return Ok(()) };
    let mut operation = cx.as_owner_of(table, transaction)?;
    let state = operation.context.state_ref();
    let compile = |sql| compile_stored(&state.read(), &operation.cell, table, sql, Clause::IndexExpression).err();
    let error = form.texts().filter_map(compile).find(|error| !is_error_of_row(error));
    cx.end_restricted(&mut operation);
    error.map_or(Ok(()), Err)
}

/// Fails with 0A000 if a table has an expression that Quire cannot compute. An error in evaluating a value is raised only when a row needs
/// that value. `checked` are the table's columns before an alteration, whose defaults need no second check.
pub(crate) fn check_computable(cx: &StatementContext, table: &TableDef, checked: &[ColumnDef]) -> Result<(), SqlError> {
    let state = cx.context.state_ref();
    let (cell, state, mut copy) = (cx.scope_without_calls(), state.read(), table.clone());
    let _known = table.constraints.iter().any(|check| check.kind.reads_whole_row()).then(|| TableInScope::new(&cell, table));
    for (site, sql) in stored_texts_mut(&mut copy, table, &cx.cell.catalog()) {
        let column = |name: &str| table.columns.iter().find(|column| column.name == name).expect("the site is a column of the table");
        let compiled = match site {
            Site::Default(name, _) if checked.contains(column(name)) => None,
            Site::Default(name, _) => compile_default(&state, &cell, column(name)).err(),
            Site::Generated(_, name, _) => compile_generated(&state, &cell, table, column(name), sql).err(),
            _ => compile_stored(&state, &cell, table, sql, Clause::IndexExpression).err(),
        };
        compiled.filter(|error| error.code == sqlstate::FEATURE_NOT_SUPPORTED).map_or(Ok(()), Err)?;
    }
    Ok(())
}

/// A guard that lets expressions name a table, and use its row type, while the table is still being created.
pub(super) struct TableInScope<'c> {
    cell: &'c ScopeCell,
    before: Arc<Catalog>,
}

impl<'c> TableInScope<'c> {
    pub(super) fn new(cell: &'c ScopeCell, table: &TableDef) -> TableInScope<'c> {
        let mut scope = cell.get();
        let before = scope.catalog.clone();
        if !before.tables.contains_key(&table.id) {
            Arc::make_mut(&mut scope.catalog).apply(&CatalogChange::CreateTable(table.clone()));
            cell.set(scope);
        }
        TableInScope { cell, before }
    }
}

impl Drop for TableInScope<'_> {
    fn drop(&mut self) {
        let mut scope = self.cell.get();
        scope.catalog = self.before.clone();
        self.cell.set(scope);
    }
}

/// Fails with 0A000 if a constraint of `table` that another table is to get reads the whole row, whose type would differ there.
pub(super) fn check_copyable(constraint: &ConstraintDef, table: &TableDef) -> Result<(), SqlError> {
    if !constraint.kind.reads_whole_row() {
        return Ok(());
    }
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot convert whole-row table reference")
        .with_detail(format!("Constraint \"{}\" contains a whole-row reference to table \"{}\".", constraint.name, table.name)))
}
