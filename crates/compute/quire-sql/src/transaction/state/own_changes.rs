//! The changes of definitions that a transaction has made.

use std::sync::Arc;

use imbl::Vector;
use quire_types::CatalogChange;

/// A transaction's catalog changes, in their order. Each statement copies its transaction and a script may have thousands of statements, so
/// a copy shares the earlier changes even after another one is added.
#[derive(Clone, Default)]
pub(in crate::transaction) struct OwnChanges(Arc<Vector<Arc<CatalogChange>>>);

impl OwnChanges {
    pub(in crate::transaction) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(in crate::transaction) fn iter(&self) -> impl Iterator<Item = &CatalogChange> {
        self.0.iter().map(|change| &**change)
    }

    /// Visits the changes in order to alter them, which copies those that are shared.
    pub(in crate::transaction) fn iter_mut(&mut self) -> impl Iterator<Item = &mut CatalogChange> {
        Arc::make_mut(&mut self.0).iter_mut().map(Arc::make_mut)
    }

    pub(in crate::transaction) fn push(&mut self, change: CatalogChange) {
        Arc::make_mut(&mut self.0).push_back(Arc::new(change));
    }

    pub(in crate::transaction) fn retain(&mut self, keeps: impl Fn(&CatalogChange) -> bool) {
        self.0 = Arc::new(self.0.iter().filter(|change| keeps(change)).cloned().collect());
    }
}

#[cfg(test)]
mod tests {
    use quire_types::TableId;

    use super::*;

    #[test]
    fn a_copy_keeps_its_changes() {
        let ids = |changes: &OwnChanges| changes.iter().filter_map(CatalogChange::relation).map(|id| id.0).collect::<Vec<_>>();
        let mut changes = OwnChanges::default();
        for id in [1, 2] {
            changes.push(CatalogChange::DropSequence(TableId(id)));
        }
        let copy = changes.clone();
        changes.push(CatalogChange::DropSequence(TableId(3)));
        changes.retain(|change| change.relation() != Some(TableId(2)));
        *changes.iter_mut().next().expect("two are left") = CatalogChange::DropSequence(TableId(4));
        assert_eq!([ids(&changes), ids(&copy)], [vec![4, 3], vec![1, 2]]);
    }
}
