//! `information_schema`: the SQL standard's catalogs.

use std::sync::Arc;

use quire_binder::Type;
use quire_binder::updatable::has_instead;
use quire_settings::postgres_version::PostgresVersion;
use quire_types::{
    Catalog, ColumnDef, ConstraintKind, Deferrable, Generated, PolicyCommand, ReferentialAction, RightsTarget, RoleId, SchemaId, SqlType,
    TableDef, ViewCheck, ViewDef,
};

use crate::base::builtin::{SYSTEM_SCHEMAS, TEMP_SCHEMA};
use crate::lower::shown_expressions;
use crate::names::materialized_views::plain_views;
use crate::pg_catalog::definitions;
use crate::pg_catalog::functions::updatable::{CHANGES, INSERT, is_updatable_column, view_events};
use crate::pg_catalog::objects::text_objects;
use crate::pg_catalog::objects::{domains, foreign, not_nulls, routines, sequences, triggers, types};
use crate::pg_catalog::rows::{Row, count, int, text};
use crate::pg_catalog::visible_catalog::VisibleCatalog;
use crate::pg_catalog::{access, information_usage};
use crate::postgres::oids::schema_name;

/// The `character_octet_length` that `information_schema` reports for a text type without a length limit.
const OCTETS_MAX: i64 = 1 << 30;

/// Returns the rows of the `information_schema` relation `name`. Relations for features that Quire lacks are empty.
pub(super) fn rows(seen: &VisibleCatalog<'_>, name: &str, role: RoleId) -> Vec<Row> {
    let catalog = seen.catalog;
    match name {
        "routines" => routines::listed(seen),
        "triggers" => triggers::listed(seen),
        "parameters" => routines::parameters(seen),
        "information_schema_catalog_name" => vec![Row::from([("catalog_name", text(catalog.own_name()))])],
        "schemata" => schemata(catalog),
        "tables" => tables(seen),
        "columns" | "column_udt_usage" => columns(seen),
        "element_types" => information_usage::element_types(catalog),
        "attributes" => information_usage::attributes(catalog),
        "user_defined_types" => information_usage::composite_types(catalog),
        "column_column_usage" => information_usage::columns_of_generated(seen),
        "view_table_usage" => information_usage::tables_of_views(catalog),
        "triggered_update_columns" => information_usage::columns_of_triggers(catalog),
        "character_sets" => vec![Row::from([
            ("character_set_name", text("UTF8")),
            ("character_repertoire", text("UCS")),
            ("form_of_use", text("UTF8")),
            ("default_collate_catalog", text(catalog.own_name())),
        ])],
        "collations" | "collation_character_set_applicability" => text_objects::standard_collations(catalog),
        "views" => views(seen),
        "sequences" => sequences::information_sequences(catalog),
        "table_constraints" => constraints(seen),
        "key_column_usage" => key_columns(seen),
        "referential_constraints" => references(catalog),
        "constraint_column_usage" => used_columns(seen),
        "constraint_table_usage" => used_tables(catalog),
        "check_constraints" => checks(seen),
        "table_privileges" | "role_table_grants" => access::privileges(catalog, false),
        "column_privileges" | "role_column_grants" => access::privileges(catalog, true),
        "domains" | "domain_udt_usage" => domains::domains(seen, |ty| of_type(catalog, ty)),
        "domain_constraints" => domains::constraints(catalog),
        "column_domain_usage" => domains::columns(catalog),
        "foreign_data_wrappers" => foreign::standard_wrappers(catalog),
        "foreign_servers" | "foreign_server_options" | "usage_privileges" | "role_usage_grants" => {
            foreign::standard_servers(catalog, name, role)
        }
        "foreign_tables" | "foreign_table_options" | "column_options" => foreign::standard_tables(catalog, name),
        "enabled_roles" | "applicable_roles" => access::enabled_roles(catalog, role),
        _ => vec![],
    }
}

fn yes_or_no(truth: bool) -> &'static str {
    if truth { "YES" } else { "NO" }
}

fn schemata(catalog: &Catalog) -> Vec<Row> {
    let schemas = catalog.schemas.values().map(|s| (s.id, s.name.as_str())).chain(SYSTEM_SCHEMAS);
    let row = |(id, name): (SchemaId, &str)| {
        let owner = access::owner_name(catalog, RightsTarget::Schema(id));
        Row::from([("catalog_name", text(catalog.own_name())), ("schema_name", text(name)), ("schema_owner", owner)])
    };
    schemas.map(row).collect()
}

pub(super) fn relation(catalog: &Catalog, schema: SchemaId, name: &str) -> Row {
    Row::from([
        ("table_catalog", text(catalog.own_name())),
        ("table_schema", text(schema_name(catalog, schema))),
        ("table_name", text(name)),
    ])
}

fn tables(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let catalog = seen.catalog;
    let kind = |table: &TableDef| match table.is_foreign() {
        true => "FOREIGN",
        false if table.schema == TEMP_SCHEMA => "LOCAL TEMPORARY",
        false => "BASE TABLE",
    };
    let tables = seen.listed_tables().into_iter().map(|t| (t.schema, t.name.as_str(), kind(t), yes_or_no(!t.is_foreign())));
    let inserts = |view: &Arc<ViewDef>| yes_or_no(view_events(view, false, seen.cell) & INSERT != 0);
    let views = plain_views(seen.listed).map(|v| (v.schema, v.name.as_str(), "VIEW", inserts(v)));
    let rows = tables.chain(views).map(|(schema, name, kind, insertable)| {
        let mut row = relation(catalog, schema, name);
        row.insert("table_type", text(kind));
        row.insert("is_insertable_into", text(insertable));
        row.insert("is_typed", text("NO"));
        row
    });
    rows.collect()
}

fn columns(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let catalog = seen.catalog;
    let mut rows = vec![];
    for table in seen.listed_tables() {
        for (i, c) in table.columns.iter().enumerate() {
            let mut row = typed_column(catalog, relation(catalog, table.schema, &table.name), i + 1, c);
            row.insert("is_updatable", text(yes_or_no(!table.is_foreign())));
            if let Some(shown) = shown_expressions::default(seen.cell, table, c, false).filter(|_| !domains::gives_default(catalog, c)) {
                row.insert(if c.generated.is_some() { "generation_expression" } else { "column_default" }, text(shown));
            }
            if let Some(Generated::Identity { sequence, always }) = &c.generated {
                row.insert("is_identity", text("YES"));
                row.insert("identity_generation", text(if *always { "ALWAYS" } else { "BY DEFAULT" }));
                if let Some(sequence) = catalog.sequences.get(sequence) {
                    row.extend(sequences::identity(sequence));
                }
            }
            if let Some(Generated::Stored(_)) = &c.generated {
                row.insert("is_generated", text("ALWAYS"));
            }
            rows.push(row);
        }
    }
    for view in plain_views(seen.listed) {
        for (i, c) in definitions::view_columns(seen, view).iter().enumerate() {
            let mut row = typed_column(catalog, relation(catalog, view.schema, &view.name), i + 1, c);
            row.insert("is_updatable", text(yes_or_no(is_updatable_column(view, i, false, seen.cell))));
            if let Some(shown) = shown_expressions::view_default(seen.cell, view, i, false) {
                row.insert("column_default", text(shown));
            }
            rows.push(row);
        }
    }
    rows
}

/// Returns the `information_schema` columns that describe a data type.
pub(super) fn of_type(catalog: &Catalog, ty: SqlType) -> Row {
    let mut row = column(catalog, Row::default(), 1, "", ty, true);
    types::of_column(catalog, ty).into_iter().for_each(|of| row.extend(of));
    row
}

fn column(catalog: &Catalog, mut row: Row, number: usize, name: &str, ty: SqlType, nullable: bool) -> Row {
    row.insert("column_name", text(name));
    row.insert("ordinal_position", count(number));
    row.insert("is_nullable", text(if nullable { "YES" } else { "NO" }));
    row.insert("data_type", text(if ty.element().is_some() { "ARRAY".to_string() } else { ty.unbounded_name() }));
    match ty {
        SqlType::Varchar(Some(n)) | SqlType::Char(n) => {
            row.insert("character_maximum_length", int(n));
            row.insert("character_octet_length", int(i64::from(n) * 4));
        }
        SqlType::Bit(Some(n)) | SqlType::Varbit(Some(n)) => {
            row.insert("character_maximum_length", int(n));
        }
        SqlType::Text | SqlType::Varchar(None) | SqlType::Bpchar => {
            row.insert("character_octet_length", int(OCTETS_MAX));
        }
        SqlType::Numeric { precision, scale } => {
            row.insert("numeric_precision_radix", int(10));
            // The greatest precision stands for none.
            if precision < 38 {
                row.insert("numeric_precision", int(precision));
                row.insert("numeric_scale", int(scale));
            }
        }
        SqlType::Exact(digits) => {
            row.insert("numeric_precision_radix", int(10));
            if let Some(digits) = digits {
                row.insert("numeric_precision", int(digits.precision));
                // PostgreSQL also shows the raw bits of a negative scale.
                row.insert("numeric_scale", int(digits.scale & 0x7FF));
            }
        }
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Float4 | SqlType::Float8 => {
            let bits = match ty {
                SqlType::Int2 => 16,
                SqlType::Int4 => 32,
                SqlType::Int8 => 64,
                SqlType::Float4 => 24,
                _ => 53,
            };
            row.insert("numeric_precision", int(bits));
            row.insert("numeric_precision_radix", int(2));
            if !matches!(ty, SqlType::Float4 | SqlType::Float8) {
                row.insert("numeric_scale", int(0));
            }
        }
        SqlType::Date => {
            row.insert("datetime_precision", int(0));
        }
        SqlType::Time | SqlType::Timetz | SqlType::Timestamp | SqlType::Timestamptz | SqlType::Interval => {
            row.insert("datetime_precision", int(6));
        }
        _ => {}
    }
    row.insert("udt_catalog", text(catalog.own_name()));
    row.insert("udt_schema", text("pg_catalog"));
    row.insert("udt_name", text(quire_values::type_name(ty)));
    row.insert("dtd_identifier", text(number.to_string()));
    row.insert("is_self_referencing", text("NO"));
    row.insert("is_identity", text("NO"));
    row.insert("identity_cycle", text("NO"));
    row.insert("is_generated", text("NEVER"));
    row.insert("is_updatable", text("YES"));
    row
}

fn views(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let rows = plain_views(seen.listed).map(|view| {
        let mut row = relation(seen.catalog, view.schema, &view.name);
        row.insert("view_definition", text(definitions::view(seen, view, false, None)));
        let check = match view.options.check {
            None => "NONE",
            Some(ViewCheck::Local) => "LOCAL",
            Some(ViewCheck::Cascaded) => "CASCADED",
        };
        row.insert("check_option", text(check));
        let events = view_events(view, false, seen.cell);
        row.insert("is_updatable", text(yes_or_no(events & CHANGES == CHANGES)));
        row.insert("is_insertable_into", text(yes_or_no(events & INSERT != 0)));
        for (column, command) in [
            ("is_trigger_updatable", PolicyCommand::Update),
            ("is_trigger_deletable", PolicyCommand::Delete),
            ("is_trigger_insertable_into", PolicyCommand::Insert),
        ] {
            row.insert(column, text(yes_or_no(has_instead(view.id, command, seen.catalog))));
        }
        row
    });
    rows.collect()
}

/// Returns the `information_schema` columns with a constraint's catalog, schema and name.
fn constraint_name(catalog: &Catalog, table: &TableDef, name: &str) -> Row {
    Row::from([
        ("constraint_catalog", text(catalog.own_name())),
        ("constraint_schema", text(schema_name(catalog, table.schema))),
        ("constraint_name", text(name)),
    ])
}

fn constraint_row(catalog: &Catalog, table: &TableDef, name: &str) -> Row {
    let mut row = relation(catalog, table.schema, &table.name);
    row.extend(constraint_name(catalog, table, name));
    row
}

fn constraints(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let catalog = seen.catalog;
    let mut rows = vec![];
    for table in seen.listed.tables.values() {
        for constraint in &table.constraints {
            let mut row = constraint_row(catalog, table, &constraint.name);
            let kind = match constraint.kind {
                ConstraintKind::PrimaryKey(_) => "PRIMARY KEY",
                ConstraintKind::Unique(_) => "UNIQUE",
                ConstraintKind::Index { .. } if is_unique_constraint(&constraint.kind) => "UNIQUE",
                ConstraintKind::Check(_) => "CHECK",
                ConstraintKind::ForeignKey { .. } => "FOREIGN KEY",
                ConstraintKind::Index { .. } => continue,
            };
            row.insert("constraint_type", text(kind));
            let deferrable = constraint.deferrable;
            let yes_or_no = |yes: bool| text(if yes { "YES" } else { "NO" });
            row.insert("is_deferrable", yes_or_no(deferrable != Deferrable::Not));
            row.insert("initially_deferred", yes_or_no(deferrable == Deferrable::InitiallyDeferred));
            row.insert("enforced", yes_or_no(!constraint.not_enforced));
            if kind == "UNIQUE" {
                row.insert("nulls_distinct", yes_or_no(!is_unique_constraint(&constraint.kind)));
            }
            rows.push(row);
        }
        for (name, _) in not_null_checks(seen, table) {
            let mut row = constraint_row(catalog, table, &name);
            row.extend(Row::from([("constraint_type", text("CHECK")), ("enforced", text("YES"))]));
            row.extend(Row::from([("is_deferrable", text("NO")), ("initially_deferred", text("NO"))]));
            rows.push(row);
        }
    }
    rows
}

/// Lists a table's NOT NULL columns, each with the name that PostgreSQL generates for it, since the standard treats NOT NULL as a CHECK.
fn not_null_checks<'t>(seen: &VisibleCatalog<'_>, table: &'t TableDef) -> Vec<(String, &'t ColumnDef)> {
    if seen.version == PostgresVersion::V18 {
        return not_nulls::of_table(seen.catalog, table).into_iter().map(|own| (own.name, &table.columns[own.place])).collect();
    }
    let columns = (1..).zip(&table.columns).filter(|(_, column)| !column.nullable);
    columns.map(|(number, column): (usize, _)| (format!("{}_{}_{number}_not_null", table.schema.0, table.id.0), column)).collect()
}

/// Whether an index backs a UNIQUE constraint with NULLS NOT DISTINCT.
fn is_unique_constraint(kind: &ConstraintKind) -> bool {
    kind.is_unique() && kind.index_form().is_some_and(|form| form.constraint)
}

fn key_columns(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let catalog = seen.catalog;
    let mut rows = vec![];
    for table in seen.listed.tables.values() {
        for constraint in &table.constraints {
            let columns = match &constraint.kind {
                ConstraintKind::PrimaryKey(columns) | ConstraintKind::Unique(columns) | ConstraintKind::ForeignKey { columns, .. } => {
                    columns
                }
                ConstraintKind::Index { columns, .. } if is_unique_constraint(&constraint.kind) => columns,
                ConstraintKind::Check(_) | ConstraintKind::Index { .. } => continue,
            };
            let names: Vec<&ColumnDef> = columns.iter().filter_map(|id| table.column(*id)).collect();
            for (i, column) in names.into_iter().enumerate() {
                let mut row = constraint_row(catalog, table, &constraint.name);
                row.insert("column_name", text(&column.name));
                row.insert("ordinal_position", count(i + 1));
                if let Some(position) = position_in_key(catalog, &constraint.kind, i) {
                    row.insert("position_in_unique_constraint", count(position));
                }
                rows.push(row);
            }
        }
    }
    rows
}

/// Returns the 1-based position, within the referenced key, of the column that a foreign key's column refers to.
fn position_in_key(catalog: &Catalog, kind: &ConstraintKind, column: usize) -> Option<usize> {
    let ConstraintKind::ForeignKey { references, referenced, .. } = kind else { return None };
    let (_, _, key) = referenced_key(catalog.tables.get(references)?, referenced)?;
    key.iter().position(|id| *id == referenced[column]).map(|i| i + 1)
}

fn referenced_key<'a>(parent: &'a TableDef, referenced: &[quire_types::ColumnId]) -> Option<(u32, &'a str, &'a [quire_types::ColumnId])> {
    parent.certain_keys().find(|(_, _, columns)| columns.len() == referenced.len() && columns.iter().all(|c| referenced.contains(c)))
}

fn references(catalog: &Catalog) -> Vec<Row> {
    let mut rows = vec![];
    for table in catalog.tables.values() {
        for constraint in &table.constraints {
            let ConstraintKind::ForeignKey { references, referenced, on_delete, on_update, full, .. } = &constraint.kind else { continue };
            let mut row = constraint_name(catalog, table, &constraint.name);
            if let Some(parent) = catalog.tables.get(references)
                && let Some((ordinal, key, _)) = referenced_key(parent, referenced)
                && parent.constraints[ordinal as usize].is_constraint()
            {
                row.insert("unique_constraint_catalog", text(catalog.own_name()));
                row.insert("unique_constraint_schema", text(schema_name(catalog, parent.schema)));
                row.insert("unique_constraint_name", text(key));
            }
            row.insert("match_option", text(if *full { "FULL" } else { "NONE" }));
            row.insert("update_rule", text(rule(*on_update)));
            row.insert("delete_rule", text(rule(*on_delete)));
            rows.push(row);
        }
    }
    rows
}

fn rule(action: ReferentialAction) -> &'static str {
    match action {
        ReferentialAction::NoAction => "NO ACTION",
        ReferentialAction::Restrict => "RESTRICT",
        ReferentialAction::Cascade => "CASCADE",
        ReferentialAction::SetNull => "SET NULL",
        ReferentialAction::SetDefault => "SET DEFAULT",
    }
}

/// Returns the rows of `information_schema.constraint_column_usage`. For a foreign key these are the referenced columns.
fn used_columns(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let catalog = seen.catalog;
    let mut rows = vec![];
    for table in catalog.tables.values() {
        for constraint in &table.constraints {
            let (owner, columns) = match &constraint.kind {
                ConstraintKind::PrimaryKey(columns) | ConstraintKind::Unique(columns) => (Some(table), columns.clone()),
                ConstraintKind::Index { columns, .. } if is_unique_constraint(&constraint.kind) => (Some(table), columns.clone()),
                ConstraintKind::Check(sql) => (Some(table), definitions::check_columns(seen.cell, table, sql)),
                ConstraintKind::ForeignKey { references, referenced, .. } => (catalog.tables.get(references), referenced.clone()),
                ConstraintKind::Index { .. } => continue,
            };
            let Some(owner) = owner else { continue };
            for column in columns.iter().filter_map(|id| owner.column(*id)) {
                let mut row = relation(catalog, owner.schema, &owner.name);
                row.extend(constraint_name(catalog, table, &constraint.name));
                row.insert("column_name", text(&column.name));
                rows.push(row);
            }
        }
    }
    rows
}

fn used_tables(catalog: &Catalog) -> Vec<Row> {
    let mut rows = vec![];
    for table in catalog.tables.values() {
        for constraint in &table.constraints {
            let owner = match &constraint.kind {
                ConstraintKind::PrimaryKey(_) | ConstraintKind::Unique(_) => Some(table),
                ConstraintKind::ForeignKey { references, .. } => catalog.tables.get(references),
                ConstraintKind::Index { .. } if is_unique_constraint(&constraint.kind) => Some(table),
                ConstraintKind::Check(_) | ConstraintKind::Index { .. } => None,
            };
            let Some(owner) = owner else { continue };
            let mut row = relation(catalog, owner.schema, &owner.name);
            row.extend(constraint_name(catalog, table, &constraint.name));
            rows.push(row);
        }
    }
    rows
}

fn checks(seen: &VisibleCatalog<'_>) -> Vec<Row> {
    let catalog = seen.catalog;
    let mut rows = vec![];
    for table in catalog.tables.values() {
        for constraint in &table.constraints {
            let ConstraintKind::Check(sql) = &constraint.kind else { continue };
            let mut row = constraint_name(catalog, table, &constraint.name);
            let condition = shown_expressions::condition(seen.cell, table, sql, false);
            row.insert("check_clause", text(if seen.version == PostgresVersion::V18 { condition } else { format!("({condition})") }));
            rows.push(row);
        }
        for (name, column) in not_null_checks(seen, table) {
            let mut row = constraint_name(catalog, table, &name);
            row.insert("check_clause", text(format!("{} IS NOT NULL", column.name)));
            rows.push(row);
        }
    }
    rows
}

/// Builds a row of `information_schema.columns`, with all details of the column's type.
fn typed_column(catalog: &Catalog, relation: Row, number: usize, def: &ColumnDef) -> Row {
    let (mut row, ty) = (column(catalog, relation, number, &def.name, def.ty, def.nullable), Type::of_column(def, catalog));
    types::of_column(catalog, def.ty).into_iter().chain(domains::of_column(catalog, def)).for_each(|more| row.extend(more));
    def.collation.iter().for_each(|collation| row.extend(text_objects::collation_columns(catalog, collation.oid)));
    ty.second_digits().into_iter().for_each(|digits| row.insert("datetime_precision", int(digits)));
    if ty.interval_fields().is_some() {
        row.insert("interval_type", text(ty.full_name(catalog, &[]).trim_start_matches("interval ").to_uppercase()));
    }
    row
}
