//! The values that the error of a violated constraint may show to a role. The rules are PostgreSQL's.
//!
//! A key is shown to a role that may select all of its columns. A failing row shows the columns that the role may select, and those to
//! which the statement gave values. Where policies apply to the role, no value is shown.

use quire_error::{RowValues, sqlstate};
use quire_types::{
    Catalog, ColumnDef, ColumnId, ConstraintKind, KeyPart, RequiredPrivilege, Rights, RightsTarget, RoleId, TableDef, TableId,
};

use crate::SqlError;
use crate::planner::statement_context::StatementContext;

/// The role to which an error is reported, with the context to look up its privileges.
struct Reader<'a> {
    session: &'a StatementContext,
    catalog: &'a Catalog,
    role: RoleId,
}

/// Removes from an error the row values that the current role may not read. The innermost statement decides: an error in a SECURITY DEFINER
/// function shows what the function's owner may read.
pub(crate) fn with_readable_values(cx: &StatementContext, mut error: SqlError, catalog: &Catalog) -> SqlError {
    let values = std::mem::replace(&mut error.values, RowValues::Checked);
    // A session whose role was dropped has only the privileges of PUBLIC.
    let role = cx.cell.identity().map_or(quire_types::PUBLIC, |identity| identity.current);
    let reader = Reader { session: cx, catalog, role };
    match values {
        RowValues::Checked => {}
        RowValues::FailingRow(table, values) => error.detail = reader.failing_row(table, &values),
        RowValues::Unchecked if catalog.access.is_superuser(role) => {}
        RowValues::Unchecked => error.detail = error.detail.take().and_then(|detail| reader.key_detail(detail, &error)),
    }
    error
}

impl Reader<'_> {
    fn selects(&self, on: RightsTarget) -> bool {
        self.catalog.allows(&RequiredPrivilege { role: self.role, on, any_of: Rights::SELECT })
    }

    fn failing_row(&self, table: TableId, values: &[String]) -> Option<String> {
        let is_virtual = |at: usize| self.catalog.tables.get(&table).and_then(|def| def.columns.get(at)).is_some_and(|own| own.is_virtual);
        let values: Vec<String> =
            values.iter().enumerate().map(|(at, value)| if is_virtual(at) { "virtual".into() } else { value.clone() }).collect();
        let values = values.as_slice();
        let whole = || Some(format!("Failing row contains ({}).", values.join(", ")));
        if self.catalog.access.is_superuser(self.role) {
            return whole();
        }
        let Some(table) = self.catalog.tables.get(&table) else {
            // The row of a view whose triggers make the change.
            return self.selects(RightsTarget::Relation(table)).then(whole).flatten();
        };
        // The privileges that count are those on the table that the statement names, which may be an ancestor of the row's table.
        let permits = &self.session.cell.permits;
        let mut candidates = std::iter::once(table.clone()).chain(self.catalog.ancestors(table));
        let named = candidates.find_map(|table| Some((permits.assigned(table.id)?, table)));
        let (assigned, named) = named.unwrap_or_else(|| (vec![], table.clone()));
        if self.session.cell.is_restricted(&named) {
            return None;
        }
        let selects_all = self.selects(RightsTarget::Relation(named.id));
        let is_shown = |own: &ColumnDef| {
            let column = named.columns.iter().find(|column| column.name == own.name);
            column.is_some_and(|column| {
                selects_all || assigned.contains(&column.id) || self.selects(RightsTarget::Column(named.id, column.id))
            })
        };
        let shown = table.columns.iter().zip(values).filter(|(column, _)| is_shown(column));
        let (names, values): (Vec<&str>, Vec<&str>) = shown.map(|(column, value)| (column.name.as_str(), value.as_str())).unzip();
        match (selects_all, names.is_empty()) {
            (true, _) => Some(format!("Failing row contains ({}).", values.join(", "))),
            (false, false) => Some(format!("Failing row contains ({}) = ({}).", names.join(", "), values.join(", "))),
            (false, true) => None,
        }
    }

    /// Returns an error's detail unchanged if the role may read the key in it. Otherwise returns the detail without the key, or `None`.
    fn key_detail(&self, detail: String, error: &SqlError) -> Option<String> {
        let names_key = error.code.starts_with(sqlstate::class::INTEGRITY_CONSTRAINT_VIOLATION)
            && (detail.starts_with("Key (") || detail.starts_with("Partition key"));
        let Some((schema, name)) = error.object.schema_id.zip(error.object.table.as_ref()).filter(|_| names_key) else {
            return Some(detail);
        };
        let table = self.catalog.table_by_name(schema, name);
        let is_referenced = error.message.starts_with("update or delete on table");
        if table.is_some_and(|table| self.reads_key(table, error.object.constraint.as_deref(), is_referenced)) {
            return Some(detail);
        }
        let is_new_constraint = error.message.starts_with("could not create");
        match (error.code, is_new_constraint) {
            // `Key (id)=(1) is still referenced from table "t".`
            (sqlstate::FOREIGN_KEY_VIOLATION, _) => detail.rfind(") is ").map(|at| format!("Key{}", &detail[at + 1..])),
            (sqlstate::UNIQUE_VIOLATION, true) => Some("Duplicate keys exist.".into()),
            (sqlstate::EXCLUSION_VIOLATION, true) => Some("Key conflicts exist.".into()),
            (sqlstate::EXCLUSION_VIOLATION, false) => Some("Key conflicts with existing key.".into()),
            _ => None,
        }
    }

    /// Whether the role may read the key of a table's constraint, or the partition key if `constraint` is `None`. `is_referenced` selects
    /// the referenced side of a foreign key.
    fn reads_key(&self, table: &TableDef, constraint: Option<&str>, is_referenced: bool) -> bool {
        let Some(name) = constraint else {
            let parts = table.inheritance.key.iter().flat_map(|key| &key.parts);
            return self.reads_columns(table, columns_of(parts.map(|part| &part.part)).as_deref());
        };
        match table.constraints.iter().find(|constraint| constraint.name == name).map(|constraint| &constraint.kind) {
            Some(ConstraintKind::ForeignKey { references, referenced, .. }) if is_referenced => {
                self.catalog.tables.get(references).is_some_and(|parent| self.reads_columns(parent, Some(referenced)))
            }
            Some(ConstraintKind::ForeignKey { columns, .. }) => self.reads_columns(table, Some(columns)),
            Some(kind) => match kind.index_form() {
                Some(form) => self.reads_columns(table, columns_of(form.keys.iter().map(|key| &key.part)).as_deref()),
                None => self.reads_columns(table, kind.index_columns()),
            },
            // The failed statement was adding the constraint.
            None => self.reads_columns(table, None),
        }
    }

    /// Whether the role may select the given columns of a table and no policy restricts it. Without `columns`, the role needs SELECT on the
    /// whole table.
    fn reads_columns(&self, table: &TableDef, columns: Option<&[ColumnId]>) -> bool {
        let selects_each = |columns: &[ColumnId]| {
            !columns.is_empty() && columns.iter().all(|column| self.selects(RightsTarget::Column(table.id, *column)))
        };
        !self.session.cell.is_restricted(table) && (self.selects(RightsTarget::Relation(table.id)) || columns.is_some_and(selects_each))
    }
}

/// Returns the columns of a key, or `None` if a part of the key is an expression.
fn columns_of<'a>(parts: impl Iterator<Item = &'a KeyPart>) -> Option<Vec<ColumnId>> {
    parts.map(|part| if let KeyPart::Column(id) = part { Some(*id) } else { None }).collect()
}
