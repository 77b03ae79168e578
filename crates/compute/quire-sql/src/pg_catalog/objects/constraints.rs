//! `pg_constraint`, and the SQL text of constraints.

use quire_error::quoted;
use quire_types::{ColumnId, ConstraintDef, ConstraintKind, Deferrable, IndexKey, KeyPart, ReferentialAction, TableDef};

use crate::lower::shown_expressions::{self, Node};
use crate::names::inherited::constraints_below;
use crate::pg_catalog::definitions;
use crate::pg_catalog::objects::{domains, indexes, not_nulls};
use crate::pg_catalog::rows::{Row, count, numbers, oid, oids, text, truth};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::postgres::oids::{constraint_oid, index_oid};
use crate::postgres::operator_classes::{operator_between, operator_oid};

pub(super) fn attribute_number(table: &TableDef, id: ColumnId) -> i16 {
    table.columns.iter().position(|c| c.id == id).map_or(0, |i| i as i16 + 1)
}

fn key(table: &TableDef, columns: &[ColumnId]) -> Vec<i16> {
    columns.iter().map(|id| attribute_number(table, *id)).collect()
}

/// Returns the `pg_constraint` rows of tables.
pub(crate) fn constraints(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let catalog = seen.catalog;
    let mut rows = vec![];
    for table in seen.listed.tables.values() {
        let above: Vec<_> = catalog.parents(table).map(|parent| (parent, constraints_below(parent, table))).collect();
        for (ordinal, constraint) in table.constraints.iter().enumerate() {
            let mut row = Row::from([
                ("oid", oid(constraint_oid(table, ordinal))),
                ("conname", text(&constraint.name)),
                ("connamespace", oid(table.schema.0)),
                ("conrelid", oid(table.id.0)),
                ("convalidated", truth(!constraint.not_valid)),
                ("conenforced", truth(!constraint.not_enforced)),
                ("conislocal", truth(true)),
                ("condeferrable", truth(constraint.deferrable != Deferrable::Not)),
                ("condeferred", truth(constraint.deferrable == Deferrable::InitiallyDeferred)),
                ("connoinherit", truth(constraint.no_inherit || !matches!(constraint.kind, ConstraintKind::Check(_)))),
                ("confupdtype", text(" ")),
                ("confdeltype", text(" ")),
                ("confmatchtype", text(" ")),
            ]);
            let parents = above.iter().filter_map(|(parent, below)| Some((parent, below.iter().position(|own| *own == Some(ordinal))?)));
            let parents: Vec<_> = parents.collect();
            if let Some((parent, first)) = parents.first() {
                row.insert("coninhcount", count(parents.len()));
                row.insert("conislocal", truth(!table.is_partition() && table.inheritance.own_checks.contains(&constraint.name)));
                if !matches!(constraint.kind, ConstraintKind::Check(_)) {
                    row.insert("conparentid", oid(constraint_oid(parent, *first)));
                }
            }
            let kind = match &constraint.kind {
                ConstraintKind::PrimaryKey(columns) | ConstraintKind::Unique(columns) => {
                    row.insert("conindid", oid(index_oid(table, ordinal)));
                    row.insert("conkey", numbers(key(table, columns)));
                    if matches!(constraint.kind, ConstraintKind::PrimaryKey(_)) { "p" } else { "u" }
                }
                ConstraintKind::Check(sql) => {
                    let whole_row = constraint.kind.reads_whole_row().then_some(0);
                    row.insert(
                        "conkey",
                        numbers(whole_row.into_iter().chain(key(table, &definitions::check_columns(seen.cell, table, sql)))),
                    );
                    row.insert("conbin", Node::Condition.of(table.id.0, ordinal));
                    "c"
                }
                ConstraintKind::ForeignKey { columns, references, referenced, on_delete, on_update, full } => {
                    row.insert("confrelid", oid(references.0));
                    row.insert("conkey", numbers(key(table, columns)));
                    if let Some(parent) = catalog.tables.get(references) {
                        row.insert("confkey", numbers(key(parent, referenced)));
                        row.extend(equalities((table, columns), (parent, referenced)));
                        if let Some(index) = referenced_index(parent, referenced) {
                            row.insert("conindid", oid(index));
                        }
                    }
                    row.insert("confupdtype", text(action_letter(*on_update)));
                    row.insert("confdeltype", text(action_letter(*on_delete)));
                    if let Some(set) = constraint.columns_set_on_delete() {
                        row.insert("confdelsetcols", numbers(key(table, &set)));
                    }
                    row.insert("confmatchtype", text(if *full { "f" } else { "s" }));
                    "f"
                }
                ConstraintKind::Index { form: Some(form), .. } if form.constraint => {
                    let number = |key: &IndexKey| match &key.part {
                        KeyPart::Column(id) => attribute_number(table, *id),
                        KeyPart::Expression { .. } => 0,
                    };
                    row.insert("conindid", oid(index_oid(table, ordinal)));
                    row.insert("conkey", numbers(form.keys.iter().map(number)));
                    if !form.excluded.is_empty() {
                        let operators = form.keys.iter().zip(&form.excluded);
                        let operators = operators.map(|(key, operator)| operator_oid(operator, indexes::type_of(table, key)));
                        row.insert("conexclop", oids(operators));
                    }
                    if form.excluded.is_empty() { "u" } else { "x" }
                }
                ConstraintKind::Index { .. } => continue,
            };
            row.insert("contype", text(kind));
            rows.push(row);
        }
    }
    rows
}

/// Returns a foreign key's equality operator columns for `pg_constraint`: referenced with referencing columns, and each side with itself.
fn equalities(own: (&TableDef, &[ColumnId]), referenced: (&TableDef, &[ColumnId])) -> Row {
    let types =
        |(table, columns): (&TableDef, &[ColumnId])| columns.iter().filter_map(|id| Some(table.column(*id)?.ty)).collect::<Vec<_>>();
    let pairs: Vec<_> = types(referenced).into_iter().zip(types(own)).collect();
    // Without an operator between the two types, the referencing values are cast to the referenced type.
    let pairs = pairs.iter().map(|&(key, own)| (key, if operator_between("=", key, own).is_some() { own } else { key }));
    Row::from([
        ("conpfeqop", oids(pairs.clone().map(|(key, own)| operator_between("=", key, own).unwrap_or_default()))),
        ("conppeqop", oids(pairs.clone().map(|(key, _)| operator_oid("=", key)))),
        ("conffeqop", oids(pairs.map(|(_, own)| operator_oid("=", own)))),
    ])
}

/// Returns the oid of the index on the key that a foreign key refers to. The index may have the columns in another order.
pub(super) fn referenced_index(parent: &TableDef, referenced: &[ColumnId]) -> Option<i64> {
    let same = |columns: &[ColumnId]| columns.len() == referenced.len() && columns.iter().all(|c| referenced.contains(c));
    parent.certain_keys().find(|(_, _, columns)| same(columns)).map(|(ordinal, ..)| index_oid(parent, ordinal as usize))
}

fn action_letter(action: ReferentialAction) -> &'static str {
    match action {
        ReferentialAction::NoAction => "a",
        ReferentialAction::Restrict => "r",
        ReferentialAction::Cascade => "c",
        ReferentialAction::SetNull => "n",
        ReferentialAction::SetDefault => "d",
    }
}

pub(super) fn column_list(table: &TableDef, columns: &[ColumnId]) -> String {
    let names: Vec<String> = columns.iter().filter_map(|id| table.column(*id)).map(|c| quoted(&c.name)).collect();
    names.join(", ")
}

/// Implements `pg_get_constraintdef`.
pub(crate) fn constraint_definition(seen: &VisibleCatalog<'_>, oid: i64, pretty: bool) -> Option<String> {
    let Some((table, ordinal)) = seen.known.constraint(seen.catalog, oid) else {
        return domains::check_definition(seen, oid, pretty).or_else(|| not_nulls::definition(seen, oid));
    };
    let constraint = table.constraints.get(ordinal)?;
    let (deferrable, not_valid) = attributes(constraint);
    Some(match &constraint.kind {
        ConstraintKind::PrimaryKey(columns) => format!("PRIMARY KEY ({}){deferrable}", column_list(table, columns)),
        ConstraintKind::Unique(columns) => format!("UNIQUE ({}){deferrable}", column_list(table, columns)),
        ConstraintKind::Check(sql) => {
            let no_inherit = if constraint.no_inherit { " NO INHERIT" } else { "" };
            format!("CHECK ({}){no_inherit}{not_valid}", shown_expressions::condition(seen.cell, table, sql, pretty))
        }
        ConstraintKind::ForeignKey { references, .. } => {
            foreign_key_definition(table, constraint, seen.catalog.tables.get(references)?, &seen.class_name(references.0.into()))
        }
        ConstraintKind::Index { form: Some(form), .. } if form.constraint && form.excluded.is_empty() => {
            let nulls = if form.nulls_not_distinct { " NULLS NOT DISTINCT" } else { "" };
            format!("UNIQUE{nulls} ({}){}", column_list(table, &form.leading_columns()), indexes::included(table, form))
        }
        ConstraintKind::Index { form: Some(form), .. } if form.constraint => {
            format!("{}{deferrable}", indexes::exclusion(seen, table, form, pretty))
        }
        ConstraintKind::Index { .. } => return None,
    })
}

fn attributes(constraint: &ConstraintDef) -> (&'static str, &'static str) {
    let deferrable = match constraint.deferrable {
        Deferrable::Not => "",
        Deferrable::InitiallyImmediate => " DEFERRABLE",
        Deferrable::InitiallyDeferred => " DEFERRABLE INITIALLY DEFERRED",
    };
    let validity = if constraint.not_valid { " NOT VALID" } else { "" };
    (deferrable, if constraint.not_enforced { " NOT ENFORCED" } else { validity })
}

/// Formats the definition of a foreign key to the table `parent`, which is written as `name`. Returns an empty string for any other
/// constraint.
pub(crate) fn foreign_key_definition(table: &TableDef, key: &ConstraintDef, parent: &TableDef, name: &str) -> String {
    let ConstraintKind::ForeignKey { columns, referenced, on_delete, on_update, full, .. } = &key.kind else { return String::new() };
    let (columns, keys, (deferrable, not_valid)) = (column_list(table, columns), column_list(parent, referenced), attributes(key));
    let (on_update, on_delete) = (on("UPDATE", *on_update), on("DELETE", *on_delete));
    let set = key.columns_set_on_delete().map(|set| format!(" ({})", column_list(table, &set))).unwrap_or_default();
    let matched = if *full { " MATCH FULL" } else { "" };
    format!("FOREIGN KEY ({columns}) REFERENCES {name}({keys}){matched}{on_update}{on_delete}{set}{deferrable}{not_valid}")
}

fn on(event: &str, action: ReferentialAction) -> String {
    match action {
        ReferentialAction::NoAction => String::new(),
        ReferentialAction::Restrict => format!(" ON {event} RESTRICT"),
        ReferentialAction::Cascade => format!(" ON {event} CASCADE"),
        ReferentialAction::SetNull => format!(" ON {event} SET NULL"),
        ReferentialAction::SetDefault => format!(" ON {event} SET DEFAULT"),
    }
}
