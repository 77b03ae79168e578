//! Decides which tables a DDL statement locks before it runs, and in which modes.
//!
//! The modes are PostgreSQL's, except where a statement gives a table a new version and PostgreSQL's mode would admit transactions whose
//! commits that version would fail. Tables that a statement reaches only while it runs, as by CASCADE, are locked afterwards by
//! `planner/table_locks.rs`.

use std::sync::Arc;

use quire_binder::{Columns, Privilege};
use quire_syntax::identifiers::{fold, split};
use quire_syntax::marks;
use quire_syntax::statements::alter_table::{ExtendedAlterAction, InheritanceChange};
use quire_syntax::statements::foreign::ForeignStatement;
use quire_syntax::statements::triggers::TriggerStatement;
use quire_syntax::statements::{IndexAction, PgStatement};
use quire_types::LockMode::{AccessExclusive, AccessShare, Exclusive, RowShare, ShareRowExclusive, ShareUpdateExclusive};
use quire_types::{ColumnId, ConstraintKind, LockMode, PartitionBound, Rights, RightsTarget, TableDef, TableId};
use sqlparser::ast::{
    AlterColumnOperation, AlterTable, AlterTableOperation, ColumnDef, ColumnOption, CreateIndex, CreateTable, Ident, ObjectName,
    ObjectType, Statement, TableConstraint,
};

use crate::names::materialized_views::query_of;
use crate::names::resolver::{Relation, Resolver};
use crate::planner::locks::table_locks::add_relation;

/// The table locks that a DDL statement takes before it runs.
#[derive(Default)]
pub(crate) struct DefinitionLocks {
    /// The tables and their lock modes, in locking order: a table comes before its descendants.
    pub(crate) tables: Vec<(TableId, LockMode)>,
    /// The tables that a DDL statement locks because foreign keys link them to its own `tables`. Writers may lock these before `tables` or
    /// after.
    pub(crate) linked: Vec<(TableId, LockMode)>,
    /// The privileges that the statement requires. A role without them takes no lock, and so blocks no other session before the statement
    /// fails.
    pub(crate) wants: Vec<Privilege>,
    /// Whether a DDL statement is CONCURRENTLY and needs a lock mode that excludes writers. Writers must not queue behind its lock request
    /// for long.
    pub(crate) yields: bool,
}

/// Which descendants of a table are locked together with it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Descendants {
    Nothing,
    Partitions,
    All,
}

struct Collector<'a> {
    resolver: &'a Resolver<'a>,
    locks: DefinitionLocks,
}

/// Returns the DDL locks of a statement that sqlparser parses; none if the statement is not DDL.
pub(super) fn of_statement(statement: &Statement, resolver: &Resolver<'_>) -> DefinitionLocks {
    let mut found = Collector { resolver, locks: DefinitionLocks::default() };
    match statement {
        Statement::CreateTable(create) => found.create_table(create),
        Statement::AlterTable(alter) => found.alter_table(alter, &[]),
        Statement::CreateIndex(create) => found.create_index(create),
        Statement::CreateView(create) if !create.materialized && create.or_replace => {
            found.owned(&create.name, AccessExclusive, Descendants::Nothing)
        }
        Statement::Drop { object_type: ObjectType::Table | ObjectType::View | ObjectType::MaterializedView, names, cascade, .. } => {
            names.iter().for_each(|name| found.drop_relation(name, *cascade));
        }
        Statement::Truncate(truncate) => {
            for target in &truncate.table_names {
                found.named(
                    &target.name,
                    Rights::TRUNCATE,
                    AccessExclusive,
                    if target.only { Descendants::Nothing } else { Descendants::All },
                );
            }
        }
        Statement::CreatePolicy(policy) => found.owned(&policy.table_name, AccessExclusive, Descendants::Nothing),
        Statement::AlterPolicy(policy) => found.owned(&policy.table_name, AccessExclusive, Descendants::Nothing),
        Statement::DropPolicy(policy) => found.owned(&policy.table_name, AccessExclusive, Descendants::Nothing),
        _ => {}
    }
    found.locks
}

/// Returns the DDL locks of a statement that only Quire's own parser knows. The statements in `maintenance.rs` lock their tables
/// themselves, one at a time.
pub(crate) fn of_pg(statement: &PgStatement, resolver: &Resolver<'_>) -> DefinitionLocks {
    let mut found = Collector { resolver, locks: DefinitionLocks::default() };
    match statement {
        PgStatement::CreateTable(table) => found.create_table(&table.create),
        PgStatement::AlterTable(alter) => found.alter_table(&alter.known, &alter.further),
        PgStatement::AlterView(alter) => found.owned(&alter.view, AccessExclusive, Descendants::Nothing),
        PgStatement::AlterSequence(alter) => found.alter_sequence(&alter.name),
        PgStatement::DropIndexes(drop) => {
            drop.names.iter().for_each(|name| found.owned(name, AccessExclusive, Descendants::Partitions));
            found.locks.yields = drop.is_concurrent;
        }
        // An index is a part of its table's definition.
        PgStatement::AlterIndex { name, action, .. } => match action {
            IndexAction::RenameTo(_) => found.owned(name, ShareRowExclusive, Descendants::Nothing),
            IndexAction::Set(_) | IndexAction::Reset(_) => found.owned(name, AccessExclusive, Descendants::Nothing),
            IndexAction::Storage => {}
        },
        PgStatement::Trigger(TriggerStatement::Create(create)) => {
            found.named(&create.table, Rights::TRIGGER, ShareRowExclusive, Descendants::Partitions);
        }
        PgStatement::Trigger(TriggerStatement::Rename { name, table, .. } | TriggerStatement::Drop { name, table, .. }) => {
            found.change_trigger(name, table);
        }
        PgStatement::Publication(statement) => {
            for member in statement.tables() {
                let is_alone = member.is_only || found.table(&member.name).is_some_and(|table| table.is_partitioned());
                found.owned(&member.name, ShareUpdateExclusive, if is_alone { Descendants::Nothing } else { Descendants::All });
            }
        }
        PgStatement::Foreign(ForeignStatement::DropTables { names, cascade, .. }) => {
            names.iter().for_each(|name| found.drop_relation(name, *cascade));
        }
        PgStatement::Refresh(refresh) => {
            let mode = if refresh.is_concurrent { Exclusive } else { AccessExclusive };
            found.named(&refresh.view, Rights::OWNERSHIP | Rights::MAINTAIN, mode, Descendants::Nothing);
            let query = found.table(&refresh.view).and_then(|table| query_of(resolver.catalog, table.id));
            found.read(query.into_iter().flat_map(|query| &query.reads).map(|read| read.id));
        }
        _ => {}
    }
    found.locks
}

/// Returns the lock mode of an ALTER TABLE action, and which descendants of the table the action affects.
fn of_operation(operation: &AlterTableOperation) -> (LockMode, Descendants) {
    use AlterTableOperation as Action;
    match operation {
        Action::ValidateConstraint { .. } => (ShareUpdateExclusive, Descendants::All),
        Action::AddConstraint { constraint: TableConstraint::ForeignKey(_), .. }
        | Action::DisableTrigger { .. }
        | Action::EnableTrigger { .. }
        | Action::EnableAlwaysTrigger { .. }
        | Action::EnableReplicaTrigger { .. } => (ShareRowExclusive, Descendants::Partitions),
        Action::RenameTable { .. }
        | Action::OwnerTo { .. }
        | Action::ReplicaIdentity { .. }
        | Action::EnableRowLevelSecurity
        | Action::DisableRowLevelSecurity
        | Action::ForceRowLevelSecurity
        | Action::NoForceRowLevelSecurity => (AccessExclusive, Descendants::Nothing),
        _ => (AccessExclusive, Descendants::All),
    }
}

/// Returns the lock mode and the affected descendants of an ALTER TABLE action that sqlparser does not know.
fn of_further(action: &ExtendedAlterAction) -> (LockMode, Descendants) {
    match action {
        ExtendedAlterAction::Storage { .. } | ExtendedAlterAction::Parameters(_) | ExtendedAlterAction::ClusterOn(_) => {
            (ShareUpdateExclusive, Descendants::Nothing)
        }
        ExtendedAlterAction::Reset(_) => (ShareUpdateExclusive, Descendants::Nothing),
        ExtendedAlterAction::Place(change) if matches!(**change, InheritanceChange::Attach { .. }) => {
            (ShareUpdateExclusive, Descendants::Nothing)
        }
        ExtendedAlterAction::Exclude(_) | ExtendedAlterAction::AlterConstraint { .. } => (AccessExclusive, Descendants::Partitions),
        ExtendedAlterAction::SetExpression { .. } | ExtendedAlterAction::DropExpression { .. } => (AccessExclusive, Descendants::All),
        _ => (AccessExclusive, Descendants::Nothing),
    }
}

impl Collector<'_> {
    /// Looks up a relation. Returns `None` for a malformed or unknown name, which the statement itself reports.
    fn relation(&self, name: &ObjectName) -> Option<Relation> {
        self.resolver.find_relation(name).ok().flatten()
    }

    fn table(&self, name: &ObjectName) -> Option<Arc<TableDef>> {
        match self.relation(name)? {
            Relation::Table(table) | Relation::MaterializedView(table) => Some(table),
            _ => None,
        }
    }

    fn with_below(&self, id: TableId, mode: LockMode, below: Descendants) -> Vec<(TableId, LockMode)> {
        match self.resolver.catalog.tables.get(&id) {
            Some(table) if below == Descendants::All || below == Descendants::Partitions && table.is_partitioned() => {
                self.resolver.catalog.descendants(table).iter().map(|table| (table.id, mode)).collect()
            }
            _ => vec![(id, mode)],
        }
    }

    fn add(&mut self, id: TableId, mode: LockMode, below: Descendants) {
        let tables = self.with_below(id, mode, below);
        self.locks.tables.extend(tables);
    }

    /// Adds the lock on a table or view on which the statement needs a privilege. For an index, adds the lock on its table.
    fn named(&mut self, name: &ObjectName, right: Rights, mode: LockMode, below: Descendants) {
        let id = match self.relation(name) {
            Some(Relation::Table(table) | Relation::MaterializedView(table) | Relation::Index(table, _)) => table.id,
            Some(Relation::ForeignTable(table)) => table.id,
            Some(Relation::View(view)) => view.id,
            Some(Relation::Sequence(_)) | None => return,
        };
        self.locks.wants.push(Privilege::whole(RightsTarget::Relation(id), right));
        self.add(id, mode, below);
    }

    fn owned(&mut self, name: &ObjectName, mode: LockMode, below: Descendants) {
        self.named(name, Rights::OWNERSHIP, mode, below);
    }

    /// Adds the lock that ALTER SEQUENCE takes, which blocks `nextval` and `setval`: a change of the sequence's position would fail the
    /// statement's commit.
    fn alter_sequence(&mut self, name: &ObjectName) {
        if let Some(Relation::Sequence(sequence)) = self.relation(name) {
            self.locks.wants.push(Privilege::whole(RightsTarget::Relation(sequence.id), Rights::OWNERSHIP));
            self.locks.tables.push((sequence.id, ShareRowExclusive));
        }
    }

    fn read(&mut self, relations: impl IntoIterator<Item = TableId>) {
        relations.into_iter().for_each(|id| add_relation(self.resolver.catalog, (id, AccessShare), true, &mut self.locks.tables));
    }

    /// Adds the lock that blocks writers of the table at the other end of a foreign key.
    fn link(&mut self, id: TableId) {
        let tables = self.with_below(id, ShareRowExclusive, Descendants::Partitions);
        self.locks.linked.extend(tables);
    }

    /// Locks the table that a new foreign key references.
    fn reference(&mut self, name: &ObjectName) {
        let Some(table) = self.table(name) else { return };
        self.locks.wants.push(Privilege {
            role: None,
            on: RightsTarget::Relation(table.id),
            any_of: Rights::REFERENCES,
            columns: Columns::Any,
        });
        self.link(table.id);
    }

    fn add_column(&mut self, column: &ColumnDef) {
        // LIKE is spelled as a column with a foreign key, but only reads its source's definition.
        if let Some((source, _)) = marks::like_source(column) {
            return self.named(source, Rights::SELECT, AccessShare, Descendants::Nothing);
        }
        for option in &column.options {
            if let ColumnOption::ForeignKey(key) = &option.option {
                self.reference(&key.foreign_table);
            }
        }
    }

    /// Adds the locks for a new partition, which takes over values from the default partition and gets the parent's foreign keys.
    fn add_partition(&mut self, parent: &TableDef) {
        let catalog = self.resolver.catalog;
        if let Some(default) = catalog.children(parent).find(|child| child.inheritance.bound == Some(PartitionBound::Default)) {
            self.add(default.id, AccessExclusive, Descendants::Partitions);
        }
        for constraint in &parent.constraints {
            if let ConstraintKind::ForeignKey { references, .. } = &constraint.kind {
                self.link(*references);
            }
        }
    }

    fn create_table(&mut self, create: &CreateTable) {
        let is_taken = |(schema, name): (Option<String>, String)| {
            self.resolver.target_schema(schema.as_deref()).is_ok_and(|schema| self.resolver.catalog.name_taken(schema.id, &name))
        };
        match self.resolver.replaced_by(create) {
            Some(old) => self.drop_relation(&old, false),
            // Applications repeat CREATE TABLE IF NOT EXISTS whenever they start.
            None if split(&create.name).is_ok_and(is_taken) => return,
            None => {}
        }
        if let Some(name) = &create.partition_of {
            self.owned(name, AccessExclusive, Descendants::Nothing);
            self.table(name).into_iter().for_each(|parent| self.add_partition(&parent));
        }
        create.inherits.iter().flatten().for_each(|parent| self.owned(parent, ShareRowExclusive, Descendants::Nothing));
        create.columns.iter().for_each(|column| self.add_column(column));
        for constraint in &create.constraints {
            if let TableConstraint::ForeignKey(key) = constraint {
                self.reference(&key.foreign_table);
            }
        }
    }

    fn create_index(&mut self, create: &CreateIndex) {
        let is_only = marks::only_index_name(create).is_some();
        let below = if is_only { Descendants::Nothing } else { Descendants::Partitions };
        // Under PostgreSQL's SHARE two statements would each make the table's next version.
        self.owned(&create.table_name, if create.concurrently { ShareUpdateExclusive } else { ShareRowExclusive }, below);
    }

    fn drop_relation(&mut self, name: &ObjectName, cascade: bool) {
        if let Some(table) = self.table(name) {
            let mode = if table.is_partition() { AccessExclusive } else { ShareRowExclusive };
            table.inheritance.parents.iter().for_each(|parent| self.add(*parent, mode, Descendants::Nothing));
        }
        self.owned(name, AccessExclusive, if cascade { Descendants::All } else { Descendants::Partitions });
    }

    /// Adds the lock for renaming or dropping a trigger, if the trigger exists. DROP TRIGGER IF EXISTS takes no lock otherwise.
    fn change_trigger(&mut self, trigger: &Ident, name: &ObjectName) {
        let id = match self.relation(name) {
            Some(Relation::Table(table)) => table.id,
            Some(Relation::View(view)) => view.id,
            _ => return,
        };
        if self.resolver.catalog.triggers_on(id).any(|known| known.name == fold(trigger)) {
            self.owned(name, AccessExclusive, Descendants::Partitions);
        }
    }

    fn alter_table(&mut self, alter: &AlterTable, further: &[ExtendedAlterAction]) {
        if matches!(self.relation(&alter.name), Some(Relation::Index(..))) {
            return self.owned(&alter.name, ShareRowExclusive, Descendants::Nothing);
        }
        let actions: Vec<(LockMode, Descendants)> =
            alter.operations.iter().map(of_operation).chain(further.iter().map(of_further)).collect();
        let mode = actions.iter().map(|(mode, _)| *mode).max().unwrap_or(ShareUpdateExclusive);
        let is_reached = |wanted: &Descendants| !alter.only && actions.iter().any(|(_, below)| below == wanted);
        self.owned(
            &alter.name,
            mode,
            [Descendants::All, Descendants::Partitions].into_iter().find(is_reached).unwrap_or(Descendants::Nothing),
        );
        let Some(table) = self.table(&alter.name) else { return };
        for operation in &alter.operations {
            match operation {
                AlterTableOperation::AddColumn { column_def, if_not_exists, .. }
                    if !*if_not_exists || table.column_index(&fold(&column_def.name)).is_none() =>
                {
                    self.add_column(column_def);
                }
                AlterTableOperation::AddConstraint { constraint: TableConstraint::ForeignKey(key), .. } => {
                    self.reference(&key.foreign_table);
                }
                AlterTableOperation::AlterColumn { column_name, op: AlterColumnOperation::SetDataType { .. } } => {
                    table.column_index(&fold(column_name)).into_iter().for_each(|at| self.convert(table.id, table.columns[at].id));
                }
                AlterTableOperation::ValidateConstraint { name } => {
                    let constraint = table.constraints.iter().find(|constraint| constraint.name == fold(name));
                    if let Some(ConstraintKind::ForeignKey { references, .. }) = constraint.map(|constraint| &constraint.kind) {
                        self.add(*references, RowShare, Descendants::Partitions);
                    }
                    // Validating a NOT NULL changes its column, as SET NOT NULL does.
                    if constraint.is_none() {
                        self.owned(&alter.name, AccessExclusive, Descendants::All);
                    }
                }
                _ => {}
            }
        }
        for action in further {
            match action {
                ExtendedAlterAction::Place(change) => self.change_place(&table, change),
                ExtendedAlterAction::SetExpression { column, .. } => {
                    table.column_index(&fold(column)).into_iter().for_each(|at| self.convert(table.id, table.columns[at].id));
                }
                ExtendedAlterAction::AlterConstraint { name, enforced: Some(_), .. } => {
                    let constraint = table.constraints.iter().find(|constraint| constraint.name == fold(name));
                    if let Some(ConstraintKind::ForeignKey { references, .. }) = constraint.map(|constraint| &constraint.kind) {
                        self.add(*references, ShareRowExclusive, Descendants::Partitions);
                    }
                }
                _ => {}
            }
        }
    }

    /// Adds the locks for a column's type change: the other tables of the column's foreign keys, which are checked again.
    fn convert(&mut self, table: TableId, column: ColumnId) {
        let catalog = self.resolver.catalog;
        for child in catalog.tables.values() {
            for constraint in &child.constraints {
                let ConstraintKind::ForeignKey { columns, references, referenced, .. } = &constraint.kind else { continue };
                if child.id == table && columns.contains(&column) {
                    self.link(*references);
                } else if *references == table && referenced.contains(&column) {
                    self.link(child.id);
                }
            }
        }
    }

    fn change_place(&mut self, table: &TableDef, change: &InheritanceChange) {
        match change {
            InheritanceChange::Attach { partition, .. } => {
                self.owned(partition, AccessExclusive, Descendants::Partitions);
                self.add_partition(table);
            }
            InheritanceChange::Detach { partition, concurrently } => {
                let own = self.table(partition).filter(|partition| partition.inheritance.parents.contains(&table.id));
                own.into_iter().for_each(|partition| self.add(partition.id, AccessExclusive, Descendants::Partitions));
                self.locks.yields = *concurrently;
            }
            InheritanceChange::Inherit(parent) => self.owned(parent, ShareRowExclusive, Descendants::Nothing),
            InheritanceChange::NoInherit(parent) => {
                let own = self.table(parent).filter(|parent| table.inheritance.parents.contains(&parent.id));
                own.into_iter().for_each(|parent| self.add(parent.id, ShareRowExclusive, Descendants::Nothing));
            }
        }
    }
}
