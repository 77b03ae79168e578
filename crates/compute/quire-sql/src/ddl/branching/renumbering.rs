//! Copies definitions under new ids. Ids occur in fields, in types, and in the SQL text of stored expressions and queries.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use quire_types::{
    AccessChange, Catalog, CatalogChange, CommentTarget, ConstraintKind, FIRST_ROLE, FunctionBody, FunctionChange, FunctionDef,
    FunctionKind, FunctionType, Generated, IndexKey, KeyPart, PolicyDef, PublicationDef, RightsTarget, SequenceDef, SqlType, TableDef,
    TriggerChange, TriggerDef, TypeChange, TypeDef, TypeId, TypeKind, ViewDef, ViewRead,
};

use crate::base::oids::{FIRST_USER_OID, new_oid};
use crate::names::user_calls;
use crate::postgres::oids::{composite_class_oid, index_oid};

/// The prefixes that mark an object id in stored SQL text. An id is also recognized by a following cast to `regclass` or a similar type.
const BEFORE_IDS: [&str; 8] = ["enum:", "composite:", "domain:", "range:", "ranges:", user_calls::PREFIX, "nextval(", "quire:query of "];

/// A mapping from the ids of a catalog's objects to the new ids of their copies. Ids of other objects are unchanged.
#[derive(Default)]
pub(crate) struct Renumbering {
    ids: HashMap<u32, u32>,
    /// The ids of objects that are not copied but that copied definitions mention. The copies depend on those objects.
    others: Mutex<BTreeSet<u32>>,
}

/// The oid of an object.
pub(crate) fn oid_of(object: RightsTarget) -> u32 {
    match object {
        RightsTarget::Database(id) => id.0,
        RightsTarget::Schema(id) => id.0,
        RightsTarget::Relation(id) | RightsTarget::Column(id, _) => id.0,
        RightsTarget::Server(_, id) => id.0,
        RightsTarget::Type(id) => id.0,
        RightsTarget::Function(id) | RightsTarget::BuiltinFunction(_, id) => id.0,
    }
}

impl Renumbering {
    /// Generates a new id for the copy of each object in a catalog. If an id is taken, the commit fails and the statement runs again.
    pub(crate) fn of(objects: &Catalog) -> Renumbering {
        let policies = objects.tables.values().flat_map(|table| &table.row_security.policies).map(|policy| policy.id);
        let old: BTreeSet<u32> =
            objects.objects().map(oid_of).chain(objects.triggers.values().map(|trigger| trigger.id)).chain(policies).collect();
        // The order is preserved, so that the catalogs list the copies like the originals. A type needs the three ids after its own.
        let mut new = BTreeSet::new();
        while new.len() < old.len() {
            new.insert(new_oid() & !3);
        }
        let mut ids: HashMap<u32, u32> = old.into_iter().zip(new).collect();
        for ty in objects.types.0.values() {
            let new = TypeId(ids[&ty.id.0]);
            ids.extend([(ty.id.of_arrays(), new.of_arrays()), (composite_class_oid(ty.id) as u32, composite_class_oid(new) as u32)]);
            ids.extend(matches!(ty.kind, TypeKind::Range(_)).then(|| (ty.id.multirange().0, new.multirange().0)));
        }
        for id in objects.tables.keys().chain(objects.views.keys()) {
            let new = quire_types::TableId(ids[&id.0]);
            let (old_rows, new_rows) = (TypeId::of_rows(*id), TypeId::of_rows(new));
            ids.extend([(old_rows.0, new_rows.0), (old_rows.of_arrays(), new_rows.of_arrays())]);
            if let Some(table) = objects.tables.get(id) {
                let copy = TableDef { id: new, ..table.as_ref().clone() };
                ids.extend(table.indexes().map(|(at, ..)| (index_oid(table, at as usize) as u32, index_oid(&copy, at as usize) as u32)));
            }
        }
        Renumbering { ids, others: Mutex::default() }
    }

    /// Returns the OID of an object's copy, or `old` itself if the object is not copied.
    pub(crate) fn get(&self, old: u32) -> u32 {
        self.ids.get(&old).copied().unwrap_or(old)
    }

    /// Returns an object that exists in the earlier catalog `then` but not in `now`, and that the definitions copied since the last call
    /// depend on.
    pub(super) fn take_missing(&self, then: &Catalog, now: &Catalog) -> Option<RightsTarget> {
        let needed = std::mem::take(&mut *self.others.lock());
        then.objects().find(|object| needed.contains(&oid_of(*object)) && !now.has_target(*object))
    }

    /// Returns the catalog changes that create copies of all types, functions, relations, triggers and comments.
    pub(crate) fn definitions(&self, objects: &Catalog) -> Vec<CatalogChange> {
        let mut changes = vec![];
        changes.extend(
            objects.types.0.values().map(|ty| CatalogChange::Type(TypeChange { was: None, now: Some(Arc::new(self.user_type(ty))) })),
        );
        changes.extend(objects.tables.values().map(|table| CatalogChange::CreateTable(self.table(table))));
        changes.extend(objects.views.values().map(|view| CatalogChange::CreateView { view: self.view(view), replace: false }));
        changes.extend(objects.sequences.values().map(|sequence| CatalogChange::CreateSequence(self.sequence(sequence))));
        let functions = objects.functions.0.values().map(|function| Some(Arc::new(self.function(function))));
        changes.extend(functions.map(|now| CatalogChange::Function(FunctionChange { was: None, now })));
        let triggers = objects.triggers.values().map(|trigger| Some(Arc::new(self.trigger(trigger))));
        changes.extend(triggers.map(|now| CatalogChange::Trigger(TriggerChange { was: None, now })));
        let comments = objects
            .objects()
            .flat_map(|object| objects.comments.of(Some(object)))
            .filter(|(target, text)| objects.has(target) && !text.is_empty());
        changes
            .extend(comments.map(|(target, text)| CatalogChange::SetComment { target: self.commented(target), text: Some(text.clone()) }));
        changes
    }

    /// Returns the catalog changes that give the copies the owners and grants of the originals.
    pub(crate) fn rights(&self, objects: &Catalog) -> Vec<CatalogChange> {
        let mut changes = vec![];
        for object in objects.objects() {
            changes.extend(objects.access.owners.get(&object).map(|now| AccessChange::Owner {
                of: self.target(object),
                was: FIRST_ROLE.0,
                now: *now,
            }));
            let grants = objects.access.grants.of(object).filter(|(on, _)| objects.has_target(**on));
            changes.extend(grants.map(|(on, grants)| AccessChange::Grants { on: self.target(*on), was: None, now: Some(grants.clone()) }));
        }
        changes.into_iter().map(CatalogChange::Access).collect()
    }

    fn id(&self, id: &mut u32) {
        match self.ids.get(id) {
            Some(new) => *id = *new,
            None if u64::from(*id) < FIRST_USER_OID => {}
            None => drop(self.others.lock().insert(TypeId(*id).relation().map_or(*id, |relation| relation.0))),
        }
    }

    fn ty(&self, ty: &mut SqlType, domain: Option<&mut TypeId>) {
        *ty = ty.with_ids(&|mut id| {
            self.id(&mut id.0);
            id
        });
        domain.into_iter().for_each(|domain| self.id(&mut domain.0));
    }

    fn text(&self, text: &mut String) {
        let (mut new, mut rest) = (String::with_capacity(text.len()), text.as_str());
        while let Some(start) = rest.find(|c: char| c.is_ascii_digit()) {
            let (before, digits) = rest.split_at(start);
            let (digits, after) = digits.split_at(digits.find(|c: char| !c.is_ascii_digit()).unwrap_or(digits.len()));
            new.push_str(before);
            match digits.parse::<u32>() {
                Ok(mut id) if !digits.starts_with('0') && (BEFORE_IDS.iter().any(|mark| before.ends_with(mark)) || is_reg_cast(after)) => {
                    self.id(&mut id);
                    new.push_str(&id.to_string());
                }
                _ => new.push_str(digits),
            }
            rest = after;
        }
        *text = new + rest;
    }

    fn query(&self, sql: &mut String, reads: &mut [ViewRead]) {
        self.text(sql);
        reads.iter_mut().for_each(|read| self.id(&mut read.id.0));
    }

    fn keys(&self, keys: &mut [IndexKey]) {
        for key in keys {
            if let KeyPart::Expression { sql, ty } = &mut key.part {
                self.text(sql);
                self.ty(ty, None);
            }
        }
    }

    pub(crate) fn policy(&self, policy: &mut PolicyDef) {
        self.id(&mut policy.id);
        policy.using.iter_mut().chain(&mut policy.check).for_each(|expr| self.query(&mut expr.sql, &mut expr.reads));
    }

    /// Returns a copy of a publication that lists the copies of its tables and schemas.
    pub(super) fn publication(&self, publication: &PublicationDef, objects: &Catalog) -> PublicationDef {
        let mut publication = publication.clone();
        publication.forget_dropped(objects);
        for listed in &mut publication.tables {
            self.id(&mut listed.table.0);
            listed.filter.iter_mut().for_each(|filter| self.text(&mut filter.sql));
        }
        publication.schemas.iter_mut().for_each(|listed| self.id(&mut listed.schema.0));
        publication
    }

    fn table(&self, table: &TableDef) -> TableDef {
        let mut table = TableDef { earlier: Default::default(), ..table.clone() };
        [&mut table.id.0, &mut table.schema.0].into_iter().for_each(|id| self.id(id));
        for column in &mut table.columns {
            self.ty(&mut column.ty, column.domain.as_mut());
            column.default.iter_mut().for_each(|sql| self.text(sql));
            match &mut column.generated {
                Some(Generated::Identity { sequence, .. }) => self.id(&mut sequence.0),
                Some(Generated::Stored(sql)) => self.text(sql),
                None => {}
            }
        }
        for constraint in &mut table.constraints {
            match &mut constraint.kind {
                ConstraintKind::Check(sql) => self.text(sql),
                ConstraintKind::ForeignKey { references, .. } => self.id(&mut references.0),
                ConstraintKind::Index { form: Some(form), .. } => {
                    self.keys(&mut form.keys);
                    form.predicate.iter_mut().for_each(|sql| self.text(sql));
                }
                ConstraintKind::PrimaryKey(_) | ConstraintKind::Unique(_) | ConstraintKind::Index { form: None, .. } => {}
            }
        }
        table.row_security.policies.iter_mut().for_each(|policy| self.policy(policy));
        table.inheritance.parents.iter_mut().chain(&mut table.inheritance.children).for_each(|id| self.id(&mut id.0));
        table.inheritance.key.iter_mut().for_each(|key| self.keys(&mut key.parts));
        table
    }

    fn view(&self, view: &ViewDef) -> ViewDef {
        let mut view = view.clone();
        [&mut view.id.0, &mut view.schema.0].into_iter().for_each(|id| self.id(id));
        self.text(&mut view.name);
        self.query(&mut view.sql, &mut view.reads);
        view.columns.iter_mut().for_each(|(_, ty)| self.ty(ty, None));
        view.defaults.values_mut().for_each(|sql| self.text(sql));
        let schemas = view.settings.iter_mut().flat_map(|kept| &mut kept.search_path);
        schemas.filter_map(|schema| schema.id.as_mut()).for_each(|id| id.0 = self.get(id.0));
        view
    }

    fn sequence(&self, sequence: &SequenceDef) -> SequenceDef {
        let mut sequence = sequence.clone();
        let owner = sequence.owner.as_mut().map(|(table, _)| &mut table.0);
        [&mut sequence.id.0, &mut sequence.schema.0].into_iter().chain(owner).for_each(|id| self.id(id));
        sequence
    }

    fn user_type(&self, ty: &TypeDef) -> TypeDef {
        let mut ty = ty.clone();
        [&mut ty.id.0, &mut ty.schema.0].into_iter().for_each(|id| self.id(id));
        match &mut ty.kind {
            TypeKind::Enum(_) => {}
            TypeKind::Domain(domain) => {
                self.ty(&mut domain.ty, domain.over.as_mut());
                domain.default.iter_mut().chain(domain.checks.iter_mut().map(|(_, sql)| sql)).for_each(|sql| self.text(sql));
            }
            TypeKind::Composite(attributes) => attributes.iter_mut().for_each(|part| self.ty(&mut part.ty, part.domain.as_mut())),
            TypeKind::Range(range) => {
                self.ty(&mut range.element, range.domain.as_mut());
                range.difference.iter_mut().for_each(|id| self.id(id));
            }
            TypeKind::Multirange(element) => self.ty(element, None),
        }
        ty
    }

    fn function(&self, function: &FunctionDef) -> FunctionDef {
        let mut function = function.clone();
        let value = |ty: &mut FunctionType| {
            if let FunctionType::Value(ty, domain) = ty {
                self.ty(ty, domain.as_mut());
            }
        };
        [&mut function.id.0, &mut function.schema.0].into_iter().for_each(|id| self.id(id));
        value(&mut function.returns);
        for argument in &mut function.arguments {
            value(&mut argument.ty);
            argument.default.iter_mut().for_each(|sql| self.text(sql));
        }
        if let FunctionKind::Aggregate(aggregate) = &mut function.kind {
            value(&mut aggregate.state);
            aggregate.finish.iter_mut().chain([&mut aggregate.transition]).for_each(|id| self.id(&mut id.0));
        }
        if let FunctionBody::Parsed { sql, reads } = &mut function.body {
            self.query(sql, reads);
        }
        function
    }

    pub(crate) fn trigger(&self, trigger: &TriggerDef) -> TriggerDef {
        let mut trigger = trigger.clone();
        let from = trigger.constraint.as_mut().and_then(|(_, from)| Some(&mut from.as_mut()?.0));
        [&mut trigger.id, &mut trigger.table.0, &mut trigger.function.0].into_iter().chain(from).for_each(|id| self.id(id));
        trigger.condition.iter_mut().for_each(|sql| self.text(sql));
        trigger
    }

    fn commented(&self, target: &CommentTarget) -> CommentTarget {
        let mut target = target.clone();
        match &mut target {
            CommentTarget::Database(_) | CommentTarget::Role(_) | CommentTarget::Server(..) => {}
            CommentTarget::Schema(id) => self.id(&mut id.0),
            CommentTarget::Relation(id) | CommentTarget::Column(id, _) | CommentTarget::Constraint(id, _) | CommentTarget::Index(id, _) => {
                self.id(&mut id.0)
            }
            CommentTarget::Policy(table, id) | CommentTarget::Trigger(table, id) => {
                [&mut table.0, id].into_iter().for_each(|id| self.id(id))
            }
            CommentTarget::Type(id) | CommentTarget::Attribute(id, _) | CommentTarget::DomainCheck(id, _) => self.id(&mut id.0),
            CommentTarget::Function(id) => self.id(&mut id.0),
        }
        target
    }

    fn target(&self, mut target: RightsTarget) -> RightsTarget {
        match &mut target {
            RightsTarget::Database(_) | RightsTarget::BuiltinFunction(..) | RightsTarget::Server(..) => {}
            RightsTarget::Schema(id) => self.id(&mut id.0),
            RightsTarget::Relation(id) | RightsTarget::Column(id, _) => self.id(&mut id.0),
            RightsTarget::Type(id) => self.id(&mut id.0),
            RightsTarget::Function(id) => self.id(&mut id.0),
        }
        target
    }
}

/// Whether a text begins with a cast to `regclass` or another object identifier type.
fn is_reg_cast(text: &str) -> bool {
    let Some(ty) = text.strip_prefix("::").or_else(|| text.strip_prefix(" AS ")) else { return false };
    let ty: String = ty.chars().filter(|c| *c != '"').take_while(|c| c.is_ascii_alphabetic() || "._".contains(*c)).collect();
    quire_types::Reg::named(ty.to_ascii_lowercase().trim_start_matches("pg_catalog.")).is_some()
}

#[cfg(test)]
mod tests {
    use super::Renumbering;

    #[test]
    fn ids_in_text_change_and_numbers_do_not() {
        let ids = Renumbering { ids: [(20_000, 30_000)].into(), ..Renumbering::default() };
        let text = r#"nextval(ID) + 20000 + "function:ID"."f"('é'::"domain:ID:enum:ID", CAST(ID AS REGCLASS), ID::pg_catalog.regtype, 20000 AS region)"#;
        let mut copy = text.replace("ID", "20000");
        ids.text(&mut copy);
        assert_eq!(copy, text.replace("ID", "30000"));
    }
}
