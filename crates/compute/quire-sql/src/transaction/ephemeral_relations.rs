//! Rows that a statement makes available to its own later queries as a relation: written rows for RETURNING, results of WITH parts, and
//! removed keys. PostgreSQL calls such relations ephemeral.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::catalog::TableProvider;
use parking_lot::RwLock;

/// A session's ephemeral relations by number: intermediate rows that a statement's later queries read.
#[derive(Default)]
pub(crate) struct EphemeralRelations(RwLock<BTreeMap<u64, Arc<dyn TableProvider>>>);

impl EphemeralRelations {
    pub(crate) fn get(&self, number: u64) -> Option<Arc<dyn TableProvider>> {
        self.0.read().get(&number).cloned()
    }

    pub(crate) fn add(self: &Arc<Self>, rows: Arc<dyn TableProvider>) -> EphemeralRelation {
        let mut all = self.0.write();
        let number = all.last_key_value().map_or(0, |(last, _)| last + 1);
        all.insert(number, rows);
        EphemeralRelation { all: self.clone(), number }
    }
}

/// A guard that keeps an ephemeral relation available to queries. Dropping it removes the relation, also after an error, cancellation or
/// panic.
#[must_use = "the rows go with it"]
pub(crate) struct EphemeralRelation {
    all: Arc<EphemeralRelations>,
    pub(crate) number: u64,
}

impl Drop for EphemeralRelation {
    fn drop(&mut self) {
        self.all.0.write().remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::sync::Arc;

    use arrow::datatypes::Schema;
    use datafusion::catalog::TableProvider;
    use datafusion::datasource::empty::EmptyTable;

    use super::EphemeralRelations;

    fn table() -> Arc<dyn TableProvider> {
        Arc::new(EmptyTable::new(Arc::new(Schema::empty())))
    }

    #[test]
    fn rows_go_with_their_statement() {
        let all = Arc::new(EphemeralRelations::default());
        let rows = [table(), table()];
        let is = |number: u64, rows: &Arc<dyn TableProvider>| all.get(number).is_some_and(|found| Arc::ptr_eq(&found, rows));
        let outer = all.add(rows[0].clone());
        {
            let inner = all.add(rows[1].clone());
            assert!(is(outer.number, &rows[0]) && is(inner.number, &rows[1]));
        }
        assert!(is(outer.number, &rows[0]) && all.0.read().len() == 1);
        let panicked = catch_unwind(AssertUnwindSafe(|| {
            let _outer = outer;
            panic!("a statement panics");
        }));
        assert!(panicked.is_err() && all.0.read().is_empty());
    }
}
