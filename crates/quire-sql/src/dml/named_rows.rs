//! The rows that a statement changes, where it names them by their keys and says nothing else of them. It locks them before it runs.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::compute::concat;
use arrow::record_batch::RecordBatch;
use datafusion::sql::sqlparser::ast::{
    Assignment, AssignmentTarget, Delete, Expr, FromTable, Ident, Insert, ObjectName, OnConflict, OnConflictAction, OnInsert, SetExpr,
    Statement, TableFactor, TableObject, TableWithJoins, Update,
};
use quire_types::{LockMode, LockName, TableDef, TableId};

use crate::dml::on_conflict::arbiters;
use crate::dml::point_statements::{RowsByKey, literal, plain_values};
use crate::names::columns::named_columns;
use crate::names::resolver::Resolver;
use crate::planner::statement_context::StatementContext;
use crate::syntax::identifiers::fold;
use crate::table::unique_key::UniqueKey;
use crate::transaction::key_locks::key_names;
use crate::transaction::row_locks::row_key;

/// Rows of a table, and the mode in which a statement needs them.
pub(crate) struct NamedRows {
    pub(crate) table: TableId,
    /// In the statement's order; at least one.
    pub(crate) names: Vec<LockName>,
    pub(crate) mode: LockMode,
}

impl NamedRows {
    /// The row of a DELETE, or of an UPDATE that sets these positions. Whether an UPDATE of a unique column changes the key, and so
    /// needs the stronger mode, only the row can tell.
    pub(crate) fn by_key(table: &TableDef, rows: &RowsByKey, set: Option<&[usize]>) -> Option<NamedRows> {
        let is_unique = |position: &usize| table.unique_keys().any(|(.., columns)| columns.contains(&table.columns[*position].id));
        if rows.rest.is_some() || row_key(table) != Some(rows.key.ordinal) || set.is_some_and(|set| set.iter().any(is_unique)) {
            return None;
        }
        let mode = if set.is_some() { LockMode::Update } else { LockMode::Delete };
        Some(NamedRows { table: table.id, names: key_names(table.id, &rows.key, &rows.wanted).ok()?, mode })
    }
}

impl StatementContext {
    /// The rows that a statement names, by the definitions that were known last. If a name means something else by the time it runs, the
    /// statement has waited for nothing, and that is all.
    pub(crate) fn named_rows(&self, statement: &Statement) -> Option<NamedRows> {
        match statement {
            Statement::Insert(Insert { table: TableObject::TableName(name), on: Some(OnInsert::OnConflict(on)), .. }) => {
                let table = self.known_table(name).filter(|_| matches!(on.action, OnConflictAction::DoUpdate(_)))?;
                Some(NamedRows { table: table.id, names: upserted(statement, on, &table)?, mode: LockMode::Update })
            }
            Statement::Update(Update { table, assignments, from: None, selection: Some(selection), .. }) => {
                let (table, rows) = self.rows_by_key(table, selection)?;
                let position = |assignment: &Assignment| match &assignment.target {
                    AssignmentTarget::ColumnName(name) => table.column_index(&fold(name.0.first()?.as_ident()?)),
                    AssignmentTarget::Tuple(_) => None,
                };
                NamedRows::by_key(&table, &rows, Some(&assignments.iter().map(position).collect::<Option<Vec<_>>>()?))
            }
            Statement::Delete(Delete { from, using: None, selection: Some(selection), .. }) => {
                let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = from;
                let (table, rows) = self.rows_by_key(from.first()?, selection)?;
                NamedRows::by_key(&table, &rows, None)
            }
            _ => None,
        }
    }

    fn rows_by_key(&self, target: &TableWithJoins, selection: &Expr) -> Option<(Arc<TableDef>, RowsByKey)> {
        let TableFactor::Table { name, alias, .. } = &target.relation else { return None };
        let table = self.known_table(name)?;
        let alias = alias.as_ref().map_or_else(|| Ident::with_quote('"', &table.name), |alias| alias.name.clone());
        let rows = RowsByKey::named_by(selection, &table, &alias)?;
        Some((table, rows))
    }

    fn known_table(&self, name: &ObjectName) -> Option<Arc<TableDef>> {
        let view = self.latest_view()?;
        let path = self.search_path();
        Resolver { catalog: &view.catalog, search_path: &path }.find_table(name).ok().flatten()
    }
}

/// The rows that have, or will have, the keys of VALUES.
fn upserted(statement: &Statement, on: &OnConflict, table: &TableDef) -> Option<Vec<LockName>> {
    let Statement::Insert(insert) = statement else { return None };
    let source = insert.source.as_ref()?;
    let SetExpr::Values(_) = source.body.as_ref() else { return None };
    let values = plain_values(source)?;
    let targets = named_columns(table, &insert.columns).ok()?;
    let schema = table.arrow_schema();
    let key = arbiters(table, UniqueKey::of(table).ok()?, on.conflict_target.as_ref(), true).ok()?.pop();
    let key = key.filter(|key| row_key(table) == Some(key.ordinal))?;
    let column = |position: &usize| -> Option<ArrayRef> {
        let at = targets.iter().position(|target| target == position)?;
        let ty = table.columns[*position].ty;
        let values = values.rows.iter().map(|row| literal(row.get(at)?, ty)).collect::<Option<Vec<ArrayRef>>>()?;
        concat(&values.iter().map(AsRef::as_ref).collect::<Vec<_>>()).ok()
    };
    let columns = key.positions.iter().map(column).collect::<Option<Vec<ArrayRef>>>()?;
    let keys = RecordBatch::try_new(Arc::new(schema.project(&key.positions).ok()?), columns).ok()?;
    key_names(table.id, &key, &keys).ok()
}
