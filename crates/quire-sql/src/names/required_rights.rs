//! What a statement needs rights for, by the names that it says.
//!
//! Columns matter only to who has rights on some of them. Which ones a statement reads is told by their names alone, wherever these stand: where
//! two tables have columns of one name, more may be asked for than PostgreSQL would, and never less.

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AlterTableOperation, Assignment, AssignmentTarget, ColumnDef, ColumnOption, ConflictTarget, CreateTable, CreateTableLikeKind, Delete,
    Expr, ForeignKeyConstraint, FromTable, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Insert, JoinConstraint, Merge,
    MergeAction, ObjectName, ObjectType, OnConflictAction, OnInsert, Query, Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr,
    Statement, TableConstraint, TableFactor, TableObject, TableWithJoins, Update, UpdateTableFromKind, Visitor,
};
use quire_types::{Catalog, ColumnId, ConstraintKind, Rights, RightsTarget, SqlType, TableDef, TableId, ViewDef, ViewRead};
use quire_walk::Visit;

use crate::SqlError;
use crate::base::builtin::{TEMP_ALIAS, TEMP_SCHEMA};
use crate::names::resolver::{Relation, Resolver};
use crate::names::sequence_defaults::sequences_of;
use crate::names::view_references::written;
use crate::syntax::ast::{constraint, is_default};
use crate::syntax::copy::Copied;
use crate::syntax::identifiers::{fold, split};
use crate::syntax::pg_statement::PgStatement;
use crate::syntax::type_names::sql_type;

/// Something that a statement needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Want {
    /// One of these rights.
    Right { on: RightsTarget, any_of: Rights, columns: Columns },
    /// To be a superuser: the system catalog of this name holds secrets.
    Secrets(String),
}

/// On what of a relation a right is enough.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Columns {
    /// All of it.
    Whole,
    /// Each of these columns.
    Each(Vec<ColumnId>),
    /// Any column.
    Any,
}

impl Want {
    pub(crate) fn whole(on: RightsTarget, any_of: Rights) -> Want {
        Want::Right { on, any_of, columns: Columns::Whole }
    }

    fn ownership(relation: TableId) -> Want {
        Want::whole(RightsTarget::Relation(relation), Rights::OWNERSHIP)
    }
}

/// What a statement needs whose names are resolved. What is not there it is told of when it runs. COMMENT and statements on sequences ask by
/// themselves, once they know what they are about.
pub(crate) fn wants(statement: &Statement, resolver: &Resolver<'_>) -> Result<Vec<Want>, SqlError> {
    let table = |name: &ObjectName| resolver.find_table(name);
    let mut wants = vec![];
    match statement {
        Statement::Query(_) | Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) | Statement::Merge(_) => {
            wants = Mentions::of(statement).wants(resolver);
        }
        Statement::Declare { stmts } => {
            for query in stmts.iter().filter_map(|declare| declare.for_query.as_ref()) {
                wants.extend(of_query(query, resolver));
            }
        }
        Statement::Explain { statement, .. } => return self::wants(statement, resolver),
        Statement::Truncate(truncate) => {
            // CASCADE asks by itself for the tables that it adds.
            for target in &truncate.table_names {
                wants.extend(table(&target.name)?.map(|table| Want::whole(RightsTarget::Relation(table.id), Rights::TRUNCATE)));
            }
        }
        Statement::CreateTable(create) => wants = of_create_table(create, resolver)?,
        Statement::CreateView(create) => {
            // A view over a temporary relation is temporary itself.
            let is_temporary = |id| resolver.catalog.schema_of(id) == Some(TEMP_SCHEMA);
            let is_over_temporary = !create.materialized && selected(&of_query(&create.query, resolver)).into_iter().any(is_temporary);
            wants.extend(creation(&create.name, create.temporary || is_over_temporary, resolver));
            if create.materialized {
                wants.extend(of_query(&create.query, resolver));
            }
            wants.extend(resolver.find_view(&create.name)?.filter(|_| create.or_replace).map(|view| Want::ownership(view.id)));
        }
        Statement::CreateSchema { .. } => wants.push(Want::whole(RightsTarget::Database(resolver.catalog.database), Rights::CREATE)),
        Statement::CreateIndex(create) => wants.extend(table(&create.table_name)?.map(|table| Want::ownership(table.id))),
        Statement::AlterTable(alter) => {
            wants.extend(owned_relation(&alter.name, resolver)?);
            for operation in &alter.operations {
                match operation {
                    AlterTableOperation::AddConstraint { constraint: TableConstraint::ForeignKey(key), .. } => {
                        wants.extend(reference(key, resolver)?);
                    }
                    AlterTableOperation::AddColumn { column_def, .. } => wants.extend(column_references(column_def, resolver)?),
                    AlterTableOperation::RenameTable { .. } => wants.extend(creation(&alter.name, false, resolver)),
                    _ => {}
                }
            }
        }
        Statement::CreatePolicy(policy) => wants.extend(owned_relation(&policy.table_name, resolver)?),
        Statement::AlterPolicy(policy) => wants.extend(owned_relation(&policy.table_name, resolver)?),
        Statement::DropPolicy(policy) => wants.extend(owned_relation(&policy.table_name, resolver)?),
        Statement::Drop { object_type: ObjectType::Schema, names, .. } => {
            let schemas = names.iter().filter_map(|name| resolver.catalog.schema_by_name(&split(name).ok()?.1));
            wants.extend(schemas.map(|schema| Want::whole(RightsTarget::Schema(schema.id), Rights::OWNERSHIP)));
        }
        Statement::CreateType { name, .. } => wants.extend(creation(name, false, resolver)),
        // They ask by themselves.
        Statement::Drop { object_type: ObjectType::Type, .. } => {}
        Statement::Drop { names, .. } => {
            for name in names {
                wants.extend(owned_relation(name, resolver)?);
            }
        }
        // They look at names, do nothing yet, or ask by themselves.
        _ => {}
    }
    Ok(wants)
}

/// Likewise for one that the parser does not know. Most ask by themselves.
pub(crate) fn of_pg(statement: &PgStatement, resolver: &Resolver<'_>) -> Result<Vec<Want>, SqlError> {
    let mut wants = vec![];
    match statement {
        PgStatement::Copy(copy) => {
            // What it gives asks for itself.
            if let (true, Copied::Table { name, columns }) = (copy.is_in(), &copy.what)
                && let Some(table) = resolver.find_table(name)?
            {
                let columns = columns.iter().map(fold).collect::<Vec<_>>();
                wants.push(listed(&table, &columns, Rights::INSERT));
                wants.extend(default_sequences(&table, &columns));
            }
            if let (true, Copied::Table { name, .. }) = (copy.is_in(), &copy.what)
                && let Some(view) = resolver.find_view(name)?
            {
                wants.push(Want::whole(RightsTarget::Relation(view.id), Rights::INSERT));
            }
        }
        PgStatement::CreateDomain(create) => wants.extend(creation(&create.name, false, resolver)),
        PgStatement::DropIndexes(drop) => {
            for name in &drop.names {
                wants.extend(owned_relation(name, resolver)?);
            }
        }
        PgStatement::AlterIndex { name, .. } => wants.extend(owned_relation(name, resolver)?),
        _ => {}
    }
    Ok(wants)
}

/// The relations whose columns are read.
pub(crate) fn selected(wants: &[Want]) -> Vec<TableId> {
    let read = wants.iter().filter_map(|want| match want {
        Want::Right { on: RightsTarget::Relation(id), any_of: Rights::SELECT, .. } => Some(*id),
        _ => None,
    });
    read.collect()
}

/// What reading a query needs, for instance that of a view.
pub(crate) fn of_query(query: &Query, resolver: &Resolver<'_>) -> Vec<Want> {
    Mentions::of(query).wants(resolver)
}

/// What a view's text reads, as it is called now.
pub(crate) fn of_view(view: &ViewDef, catalog: &Catalog) -> Result<Vec<Want>, SqlError> {
    // The `SELECT *` around the user's query would count as a mention of every column.
    let query = written(view).ok_or_else(|| SqlError::internal(format!("the query of view \"{}\" cannot be read", view.name)))?;
    Ok(of_stored(&query, &view.reads, catalog))
}

/// What the stored text of a view or a policy reads: one want each time it names a relation.
pub(crate) fn of_stored(text: &impl Visit, reads: &[ViewRead], catalog: &Catalog) -> Vec<Want> {
    let mentions = Mentions::of(text);
    let want = |factor: &Factor| {
        // Only the name of a WITH query has no schema.
        let (Some(schema), name) = split(&factor.name).ok()? else { return None };
        let Some(read) = reads.iter().find(|read| read.schema == schema && read.name == name) else {
            let sequence = || catalog.sequence_by_name(catalog.schema_by_name(&schema)?.id, &name);
            return secrets(&factor.name).or_else(|| Some(Want::whole(RightsTarget::Relation(sequence()?.id), Rights::SELECT)));
        };
        let mut columns: Vec<(ColumnId, String)> = match catalog.views.get(&read.id) {
            Some(view) => view.columns.iter().zip(1..).map(|((name, _), number)| (ColumnId(number), name.clone())).collect(),
            None => read.columns.clone(),
        };
        columns.iter_mut().zip(&factor.renamed).for_each(|((_, column), renamed)| column.clone_from(renamed));
        let names: Vec<&str> = factor.aliases.iter().chain([&read.name]).map(String::as_str).collect();
        Some(mentions.reading(read.id, &columns, &names))
    };
    mentions.read.iter().filter_map(want).collect()
}

fn relation(name: &ObjectName, resolver: &Resolver<'_>) -> Result<Option<RightsTarget>, SqlError> {
    let found = resolver.find_relation(name)?.map(|relation| match relation {
        Relation::Table(table) | Relation::MaterializedView(table) | Relation::Index(table, _) => table.id,
        Relation::View(view) => view.id,
        Relation::Sequence(sequence) => sequence.id,
    });
    Ok(found.map(RightsTarget::Relation))
}

/// To be the owner of it: of an index, that of its table.
fn owned_relation(name: &ObjectName, resolver: &Resolver<'_>) -> Result<Option<Want>, SqlError> {
    Ok(relation(name, resolver)?.map(|on| Want::whole(on, Rights::OWNERSHIP)))
}

/// To make something in the schema that a name says.
fn creation(name: &ObjectName, temporary: bool, resolver: &Resolver<'_>) -> Option<Want> {
    let (schema, _) = split(name).ok()?;
    let target = resolver.target_schema(schema.as_deref()).ok();
    if temporary || schema.as_deref() == Some(TEMP_ALIAS) || target.as_ref().is_some_and(|schema| schema.id == TEMP_SCHEMA) {
        return Some(Want::whole(RightsTarget::Database(resolver.catalog.database), Rights::TEMPORARY));
    }
    Some(Want::whole(RightsTarget::Schema(target?.id), Rights::CREATE))
}

fn of_create_table(create: &CreateTable, resolver: &Resolver<'_>) -> Result<Vec<Want>, SqlError> {
    let mut wants: Vec<Want> = creation(&create.name, create.temporary, resolver).into_iter().collect();
    if let Some(query) = &create.query {
        wants.extend(of_query(query, resolver));
    }
    if let Some(CreateTableLikeKind::Parenthesized(like) | CreateTableLikeKind::Plain(like)) = &create.like {
        wants.extend(relation(&like.name, resolver)?.map(|on| Want::whole(on, Rights::SELECT)));
    }
    for constraint in &create.constraints {
        if let TableConstraint::ForeignKey(key) = constraint {
            wants.extend(reference(key, resolver)?);
        }
    }
    for column in &create.columns {
        wants.extend(column_references(column, resolver)?);
    }
    Ok(wants)
}

fn column_references(column: &ColumnDef, resolver: &Resolver<'_>) -> Result<Vec<Want>, SqlError> {
    let mut wants = vec![];
    if let Some(id) = sql_type(&column.data_type).ok().and_then(SqlType::of_user) {
        wants.push(Want::whole(RightsTarget::Type(id), Rights::USAGE));
    }
    for option in &column.options {
        if let ColumnOption::ForeignKey(key) = &option.option {
            wants.extend(reference(key, resolver)?);
        }
    }
    Ok(wants)
}

/// To point a foreign key at a table's columns.
fn reference(key: &ForeignKeyConstraint, resolver: &Resolver<'_>) -> Result<Option<Want>, SqlError> {
    let Some(table) = resolver.find_table(&key.foreign_table)? else { return Ok(None) };
    let mut columns: Vec<String> = key.referred_columns.iter().map(fold).collect();
    if columns.is_empty() {
        let primary = table.constraints.iter().find_map(|constraint| match &constraint.kind {
            ConstraintKind::PrimaryKey(columns) => Some(columns),
            _ => None,
        });
        columns = primary.into_iter().flatten().filter_map(|id| Some(table.column(*id)?.name.clone())).collect();
    }
    Ok(Some(listed(&table, &columns, Rights::REFERENCES)))
}

/// A right on columns that a statement lists; on all when it lists none.
fn listed(table: &TableDef, columns: &[String], right: Rights) -> Want {
    let named = table.columns.iter().filter(|column| columns.is_empty() || columns.contains(&column.name));
    let columns = Columns::Each(named.map(|column| column.id).collect());
    Want::Right { on: RightsTarget::Relation(table.id), any_of: right, columns }
}

/// A right on columns of a view, likewise.
fn listed_of_view(view: &ViewDef, columns: &[String], right: Rights) -> Want {
    let named = view.columns.iter().zip(1..).filter(|((name, _), _)| columns.is_empty() || columns.contains(name));
    let columns = Columns::Each(named.map(|(_, number)| ColumnId(number)).collect());
    Want::Right { on: RightsTarget::Relation(view.id), any_of: right, columns }
}

/// The sequences that columns take values from which a statement does not list.
fn default_sequences(table: &TableDef, listed: &[String]) -> Vec<Want> {
    let left = table.columns.iter().filter(|column| !listed.is_empty() && !listed.contains(&column.name));
    let sequences = left.filter_map(|column| column.default.as_deref()).flat_map(sequences_of);
    sequences.map(|id| Want::whole(RightsTarget::Relation(id), Rights::USAGE | Rights::UPDATE)).collect()
}

/// What a statement names: relations, and by what names columns.
#[derive(Default)]
struct Mentions {
    read: Vec<Factor>,
    changed: Vec<Changed>,
    /// Columns without a qualifier.
    plain: HashSet<String>,
    qualified: HashSet<(String, String)>,
    /// `*`
    everything: bool,
    /// `t.*`
    everything_of: HashSet<String>,
    /// ON CONFLICT ON CONSTRAINT, which reads its columns: of which table, and its name.
    arbiters: Vec<(ObjectName, String)>,
    /// The aliases of the joins in parentheses that are under way.
    joins: Vec<Option<String>>,
    /// The next relation is the one that a statement changes.
    target_follows: bool,
}

struct Factor {
    name: ObjectName,
    /// Its alias, and those of the joins that it is in.
    aliases: Vec<String>,
    /// What the alias calls its first columns.
    renamed: Vec<String>,
    /// It is changed: it need not be read, too.
    is_target: bool,
}

/// What a statement does to a table.
struct Changed {
    name: ObjectName,
    right: Rights,
    /// With the columns that it lists; `None` for whole rows.
    columns: Option<Vec<String>>,
    /// New rows take what is not listed from defaults.
    has_defaults: bool,
}

fn assigned(assignments: &[Assignment]) -> Vec<String> {
    // Behind the column there may be the name of a part.
    let column = |name: &ObjectName| name.0.first().and_then(|part| part.as_ident()).map(fold);
    let columns = assignments.iter().flat_map(|assignment| match &assignment.target {
        AssignmentTarget::ColumnName(name) => column(name).into_iter().collect::<Vec<_>>(),
        AssignmentTarget::Tuple(names) => names.iter().filter_map(column).collect(),
    });
    columns.collect()
}

fn factor_name(factor: &TableFactor) -> Option<ObjectName> {
    match factor {
        TableFactor::Table { name, .. } => Some(name.clone()),
        _ => None,
    }
}

impl Mentions {
    fn of(tree: &impl Visit) -> Mentions {
        let mut mentions = Mentions::default();
        let _: ControlFlow<()> = tree.visit(&mut mentions);
        mentions
    }

    fn change(&mut self, name: Option<ObjectName>, right: Rights, columns: Option<Vec<String>>) {
        self.changed.extend(name.map(|name| Changed { name, right, columns, has_defaults: false }));
    }

    fn insert(&mut self, insert: &Insert) {
        let TableObject::TableName(name) = &insert.table else { return };
        let columns: Vec<String> = insert.columns.iter().filter_map(|name| name.0.last()?.as_ident()).map(fold).collect();
        let says_default = insert.source.as_ref().is_some_and(|source| match source.body.as_ref() {
            SetExpr::Values(values) => values.rows.iter().flat_map(|row| row.iter()).any(is_default),
            _ => false,
        });
        let columns = if says_default { vec![] } else { columns };
        self.changed.push(Changed { name: name.clone(), right: Rights::INSERT, columns: Some(columns), has_defaults: true });
        if let Some(OnInsert::OnConflict(conflict)) = &insert.on {
            match &conflict.conflict_target {
                Some(ConflictTarget::Columns(columns)) => self.plain.extend(columns.iter().map(fold)),
                Some(ConflictTarget::OnConstraint(constraint)) => {
                    self.arbiters.extend(constraint.0.last().and_then(|part| part.as_ident()).map(|own| (name.clone(), fold(own))));
                }
                None => {}
            }
        }
        if let Some(OnInsert::OnConflict(conflict)) = &insert.on
            && let OnConflictAction::DoUpdate(update) = &conflict.action
        {
            self.change(Some(name.clone()), Rights::UPDATE, Some(assigned(&update.assignments)));
        }
        // What it reads of the table, by that name or another.
        let alias = insert.table_alias.as_ref().map(|alias| fold(&alias.alias));
        self.read.push(Factor { name: name.clone(), aliases: alias.into_iter().collect(), renamed: vec![], is_target: true });
        self.returning(insert.returning.as_deref());
    }

    fn returning(&mut self, items: Option<&[SelectItem]>) {
        items.into_iter().flatten().for_each(|item| self.item(item));
    }

    fn item(&mut self, item: &SelectItem) {
        match item {
            SelectItem::Wildcard(_) => self.everything = true,
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => self.all_of(name),
            _ => {}
        }
    }

    /// The columns that joins compare without a condition that names them.
    fn joined<'a>(&mut self, tables: impl IntoIterator<Item = &'a TableWithJoins>) {
        for join in tables.into_iter().flat_map(|table| &table.joins) {
            match constraint(&join.join_operator) {
                Some(JoinConstraint::Using(columns)) => {
                    self.plain.extend(columns.iter().filter_map(|name| name.0.last()?.as_ident()).map(fold));
                }
                Some(JoinConstraint::Natural) => self.everything = true,
                _ => {}
            }
        }
    }

    fn all_of(&mut self, name: &ObjectName) {
        self.everything_of.extend(name.0.last().and_then(|part| part.as_ident()).map(fold));
    }

    fn merge(&mut self, merge: &Merge) {
        self.target_follows = true;
        let name = factor_name(&merge.table);
        for clause in &merge.clauses {
            match &clause.action {
                MergeAction::Insert(insert) => {
                    let columns = insert.columns.iter().filter_map(|name| name.0.last()?.as_ident()).map(fold).collect();
                    self.change(name.clone(), Rights::INSERT, Some(columns));
                }
                MergeAction::Update(update) => self.change(name.clone(), Rights::UPDATE, Some(assigned(&update.assignments))),
                MergeAction::Delete { .. } => self.change(name.clone(), Rights::DELETE, None),
            }
        }
    }

    /// Whether a column is mentioned that a relation has, which goes by these names.
    fn has(&self, column: &str, names: &[&str]) -> bool {
        let is_named = |name: &&str| self.everything_of.contains(*name) || self.plain.contains(*name);
        self.everything
            || self.plain.contains(column)
            || names.iter().any(is_named)
            || names.iter().any(|name| self.qualified.contains(&(name.to_string(), column.to_string())))
    }

    /// To read what is mentioned of a relation.
    fn reading(&self, id: TableId, columns: &[(ColumnId, String)], names: &[&str]) -> Want {
        let mentioned: Vec<ColumnId> = columns.iter().filter(|(_, column)| self.has(column, names)).map(|(id, _)| *id).collect();
        let columns = if mentioned.is_empty() { Columns::Any } else { Columns::Each(mentioned) };
        Want::Right { on: RightsTarget::Relation(id), any_of: Rights::SELECT, columns }
    }

    fn wants(mut self, resolver: &Resolver<'_>) -> Vec<Want> {
        for (table, name) in &self.arbiters {
            let Ok(Some(table)) = resolver.find_table(table) else { continue };
            let columns = table
                .constraints
                .iter()
                .filter(|one| one.name == *name)
                .flat_map(|one| one.kind.index_columns().unwrap_or_default().to_vec());
            self.plain.extend(columns.filter_map(|id| table.column(id)).map(|column| column.name.clone()));
        }
        let mut wants = vec![];
        let mut add = |want: Want| {
            if !wants.contains(&want) {
                wants.push(want);
            }
        };
        for changed in &self.changed {
            if let Ok(Some(view)) = resolver.find_view(&changed.name) {
                add(match &changed.columns {
                    Some(columns) => listed_of_view(&view, columns, changed.right),
                    None => Want::whole(RightsTarget::Relation(view.id), changed.right),
                });
            }
            let Ok(Some(table)) = resolver.find_table(&changed.name) else { continue };
            match &changed.columns {
                Some(columns) => add(listed(&table, columns, changed.right)),
                None => add(Want::whole(RightsTarget::Relation(table.id), changed.right)),
            }
            if changed.has_defaults {
                default_sequences(&table, changed.columns.as_deref().unwrap_or_default()).into_iter().for_each(&mut add);
            }
        }
        for factor in &self.read {
            if let Some(secrets) = secrets(&factor.name) {
                add(secrets);
                continue;
            }
            let Ok(Some(relation)) = resolver.find_relation(&factor.name) else { continue };
            let (id, name, mut columns): (TableId, String, Vec<(ColumnId, String)>) = match relation {
                Relation::Table(table) | Relation::MaterializedView(table) => {
                    (table.id, table.name.clone(), table.columns.iter().map(|c| (c.id, c.name.clone())).collect())
                }
                Relation::View(view) => {
                    let columns = view.columns.iter().zip(1..).map(|((name, _), number)| (ColumnId(number), name.clone()));
                    (view.id, view.name.clone(), columns.collect())
                }
                Relation::Sequence(sequence) => (sequence.id, sequence.name.clone(), vec![]),
                Relation::Index(..) => continue,
            };
            columns.iter_mut().zip(&factor.renamed).for_each(|((_, column), renamed)| column.clone_from(renamed));
            let names: Vec<&str> = factor.aliases.iter().chain([&name]).map(String::as_str).collect();
            match self.reading(id, &columns, &names) {
                // What is changed need not be looked at.
                Want::Right { columns: Columns::Any, .. } if factor.is_target => {}
                want => add(want),
            }
        }
        wants
    }
}

fn secrets(name: &ObjectName) -> Option<Want> {
    let (schema, name) = split(name).ok()?;
    (schema.as_deref() == Some("pg_catalog") && secrets_refusal(&name).is_some()).then_some(Want::Secrets(name))
}

/// 42501 for a system catalog that only superusers may read; `None` for the others.
pub(crate) fn secrets_refusal(name: &str) -> Option<SqlError> {
    let kind = match name {
        "pg_authid" => "table",
        "pg_shadow" => "view",
        _ => return None,
    };
    Some(SqlError::new("42501", format!("permission denied for {kind} {name}")))
}

impl Visitor for Mentions {
    type Break = ();

    fn pre_visit_statement(&mut self, statement: &Statement) -> ControlFlow<()> {
        match statement {
            Statement::Insert(insert) => self.insert(insert),
            Statement::Update(Update { table, assignments, from, returning, .. }) => {
                self.joined(from.iter().flat_map(|(UpdateTableFromKind::BeforeSet(from) | UpdateTableFromKind::AfterSet(from))| from));
                self.target_follows = true;
                self.change(factor_name(&table.relation), Rights::UPDATE, Some(assigned(assignments)));
                self.returning(returning.as_deref());
            }
            Statement::Delete(Delete { from, using, returning, .. }) => {
                self.joined(using.iter().flatten());
                self.target_follows = true;
                let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = from;
                self.change(from.first().and_then(|from| factor_name(&from.relation)), Rights::DELETE, None);
                self.returning(returning.as_deref());
            }
            Statement::Merge(merge) => self.merge(merge),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        select.projection.iter().for_each(|item| self.item(item));
        self.joined(&select.from);
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        let is_target = std::mem::take(&mut self.target_follows);
        match factor {
            TableFactor::Table { name, alias, args: None, .. } => {
                let aliases = alias.iter().map(|alias| fold(&alias.name)).chain(self.joins.iter().flatten().cloned()).collect();
                let renamed = alias.iter().flat_map(|alias| &alias.columns).map(|column| fold(&column.name)).collect();
                self.read.push(Factor { name: name.clone(), aliases, renamed, is_target });
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                self.joined([table_with_joins.as_ref()]);
                // Which column has which of these names is not known here.
                self.everything |= alias.as_ref().is_some_and(|alias| !alias.columns.is_empty());
                self.joins.push(alias.as_ref().map(|alias| fold(&alias.name)));
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        if matches!(factor, TableFactor::NestedJoin { .. }) {
            self.joins.pop();
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        match expr {
            Expr::Identifier(ident) => drop(self.plain.insert(fold(ident))),
            Expr::CompoundIdentifier(parts) => {
                if let [.., relation, column] = parts.as_slice() {
                    self.qualified.insert((fold(relation), fold(column)));
                }
            }
            Expr::QualifiedWildcard(name, _) => self.all_of(name),
            Expr::Function(Function { args: FunctionArguments::List(list), .. }) => {
                for argument in &list.args {
                    if let FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) = argument {
                        self.all_of(name);
                    }
                }
            }
            Expr::CompoundFieldAccess { root, .. } => {
                if let Expr::Identifier(ident) = root.as_ref() {
                    self.plain.insert(fold(ident));
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
