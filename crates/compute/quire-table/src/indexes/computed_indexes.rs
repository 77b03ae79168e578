//! The indexes over expressions and the inverted indexes that one scan may search.

use std::sync::Arc;

use datafusion::catalog::Session;
use datafusion::physical_expr::PhysicalExpr;
use quire_error::SqlError;
use quire_scan::RowFinder;
use quire_types::TableDef;

use crate::access::TableAccess;
use crate::indexes::computed_lookup::ComputedLookup;
use crate::indexes::run_form::RunForm;
use crate::indexes::term_lookup::TermLookup;
use crate::page_reader::PageColumns;

/// Compiles a table's index expressions for a session. That needs the binder, so a scan calls back into quire-sql, which implements this trait.
pub trait FormSource: Send + Sync {
    /// Returns the compiled definitions of a table's indexes that agree with the session's settings and functions.
    fn searchable_forms(&self, table: &TableDef) -> Result<Vec<Arc<RunForm>>, SqlError>;
}

/// The session configuration extension through which scans get the compiled definitions of the indexes that they may search.
pub struct SearchedForms(pub Box<dyn FormSource>);

pub(crate) struct ComputedIndexes {
    access: Arc<TableAccess>,
    forms: Vec<Arc<RunForm>>,
}

impl ComputedIndexes {
    /// Returns the compiled indexes, such as expression, partial and inverted ones, that a session's scan may search; `None` if the table
    /// has none.
    pub(crate) fn of_session(state: &dyn Session, source: &PageColumns, table: &Arc<TableDef>) -> Option<Arc<ComputedIndexes>> {
        let searched = has_any(table).then(|| state.config().get_extension::<SearchedForms>()).flatten()?;
        let forms = searched
            .0
            .searchable_forms(table)
            .inspect_err(|error| tracing::debug!(table = table.name, %error, "the scan does without computed indexes"));
        Some(Arc::new(ComputedIndexes { access: source.access(table), forms: forms.ok()? }))
    }

    /// Returns the expression and inverted indexes that a worker node may search in a distributed scan: those that it has compiled and that
    /// depend on no setting.
    pub(crate) fn of_worker(source: &PageColumns, table: &Arc<TableDef>) -> Option<Arc<ComputedIndexes>> {
        let forms = || source.runs.known(table).iter().filter(|form| form.settings.is_none()).cloned().collect();
        has_any(table).then(|| Arc::new(ComputedIndexes { access: source.access(table), forms: forms() }))
    }

    /// Returns the index searches that narrow these filters, in the order in which a scan tries them.
    pub(crate) fn finders(&self, filters: &[Arc<dyn PhysicalExpr>]) -> Vec<Arc<dyn RowFinder>> {
        let by_key = |form: &Arc<RunForm>| Some(Arc::new(ComputedLookup::of(&self.access, form, filters)?) as Arc<dyn RowFinder>);
        let by_terms = |form: &Arc<RunForm>| Some(Arc::new(TermLookup::of(&self.access, form, filters)?) as Arc<dyn RowFinder>);
        self.forms.iter().filter_map(by_key).chain(self.forms.iter().filter_map(by_terms)).collect()
    }
}

fn has_any(table: &TableDef) -> bool {
    table.constraints.iter().any(|constraint| constraint.kind.index_form().is_some())
}
