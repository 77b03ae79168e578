//! Decides, for each table and catalog, whether and how the requested publications, or a plugin without any, send its changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use foldhash::HashMap;
use quire_binder::Type;
use quire_error::{SqlError, sqlstate};
use quire_table::indexes::unique_key::UniqueKey;
use quire_types::{
    Actions, Catalog, ColumnDef, ColumnId, ConstraintKind, Coverage, Deferrable, FIRST_ROLE, Generated, KeyPart, PublicationDef,
    ReplicaIdentity, TableDef, TableId,
};

use crate::messages::relation_messages;
use crate::pairing::Pass;
use crate::setup::{Filter, Setup};
use crate::stored_rows::Columns;
use crate::text_formats::{TextFormat, TextTable};
use crate::text_tables::{describe_table, sent_name};

/// The actions that send rows, in the order of [`Route::filters`].
pub(crate) const ROW_ACTIONS: [Actions; 3] = [Actions::INSERT, Actions::UPDATE, Actions::DELETE];

/// How the changes of one table are sent. All positions are those of the columns of `table`.
pub(crate) struct Route {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) table: Arc<TableDef>,
    /// The table that the messages name: `table`, or an ancestor of that partition.
    pub(crate) sent_as: Arc<TableDef>,
    /// The actions that are published.
    pub(crate) actions: Actions,
    /// The columns of the messages.
    pub(crate) columns: Vec<SentColumn>,
    /// The messages Type and Relation that describe `sent_as`.
    pub(crate) description: Arc<Vec<Vec<u8>>>,
    /// The description of `sent_as` for a plugin that writes text, which has no such messages.
    pub(crate) text: Option<TextTable>,
    /// For INSERT, UPDATE and DELETE, the filters of which a row must pass one. Without any, all rows pass.
    pub(crate) filters: [Vec<Arc<RowFilter>>; 3],
    /// The passes that pair old and new rows; none if the table has no key.
    pub(crate) keys: Vec<Key>,
    /// The positions of the columns that are read of old rows, and of new rows.
    pub(crate) old_reads: Vec<usize>,
    pub(crate) new_reads: Vec<usize>,
    /// The number of tables that the table references, directly or not. It is above that of each referenced table, except in a cycle.
    pub(crate) rank: i64,
}

/// A column of the messages.
pub(crate) struct SentColumn {
    pub(crate) position: usize,
    /// The oid of an array's elements, or 0.
    pub(crate) element_oid: u32,
    /// Whether the messages have the column's value in an old row.
    pub(crate) is_identity: bool,
}

/// A compiled row filter, with the positions of the columns that it reads.
pub(crate) struct RowFilter {
    pub(crate) positions: Vec<usize>,
    pub(crate) test: Filter,
}

/// The columns of one pass of [pairing](crate::pairing).
pub(crate) struct Key {
    pub(crate) pass: Pass,
    pub(crate) columns: UniqueKey,
    /// Whether a row with a NULL equals no other.
    skips_nulls: bool,
}

impl Key {
    /// Returns the hash of each row's values, or `None` for a row that the pass leaves out.
    pub(crate) fn hashes(&self, rows: &Columns) -> Result<Vec<Option<u128>>, SqlError> {
        let columns: Vec<ArrayRef> = self.columns.positions.iter().map(|position| rows.column(*position).clone()).collect();
        let with_nulls: Vec<&ArrayRef> = columns.iter().filter(|column| self.skips_nulls && column.null_count() > 0).collect();
        let keys = self.columns.convert(&columns)?;
        let hash =
            |row: usize| with_nulls.iter().all(|column| column.is_valid(row)).then(|| xxhash_rust::xxh3::xxh3_128(keys.row(row).as_ref()));
        Ok((0..rows.count).map(hash).collect())
    }
}

impl Route {
    /// Whether each UPDATE carries the old row.
    pub(crate) fn sends_old_rows(&self) -> bool {
        [&self.table, &self.sent_as].iter().any(|table| table.replica_identity == ReplicaIdentity::Full)
    }
}

/// The routes of the tables under one catalog.
pub(crate) struct Routes {
    /// The catalog of the slot's database.
    catalog: Arc<Catalog>,
    known: HashMap<TableId, Option<Arc<Route>>>,
}

impl Routes {
    pub(crate) fn new(setup: &Setup, all: &Catalog) -> Routes {
        Routes { catalog: Arc::new(all.of_database(setup.database)), known: HashMap::default() }
    }

    /// Whether a table belongs to the slot's database.
    pub(crate) fn has_table(&self, table: TableId) -> bool {
        self.catalog.tables.contains_key(&table)
    }

    /// Returns the route of a table, or `None` if no requested publication covers the table.
    pub(crate) fn of(&mut self, setup: &Setup, table: TableId) -> Result<Option<Arc<Route>>, SqlError> {
        if let Some(known) = self.known.get(&table) {
            return Ok(known.clone());
        }
        let route = self.catalog.tables.get(&table).map(|table| route(setup, &self.catalog, table)).transpose()?.flatten().map(Arc::new);
        self.known.insert(table, route.clone());
        Ok(route)
    }
}

type Covering<'a> = (&'a PublicationDef, Coverage<'a>);

fn route(setup: &Setup, catalog: &Arc<Catalog>, table: &Arc<TableDef>) -> Result<Option<Route>, SqlError> {
    let implied = setup.text.as_ref().and_then(|text| implied_publication(&text.format, catalog, table));
    let mut covering = covering(setup, catalog, table)?;
    covering.extend(implied.iter().filter_map(|publication| Some((publication, publication.coverage(catalog, table)?))));
    let topmost = covering.iter().map(|(_, coverage)| &coverage.sent_as).min_by_key(|sent_as| catalog.ancestors(sent_as).len());
    let Some(sent_as) = topmost.filter(|_| !table.is_partitioned()).cloned() else { return Ok(None) };
    let actions = covering.iter().fold(Actions::NONE, |all, (publication, _)| all | publication.actions);
    covering.retain(|(_, coverage)| coverage.sent_as.id == sent_as.id);
    let position = |column: &ColumnDef| table.column_index(&column.name).ok_or_else(|| SqlError::internal("a partition lacks a column"));
    let sent = sent_columns(catalog, &sent_as, &covering)?;
    let mut columns = vec![];
    for column in &sent {
        let (position, element) = (position(column)?, Type::of_column(column, catalog).element(catalog));
        let is_identity = sent_as.is_in_identity(column.id) || table.is_in_identity(table.columns[position].id);
        let element_oid = element.filter(|_| column.ty.element().is_some()).map_or(0, |element| element.oid);
        columns.push(SentColumn { position, element_oid, is_identity });
    }
    let mut compiled = vec![];
    for (publication, coverage) in &covering {
        let filter = coverage.listed.and_then(|listed| listed.filter.as_ref()).map(|condition| {
            let read = |(id, _): &(ColumnId, String)| {
                position(sent_as.column(*id).ok_or_else(|| SqlError::internal("a filter's column is gone"))?)
            };
            let positions = condition.columns.iter().map(read).collect::<Result<_, SqlError>>()?;
            Ok::<_, SqlError>(Arc::new(RowFilter { positions, test: setup.host.filter(catalog, &sent_as, condition)? }))
        });
        compiled.push((publication.actions, filter.transpose()?));
    }
    let filters = ROW_ACTIONS.map(|action| {
        let own = compiled.iter().filter(|(actions, _)| actions.contains(action)).map(|(_, filter)| filter.clone());
        own.collect::<Option<Vec<_>>>().unwrap_or_default()
    });
    let keys = keys(table)?;
    let reads = |is_old: bool| {
        let shown = columns.iter().filter(|column| column.is_identity || !is_old).map(|column| &column.position);
        let compared =
            keys.iter().flat_map(|key| &key.columns.positions).chain(filters.iter().flatten().flat_map(|filter| &filter.positions));
        shown.chain(compared).copied().collect::<BTreeSet<usize>>().into_iter().collect()
    };
    let (old_reads, new_reads) = (reads(true), reads(false));
    let text = setup.text.as_ref().map(|text| describe_table(text, setup.host.as_ref(), catalog, &sent_as, &sent));
    let description = Arc::new(if text.is_some() { vec![] } else { relation_messages(setup, catalog, &sent_as, &sent)? });
    let (rank, catalog, table) = (rank(catalog, table), catalog.clone(), table.clone());
    Ok(Some(Route { catalog, table, sent_as, actions, columns, description, text, filters, keys, old_reads, new_reads, rank }))
}

/// Returns a publication that sends a table as a plugin without publications does, or `None` if the plugin's options leave it out.
fn implied_publication(format: &TextFormat, catalog: &Catalog, table: &TableDef) -> Option<PublicationDef> {
    let (schema, name) = sent_name(format, catalog, table);
    format.sends_table(&schema, &name).then(|| PublicationDef {
        database: catalog.database,
        oid: 0,
        name: String::new(),
        owner: FIRST_ROLE.0,
        all_tables: true,
        actions: format.actions(),
        via_root: false,
        has_generated_columns: true,
        tables: vec![],
        schemas: vec![],
        comment: None,
    })
}

/// Returns the requested publications that cover a table. One that was created later covers nothing yet; a misspelled one is an error.
fn covering<'a>(setup: &Setup, catalog: &'a Catalog, table: &Arc<TableDef>) -> Result<Vec<Covering<'a>>, SqlError> {
    let mut covering = vec![];
    for name in &setup.publications {
        let oid_now = || setup.source.client.known_view()?.catalog.publication_named(setup.database, name).map(|now| now.oid);
        // The publication may have had another name then.
        match catalog.publication_named(setup.database, name).or_else(|| catalog.publications.get(&(setup.database, oid_now()?))) {
            Some(publication) => covering.extend(publication.coverage(catalog, table).map(|coverage| (publication.as_ref(), coverage))),
            None if oid_now().is_some() => {}
            None => return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("publication \"{name}\" does not exist"))),
        }
    }
    Ok(covering)
}

/// Returns the columns of a table that the publications send, which must be the same for all of them.
fn sent_columns<'a>(catalog: &Catalog, table: &'a TableDef, covering: &[Covering<'_>]) -> Result<Vec<&'a ColumnDef>, SqlError> {
    let mut lists = covering.iter().map(|(publication, coverage)| {
        let is_sent = |column: &&ColumnDef| match coverage.listed.and_then(|listed| listed.columns.as_ref()) {
            Some(listed) => listed.contains(&column.id),
            None => !matches!(column.generated, Some(Generated::Stored(_))) || publication.has_generated_columns && !column.is_virtual,
        };
        table.columns.iter().filter(is_sent).collect::<Vec<_>>()
    });
    let first = lists.next().unwrap_or_default();
    if lists.all(|other| other == first) {
        return Ok(first);
    }
    let schema = catalog.schemas.get(&table.schema).map_or("", |schema| &schema.name);
    let message = format!("cannot use different column lists for table \"{schema}.{}\" in different publications", table.name);
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message))
}

/// Returns the passes that pair a table's rows. A subscriber does not check deferrable constraints row by row, so those do not count.
fn keys(table: &TableDef) -> Result<Vec<Key>, SqlError> {
    let is_whole = |key: &[ColumnId]| key.iter().all(|id| table.column(*id).is_some_and(|column| !column.nullable));
    let mut candidates = table.certain_keys().filter(|(.., key)| is_whole(key)).map(|(ordinal, _, key)| (ordinal, key));
    let Some((paired_by, key)) = table.identity_key().or_else(|| candidates.next()) else { return Ok(vec![]) };
    let over = |pass, ordinal: u32, columns: &[ColumnId], skips_nulls| {
        let name = table.constraints.get(ordinal as usize).map_or("", |constraint| &constraint.name);
        Ok::<_, SqlError>(Key { pass, columns: UniqueKey::over(table, ordinal, name, columns)?, skips_nulls })
    };
    let (mut keys, mut computed) = (vec![over(Pass::Pair, paired_by, key, true)?], BTreeSet::new());
    for (ordinal, constraint) in (0..).zip(&table.constraints) {
        let kind = &constraint.kind;
        if ordinal == paired_by || constraint.deferrable != Deferrable::Not || !kind.is_unique() && kind.exclusion().is_none() {
            continue;
        }
        match kind.index_form() {
            Some(form) if kind.exclusion().is_some() || form.keys.iter().any(|key| !matches!(key.part, KeyPart::Column(_))) => {
                // A name that occurs in a text by chance only makes the pass more careful.
                let is_named = |column: &&ColumnDef| form.texts().any(|text| text.contains(&column.name.replace('"', "\"\"")));
                computed.extend(form.columns().chain(table.columns.iter().filter(is_named).map(|column| column.id)));
            }
            // A partial index is taken for one over all rows.
            form => {
                let skips_nulls = form.is_none_or(|form| !form.nulls_not_distinct);
                keys.push(over(Pass::Unique, ordinal, kind.index_columns().unwrap_or_default(), skips_nulls)?);
            }
        }
    }
    if !computed.is_empty() {
        keys.push(over(Pass::Computed, u32::MAX, &key.iter().copied().chain(computed).collect::<Vec<_>>(), false)?);
    }
    Ok(keys)
}

fn rank(catalog: &Catalog, table: &Arc<TableDef>) -> i64 {
    let (mut reached, mut waiting) = (BTreeSet::new(), vec![table]);
    while let Some(table) = waiting.pop() {
        for constraint in &table.constraints {
            if let ConstraintKind::ForeignKey { references, .. } = &constraint.kind
                && *references != table.id
                && reached.insert(*references)
            {
                waiting.extend(catalog.tables.get(references));
            }
        }
    }
    reached.len() as i64
}
