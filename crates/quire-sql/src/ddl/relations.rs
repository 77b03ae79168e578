//! DDL statements: what they check at the session's snapshot, and the changes they record.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{
    CascadeOption, CreateTable, CreateView, Ident, SchemaName, Statement, Truncate, TruncateIdentityOption,
};
use quire_types::{
    Catalog, CatalogChange, ColumnDef, ColumnId, ConstraintKind, Rights, RightsTarget, SchemaDef, SchemaId, SqlType, TableDef, TableId,
    TypeId, ViewDef, ViewRead,
};

use crate::SqlError;
use crate::base::builtin::{TEMP_ALIAS, TEMP_SCHEMA};
use crate::base::oids;
use crate::base::result::OutputColumn;
use crate::ddl::composite_types::check_column_type;
use crate::ddl::{plain_table, table_builder, views};
use crate::dml::response::Response;
use crate::names::inherited::referenced_with;
use crate::names::view_references;
use crate::planner::query;
use crate::planner::statement_context::StatementContext;
use crate::syntax::access::RoleName;
use crate::syntax::identifiers::{fold, split};
use crate::table::permits::Purpose;
use crate::transaction::state::Transaction;
use crate::transaction::temporary_tables::check_references;

const TABLE_AS: &str = "CREATE TABLE AS";

/// The type of a query's column in a table that gets other values later: a computed numeric has the digits of its own values only.
fn type_for_changes(column: &OutputColumn) -> SqlType {
    let is_computed = |ty: SqlType| column.table_oid == 0 && matches!(ty, SqlType::Numeric { precision: 38, .. });
    match column.ty.stored() {
        ty if is_computed(ty) => SqlType::NUMERIC,
        ty if ty.element().is_some_and(is_computed) => SqlType::NUMERIC.array(),
        ty => ty,
    }
}

impl StatementContext {
    pub(crate) async fn create_table(&mut self, create: CreateTable, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let path = self.search_path();
        let resolver = self.resolver(transaction, &path);
        let (schema, name) = split(&create.name)?;
        let schema = match schema.as_deref() {
            Some(TEMP_ALIAS) => transaction.temp_schema(self.options.backend_pid),
            None if create.temporary => transaction.temp_schema(self.options.backend_pid),
            Some(_) if create.temporary => {
                return Err(SqlError::new("42P16", "cannot create temporary relation in non-temporary schema"));
            }
            other => resolver.target_schema(other)?,
        };
        if create.on_commit.is_some() && schema.id != TEMP_SCHEMA {
            return Err(SqlError::new("42P16", "ON COMMIT can only be used on temporary tables"));
        }
        if transaction.catalog().name_taken(schema.id, &name) {
            if create.if_not_exists {
                self.notice("NOTICE", "42P07", format!("relation \"{name}\" already exists, skipping"));
                return Ok(Response::Complete(if create.query.is_some() { "CREATE TABLE AS" } else { "CREATE TABLE" }.into()));
            }
            return Err(SqlError::new("42P07", format!("relation \"{name}\" already exists")));
        }
        check_row_type(transaction.catalog(), schema.id, &name)?;
        if create.query.is_some() {
            return self.create_table_as(create, schema.id, name, transaction).await;
        }
        let resolver = self.resolver(transaction, &path);
        let mut new = table_builder::create_table(&create, schema.id, name, &resolver)?;
        if let (Some(bound), Some(parent)) = (&create.for_values, new.def.inheritance.parents.first()) {
            let parent = transaction.catalog().tables.get(parent).ok_or_else(|| SqlError::internal("a new partition has no table"))?;
            new.def.inheritance.bound = Some(self.bound_of(parent, &new.def.name, bound, transaction.catalog())?);
        }
        self.settle_partition_key(&mut new.def)?;
        self.check_partition_key(&new.def)?;
        for notice in std::mem::take(&mut new.notices) {
            self.notice("NOTICE", "00000", notice);
        }
        check_references(&new.def, transaction.catalog())?;
        self.check_expressions(&new.def).await?;
        if let Some(on_commit) = create.on_commit {
            transaction.on_commit(new.def.id, on_commit);
        }
        for sequence in new.sequences {
            transaction.change("CREATE TABLE", CatalogChange::CreateSequence(sequence))?;
        }
        transaction.touch_referenced("CREATE TABLE", &new.def, &new.def.constraints.iter().collect::<Vec<_>>())?;
        let (id, is_below) = (new.def.id, !new.def.inheritance.parents.is_empty());
        transaction.change("CREATE TABLE", CatalogChange::CreateTable(new.def))?;
        if is_below {
            for parent in transaction.catalog().tables.get(&id).map(|table| table.inheritance.parents.clone()).unwrap_or_default() {
                self.require(RightsTarget::Relation(parent), Rights::OWNERSHIP, transaction)?;
            }
            self.place_below("CREATE TABLE", id, transaction).await?;
        }
        transaction.say_again("CREATE TABLE", new.comments)?;
        Ok(Response::Complete("CREATE TABLE".into()))
    }

    /// Defaults and CHECKs must mean something before they are recorded.
    pub(crate) async fn check_expressions(&self, table: &TableDef) -> Result<(), SqlError> {
        self.compile_checks(table)?;
        self.check_stored(table)?;
        for column in &table.columns {
            // What takes a value from a sequence, say, is not tried out.
            if let Some(default) = &column.default
                && !self.is_volatile(default)?
            {
                self.default_values(table, column, 1).await.map_err(|e| default_mismatch(e, column))?;
            }
        }
        Ok(())
    }

    async fn create_table_as(
        &mut self,
        create: CreateTable,
        schema: SchemaId,
        name: String,
        transaction: &mut Transaction,
    ) -> Result<Response, SqlError> {
        let Some(source) = create.query else { return Err(SqlError::internal("CREATE TABLE AS without a query")) };
        let names: Vec<String> = create.columns.iter().map(|column| fold(&column.name)).collect();
        let (table, rows) = self.table_of_query(Statement::Query(source), &names, schema, name, TABLE_AS, transaction).await?;
        if let Some(on_commit) = create.on_commit {
            transaction.on_commit(table.id, on_commit);
        }
        Ok(Response::Complete(format!("SELECT {rows}")))
    }

    /// A new table of a query's columns, with its rows, and how many they are.
    pub(crate) async fn table_of_query(
        &mut self,
        source: Statement,
        names: &[String],
        schema: SchemaId,
        name: String,
        what: &str,
        transaction: &mut Transaction,
    ) -> Result<(Arc<TableDef>, u64), SqlError> {
        let query = query::plan(&self.context, source).await?;
        if names.len() > query.columns.len() {
            return Err(SqlError::syntax("too many column names were specified"));
        }
        let mut columns = Vec::with_capacity(query.columns.len());
        for (i, column) in query.columns.iter().enumerate() {
            let name = names.get(i).unwrap_or(&column.name).clone();
            let ty = if what == TABLE_AS { type_for_changes(column) } else { column.ty.stored() };
            columns.push(ColumnDef { digits: column.digits, ..ColumnDef::new(ColumnId(i as u32 + 1), name, ty) });
        }
        let def = plain_table::plain_table(schema, name, columns)?;
        let id = def.id;
        transaction.change(what, CatalogChange::CreateTable(def))?;
        let table = transaction.catalog().tables.get(&id).cloned().ok_or_else(|| SqlError::internal("the new table is gone"))?;
        self.cell.permits.add_owned(id);
        let order = (0..table.columns.len()).collect();
        let rows = self.insert_query(&table, order, query, what, transaction).await?;
        Ok((table, rows))
    }

    pub(crate) async fn create_view(&mut self, create: CreateView, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let path = self.search_path();
        let (schema, name) = split(&create.name)?;
        let statement = Statement::Query(create.query.clone());
        let reads = view_references::reads(&statement, transaction.catalog());
        let is_over_temporary = reads.iter().any(|read| is_temporary(read, transaction.catalog()));
        let schema = match schema.as_deref() {
            Some(TEMP_ALIAS) => transaction.temp_schema(self.options.backend_pid),
            None if create.temporary || is_over_temporary => {
                if !create.temporary {
                    self.notice("NOTICE", "00000", format!("view \"{name}\" will be a temporary view"));
                }
                transaction.temp_schema(self.options.backend_pid)
            }
            Some(_) if create.temporary || is_over_temporary => {
                return Err(SqlError::new("42P16", "cannot create temporary relation in non-temporary schema"));
            }
            other => self.resolver(transaction, &path).target_schema(other)?,
        };
        let catalog = transaction.catalog();
        let existing = catalog.view_by_name(schema.id, &name).cloned();
        if catalog.name_taken(schema.id, &name) && !(create.or_replace && existing.is_some()) {
            return Err(SqlError::new("42P07", format!("relation \"{name}\" already exists")));
        }
        check_row_type(catalog, schema.id, &name)?;
        let options = views::created_with(&create.options)?;
        let planned = query::plan(&self.context, statement.clone()).await?;
        if create.columns.len() > planned.columns.len() {
            return Err(SqlError::syntax("CREATE VIEW specifies more column names than columns"));
        }
        let mut columns = vec![];
        for (i, column) in planned.columns.iter().enumerate() {
            let name = create.columns.get(i).map_or_else(|| column.name.clone(), |c| fold(&c.name));
            if columns.iter().any(|(n, _)| *n == name) {
                return Err(SqlError::new("42701", format!("column \"{name}\" specified more than once")));
            }
            if column.ty.stored() == SqlType::Composite(TypeId::RECORD) {
                check_column_type(&name, column.ty.stored())?;
            }
            columns.push((name, column.ty.stored()));
        }
        if let Some(old) = &existing {
            check_replacement(old, &columns)?;
            if columns.len() > old.columns.len() {
                views::note_columns(old, transaction)?;
            }
        }
        let sql = query_with_names(&statement, &columns);
        let id = existing.map_or_else(|| TableId(oids::new_oid()), |v| v.id);
        let view = ViewDef { id, schema: schema.id, name, sql, columns, reads, options };
        views::check_options(&view, transaction.catalog())?;
        transaction.change("CREATE VIEW", CatalogChange::CreateView { view, replace: create.or_replace })?;
        Ok(Response::Complete("CREATE VIEW".into()))
    }

    pub(crate) fn create_schema(
        &mut self,
        name: &SchemaName,
        if_not_exists: bool,
        transaction: &mut Transaction,
    ) -> Result<Response, SqlError> {
        let (name, owner) = match name {
            SchemaName::Simple(name) => (split(name)?.1, None),
            SchemaName::NamedAuthorization(name, owner) => (split(name)?.1, Some(owner)),
            SchemaName::UnnamedAuthorization(owner) => (fold(owner), Some(owner)),
        };
        let owner = owner.map(|owner| self.role_named(&RoleName::Named(owner.clone()), transaction.catalog())).transpose()?;
        match check_schema_name(&name, transaction.catalog()) {
            Err(error) if error.code == "42P06" && if_not_exists => {
                self.notice("NOTICE", "42P06", format!("{}, skipping", error.message));
                return Ok(Response::Complete("CREATE SCHEMA".into()));
            }
            free => free?,
        }
        let id = SchemaId(oids::new_oid());
        transaction
            .change("CREATE SCHEMA", CatalogChange::CreateSchema(SchemaDef { id, name, database: transaction.catalog().database }))?;
        if let Some(owner) = owner {
            self.give("CREATE SCHEMA", RightsTarget::Schema(id), owner, transaction)?;
        }
        Ok(Response::Complete("CREATE SCHEMA".into()))
    }

    /// ALTER SCHEMA … RENAME TO. What is in it knows it by its id.
    pub(crate) fn rename_schema(&mut self, name: &Ident, to: &Ident, transaction: &mut Transaction) -> Result<Response, SqlError> {
        const WHAT: &str = "ALTER SCHEMA";
        let (from, to) = (fold(name), fold(to));
        let known = transaction.catalog().schema_by_name(&from).cloned();
        let known = known.ok_or_else(|| SqlError::new("3F000", format!("schema \"{from}\" does not exist")))?;
        self.require(RightsTarget::Schema(known.id), Rights::OWNERSHIP, transaction)?;
        self.require(RightsTarget::Database(transaction.catalog().database), Rights::CREATE, transaction)?;
        check_schema_name(&to, transaction.catalog())?;
        let schema = SchemaDef { name: to, ..known.as_ref().clone() };
        transaction.change(WHAT, CatalogChange::RenameSchema { schema, from })?;
        Ok(Response::Complete(WHAT.into()))
    }

    pub(crate) fn truncate(&mut self, truncate: &Truncate, transaction: &mut Transaction) -> Result<Response, SqlError> {
        let path = self.search_path();
        let resolver = self.resolver(transaction, &path);
        let mut tables = truncate.table_names.iter().map(|t| resolver.table(&t.name)).collect::<Result<Vec<_>, _>>()?;
        if tables.iter().zip(&truncate.table_names).any(|(table, named)| named.only && table.is_partitioned()) {
            return Err(SqlError::new("42809", "cannot truncate only a partitioned table")
                .with_hint("Do not specify the ONLY keyword, or use TRUNCATE ONLY on the partitions directly."));
        }
        let whole = tables.iter().zip(&truncate.table_names).filter(|(_, named)| !named.only).map(|(table, _)| table);
        let below: Vec<_> = whole.flat_map(|table| transaction.catalog().descendants(table)).collect();
        for table in below {
            if !tables.iter().any(|other| other.id == table.id) {
                tables.push(table);
            }
        }
        let cascade = matches!(truncate.cascade, Some(CascadeOption::Cascade));
        let mut cascaded = vec![];
        let mut at = 0;
        while let Some(table) = tables.get(at).cloned() {
            let referenced = referenced_with(transaction.catalog(), &table);
            let references_it = |other: &TableDef| {
                let points_here =
                    |c: &ConstraintKind| matches!(c, ConstraintKind::ForeignKey { references, .. } if referenced.contains(references));
                other.constraints.iter().any(|c| points_here(&c.kind))
            };
            let others: Vec<Arc<TableDef>> = transaction.catalog().tables.values().filter(|other| references_it(other)).cloned().collect();
            for other in others {
                if tables.iter().any(|t| t.id == other.id) {
                    continue;
                }
                if !cascade {
                    return Err(SqlError::new("0A000", "cannot truncate a table referenced in a foreign key constraint")
                        .with_detail(format!("Table \"{}\" references \"{}\".", other.name, table.name))
                        .with_hint(format!("Truncate table \"{}\" at the same time, or use TRUNCATE ... CASCADE.", other.name)));
                }
                self.require(RightsTarget::Relation(other.id), Rights::TRUNCATE, transaction)?;
                cascaded.push(format!("truncate cascades to table \"{}\"", other.name));
                tables.push(other);
            }
            at += 1;
        }
        for message in cascaded {
            self.notice("NOTICE", "00000", message);
        }
        for table in tables {
            if matches!(truncate.identity, Some(TruncateIdentityOption::Restart)) {
                self.restart_owned_sequences(table.id, transaction)?;
            }
            let permit = self.cell.permits.table(&table, Purpose::Write, transaction.catalog())?;
            transaction.truncate("TRUNCATE TABLE", permit)?;
        }
        Ok(Response::Complete("TRUNCATE TABLE".into()))
    }
}

/// 42710 for a relation that is called like a type.
pub(super) fn check_row_type(catalog: &Catalog, schema: SchemaId, name: &str) -> Result<(), SqlError> {
    match catalog.types.named(schema, name) {
        None => Ok(()),
        Some(_) => Err(SqlError::new("42710", format!("type \"{name}\" already exists")).with_hint(
            "A relation has an associated type of the same name, so you must use a name that doesn't conflict with any existing type.",
        )),
    }
}

/// Whether a view's query reads something temporary there.
pub(crate) fn is_temporary(read: &ViewRead, catalog: &Catalog) -> bool {
    let of_table = catalog.tables.get(&read.id).is_some_and(|table| table.schema == TEMP_SCHEMA);
    of_table || catalog.views.get(&read.id).is_some_and(|view| view.schema == TEMP_SCHEMA)
}

/// A view's query as it is kept. The names of its columns are fixed from then on, as Postgres fixes them.
pub(crate) fn query_with_names(query: &Statement, columns: &[(String, SqlType)]) -> String {
    let list: Vec<String> = columns.iter().map(|(name, _)| format!("\"{}\"", name.replace('"', "\"\""))).collect();
    format!("SELECT * FROM ({query}) AS _view ({})", list.join(", "))
}

/// 42P06, 42939.
fn check_schema_name(name: &str, catalog: &Catalog) -> Result<(), SqlError> {
    if name.starts_with("pg_") {
        return Err(SqlError::new("42939", format!("unacceptable schema name \"{name}\""))
            .with_detail("The prefix \"pg_\" is reserved for system schemas."));
    }
    match catalog.schema_by_name(name).is_some() || name == "information_schema" {
        true => Err(SqlError::new("42P06", format!("schema \"{name}\" already exists"))),
        false => Ok(()),
    }
}

/// 42804, in the words for a DEFAULT.
fn default_mismatch(mut error: SqlError, column: &quire_types::ColumnDef) -> SqlError {
    if error.code != "42804" {
        return error;
    }
    let message = error.message.replace("but expression is of type", "but default expression is of type");
    let named = format!("column \"{}\"", column.name);
    if message.contains(&named) {
        error.message = message;
    }
    error
}

/// CREATE OR REPLACE VIEW may add columns at the end, and change nothing of those that are there.
fn check_replacement(old: &ViewDef, new: &[(String, SqlType)]) -> Result<(), SqlError> {
    if new.len() < old.columns.len() {
        return Err(SqlError::new("42P16", "cannot drop columns from view"));
    }
    for ((old_name, old_type), (new_name, new_type)) in old.columns.iter().zip(new) {
        if old_name != new_name {
            return Err(SqlError::new("42P16", format!("cannot change name of view column \"{old_name}\" to \"{new_name}\""))
                .with_hint("Use ALTER VIEW ... RENAME COLUMN ... to change name of view column instead."));
        }
        if old_type != new_type {
            let (from, to) = (old_type.name(), new_type.name());
            return Err(SqlError::new("42P16", format!("cannot change data type of view column \"{old_name}\" from {from} to {to}")));
        }
    }
    Ok(())
}
