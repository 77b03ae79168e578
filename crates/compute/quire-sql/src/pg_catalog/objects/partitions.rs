//! Partitions and inheritance: `pg_inherits`, `pg_partitioned_table`, the SQL text of keys and bounds, and the partition tree functions.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BooleanBuilder, Int32Builder, Int64Array, Int64Builder, ListBuilder};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::ScalarValue;
use quire_table::partitions::{array_of, part_type};
use quire_types::{
    Catalog, Collation, Datum, IndexForm, IndexKey, KeyPart, PartitionBound, PartitionKey, PartitionStrategy, RangeEnd, SqlType, TableDef,
    TableId, TextObjectKind,
};
use quire_values::TimeContext;

use crate::SqlError;
use crate::lower::definitions::collation_of;
use crate::lower::shown_expressions::Node;
use crate::names::inherited::constraints_below;
use crate::pg_catalog::functions::udf::{argument, oids as named_oids};
use crate::pg_catalog::objects::constraints::attribute_number;
use crate::pg_catalog::objects::indexes;
use crate::pg_catalog::rows::{Row, count, numbers, oid, oids, text};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::oids::index_oid;
use crate::transaction::scope::ScopeCell;

/// Returns the rows of `pg_inherits`, for tables and for the indexes of partitions.
pub(crate) fn inherits(catalog: &Catalog) -> Vec<Row> {
    let row = |child: i64, parent: i64, number: usize| {
        Row::from([("inhrelid", oid(child)), ("inhparent", oid(parent)), ("inhseqno", count(number))])
    };
    let mut rows = vec![];
    for table in catalog.tables.values() {
        rows.extend((1..).zip(&table.inheritance.parents).map(|(number, parent)| row(table.id.0.into(), parent.0.into(), number)));
        let Some(parent) = catalog.parents(table).next().filter(|_| table.is_partition()) else { continue };
        for (above, below) in constraints_below(parent, table).into_iter().enumerate() {
            if let Some(below) = below.filter(|_| parent.constraints[above].kind.index_columns().is_some()) {
                rows.push(row(index_oid(table, below), index_oid(parent, above), 1));
            }
        }
    }
    rows
}

/// Returns the rows of `pg_partitioned_table`.
pub(crate) fn partitioned(catalog: &Catalog) -> Vec<Row> {
    let row = |table: &Arc<TableDef>| {
        let key = table.inheritance.key.as_ref()?;
        let default = catalog.children(table).find(|child| child.inheritance.bound == Some(PartitionBound::Default));
        let number = |part: &KeyPart| match part {
            KeyPart::Column(id) => attribute_number(table, *id),
            KeyPart::Expression { .. } => 0,
        };
        let letter = match key.strategy {
            PartitionStrategy::Range => "r",
            PartitionStrategy::List => "l",
            PartitionStrategy::Hash => "h",
        };
        Some(Row::from([
            ("partrelid", oid(table.id.0)),
            ("partstrat", text(letter)),
            ("partnatts", count(key.parts.len())),
            ("partdefid", oid(default.map_or(0, |child| child.id.0))),
            ("partattrs", numbers(key.parts.iter().map(|part| number(&part.part)))),
            ("partclass", oids(key.parts.iter().map(|part| indexes::class_oid(table, key_method(key.strategy), part)))),
            (
                "partexprs",
                if key.parts.iter().any(|part| number(&part.part) == 0) {
                    Node::PartitionKeys.of(table.id.0, 0)
                } else {
                    ScalarValue::Utf8(None)
                },
            ),
            ("partcollation", oids(key.parts.iter().map(|part| indexes::collation(table, part)))),
        ]))
    };
    catalog.tables.values().filter_map(row).collect()
}

fn key_method(strategy: PartitionStrategy) -> i64 {
    let method = if strategy == PartitionStrategy::Hash { quire_types::IndexMethod::Hash } else { quire_types::IndexMethod::Btree };
    crate::postgres::operator_classes::method_oid(method)
}

fn key_texts(cell: &ScopeCell, table: &TableDef, key: &PartitionKey) -> Vec<String> {
    indexes::shown_keys(cell, table, &IndexForm { keys: key.parts.clone(), ..IndexForm::over(&[]) }, false)
}

/// Implements `pg_get_partkeydef`.
pub(crate) fn key_definition(seen: &VisibleCatalog<'_>, oid: i64) -> Option<String> {
    let table = table_of(seen.catalog, oid)?;
    let key = table.inheritance.key.as_ref()?;
    let strategy = match key.strategy {
        PartitionStrategy::Range => "RANGE",
        PartitionStrategy::List => "LIST",
        PartitionStrategy::Hash => "HASH",
    };
    let parts = key_texts(seen.cell, table, key).into_iter().zip(&key.parts).map(|(shown, part)| {
        match other_collation(seen, table, key.strategy, part) {
            Some(oid) => format!("{shown} COLLATE {}", seen.text_names().shown(TextObjectKind::Collation, oid)),
            None => shown,
        }
    });
    Some(format!("{strategy} ({})", parts.collect::<Vec<_>>().join(", ")))
}

/// Returns the oid of the collation that compares the bounds of a partition key's column or expression, unless that is the collation which
/// the column or expression has anyway.
fn other_collation(seen: &VisibleCatalog<'_>, table: &TableDef, strategy: PartitionStrategy, part: &IndexKey) -> Option<u32> {
    let (ty, derived) = (part_type(table, &part.part), collation_of(seen.cell, table, &part.part).ok()?);
    // Earlier releases stored no collation, and have routed the rows of such a table by bytes. A dump must say so to load again.
    let has_rules = ty.is_collatable() && ty != SqlType::Name && seen.catalog.linguistic(derived.as_ref()).is_some();
    let own = part.collation.as_ref().or_else(|| Collation::builtin("C").filter(|_| has_rules && strategy == PartitionStrategy::Range))?;
    Some(own.oid).filter(|oid| *oid != derived.map_or(Collation::DEFAULT_OID, |derived| derived.oid))
}

/// Formats a value in a partition bound as `pg_get_expr` does. A number is unquoted if it would be parsed back as the same type.
fn constant(ty: SqlType, datum: &Datum, time_context: &TimeContext<'_>) -> String {
    let Ok(array) = array_of(ty, Some(datum)) else { return "NULL".to_string() };
    let shown = quire_values::shown_text(&array, 0, ty, time_context);
    let is_plain = match ty {
        SqlType::Numeric { .. } | SqlType::Exact(_) if !shown.contains('.') => false,
        SqlType::Int4 | SqlType::Numeric { .. } | SqlType::Exact(_) => shown.starts_with(|digit: char| digit.is_ascii_digit()),
        SqlType::Bool => return if shown == "t" { "true".into() } else { "false".into() },
        _ => false,
    };
    if is_plain { shown } else { format!("'{}'", shown.replace('\'', "''")) }
}

fn key_types(table: &TableDef) -> impl Iterator<Item = SqlType> {
    table.inheritance.key.iter().flat_map(|key| &key.parts).map(|part| part_type(table, &part.part))
}

/// Formats the lower or upper bound of a range partition of `parent`, without its parentheses.
pub(crate) fn range_ends(parent: &TableDef, ends: &[RangeEnd], time_context: &TimeContext<'_>) -> String {
    let shown = ends.iter().zip(key_types(parent)).map(|(end, ty)| match end {
        RangeEnd::Min => "MINVALUE".to_string(),
        RangeEnd::Max => "MAXVALUE".to_string(),
        RangeEnd::Value(datum) => constant(ty, datum, time_context),
    });
    shown.collect::<Vec<_>>().join(", ")
}

/// Formats a partition's bound as `pg_get_expr` shows `relpartbound`.
pub(super) fn bound_definition(seen: &VisibleCatalog<'_>, table: &TableDef) -> Option<String> {
    let bound = table.inheritance.bound.as_ref()?;
    let (parent, time_context) = (seen.catalog.parents(table).next()?, &session_time_context(seen.cell));
    let ends = |ends: &[RangeEnd]| range_ends(parent, ends, time_context);
    Some(match bound {
        PartitionBound::Default => "DEFAULT".to_string(),
        PartitionBound::In(values) => {
            let ty = key_types(parent).next().unwrap_or(SqlType::Text);
            let values = values.iter().map(|value| value.as_ref().map_or("NULL".to_string(), |datum| constant(ty, datum, time_context)));
            format!("FOR VALUES IN ({})", values.collect::<Vec<_>>().join(", "))
        }
        PartitionBound::Range { from, to } => format!("FOR VALUES FROM ({}) TO ({})", ends(from), ends(to)),
        PartitionBound::Hash { modulus, remainder } => format!("FOR VALUES WITH (modulus {modulus}, remainder {remainder})"),
    })
}

/// Implements `pg_get_partition_constraintdef`: the condition that all rows of a partition meet.
pub(crate) fn constraint_definition(seen: &VisibleCatalog<'_>, oid: i64) -> Option<String> {
    let table = table_of(seen.catalog, oid)?;
    let mut conditions = vec![];
    let mut child = table;
    while let Some(parent) = seen.catalog.parents(child).next().filter(|_| child.is_partition()) {
        conditions.splice(0..0, conditions_of(seen.cell, parent, child)?);
        child = parent;
    }
    match conditions.as_slice() {
        [] => None,
        [one] => Some(one.clone()),
        several => Some(format!("({})", several.join(" AND "))),
    }
}

/// Formats the conditions implied by a partition's bound. Returns `None` for the default partition.
fn conditions_of(cell: &ScopeCell, parent: &TableDef, child: &TableDef) -> Option<Vec<String>> {
    let key = parent.inheritance.key.as_ref()?;
    let names = key_texts(cell, parent, key);
    let types: Vec<SqlType> = key.parts.iter().map(|part| part_type(parent, &part.part)).collect();
    let typed = |part: usize, datum: &Datum| {
        let shown = constant(types[part], datum, &session_time_context(cell));
        if shown.starts_with('\'') { format!("{shown}::{}", types[part].name()) } else { shown }
    };
    Some(match child.inheritance.bound.as_ref()? {
        PartitionBound::Default => return None,
        PartitionBound::Hash { modulus, remainder } => {
            vec![format!("satisfies_hash_partition('{}'::oid, {modulus}, {remainder}, {})", parent.id.0, names.join(", "))]
        }
        PartitionBound::In(values) => {
            let name = &names[0];
            let given: Vec<String> = values.iter().flatten().map(|datum| typed(0, datum)).collect();
            let is_one = match given.as_slice() {
                [] => return Some(vec![format!("({name} IS NULL)")]),
                [one] => format!("({name} = {one})"),
                several => format!("({name} = ANY (ARRAY[{}]))", several.join(", ")),
            };
            match values.contains(&None) {
                true => vec![format!("(({name} IS NULL) OR {is_one})")],
                false => vec![format!("({name} IS NOT NULL)"), is_one],
            }
        }
        PartitionBound::Range { from, to } => {
            let mut conditions: Vec<String> = names.iter().map(|name| format!("({name} IS NOT NULL)")).collect();
            conditions.extend(beyond(from, &names, &typed, (">", ">=")));
            conditions.extend(beyond(to, &names, &typed, ("<", "<")));
            conditions
        }
    })
}

/// Formats the condition for one end of a range partition, such as `(a > 1) OR ((a = 1) AND (b >= 5))`.
fn beyond(ends: &[RangeEnd], names: &[String], typed: &dyn Fn(usize, &Datum) -> String, (strictly, last): (&str, &str)) -> Option<String> {
    let mut cases: Vec<String> = vec![];
    let mut equal: Vec<String> = vec![];
    for (part, (end, name)) in ends.iter().zip(names).enumerate() {
        let RangeEnd::Value(datum) = end else { break };
        let value = typed(part, datum);
        let is_last = !matches!(ends.get(part + 1), Some(RangeEnd::Value(_)));
        // A following MINVALUE or MAXVALUE includes either all rows that are equal so far, or none.
        let takes_equal = match ends.get(part + 1) {
            Some(RangeEnd::Min) => strictly == ">",
            Some(RangeEnd::Max) => strictly == "<",
            _ => last.len() == 2,
        };
        let operator = if is_last && takes_equal { format!("{strictly}=") } else { strictly.to_string() };
        let mut case = equal.clone();
        case.push(format!("({name} {operator} {value})"));
        cases.push(if case.len() == 1 { case.remove(0) } else { format!("({})", case.join(" AND ")) });
        equal.push(format!("({name} = {value})"));
        if is_last {
            break;
        }
    }
    match cases.len() {
        0 => None,
        1 => cases.pop(),
        _ => Some(format!("({})", cases.join(" OR "))),
    }
}

fn table_of(catalog: &Catalog, oid: i64) -> Option<&Arc<TableDef>> {
    catalog.tables.get(&TableId(u32::try_from(oid).ok()?))
}

/// Lists a partitioned table or partition and its descendants, each with its parent and its depth.
fn tree(catalog: &Catalog, oid: i64) -> Vec<(Arc<TableDef>, Option<TableId>, i32)> {
    let Some(root) = table_of(catalog, oid).filter(|table| table.is_partitioned() || table.is_partition()) else { return vec![] };
    let mut found = vec![(root.clone(), root.inheritance.parents.first().copied(), 0)];
    let mut at = 0;
    // Level by level, as Postgres finds them.
    while let Some((table, _, level)) = found.get(at).cloned() {
        found.extend(catalog.children(&table).map(|child| (child.clone(), Some(table.id), level + 1)));
        at += 1;
    }
    found
}

pub(crate) fn of_ids(items: &DataType) -> DataType {
    DataType::List(Arc::new(arrow::datatypes::Field::new_list_field(items.clone(), true)))
}

fn asked(cell: &ScopeCell, args: &[ArrayRef]) -> Result<(Arc<Catalog>, Vec<Option<i64>>), SqlError> {
    let (scope, path) = (cell.get(), cell.settings().lock().search_path());
    let found = named_oids(&VisibleCatalog::of(cell, &scope, &path), argument(args, 0)?)?;
    Ok((scope.catalog.clone(), found.iter().collect()))
}

/// Implements `pg_partition_ancestors` as an array: the table and all its ancestors.
pub(crate) fn ancestors(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let (catalog, tables) = asked(cell, args)?;
    let mut lists = ListBuilder::new(Int64Builder::new());
    for table in tables {
        if let Some(table) = table.and_then(|oid| table_of(&catalog, oid)).filter(|table| table.is_partitioned() || table.is_partition()) {
            lists.values().append_value(table.id.0.into());
            let above = catalog.ancestors(table).into_iter().filter(|_| table.is_partition());
            above.for_each(|table| lists.values().append_value(table.id.0.into()));
        }
        lists.append(true);
    }
    Ok(Arc::new(lists.finish()))
}

/// Implements `pg_partition_root`.
pub(crate) fn root(cell: &ScopeCell, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SqlError> {
    let above = ancestors(cell, args, rows)?;
    let above = above.as_list::<i32>();
    let last = above.iter().map(|list| {
        let list = list?;
        let ids = list.as_primitive::<Int64Type>();
        (!ids.is_empty()).then(|| ids.value(ids.len() - 1))
    });
    Ok(Arc::new(last.collect::<Int64Array>()))
}

/// Computes the `relid` column of `pg_partition_tree`, as an array.
pub(crate) fn tree_tables(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let (catalog, tables) = asked(cell, args)?;
    let mut lists = ListBuilder::new(Int64Builder::new());
    for table in tables {
        tree(&catalog, table.unwrap_or_default()).iter().for_each(|(table, ..)| lists.values().append_value(table.id.0.into()));
        lists.append(true);
    }
    Ok(Arc::new(lists.finish()))
}

pub(crate) fn tree_parents(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let (catalog, tables) = asked(cell, args)?;
    let mut lists = ListBuilder::new(Int64Builder::new());
    for table in tables {
        let parents = tree(&catalog, table.unwrap_or_default());
        parents.iter().for_each(|(_, parent, _)| lists.values().append_option(parent.map(|parent| i64::from(parent.0))));
        lists.append(true);
    }
    Ok(Arc::new(lists.finish()))
}

pub(crate) fn tree_leaves(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let (catalog, tables) = asked(cell, args)?;
    let mut lists = ListBuilder::new(BooleanBuilder::new());
    for table in tables {
        tree(&catalog, table.unwrap_or_default()).iter().for_each(|(table, ..)| lists.values().append_value(!table.is_partitioned()));
        lists.append(true);
    }
    Ok(Arc::new(lists.finish()))
}

pub(crate) fn tree_levels(cell: &ScopeCell, args: &[ArrayRef], _: usize) -> Result<ArrayRef, SqlError> {
    let (catalog, tables) = asked(cell, args)?;
    let mut lists = ListBuilder::new(Int32Builder::new());
    for table in tables {
        tree(&catalog, table.unwrap_or_default()).iter().for_each(|(.., level)| lists.values().append_value(*level));
        lists.append(true);
    }
    Ok(Arc::new(lists.finish()))
}

/// Returns the time zone and the styles in which a session shows partition bounds.
fn session_time_context(cell: &ScopeCell) -> TimeContext<'static> {
    let set = cell.settings().lock().in_force().clone();
    TimeContext::new(set.planning.time_zone.to_string(), 0).styled(set.planning.style)
}
