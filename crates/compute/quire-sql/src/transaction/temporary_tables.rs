//! Temporary tables and views, which belong to a session and live in its compute node's memory.
//!
//! A transaction treats them like other tables, in which every row is its own. At commit their new state goes back to the session; nothing
//! goes to the log. A function over the rows of a temporary relation is kept with them, whatever its schema.

use std::collections::BTreeMap;
use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::{
    AccessChange, Catalog, CatalogChange, CommentTarget, ConstraintKind, FIRST_ROLE, FunctionChange, FunctionDef, FunctionId, FunctionType,
    Grant, RightsTarget, RoleId, SchemaDef, SequenceDef, TableDef, TableId, TriggerChange, TriggerDef, ViewDef,
};
use sqlparser::ast::OnCommit;

use crate::SqlError;
use crate::base::builtin::TEMP_SCHEMA;
use crate::transaction::own_sequences::OwnSequences;
use crate::transaction::pending_write::PendingWrite;

/// A session's temporary tables and views, between transactions.
#[derive(Clone, Default)]
pub(crate) struct TempObjects {
    /// The temporary schema. It exists from the first temporary object until a commit leaves it empty.
    pub(crate) schema: Option<Arc<SchemaDef>>,
    pub(crate) tables: BTreeMap<TableId, Arc<TableDef>>,
    pub(crate) views: BTreeMap<TableId, Arc<ViewDef>>,
    /// The temporary sequences, which columns of temporary tables own.
    pub(crate) sequences: BTreeMap<TableId, Arc<SequenceDef>>,
    /// The functions whose arguments or results are rows of temporary relations.
    pub(crate) functions: BTreeMap<FunctionId, Arc<FunctionDef>>,
    pub(crate) triggers: Vec<Arc<TriggerDef>>,
    pub(crate) rows: BTreeMap<TableId, PendingWrite>,
    pub(crate) comments: BTreeMap<CommentTarget, Arc<str>>,
    pub(crate) owners: BTreeMap<RightsTarget, RoleId>,
    pub(crate) grants: BTreeMap<RightsTarget, Arc<[Grant]>>,
    /// The ON COMMIT actions of the temporary tables that do not preserve their rows.
    pub(crate) on_commit: BTreeMap<TableId, OnCommit>,
}

impl TempObjects {
    /// Adds the definitions of the temporary objects to a catalog.
    pub(crate) fn add_to(&self, catalog: &mut Catalog) {
        if let Some(schema) = &self.schema {
            catalog.schemas.insert(TEMP_SCHEMA, schema.clone());
        }
        catalog.tables.extend(self.tables.iter().map(|(id, table)| (*id, table.clone())));
        catalog.views.extend(self.views.iter().map(|(id, view)| (*id, view.clone())));
        catalog.sequences.extend(self.sequences.iter().map(|(id, sequence)| (*id, sequence.clone())));
        for function in self.functions.values() {
            // Another session may have dropped the schema without knowing of this function.
            if catalog.schemas.contains_key(&function.schema) {
                Arc::make_mut(&mut catalog.functions).0.insert(function.id, function.clone());
            }
        }
        catalog.access.owners.extend(&self.owners);
        catalog.access.grants.extend(self.grants.iter().map(|(on, grants)| (*on, grants.clone())));
        // Another session may have dropped a function without knowing of these triggers.
        let has_function =
            |trigger: &&Arc<TriggerDef>| trigger.function.0 < FunctionId::FIRST.0 || catalog.functions.get(trigger.function).is_some();
        let triggers: Vec<_> = self.triggers.iter().filter(has_function).cloned().collect();
        catalog.triggers.extend(triggers.into_iter().map(|trigger| ((trigger.table, trigger.name.clone()), trigger)));
        catalog.comments.extend(self.comments.iter().map(|(target, text)| (target.clone(), text.clone())));
    }

    /// Extracts the definitions of the temporary objects from a catalog.
    pub(crate) fn of(catalog: &Catalog) -> TempObjects {
        let Some(schema) = catalog.schemas.get(&TEMP_SCHEMA) else { return TempObjects::default() };
        let tables = catalog.tables.iter().filter(|(_, table)| table.schema == TEMP_SCHEMA);
        let sequences = catalog.sequences.iter().filter(|(_, sequence)| sequence.schema == TEMP_SCHEMA);
        let views = catalog.views.iter().filter(|(_, view)| view.schema == TEMP_SCHEMA);
        let comments = catalog.comments.iter().filter(|(target, _)| is_temporary_comment(target, catalog));
        let objects: Vec<RightsTarget> = catalog.objects().filter(|object| is_temporary_object(*object, catalog)).collect();
        let owners = objects.iter().flat_map(|object| catalog.access.owners.of(*object));
        let grants = objects.iter().flat_map(|object| catalog.access.grants.of(*object));
        TempObjects {
            owners: owners.map(|(of, owner)| (*of, *owner)).collect(),
            grants: grants.map(|(on, grants)| (*on, grants.clone())).collect(),
            comments: comments.map(|(target, text)| (target.clone(), text.clone())).collect(),
            schema: Some(schema.clone()),
            functions: temporary_functions(catalog).map(|function| (function.id, function.clone())).collect(),
            triggers: catalog.triggers.values().filter(|trigger| is_temporary_relation(trigger.table, catalog)).cloned().collect(),
            tables: tables.map(|(id, table)| (*id, table.clone())).collect(),
            views: views.map(|(id, view)| (*id, view.clone())).collect(),
            sequences: sequences.map(|(id, sequence)| (*id, sequence.clone())).collect(),
            ..TempObjects::default()
        }
    }

    /// Returns the catalog changes that create the temporary objects. `own` has the positions of their sequences.
    pub(crate) fn definitions(&self, own: &OwnSequences) -> Vec<CatalogChange> {
        let schema = self.schema.iter().map(|schema| CatalogChange::CreateSchema(schema.as_ref().clone()));
        let tables = self.tables.values().map(|table| CatalogChange::CreateTable(table.as_ref().clone()));
        let views = self.views.values().map(|view| CatalogChange::CreateView { view: view.as_ref().clone(), replace: false });
        let sequences = self.sequences.values().map(|sequence| {
            let position = own.uncommitted(sequence.id).unwrap_or(sequence.position);
            CatalogChange::CreateSequence(SequenceDef { position, ..sequence.as_ref().clone() })
        });
        let functions = self.functions.values().map(|now| CatalogChange::Function(FunctionChange { was: None, now: Some(now.clone()) }));
        let triggers = self.triggers.iter().map(|trigger| CatalogChange::Trigger(TriggerChange { was: None, now: Some(trigger.clone()) }));
        let comments = self.comments.iter().map(|(of, text)| CatalogChange::SetComment { target: of.clone(), text: Some(text.clone()) });
        let owners = self.owners.iter().map(|(of, now)| AccessChange::Owner { of: *of, was: FIRST_ROLE.0, now: *now });
        let grants = self.grants.iter().map(|(on, now)| AccessChange::Grants { on: *on, was: None, now: Some(now.clone()) });
        let access = owners.chain(grants).map(CatalogChange::Access);
        schema.chain(tables).chain(views).chain(sequences).chain(functions).chain(triggers).chain(comments).chain(access).collect()
    }

    /// Returns the roles that own temporary objects, or that their grants and policies name.
    pub(crate) fn roles(&self) -> Vec<RoleId> {
        let mut roles: Vec<RoleId> = self.owners.values().copied().collect();
        roles.extend(self.grants.values().flat_map(|grants| grants.iter()).flat_map(|grant| [grant.to, grant.by]));
        roles.extend(self.tables.values().flat_map(|table| table.row_security.roles()));
        roles.sort_unstable();
        roles.dedup();
        roles
    }

    /// Applies ON COMMIT DELETE ROWS and ON COMMIT DROP after the transaction has committed.
    pub(crate) fn committed(mut self) -> TempObjects {
        if self.schema.is_none() {
            return self;
        }
        for write in self.rows.values_mut() {
            *write = std::mem::take(write).committed();
        }
        for (id, on_commit) in std::mem::take(&mut self.on_commit) {
            match on_commit {
                OnCommit::DeleteRows => {
                    self.rows.remove(&id);
                    self.on_commit.insert(id, on_commit);
                }
                OnCommit::Drop => {
                    self.rows.remove(&id);
                    self.tables.remove(&id);
                    self.drop_functions_over(id);
                    self.drop_views_over(id);
                    self.sequences.retain(|_, sequence| sequence.owner.is_none_or(|(table, _)| table != id));
                }
                OnCommit::PreserveRows => {}
            }
        }
        self.triggers.retain(|trigger| self.tables.contains_key(&trigger.table) || self.views.contains_key(&trigger.table));
        let has = |id: &TableId| self.tables.contains_key(id) || self.views.contains_key(id) || self.sequences.contains_key(id);
        let is_left = |target: &RightsTarget| match target {
            RightsTarget::Relation(id) | RightsTarget::Column(id, _) => has(id),
            RightsTarget::Function(id) => self.functions.contains_key(id),
            _ => false,
        };
        self.comments.retain(|of, _| !matches!(of, CommentTarget::Function(id) if !self.functions.contains_key(id)));
        self.owners.retain(|of, _| is_left(of));
        self.grants.retain(|on, _| is_left(on));
        let nothing = self.tables.is_empty() && self.views.is_empty() && self.sequences.is_empty();
        // Without temporary objects, the session uses the shared catalog again.
        if nothing { TempObjects::default() } else { self }
    }

    fn drop_functions_over(&mut self, relation: TableId) {
        self.functions.retain(|_, function| function.types().all(|ty| ty.relation() != Some(relation)));
    }

    /// Drops the temporary views that depend on a relation, recursively.
    fn drop_views_over(&mut self, relation: TableId) {
        let over: Vec<TableId> =
            self.views.values().filter(|view| view.reads.iter().any(|read| read.id == relation)).map(|view| view.id).collect();
        for view in over {
            self.views.remove(&view);
            self.drop_functions_over(view);
            self.drop_views_over(view);
        }
    }
}

pub(crate) fn is_temporary_relation(id: TableId, catalog: &Catalog) -> bool {
    catalog.schema_of(id) == Some(TEMP_SCHEMA)
}

/// Whether a function takes or returns the rows of a temporary relation, and so belongs to the session.
pub(crate) fn is_temporary_function(function: &FunctionDef, catalog: &Catalog) -> bool {
    function.types().filter_map(FunctionType::relation).any(|id| is_temporary_relation(id, catalog))
}

/// Returns the functions that belong to the session.
pub(crate) fn temporary_functions(catalog: &Catalog) -> impl Iterator<Item = &Arc<FunctionDef>> {
    catalog.functions.0.values().filter(move |function| is_temporary_function(function, catalog))
}

/// Whether an object that has an owner and privileges belongs to the session.
pub(crate) fn is_temporary_object(object: RightsTarget, catalog: &Catalog) -> bool {
    match object {
        RightsTarget::Relation(id) | RightsTarget::Column(id, _) => is_temporary_relation(id, catalog),
        RightsTarget::Function(id) => catalog.functions.get(id).is_some_and(|function| is_temporary_function(function, catalog)),
        _ => false,
    }
}

fn is_temporary_comment(target: &CommentTarget, catalog: &Catalog) -> bool {
    match target {
        CommentTarget::Function(id) => is_temporary_object(RightsTarget::Function(*id), catalog),
        _ => target.relation().is_some_and(|id| is_temporary_relation(id, catalog)),
    }
}

/// Whether a catalog change concerns a temporary object.
pub(crate) fn is_temporary(change: &CatalogChange, catalog: &Catalog) -> bool {
    match change {
        CatalogChange::CreateTable(table) | CatalogChange::ReplaceTable(table) => table.schema == TEMP_SCHEMA,
        CatalogChange::CreateView { view, .. } => view.schema == TEMP_SCHEMA,
        CatalogChange::DropView(id) => is_temporary_relation(*id, catalog),
        CatalogChange::CreateSequence(sequence) | CatalogChange::ReplaceSequence { sequence, .. } => sequence.schema == TEMP_SCHEMA,
        CatalogChange::DropTable { id, .. } => catalog.tables.get(id).is_some_and(|table| table.schema == TEMP_SCHEMA),
        CatalogChange::DropSequence(id) | CatalogChange::MoveSequence { id, .. } => {
            catalog.sequences.get(id).is_some_and(|sequence| sequence.schema == TEMP_SCHEMA)
        }
        CatalogChange::Function(change) => change.was.iter().chain(&change.now).any(|function| is_temporary_function(function, catalog)),
        CatalogChange::SetComment { target, .. } => is_temporary_comment(target, catalog),
        CatalogChange::Access(AccessChange::Owner { of: object, .. } | AccessChange::Grants { on: object, .. }) => {
            is_temporary_object(*object, catalog)
        }
        CatalogChange::Trigger(change) => change.was.iter().chain(&change.now).any(|trigger| is_temporary_relation(trigger.table, catalog)),
        _ => false,
    }
}

/// Checks that a table's foreign keys connect only temporary tables, or only permanent tables.
pub(crate) fn check_references(def: &TableDef, catalog: &Catalog) -> Result<(), SqlError> {
    for constraint in &def.constraints {
        if let ConstraintKind::ForeignKey { references, .. } = &constraint.kind
            && *references != def.id
            && let Some(parent) = catalog.tables.get(references)
            && (parent.schema == TEMP_SCHEMA) != (def.schema == TEMP_SCHEMA)
        {
            let kind = if def.schema == TEMP_SCHEMA { "temporary" } else { "permanent" };
            return Err(SqlError::new(
                sqlstate::INVALID_TABLE_DEFINITION,
                format!("constraints on {kind} tables may reference only {kind} tables"),
            ));
        }
    }
    Ok(())
}
