//! Applies an altered table definition: checks or rewrites the existing rows, and records the new definition.

use quire_error::sqlstate;
use quire_lake::options::tables::{check_definition, follow_columns};
use quire_types::{CatalogChange, ColumnId, ConstraintKind};

use crate::SqlError;
use crate::ddl::fired_events::announce_rewrite;
use crate::ddl::indexes::index_forms::check_indexes;
use crate::ddl::tables::altered_definition::Alteration;
use crate::ddl::tables::altered_rows::{check_existing_rows, is_enforced, rewrite_rows};
use crate::ddl::tables::cluster::unmark_if_too_early;
use crate::ddl::tables::expressions::{check_computable, evaluate_constants};
use crate::ddl::tables::row_type_columns::{check_row_type_kept, use_row_types};
use crate::ddl::tables::table_builder::NewTable;
use crate::dml::constraints::deferred_constraints::check_no_pending_events;
use crate::planner::statement_context::StatementContext;
use crate::transaction::state::Transaction;

/// Finishes an ALTER TABLE: checks or rewrites the existing rows, and records the new definition.
pub(crate) async fn finish_alteration(
    cx: &mut StatementContext,
    mut alteration: Alteration<'_>,
    transaction: &mut Transaction,
) -> Result<(), SqlError> {
    Box::pin(unmark_if_too_early(cx, &mut alteration)).await?;
    alteration.note_constraints();
    alteration.rebind_constraints()?;
    let added_keys: Vec<ColumnId> = alteration
        .def()
        .constraints
        .iter()
        .zip(&alteration.origins)
        .filter_map(|(c, origin)| match &c.kind {
            ConstraintKind::PrimaryKey(columns) if origin.is_none() => Some(columns.clone()),
            _ => None,
        })
        .flatten()
        .collect();
    for id in added_keys {
        alteration.forbid_null(id)?;
    }
    let Alteration { old, builder, mut origins, not_null, conversions, keeps_equal, added, rewrite, is_reordered, .. } = alteration;
    check_no_pending_events(cx, &old, transaction).await?;
    let NewTable { mut def, sequences, notices, .. } = builder.finish()?;
    notices.into_iter().for_each(|notice| cx.notice("NOTICE", sqlstate::SUCCESSFUL_COMPLETION, notice));
    origins.resize(def.constraints.len(), None);
    follow_columns(&old, &mut def);
    check_definition(&def)?;
    // Values may need a rewrite even if the definition is unchanged.
    if def == *old && sequences.is_empty() && !rewrite {
        return Ok(());
    }
    check_row_type_kept(&old, &def, transaction.catalog())?;
    use_row_types("ALTER TABLE", &def, transaction)?;
    def.version = old.version + 1;
    let rewrite =
        rewrite || added.iter().any(|id| def.column(*id).is_some_and(crate::ddl::tables::altered_definition::takes_from_sequence));
    check_indexes(&def, transaction.catalog())?;
    check_computable(cx, &def, &old.columns)?;
    for (index, _) in def.constraints.iter().zip(&origins).filter(|(_, origin)| origin.is_none()) {
        evaluate_constants(cx, &def, &index.kind, transaction)?;
    }
    if rewrite && !def.is_partitioned() && !def.is_foreign() {
        let converted: Vec<(ColumnId, bool)> = conversions.iter().map(|(id, using)| (*id, using.is_some())).collect();
        Box::pin(announce_rewrite(cx, &old, &def, &converted, transaction)).await?;
    }
    for sequence in sequences {
        transaction.change("ALTER TABLE", CatalogChange::CreateSequence(sequence))?;
    }
    let new = def.constraints.iter().zip(&origins).filter(|(one, origin)| origin.is_none() && !is_enforced(&def, one, transaction));
    let new: Vec<_> = new.map(|(constraint, _)| constraint).collect();
    transaction.touch_referenced("ALTER TABLE", &def, &new)?;
    if def.is_partitioned() || def.is_foreign() {
        // Its partitions or its files have the rows.
        return transaction.redefine("ALTER TABLE", def, &origins);
    }
    let new = crate::ddl::tables::altered_rows::NewDefinition { old, def, origins, not_null, conversions, keeps_equal, is_reordered };
    match rewrite {
        true => rewrite_rows(cx, new, transaction).await,
        false => check_existing_rows(cx, new, transaction).await,
    }
}
