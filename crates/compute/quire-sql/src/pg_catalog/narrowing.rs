//! Finds the few definitions whose rows a query can see in a system catalog, so that the catalog builds no others.
//!
//! More definitions than needed do no harm, since the query keeps its conditions. The oids of all kinds of objects are drawn at random
//! from 31 bits, so the oid of a relation is taken to be that of nothing else.

use std::collections::BTreeSet;
use std::sync::Arc;

use quire_syntax::identifiers::object_name_in;
use quire_types::{Catalog, ConstraintKind, FunctionBody, Generated, Lookup, TableDef, TableId, TypeId};

use crate::base::builtin::TEMP_SCHEMA;
use crate::lower::query::sought_relations::Sought;
use crate::names::dependencies::relations_named;
use crate::names::materialized_views::relation_of;
use crate::pg_catalog::objects::{classes, types};
use crate::pg_catalog::row_cache::RelationRef;
use crate::pg_catalog::visible_catalog::VisibleCatalog;

/// Returns a catalog with the definitions for which the system relation `name` must build rows, or `None` if it must build all.
pub(super) fn listed(seen: &VisibleCatalog<'_>, name: &str, sought: &Sought) -> Option<Catalog> {
    match (name, sought) {
        ("pg_type", _) => sought_types(seen, sought),
        ("pg_depend", Sought::Dependent(_)) => sought_relations(seen, sought),
        // These describe other objects too.
        ("pg_depend" | "pg_description", _) if !is_relation(seen, sought) => None,
        _ => sought_relations(seen, sought),
    }
}

/// Whether the sought oid can only be that of a relation.
fn is_relation(seen: &VisibleCatalog<'_>, sought: &Sought) -> bool {
    match sought {
        Sought::Oid(oid) => seen.known.relation(seen.catalog, *oid).is_some(),
        Sought::Name(_) | Sought::Regclass(_) => true,
        Sought::Dependent(_) | Sought::TypeName(_) | Sought::RowType(_) | Sought::ColumnType(_) | Sought::InnerType(_) => false,
    }
}

/// Returns a catalog with the sought relations; an index brings its table. The rows of composite types and of system relations are never
/// left out, so these need no entry.
fn sought_relations(seen: &VisibleCatalog<'_>, sought: &Sought) -> Option<Catalog> {
    let (all, mut few) = (seen.catalog, Catalog::default());
    let oid = match sought {
        Sought::Oid(oid) => Some(*oid),
        Sought::Regclass(text) => seen.class_oid(&object_name_in(text, all).ok()?).ok()?,
        Sought::Name(name) => {
            add_named(&mut few, all, name);
            None
        }
        Sought::Dependent(on) if is_relation(seen, on) => return Some(with_dependents(sought_relations(seen, on)?, all)),
        Sought::Dependent(_) | Sought::TypeName(_) | Sought::RowType(_) | Sought::ColumnType(_) | Sought::InnerType(_) => return None,
    };
    match oid.and_then(|oid| seen.known.relation(all, oid)) {
        Some(RelationRef::Table(id) | RelationRef::Index(id, _) | RelationRef::View(id) | RelationRef::Sequence(id)) => {
            add(&mut few, all, id)
        }
        Some(RelationRef::Composite(_)) | None => {}
    }
    Some(few)
}

/// Adds the table, view or sequence with this id, if there is one.
fn add(few: &mut Catalog, all: &Catalog, id: TableId) {
    few.tables.set(id, all.tables.get(&id).cloned());
    few.views.set(id, all.views.get(&id).cloned());
    few.sequences.set(id, all.sequences.get(&id).cloned());
}

/// Adds the relations of this name in all schemas, and the tables that have an index of this name.
fn add_named(few: &mut Catalog, all: &Catalog, name: &str) {
    let name: Arc<str> = name.into();
    let names = || all.schemas.keys().copied().chain([TEMP_SCHEMA]).map(|schema| Lookup::Name(schema, name.clone()));
    few.tables.extend(all.tables.candidates(names()).into_iter().map(|table| (table.id, table.clone())));
    few.views.extend(all.views.candidates(names()).into_iter().map(|view| (view.id, view.clone())));
    few.sequences.extend(all.sequences.candidates(names()).into_iter().map(|sequence| (sequence.id, sequence.clone())));
}

/// Adds to some relations each definition that `pg_depend` may list as depending on one of them.
fn with_dependents(mut few: Catalog, all: &Catalog) -> Catalog {
    let used: BTreeSet<TableId> = few.tables.keys().chain(few.views.keys()).chain(few.sequences.keys()).copied().collect();
    let names_one = |sql: &str| relations_named(sql).iter().any(|id| used.contains(id));
    let mut users: Vec<TableId> = few.tables.values().flat_map(|table| table.inheritance.children.iter().copied()).collect();
    users.extend(all.tables_using(used.iter().copied()).into_iter().map(|table| table.id));
    users.extend(all.sequences.candidates(used.iter().copied().map(Lookup::Uses)).into_iter().map(|sequence| sequence.id));
    // No index leads from a relation to the texts that name it. Searching them costs little beside building their rows.
    users.extend(all.tables.values().filter(|table| has_text(table, &names_one)).map(|table| table.id));
    let views = all.views.values().filter(|view| {
        view.reads.iter().any(|read| used.contains(&read.id)) || view.defaults.values().chain([&view.sql]).any(|sql| names_one(sql))
    });
    users.extend(views.map(|view| relation_of(view)));
    for id in users {
        add(&mut few, all, id);
    }
    for function in all.functions.0.values() {
        let in_body = match &function.body {
            FunctionBody::Parsed { sql, reads } => names_one(sql) || reads.iter().any(|read| used.contains(&read.id)),
            FunctionBody::Text(_) => false,
        };
        if in_body || function.given().any(|argument| argument.default.as_deref().is_some_and(names_one)) {
            Arc::make_mut(&mut few.functions).0.insert(function.id, function.clone());
        }
    }
    few.types = all.types.clone();
    few
}

/// Whether a default, a generated column, a CHECK or an index of a table has a stored text that meets the condition.
fn has_text(table: &TableDef, meets: &dyn Fn(&str) -> bool) -> bool {
    let in_column = table.columns.iter().any(|column| match &column.generated {
        Some(Generated::Stored(sql)) => meets(sql),
        _ => column.default.as_deref().is_some_and(meets),
    });
    in_column
        || table.constraints.iter().any(|constraint| match &constraint.kind {
            ConstraintKind::Check(sql) => meets(sql),
            kind => kind.index_form().into_iter().flat_map(|form| form.texts()).any(meets),
        })
}

/// Returns a catalog with the sought user-defined types, and the relations whose row types are sought. An array type brings its element.
#[recursive::recursive]
fn sought_types(seen: &VisibleCatalog<'_>, sought: &Sought) -> Option<Catalog> {
    let (all, mut few) = (seen.catalog, Catalog::default());
    let oids: BTreeSet<i64> = match sought {
        Sought::Oid(oid) => BTreeSet::from([*oid]),
        Sought::TypeName(name) => {
            let names = [&**name, name.strip_prefix('_').unwrap_or(&**name)];
            for name in names {
                add_named(&mut few, all, name);
            }
            all.types.0.values().filter(|ty| names.contains(&ty.name.as_str())).map(|ty| i64::from(ty.id.0)).collect()
        }
        Sought::RowType(relation) => {
            let relations = sought_relations(seen, relation)?;
            classes::classes(&seen.listing(&relations)).iter().filter_map(|row| row.number("reltype")).collect()
        }
        Sought::ColumnType(relation) => {
            let relations = sought_relations(seen, relation)?;
            classes::attributes(&seen.listing(&relations)).iter().filter_map(|row| row.number("atttypid")).collect()
        }
        Sought::InnerType(outer) => {
            let outer = sought_types(seen, outer)?;
            let listing = seen.listing(&outer);
            let rows = classes::row_types(&listing).into_iter().chain(types::rows(&listing));
            rows.flat_map(|row| [row.number("typbasetype"), row.number("typelem")]).flatten().collect()
        }
        Sought::Name(_) | Sought::Regclass(_) | Sought::Dependent(_) => return None,
    };
    for oid in oids.into_iter().filter_map(|oid| u32::try_from(oid).ok()) {
        // The oid is that of a type or of its array type.
        for id in [TypeId(oid), TypeId(oid.saturating_sub(1))] {
            if let Some(ty) = all.types.0.get(&id) {
                Arc::make_mut(&mut few.types).0.insert(id, ty.clone());
            }
        }
        for relation in [TypeId(oid), TypeId::of_rows_in(oid)].into_iter().filter_map(TypeId::relation) {
            add(&mut few, all, relation);
        }
    }
    Some(few)
}
