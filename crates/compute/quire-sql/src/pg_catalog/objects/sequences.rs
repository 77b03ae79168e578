//! Sequences in the system catalogs and in `information_schema`.

use datafusion::common::ScalarValue;
use quire_types::{Catalog, Generated, RightsTarget, SequenceDef};

use crate::pg_catalog::access;
use crate::pg_catalog::rows::{Row, int, oid, text, truth};
use crate::postgres::oids::schema_name;
use crate::transaction::scope::ScopeCell;

/// Returns the rows of `pg_sequence`.
pub(crate) fn pg_sequence(catalog: &Catalog) -> Vec<Row> {
    let row = |s: &SequenceDef| {
        Row::from([
            ("seqrelid", oid(s.id.0)),
            ("seqtypid", oid(quire_values::oid_of(s.ty))),
            ("seqstart", int(s.start)),
            ("seqincrement", int(s.increment)),
            ("seqmax", int(s.max)),
            ("seqmin", int(s.min)),
            ("seqcache", int(s.cache)),
            ("seqcycle", truth(s.cycle)),
        ])
    };
    catalog.sequences.values().map(|s| row(s)).collect()
}

/// Returns the rows of `pg_sequences`.
pub(crate) fn pg_sequences(cell: &ScopeCell, catalog: &Catalog) -> Vec<Row> {
    let row = |s: &SequenceDef| {
        // The value is NULL for a role that may not read it.
        let last_value = cell.last_issued_value(s).unwrap_or(None);
        Row::from([
            ("schemaname", text(schema_name(catalog, s.schema))),
            ("sequencename", text(&s.name)),
            ("sequenceowner", access::owner_name(catalog, RightsTarget::Relation(s.id))),
            ("data_type", oid(quire_values::oid_of(s.ty))),
            ("start_value", int(s.start)),
            ("min_value", int(s.min)),
            ("max_value", int(s.max)),
            ("increment_by", int(s.increment)),
            ("cycle", truth(s.cycle)),
            ("cache_size", int(s.cache)),
            ("last_value", ScalarValue::Int64(last_value)),
        ])
    };
    catalog.sequences.values().map(|s| row(s)).collect()
}

/// Returns the rows of `information_schema.sequences`. As in PostgreSQL, the sequences of identity columns are omitted.
pub(crate) fn information_sequences(catalog: &Catalog) -> Vec<Row> {
    let row = |s: &SequenceDef| {
        Row::from([
            ("sequence_catalog", text(catalog.own_name())),
            ("sequence_schema", text(schema_name(catalog, s.schema))),
            ("sequence_name", text(&s.name)),
            ("data_type", text(s.ty.name())),
            ("numeric_precision", int(8 * i64::from(quire_values::typlen(s.ty)))),
            ("numeric_precision_radix", int(2)),
            ("numeric_scale", int(0)),
            ("start_value", text(s.start.to_string())),
            ("minimum_value", text(s.min.to_string())),
            ("maximum_value", text(s.max.to_string())),
            ("increment", text(s.increment.to_string())),
            ("cycle_option", text(if s.cycle { "YES" } else { "NO" })),
        ])
    };
    catalog.sequences.values().filter(|s| !is_internal(catalog, s)).map(|s| row(s)).collect()
}

/// Returns the `information_schema.columns` values that describe an identity column's sequence.
pub(crate) fn identity(s: &SequenceDef) -> Row {
    Row::from([
        ("identity_start", text(s.start.to_string())),
        ("identity_increment", text(s.increment.to_string())),
        ("identity_maximum", text(s.max.to_string())),
        ("identity_minimum", text(s.min.to_string())),
        ("identity_cycle", text(if s.cycle { "YES" } else { "NO" })),
    ])
}

/// Whether a sequence belongs to an identity column.
fn is_internal(catalog: &Catalog, sequence: &SequenceDef) -> bool {
    let column = sequence.owner.and_then(|(table, column)| catalog.tables.get(&table)?.column(column));
    column.is_some_and(|c| matches!(c.generated, Some(Generated::Identity { sequence: id, .. }) if id == sequence.id))
}
