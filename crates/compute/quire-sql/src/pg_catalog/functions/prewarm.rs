//! `pg_prewarm`: checks the arguments and the privilege as PostgreSQL's extension does, and has quire-table's `prewarm` load the pages.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Int64Array};
use arrow::datatypes::Int64Type;
use futures::FutureExt;
use quire_error::sqlstate;
use quire_operators::errors::scan_error;
use quire_table::prewarm::Prewarm;
use quire_types::{RequiredPrivilege, Rights, RightsTarget, SqlType};

use crate::SqlError;
use crate::pg_catalog::functions::sizes::{BLOCK_BYTES, index_data, relation_bytes};
use crate::pg_catalog::functions::udf::{argument, oids, read_as, text_of, wait_until_cancelled};
use crate::pg_catalog::row_cache::{RelationRef, system_relation};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::transaction::scope::ScopeCell;

/// The arguments of one call.
struct Call<'a> {
    relation: Option<i64>,
    mode: Option<&'a str>,
    fork: Option<&'a str>,
    first_block: Option<i64>,
    last_block: Option<i64>,
}

pub(super) fn pg_prewarm(cell: &ScopeCell, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SqlError> {
    let scope = cell.get();
    let path = cell.settings().lock().search_path();
    let seen = VisibleCatalog::of(cell, &scope, &path);
    let relations = oids(&seen, argument(args, 0)?)?;
    let modes = text_of(argument(args, 1)?)?;
    let forks = text_of(argument(args, 2)?)?;
    let first_blocks = read_as(argument(args, 3)?, SqlType::Int8)?;
    let last_blocks = read_as(argument(args, 4)?, SqlType::Int8)?;
    let mut counts: Vec<i64> = vec![];
    for row in 0..rows {
        let number = |numbers: &ArrayRef| numbers.is_valid(row).then(|| numbers.as_primitive::<Int64Type>().value(row));
        let call = Call {
            relation: relations.is_valid(row).then(|| relations.value(row)),
            mode: modes.is_valid(row).then(|| modes.as_string::<i32>().value(row)),
            fork: forks.is_valid(row).then(|| forks.as_string::<i32>().value(row)),
            first_block: number(&first_blocks),
            last_block: number(&last_blocks),
        };
        counts.push(prewarm_relation(&seen, &call)?.cast_signed());
    }
    Ok(Arc::new(Int64Array::from(counts)))
}

/// Loads one relation, and returns the number of the blocks that were asked for.
fn prewarm_relation(seen: &VisibleCatalog<'_>, call: &Call<'_>) -> Result<u64, SqlError> {
    let oid = call.relation.ok_or_else(|| invalid("relation cannot be null"))?;
    let mode = call.mode.ok_or_else(|| invalid("prewarm type cannot be null"))?;
    if !["prefetch", "read", "buffer"].contains(&mode) {
        return Err(invalid("invalid prewarm type").with_hint(r#"Valid prewarm types are "prefetch", "read", and "buffer"."#));
    }
    let fork = call.fork.ok_or_else(|| invalid("relation fork cannot be null"))?;
    if !["main", "fsm", "vm", "init"].contains(&fork) {
        return Err(invalid("invalid fork name").with_hint(r#"Valid fork names are "main", "fsm", "vm", and "init"."#));
    }
    let relation = seen.known.relation(seen.catalog, oid);
    let (id, ordinal) = match relation {
        Some(RelationRef::Table(id) | RelationRef::View(id) | RelationRef::Sequence(id)) => (Some(id), None),
        Some(RelationRef::Index(id, ordinal)) => (Some(id), Some(ordinal)),
        None if system_relation(oid).is_none() => {
            return Err(SqlError::new(sqlstate::UNDEFINED_TABLE, format!("could not open relation with OID {oid}")));
        }
        Some(RelationRef::Composite(_)) | None => (None, None),
    };
    if let Some(id) = id {
        let need = RequiredPrivilege { role: seen.cell.identity()?.current, on: RightsTarget::Relation(id), any_of: Rights::SELECT };
        if !seen.catalog.allows(&need) {
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, seen.catalog.denial(&need)));
        }
    }
    let table = id.and_then(|id| seen.catalog.tables.get(&id));
    let has_no_rows = matches!(relation, Some(RelationRef::View(_) | RelationRef::Composite(_)));
    if fork != "main" || has_no_rows || table.is_some_and(|table| table.is_partitioned()) {
        return Err(invalid(&format!("fork \"{fork}\" does not exist for this relation")));
    }
    let block_count = relation_bytes(seen, oid)?.unwrap_or(0).max(0).cast_unsigned() / BLOCK_BYTES;
    let blocks = block_range(call, block_count)?;
    let count = blocks.end.saturating_sub(blocks.start);
    if let Some(table) = table {
        let index = ordinal.map(|ordinal| index_data(seen, table, ordinal)).transpose()?;
        load_until_cancelled(seen, &Prewarm { table: table.clone(), index, fills_memory: mode == "buffer", blocks, block_count })?;
    }
    Ok(count)
}

fn block_range(call: &Call<'_>, block_count: u64) -> Result<Range<u64>, SqlError> {
    let checked = |block: i64, end: &str| {
        let within = u64::try_from(block).ok().filter(|block| *block < block_count);
        within.ok_or_else(|| invalid(&format!("{end} block number must be between 0 and {}", block_count.cast_signed() - 1)))
    };
    let first = call.first_block.map(|block| checked(block, "starting")).transpose()?;
    let last = call.last_block.map(|block| checked(block, "ending")).transpose()?;
    Ok(first.unwrap_or(0)..last.map_or(block_count, |last| last + 1))
}

fn load_until_cancelled(seen: &VisibleCatalog<'_>, request: &Prewarm) -> Result<(), SqlError> {
    wait_until_cancelled(request.load(seen.cell.source(), seen.view).boxed())?.map_err(scan_error)
}

fn invalid(message: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message.to_string())
}
