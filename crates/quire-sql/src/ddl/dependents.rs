//! Dependent views of a dropped relation: RESTRICT and CASCADE.

use std::collections::BTreeSet;

use quire_types::{CatalogChange, TableId};

use crate::SqlError;
use crate::ddl::policies::{described as described_policy, policies_reading};
use crate::names::dependencies::{dependent_views, described};
use crate::names::materialized_views::owner;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

impl StatementContext {
    /// Views on relations about to be dropped: 2BP01, or with CASCADE they go too. Gives what else was dropped, described.
    pub(crate) fn drop_dependent_views(
        &mut self,
        of: &BTreeSet<TableId>,
        what: &str,
        cascade: bool,
        transaction: &mut Transaction,
    ) -> Result<Vec<String>, SqlError> {
        let catalog = transaction.catalog().clone();
        let path = self.search_path();
        let views = dependent_views(&catalog, of);
        let going: BTreeSet<TableId> = of.iter().copied().chain(views.iter().map(|(view, _)| view.id)).collect();
        let policies = policies_reading(&catalog, &going, false);
        if views.is_empty() && policies.is_empty() {
            return Ok(vec![]);
        }
        let name = |id: TableId| described(&catalog, &path, id);
        if !cascade {
            let mut lines: Vec<String> = views.iter().map(|(view, on)| format!("{} depends on {}", name(view.id), name(*on))).collect();
            for on in &going {
                let reading = policies_reading(&catalog, &BTreeSet::from([*on]), false);
                let reading = reading.iter().filter(|policy| policies.contains(policy));
                lines.extend(reading.map(|policy| format!("{} depends on {}", described_policy(&catalog, &path, policy), name(*on))));
            }
            return Err(SqlError::new("2BP01", format!("cannot drop {what} because other objects depend on it"))
                .with_detail(lines.join("\n"))
                .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        let mut dropped = transaction.drop_policies("DROP POLICY", &path, &policies)?;
        for (view, _) in &views {
            dropped.push(name(view.id));
            transaction.change("DROP VIEW", CatalogChange::DropView(view.id))?;
            if let Some(rows) = owner(view).and_then(|table| catalog.tables.get(&table)) {
                transaction.change("DROP VIEW", CatalogChange::DropTable { id: rows.id, version: rows.version })?;
            }
        }
        Ok(dropped)
    }

    /// The notice of a CASCADE.
    pub(crate) fn notice_cascade(&mut self, dropped: &[String]) {
        match dropped {
            [] => {}
            [one] => self.notice("NOTICE", "00000", format!("drop cascades to {one}")),
            several => {
                let lines: Vec<String> = several.iter().map(|d| format!("drop cascades to {d}")).collect();
                self.notice_with_detail("NOTICE", "00000", format!("drop cascades to {} other objects", several.len()), lines.join("\n"));
            }
        }
    }
}
