//! Which rows a statement is about to change, where it says so by their keys: for its turns with them, before it runs.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::compute::concat;
use arrow::record_batch::RecordBatch;
use datafusion::sql::sqlparser::ast::{
    Delete, Expr, FromTable, Ident, Insert, ObjectName, OnConflict, OnInsert, SetExpr, Statement, TableFactor, TableObject, TableWithJoins,
};
use quire_types::TableDef;

use crate::dml::on_conflict::arbiters;
use crate::dml::point_statements::{RowsByKey, literal, plain_values};
use crate::names::columns::named_columns;
use crate::names::resolver::Resolver;
use crate::planner::statement_context::StatementContext;
use crate::table::unique_key::UniqueKey;
use crate::transaction::row_queue::{ChangedRows, RowKey};

impl StatementContext {
    /// What a statement changes, by the definitions that were known last. A name that means something else by the time it runs has waited for
    /// nothing, and that is all.
    pub(crate) fn changed_rows(&self, statement: &Statement) -> Option<ChangedRows> {
        match statement {
            Statement::Insert(Insert { table: TableObject::TableName(name), on: Some(OnInsert::OnConflict(on)), .. }) => {
                let table = self.known_table(name)?;
                let rows = upserted(statement, on, &table).unwrap_or_default();
                Some(ChangedRows::new(table.id, rows))
            }
            Statement::Update(update) => self.named_rows(&update.table, update.selection.as_ref()),
            Statement::Delete(Delete { from, selection, .. }) => {
                let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = from;
                self.named_rows(from.first()?, selection.as_ref())
            }
            Statement::Merge(merge) => {
                let TableFactor::Table { name, .. } = &merge.table else { return None };
                Some(ChangedRows::new(self.known_table(name)?.id, vec![]))
            }
            _ => None,
        }
    }

    fn named_rows(&self, target: &TableWithJoins, selection: Option<&Expr>) -> Option<ChangedRows> {
        let TableFactor::Table { name, alias, .. } = &target.relation else { return None };
        let table = self.known_table(name)?;
        let alias = alias.as_ref().map_or_else(|| Ident::with_quote('"', &table.name), |alias| alias.name.clone());
        let named = selection.and_then(|selection| RowsByKey::named_by(selection, &table, &alias)).filter(|named| named.unique);
        let hashes = named.and_then(|named| Some((named.key.ordinal, named.key.hashes(&named.wanted).ok()?)));
        let rows = hashes.map(|(ordinal, hashes)| hashes.into_iter().map(|hash| (table.id, ordinal, hash)).collect());
        Some(ChangedRows::new(table.id, rows.unwrap_or_default()))
    }

    fn known_table(&self, name: &ObjectName) -> Option<Arc<TableDef>> {
        let view = self.latest_view()?;
        let path = self.search_path();
        Resolver { catalog: &view.catalog, search_path: &path }.find_table(name).ok().flatten()
    }
}

/// The rows that have, or will have, the keys of VALUES.
fn upserted(statement: &Statement, on: &OnConflict, table: &TableDef) -> Option<Vec<RowKey>> {
    let Statement::Insert(insert) = statement else { return None };
    let source = insert.source.as_ref()?;
    let SetExpr::Values(_) = source.body.as_ref() else { return None };
    let values = plain_values(source)?;
    let targets = named_columns(table, &insert.columns).ok()?;
    let schema = table.arrow_schema();
    let mut rows = vec![];
    for key in arbiters(table, UniqueKey::of(table).ok()?, on.conflict_target.as_ref(), false).ok()? {
        let column = |position: &usize| -> Option<ArrayRef> {
            let at = targets.iter().position(|target| target == position)?;
            let ty = table.columns[*position].ty;
            let values = values.rows.iter().map(|row| literal(row.get(at)?, ty)).collect::<Option<Vec<ArrayRef>>>()?;
            concat(&values.iter().map(AsRef::as_ref).collect::<Vec<_>>()).ok()
        };
        let columns = key.positions.iter().map(column).collect::<Option<Vec<ArrayRef>>>()?;
        let keys = RecordBatch::try_new(Arc::new(schema.project(&key.positions).ok()?), columns).ok()?;
        rows.extend(key.hashes(&keys).ok()?.into_iter().map(|hash| (table.id, key.ordinal, hash)));
    }
    Some(rows)
}
