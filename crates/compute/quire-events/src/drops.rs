//! The rows of `pg_event_trigger_dropped_objects`: the objects that the catalog had before a statement, and lacks after it.

use std::collections::{BTreeMap, BTreeSet};

use quire_binder::names::TEMP_ALIAS;
use quire_types::{Catalog, ColumnId, ConstraintKind, SchemaId, TableId, TypeId, TypeKind, sequences_of};
use serde_json::{Value, json};

use crate::context::Context;
use crate::descriptions::Describer;
use crate::objects::{Object, columns_of, constraint_named, differing};
use crate::statements::Ddl;

/// The objects that a statement has dropped.
struct Drops<'a> {
    before: &'a Catalog,
    gone: BTreeSet<Object>,
    is_version_18: bool,
}

impl Ddl {
    /// Returns the dropped objects as JSON objects, each followed by those that went with it. `cx` has the catalog before the statement.
    pub fn dropped(&self, cx: &Context<'_>, after: &Catalog) -> Vec<Value> {
        let Some(named) = &self.originals else { return vec![] };
        let was = Describer { catalog: cx.catalog, system: cx.system };
        let now = Describer { catalog: after, system: cx.system };
        let mut candidates = differing(cx.catalog, after);
        candidates.retain(|object| match object {
            // A column of a dropped table is not listed.
            Object::Column(table, _) => after.id_taken(*table) && !now.has(object),
            Object::Attribute(ty, _) => after.types.get(*ty).is_some() && !now.has(object),
            Object::NotNull(..) => cx.is_version_18 && !now.has(object),
            // The statement may have added another constraint of the same name.
            Object::Constraint(..) => named.contains(object) || !now.has(object),
            _ => !now.has(object),
        });
        let drops = Drops { before: cx.catalog, gone: candidates.iter().cloned().collect(), is_version_18: cx.is_version_18 };
        let originals: BTreeSet<&Object> = named.iter().collect();
        let row = |object: &Object| {
            let is_original = originals.contains(object);
            let is_normal = !is_original && drops.is_normal(object);
            let object = was.describe(object)?;
            Some(json!({
                "classid": object.class,
                "objid": object.oid,
                "objsubid": object.column,
                "original": is_original,
                "normal": is_normal,
                "is_temporary": object.schema.as_deref() == Some(TEMP_ALIAS),
                "object_type": object.kind,
                "schema_name": object.schema,
                "object_name": object.name,
                "object_identity": object.identity,
                "address_names": object.address_names,
                "address_args": object.address_args,
            }))
        };
        drops.in_order(named, &candidates).iter().filter_map(row).collect()
    }
}

impl Drops<'_> {
    /// Orders the objects as PostgreSQL does: the named ones from the last, each followed by its parts, and then all others.
    fn in_order(&self, named: &[Object], all: &[Object]) -> Vec<Object> {
        let mut parts: BTreeMap<Object, Vec<&Object>> = BTreeMap::new();
        let mut others = vec![];
        for object in all {
            match self.holder(object) {
                Some(holder) => parts.entry(holder).or_default().push(object),
                None => others.push(object),
            }
        }
        let mut stack: Vec<&Object> = others.into_iter().rev().chain(named.iter().filter(|object| self.gone.contains(*object))).collect();
        let mut seen = BTreeSet::new();
        let mut ordered = vec![];
        while let Some(object) = stack.pop() {
            if seen.insert(object) {
                ordered.push(object.clone());
                stack.extend(parts.get(object).into_iter().flatten().rev().copied());
            }
        }
        ordered
    }

    /// Returns the dropped object that this one is a part of, or else the dropped schema that it is in.
    fn holder(&self, object: &Object) -> Option<Object> {
        let catalog = self.before;
        let mut holders: Vec<Object> = vec![];
        match object {
            Object::Relation(id) => {
                if let Some((table, column)) = catalog.sequences.get(id).and_then(|sequence| sequence.owner) {
                    holders.extend([Object::Column(table, column), Object::Relation(table)]);
                }
                if let Some(table) = catalog.tables.get(id).filter(|table| table.is_partition()) {
                    holders.extend(table.inheritance.parents.iter().copied().map(Object::Relation));
                }
                holders.extend(self.schema_of(*id).map(Object::Schema));
            }
            Object::Default(table, column) | Object::NotNull(table, column) => {
                holders.extend([Object::Column(*table, *column), Object::Relation(*table)]);
            }
            Object::Constraint(table, name) | Object::Index(table, name) => {
                if matches!(object, Object::Index(..)) {
                    holders.push(Object::Constraint(*table, name.clone()));
                }
                holders.extend(self.key_columns(*table, name).iter().map(|column| Object::Column(*table, *column)));
                holders.push(Object::Relation(*table));
            }
            Object::Rule(table) | Object::Trigger(table, _) | Object::Policy(table, _) => holders.push(Object::Relation(*table)),
            Object::Type(id) => match catalog.types.get(*id) {
                Some(ty) if matches!(ty.kind, TypeKind::Multirange(_)) => holders.extend(self.range_of(*id).map(Object::Type)),
                Some(ty) => holders.push(Object::Schema(ty.schema)),
                None => holders.extend(id.relation().map(Object::Relation)),
            },
            Object::Array(ty) | Object::CompositeClass(ty) | Object::DomainCheck(ty, _) => holders.push(Object::Type(*ty)),
            Object::Function(id) => {
                let function = catalog.functions.get(*id)?;
                // The constructors of a range type are parts of it.
                if function.language == "internal" {
                    holders.extend(function.returns.of_user().map(Object::Type));
                }
                holders.push(Object::Schema(function.schema));
            }
            Object::Text(oid) => holders.push(Object::Schema(catalog.text_object(*oid)?.schema)),
            Object::Extension(name) => holders.push(Object::Schema(catalog.extension(name)?)),
            Object::PublishedTable(publication, table) => holders.extend([Object::Publication(*publication), Object::Relation(*table)]),
            Object::PublishedSchema(publication, schema) => holders.extend([Object::Publication(*publication), Object::Schema(*schema)]),
            Object::Schema(_) | Object::Column(..) | Object::Attribute(..) | Object::Server(_) | Object::Publication(_) => {}
        }
        holders.into_iter().find(|holder| self.gone.contains(holder))
    }

    /// Whether PostgreSQL reaches the object by a normal dependency: one that needs CASCADE, unless the object is also a part of another.
    fn is_normal(&self, object: &Object) -> bool {
        let catalog = self.before;
        let is_gone = |id: TableId| self.gone.contains(&Object::Relation(id));
        let Some(holder) = self.holder(object) else { return true };
        match object {
            Object::Relation(id) => self.schema_of(*id).is_some_and(|schema| self.gone.contains(&Object::Schema(schema))),
            Object::Default(table, column) => {
                let default = columns_of(catalog, *table).and_then(|table| table.column(*column)?.default.clone());
                sequences_of(&default.unwrap_or_default()).into_iter().any(is_gone)
            }
            Object::Constraint(table, name) => match constraint_named(catalog, *table, name).map(|constraint| &constraint.kind) {
                Some(ConstraintKind::Check(_)) => true,
                Some(ConstraintKind::ForeignKey { references, .. }) => is_gone(*references),
                _ => false,
            },
            Object::Trigger(table, id) => {
                catalog.triggers_on(*table).any(|trigger| trigger.id == *id && self.gone.contains(&Object::Function(trigger.function)))
            }
            // A policy depends on the columns that it reads, and before PostgreSQL 16 a view's rule read the view.
            Object::Policy(..) => true,
            Object::Rule(_) => !self.is_version_18,
            Object::PublishedSchema(..) => false,
            _ => matches!(holder, Object::Schema(_)),
        }
    }

    fn schema_of(&self, id: TableId) -> Option<SchemaId> {
        let catalog = self.before;
        let of_table = catalog.tables.get(&id).map(|table| table.schema);
        of_table.or_else(|| Some(catalog.views.get(&id)?.schema)).or_else(|| Some(catalog.sequences.get(&id)?.schema))
    }

    fn key_columns(&self, table: TableId, name: &str) -> &[ColumnId] {
        match constraint_named(self.before, table, name).map(|constraint| &constraint.kind) {
            Some(ConstraintKind::ForeignKey { columns, .. }) => columns.as_slice(),
            kind => kind.and_then(ConstraintKind::index_columns).unwrap_or_default(),
        }
    }

    fn range_of(&self, multirange: TypeId) -> Option<TypeId> {
        let mut ranges = self.before.types.0.values().filter(|ty| matches!(ty.kind, TypeKind::Range(_)));
        ranges.find(|range| range.id.multirange() == multirange).map(|range| range.id)
    }
}
