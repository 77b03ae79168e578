//! `WHERE tags @> '{a}'` in a scan: rows are looked for in a GIN index, which is made for each page when it is first asked and kept in the
//! page cache.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray};
use async_trait::async_trait;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use quire_functions::functions::{Indexed, has_terms, members_contained, postings};
use quire_functions::terms::{Postings, Wanted};
use quire_scan::{ColumnSource, RowFinder, ScanError};
use quire_segment::unpack;
use quire_types::{ColumnDef, ColumnId, IndexKey, IndexMethod, KeyPart, PageId, SegmentMeta, SqlType, TableDef};

use crate::table::computed_lookup::is_same;
use crate::table::key_form::{KeyForm, form_of_key};
use crate::table::page_reader::PageColumns;

/// What filters ask of one key of a GIN index.
pub(crate) struct TermLookup {
    index: String,
    key: Key,
    /// What the page cache knows the key's postings by.
    kept_as: ColumnId,
    wanted: Wanted,
    /// Whether the filters are quick without the index, by [columns of members](members_contained).
    has_quick_filters: bool,
    source: Arc<PageColumns>,
}

/// A key of a GIN index: a column, or an expression over some.
struct Key {
    reads: Vec<ColumnDef>,
    form: Option<Arc<KeyForm>>,
    ty: SqlType,
}

impl Key {
    fn of(key: &IndexKey, table: &TableDef, source: &PageColumns) -> Option<Key> {
        let key = match &key.part {
            KeyPart::Column(id) => table.column(*id).map(|column| Key { reads: vec![column.clone()], form: None, ty: column.ty })?,
            KeyPart::Expression { ty, .. } => {
                let form = source.forms.known(table, &form_of_key(key))?;
                let reads = form.reads.iter().map(|id| table.column(*id).cloned()).collect::<Option<_>>()?;
                Key { reads, form: Some(form), ty: *ty }
            }
        };
        (has_terms(key.ty) && !key.reads.is_empty()).then_some(key)
    }

    fn is(&self, operand: &Arc<dyn PhysicalExpr>) -> bool {
        match &self.form {
            Some(form) => form.first().is_some_and(|(expr, _)| is_same(operand, expr)),
            None => operand.downcast_ref::<Column>().is_some_and(|column| column.name() == self.reads[0].name),
        }
    }
}

impl TermLookup {
    /// Those that filters have for the indexes of a table.
    pub(crate) fn all(source: &Arc<PageColumns>, filters: &[Arc<dyn PhysicalExpr>], table: &TableDef) -> Vec<TermLookup> {
        let mut lookups: Vec<TermLookup> = vec![];
        for constraint in &table.constraints {
            let Some(form) = constraint.kind.index_form().filter(|form| form.method == IndexMethod::Gin) else { continue };
            for key in form.keys.iter().filter_map(|key| Key::of(key, table, source)) {
                let lookup = TermLookup::of(&constraint.name, key, filters, table, source);
                lookups.extend(lookup.filter(|new| lookups.iter().all(|lookup| lookup.kept_as != new.kept_as)));
            }
        }
        lookups
    }

    fn of(index: &str, key: Key, filters: &[Arc<dyn PhysicalExpr>], table: &TableDef, source: &Arc<PageColumns>) -> Option<TermLookup> {
        let indexed = Indexed { is_it: &|operand| key.is(operand), ty: key.ty };
        let asked = filters.iter().map(|filter| (filter, indexed.wanted(filter))).filter(|(_, wanted)| wanted.narrows());
        let (filters, wanted): (Vec<_>, Vec<_>) = asked.unzip();
        if filters.is_empty() {
            return None;
        }
        let is_quick = |filter: &&Arc<dyn PhysicalExpr>| match members_contained(filter, &table.arrow_schema()) {
            Ok(Some(conditions)) => !conditions.contains(filter),
            _ => false,
        };
        let name = format!("terms {} {}", key.ty.name(), key.form.as_ref().map_or(0, |form| form.id));
        Some(TermLookup {
            index: index.to_string(),
            kept_as: source.parts.id(&key.reads[0], name)?,
            wanted: Wanted::All(wanted),
            has_quick_filters: filters.iter().all(is_quick),
            key,
            source: source.clone(),
        })
    }

    /// Those of a row group; `None` while they are not worth making.
    async fn postings(&self, segment: &Arc<SegmentMeta>, row_group: usize) -> Result<Option<Postings>, ScanError> {
        if let Some(kept) = self.source.kept(segment, row_group, self.kept_as) {
            return Ok(Some(Postings(kept.as_primitive().clone())));
        }
        let rows = segment.row_groups[row_group].rows as usize;
        let page = PageId { segment: segment.id, row_group: row_group as u32, column: self.kept_as };
        if !self.source.looks.is_index_due(page, rows, self.has_quick_filters) {
            return Ok(None);
        }
        let mut columns: Vec<ArrayRef> = vec![];
        for column in &self.key.reads {
            let (page, _, _) = self.source.column(segment, row_group, column).await?;
            columns.push(unpack(&page, &column.ty.arrow())?);
        }
        let values = match &self.key.form {
            None => columns.remove(0),
            // The expression may have no value for a row that is deleted. If it has none for another, the filter will say so.
            Some(form) => match form.first_values(columns, rows) {
                Ok(values) => values,
                Err(_) => return Ok(None),
            },
        };
        let made = postings(&values, self.key.ty)?;
        self.source.keep(segment, row_group, self.kept_as, Arc::new(made.0.clone()));
        Ok(Some(made))
    }
}

#[async_trait]
impl RowFinder for TermLookup {
    fn index(&self) -> &str {
        &self.index
    }

    async fn positions(&self, segment: &Arc<SegmentMeta>, row_group: usize, most: usize) -> Result<Option<Vec<u32>>, ScanError> {
        let found = self.postings(segment, row_group).await?.and_then(|postings| postings.rows(&self.wanted));
        // Other filters take so long for a row that each one spared counts.
        Ok(found.filter(|found| found.len() <= most || !self.has_quick_filters))
    }
}
