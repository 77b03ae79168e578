//! Tables are written, cloned from the present and the past, truncated and dropped, while nodes fail and objects are collected.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{Int64Array, RecordBatch, StringViewArray};
use quire_client::StorageClient;
use quire_kit::{clock, random};
use quire_storage::simulation::{self, State};
use quire_storage::{RestoreOptions, RestoreTarget};
use quire_types::{
    CatalogChange, Commit, Lsn, Outcome, RowId, SegmentMeta, Share, SharedSegment, TableDef, TableId, TableWrite, TxnId, View,
};

use super::compute;
use super::group::{Group, ORPHAN_AGE, RETENTION};
use super::ledger::{self, Ledger};
use super::network::{Name, Network};
use super::standby::Standby;
use super::story::{any, check, happen, pause};
use crate::two_columns::{Rows, T, table};

const BYTES_PER_SECOND: u64 = 120 << 20;
const CLIENT: Name = 100;
const STEPS: u32 = 80;
const PAUSE: Duration = Duration::from_secs(4);
/// The time limit for the segments of dropped tables to be deleted. The oldest readable point follows the archive's checkpoints, and the
/// garbage collector follows that point.
const COLLECTED_WITHIN: Duration = Duration::from_secs(600);

/// The rows that each table must have.
type Tables = BTreeMap<TableId, Rows>;

struct World {
    group: Group,
    client: StorageClient,
    committed: Lsn,
    tables: Tables,
    /// The read view and the expected rows before each step of the simulation.
    past: Vec<(Arc<View>, Tables)>,
}

/// Runs the simulation of clones and returns its events.
pub(super) async fn tell() -> Vec<String> {
    let mut world = World::begin().await;
    for step in 1..=STEPS {
        if random::below(5) == 0 {
            happen(&mut world.group).await;
        }
        world.step(TableId(T.0 + step)).await;
        pause(PAUSE).await;
    }
    world.group.heal().await;
    world.group.gather().await;
    clock::sleep(3 * RETENTION).await;
    world.group.compare().await;
    for name in world.group.names() {
        world.check(&format!("node {name}"), &world.group.node(name).state()).await;
    }
    // A restored database keeps the objects that it names, so a world ends in one of the two ways.
    if random::below(2) == 0 {
        world.restore().await
    } else {
        world.drop_all().await
    }
    world.group.network.trace()
}

/// Runs the simulation of clones beside a standby, which must end with the same tables. Returns the standby's events.
pub(super) async fn tell_with_standby() -> Vec<String> {
    let mut world = World::begin().await;
    let mut standby = Standby::begin(&world.group, Duration::ZERO).await;
    for step in 1..=STEPS / 2 {
        match random::below(6) {
            0 => happen(&mut world.group).await,
            1 | 2 => standby.disturb().await,
            _ => {}
        }
        world.step(TableId(T.0 + step)).await;
        standby.watch_up_to(PAUSE).await;
    }
    world.group.heal().await;
    standby.catch_up(world.committed).await;
    standby.group.compare().await;
    let state = standby.group.node(standby.group.names()[0]).state();
    assert!(state.view.tables.keys().eq(world.tables.keys()), "the standby has other tables");
    for (id, expected) in &world.tables {
        check(&format!("table {id} of the standby"), expected, &ledger::peek_rows(&state, *id, &standby.group.bucket));
    }
    standby.group.network.trace()
}

impl World {
    async fn begin() -> World {
        let mut group = Group::new(Network::new(BYTES_PER_SECOND, None));
        group.heal().await;
        let client = compute::start(&group.network, CLIENT);
        Ledger::begin(&client).await;
        World { group, client, committed: Lsn(1), tables: [(T, Rows::new())].into(), past: vec![] }
    }

    async fn step(&mut self, unused: TableId) {
        let view = self.view().await;
        self.past.push((view.clone(), self.tables.clone()));
        let id = any_table(&self.tables);
        let (mut rows, mut write) =
            (self.tables[&id].clone(), TableWrite { table: id, version: view.catalog.tables[&id].version, ..TableWrite::default() });
        match random::below(20) {
            0..3 => return self.clone_table(unused, self.past.len() - 1, &view).await,
            3..6 => return self.clone_table(unused, self.past.len().saturating_sub(2 + random::below(30) as usize), &view).await,
            6..10 if self.tables.len() > 1 => return self.drop_table(id).await,
            10 => (rows, write.truncate) = (Rows::new(), true),
            11..14 => write.deletes = rows.extract_if(.., |_, _| random::below(2) == 0).map(|(id, _)| RowId(id)).collect(),
            _ => {
                let keys: Vec<i64> = (0..=random::below(400)).map(|_| random::below(1000) as i64).collect();
                let text = unused.to_string();
                rows.extend((view.tables[&id].next_row_id.0..).zip(keys.iter().map(|key| (*key, text.clone()))));
                let texts = StringViewArray::from_iter_values(keys.iter().map(|_| &text));
                let batch = RecordBatch::try_new(table().arrow_schema(), vec![Arc::new(Int64Array::from(keys)), Arc::new(texts)]).unwrap();
                (write.rows, write.row_count) = (quire_segment::encode_rows(&batch).unwrap(), batch.num_rows() as u64);
            }
        }
        self.commit(vec![], vec![write]).await.committed().expect("the only client has no conflicts");
        self.tables.insert(id, rows);
    }

    /// Clones the rows that a table had in segments before a step of the simulation.
    async fn clone_table(&mut self, id: TableId, step: usize, now: &View) {
        let (then, tables) = &self.past[step];
        let from = any_table(tables);
        let source = &then.tables[&from];
        let is_sealed = |row: u64| !source.delta.iter().any(|batch| (batch.first.0..batch.first.0 + batch.rows).contains(&row));
        let shared = |segment: &Arc<SegmentMeta>| {
            let is_kept = now.tables.get(&from).is_some_and(|rows| rows.segments.iter().any(|kept| kept.id == segment.id));
            if is_kept { SharedSegment::Named(segment.id) } else { SharedSegment::Described(segment.clone()) }
        };
        let share = Share {
            from,
            as_of: then.lsn,
            segments: source.segments.iter().map(shared).collect(),
            deleted: source.deleted.iter_from(RowId(0)).filter(|row| is_sealed(row.0)).collect(),
            next_row_id: source.next_row_id,
        };
        let rows = tables[&from].clone().into_iter().filter(|(row, _)| is_sealed(*row)).collect();
        let create = CatalogChange::CreateTable(TableDef { id, name: format!("t{id}"), ..table() });
        let write = TableWrite { table: id, version: 1, share: Some(Box::new(share)), ..TableWrite::default() };
        match self.commit(vec![create], vec![write]).await {
            Outcome::Committed(_) => drop(self.tables.insert(id, rows)),
            refusal => assert!(matches!(refusal, Outcome::SnapshotTooOld | Outcome::SchemaConflict { .. }), "{refusal:?}"),
        }
    }

    async fn drop_table(&mut self, id: TableId) {
        let version = self.view().await.catalog.tables[&id].version;
        self.commit(vec![CatalogChange::DropTable { id, version }], vec![]).await.committed().expect("the table exists");
        self.tables.remove(&id);
    }

    /// Commits a transaction, and heals the group if it cannot answer.
    async fn commit(&mut self, catalog: Vec<CatalogChange>, writes: Vec<TableWrite>) -> Outcome {
        let commit = Commit { catalog, writes, ..ledger::commit(TxnId(random::u128()), self.committed, TableWrite::default()) };
        let outcome = match clock::timeout(2 * PAUSE, compute::commit(&self.client, commit.clone(), None)).await {
            Ok(Some(outcome)) => outcome,
            _ => {
                self.group.heal().await;
                self.client.commit(commit).await.expect("a healed group answers")
            }
        };
        self.group.network.note(format_args!("outcome {outcome:?}"));
        self.committed = outcome.committed().unwrap_or(self.committed);
        outcome
    }

    /// Returns a read view that includes the last commit.
    async fn view(&mut self) -> Arc<View> {
        loop {
            let running = self.group.names().into_iter().filter(|name| self.group.runs(*name));
            if let Some(view) = running.map(|name| self.group.node(name).state().view).find(|view| view.lsn >= self.committed) {
                return view;
            }
            self.group.heal().await;
            self.group.gather().await;
            pause(PAUSE).await;
        }
    }

    async fn check(&self, who: &str, state: &State) {
        assert!(state.view.tables.keys().eq(self.tables.keys()), "{who} has other tables");
        for (id, expected) in &self.tables {
            check(&format!("table {id} of {who}"), expected, &ledger::read(state, *id, &self.group.bucket.objects()).await);
        }
    }

    async fn restore(&self) {
        self.group.archived().await;
        let (data_dir, log) = (self.group.place("restored"), Some(self.client.log_id().unwrap()));
        let options = RestoreOptions {
            object_store: String::new(),
            data_dir: data_dir.clone(),
            log,
            target: RestoreTarget::Newest,
            old_is_gone: false,
            log_store: None,
        };
        simulation::restore(self.group.bucket.objects(), options).await.unwrap();
        self.check("the restored database", &State::open(&data_dir)).await;
    }

    async fn drop_all(&mut self) {
        let last = self.view().await;
        while let Some(id) = self.tables.keys().next().copied() {
            self.drop_table(id).await;
        }
        assert!(self.past.iter().any(|(view, _)| view.segments().next().is_some()), "no rows were sealed");
        clock::timeout(COLLECTED_WITHIN, self.collected([&last])).await.expect("segments of dropped tables stay in the bucket");
        // A leader that fails after it has moved the horizon leaves the deletions to the search for orphans.
        let earlier = self.collected(self.past.iter().map(|(view, _)| view));
        clock::timeout(2 * ORPHAN_AGE, earlier).await.expect("segments that left during faults stay in the bucket");
    }

    /// Waits until the bucket has no segment of these read views.
    async fn collected(&self, views: impl IntoIterator<Item = &Arc<View>>) {
        let segments = views.into_iter().flat_map(|view| view.segments());
        let named: BTreeSet<String> = segments.map(|segment| SegmentMeta::object_key(segment.table, segment.id, segment.term)).collect();
        while self.group.bucket.objects().list("segments").await.unwrap().iter().any(|object| named.contains(&object.key)) {
            clock::sleep(PAUSE).await;
        }
    }
}

fn any_table(tables: &Tables) -> TableId {
    any(&tables.keys().copied().collect::<Vec<_>>())
}
