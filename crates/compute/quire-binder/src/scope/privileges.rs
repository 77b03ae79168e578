//! Records the privileges that a text requires and the objects that it depends on, while its names are resolved.

use quire_types::{ColumnId, Rights, RightsTarget, SchemaId, TableId};

use super::{IdInfo, StoredPart};
use crate::calls::QualifiedName;
use crate::names::{self, TEMP_SCHEMA};
use crate::tree::{Expr, Id, Relation};
use crate::{Binder, Columns, Dependency, Privilege, Result};

impl Binder<'_> {
    /// Records a required privilege. Within a view or policy, a privilege without a role is required of that definition's role.
    pub fn require(&mut self, privilege: Privilege) {
        let role = privilege.role.or(self.scope.text.role);
        if let (Some(_), RightsTarget::Relation(id), false) = (role, privilege.on, self.scope.text.is_policy)
            && let Some(schema) = self.catalog.schema_of(id).filter(|schema| *schema != TEMP_SCHEMA)
        {
            // A view can read only from the schemas that its role may use.
            let usage = Privilege::whole(RightsTarget::Schema(schema), Rights::USAGE | Rights::CREATE);
            self.findings.privileges.push(Privilege { role, ..usage });
        }
        self.findings.privileges.push(Privilege { role, ..privilege });
    }

    /// Fails with 42501 unless the current role may use a schema. A stored text is not checked, since it was checked when it was written.
    pub fn check_usage(&self, schema: SchemaId) -> Result<()> {
        if self.options.is_stored { Ok(()) } else { names::check_usage(self.catalog, self.env.role()?, schema) }
    }

    /// Fails with 3F000 if the schema of a qualified name does not exist, and with 42501 unless the current role may use it.
    pub(crate) fn check_qualifier(&self, name: &QualifiedName) -> Result<()> {
        name.check_schema(self.catalog)?;
        let schema = name.schema.as_deref().and_then(|schema| names::schema_named(self.catalog, schema));
        schema.map_or(Ok(()), |schema| self.check_usage(schema))
    }

    pub fn depend(&mut self, dependency: Dependency) {
        let is_expansion = self.options.expands && self.scope.text.first_level > 0;
        if !is_expansion && self.scope.dependencies.insert(dependency) {
            self.findings.dependencies.push(dependency);
        }
    }

    /// Whether the statement has referred to a column of this table or view, or to its whole row.
    pub fn is_read(&self, relation: &Relation) -> bool {
        matches!(self.scope.selected.get(&relation.id), Some(Some(_)))
    }

    /// Records that SELECT on some column of a relation is required, unless the relation needs no privileges. Returns the columns required
    /// so far.
    pub(super) fn require_select(&mut self, relation: Id, table: TableId) -> Option<&mut Columns> {
        let place = (*self.scope.selected.get(&relation)?).unwrap_or_else(|| {
            self.require(Privilege { columns: Columns::Any, ..Privilege::whole(RightsTarget::Relation(table), Rights::SELECT) });
            self.findings.privileges.len() - 1
        });
        self.scope.selected.insert(relation, Some(place));
        Some(&mut self.findings.privileges[place].columns)
    }

    /// Records the SELECT privileges and dependencies for the columns that an expression reads.
    pub fn note_reads(&mut self, expr: &Expr) {
        expr.any(&mut |part| {
            part.as_column().into_iter().for_each(|id| self.note_read(id));
            false
        });
    }

    fn note_read(&mut self, id: Id) {
        let info = self.scope.info(id);
        let (Some(relation), Some((table, part)), false) = (info.relation, info.stored, info.is_read) else { return };
        self.scope.ids[id.0 as usize].is_read = true;
        let read = match part {
            StoredPart::Column(column) => {
                self.depend(Dependency::Column(table, column));
                Columns::Each(vec![column])
            }
            StoredPart::WholeRow => Columns::Each(self.stored_columns(relation)),
            StoredPart::SystemColumn => Columns::Whole,
        };
        match (self.require_select(relation, table), read) {
            (None | Some(Columns::Whole), _) => {}
            (Some(Columns::Each(required)), Columns::Each(read)) => required.extend(read),
            (Some(required), read) => *required = read,
        }
    }

    fn stored_columns(&self, relation: Id) -> Vec<ColumnId> {
        let own = self.scope.ids[relation.0 as usize + 1..].iter().take_while(|info| info.relation == Some(relation));
        own.filter_map(IdInfo::stored_column).collect()
    }
}
