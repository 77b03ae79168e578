//! Commits that take a while: asked about again, held up, or large.

use std::sync::Arc;

use futures::future::join_all;
use quire_log::Level;
use quire_types::{Catalog, DatabaseChange, DatabaseDef, FIRST_DATABASE, SIZE_LIMIT_SETTING};

use super::*;

/// Starts one node with two tables. Commits to the first are delayed by half a second, those to the second are not.
async fn pressed(dir: &Path) -> (Member, String) {
    let mut members = group(dir, 1).await;
    members[0].stop().await;
    members[0].options.pressure = PressureOptions { delta_rows_max: 10, ..PressureOptions::default() };
    members[0].start().await;
    let log = snapshot(&members, "", 0).await[0].log_id.clone();
    assert_eq!(commit(&members, &log, create(1)).await, Outcome::Committed(Lsn(1)));
    assert_eq!(commit(&members, &log, create_other(2)).await, Outcome::Committed(Lsn(2)));
    let mut first = insert(3);
    first.writes[0].row_count = 25;
    assert_eq!(commit(&members, &log, first).await, Outcome::Committed(Lsn(3)));
    (members.remove(0), log)
}

fn create_other(txn: u128) -> Commit {
    let mut commit = create(txn);
    let CatalogChange::CreateTable(table) = &mut commit.catalog[0] else { panic!("it creates a table") };
    (table.id, table.name) = (TableId(TABLE.0 + 1), "other".into());
    commit
}

fn insert_other(txn: u128) -> Commit {
    let mut commit = insert(txn);
    commit.writes[0].table = TableId(TABLE.0 + 1);
    commit.snapshot = Lsn(2);
    commit
}

async fn client(member: &Member) -> StorageClient<tonic::transport::Channel> {
    let client = StorageClient::connect(format!("http://{}", member.address())).await.unwrap();
    client.max_encoding_message_size(64 << 20)
}

fn request(log: &str, commits: &[Commit]) -> v1::CommitRequest {
    v1::CommitRequest { log_id: log.to_string(), commits: commits.iter().map(Into::into).collect(), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_is_asked_for_again_goes_into_the_log_once() {
    let dir = tempfile::tempdir().unwrap();
    let (mut member, log) = pressed(dir.path()).await;
    let before = status(&member).await.last_log_index;
    // The first one gives up long before there is an answer.
    let mut gives_up = client(&member).await;
    assert!(clock::timeout(Duration::from_millis(100), gives_up.commit(request(&log, &[insert(7)]))).await.is_err());
    let again = join_all((0..5).map(|_| async { client(&member).await.commit(request(&log, &[insert(7)])).await.unwrap().into_inner() }));
    for reply in again.await {
        assert_eq!(Outcome::try_from(reply.outcomes[0].clone()).unwrap(), Outcome::Committed(Lsn(4)));
    }
    assert_eq!(status(&member).await.last_log_index, before + 1);
    member.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn who_lets_commits_wait_is_told_of_the_others_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let (mut member, log) = pressed(dir.path()).await;
    let mut client = client(&member).await;
    let both = v1::CommitRequest { lets_wait: true, ..request(&log, &[insert(10), insert_other(11)]) };
    let reply = client.commit(both.clone()).await.unwrap().into_inner();
    assert!(reply.wait_ms[0] > 400 && reply.wait_ms[1] == 0, "{reply:?}");
    assert_eq!(reply.outcomes[0], v1::Outcome::default());
    assert_eq!(Outcome::try_from(reply.outcomes[1].clone()).unwrap(), Outcome::Committed(Lsn(4)));
    // Once it has waited, it is decided; an earlier version's client lets storage wait.
    let reply = client.commit(v1::CommitRequest { waited: vec![0], ..both }).await.unwrap().into_inner();
    assert!(reply.wait_ms.is_empty());
    assert_eq!(Outcome::try_from(reply.outcomes[0].clone()).unwrap(), Outcome::Committed(Lsn(5)));
    let began = clock::now();
    let reply = client.commit(request(&log, &[insert(12)])).await.unwrap().into_inner();
    assert!(reply.wait_ms.is_empty() && clock::since(began) > Duration::from_millis(400), "{:?} {reply:?}", clock::since(began));
    member.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_entry_is_the_same_on_every_node() {
    let dir = tempfile::tempdir().unwrap();
    let mut members = group(dir.path(), 3).await;
    let log = snapshot(&members, "", 0).await[0].log_id.clone();
    assert_eq!(commit(&members, &log, create(1)).await, Outcome::Committed(Lsn(1)));
    let mut large = insert(2);
    large.writes[0].rows = (0..20u32 << 20).map(|i| b'a' + (i % 23) as u8).collect::<Vec<u8>>().into();
    let rows = String::from_utf8(large.writes[0].rows.to_vec()).unwrap();
    let outcome = ask(&members, |client| {
        let request = request(&log, std::slice::from_ref(&large));
        async move { Ok(client.max_encoding_message_size(64 << 20).commit(request).await?.into_inner()) }
    });
    assert_eq!(Outcome::try_from(outcome.await.outcomes.remove(0)).unwrap(), Outcome::Committed(Lsn(2)));
    for member in &members {
        let mut client = client(member).await.max_decoding_message_size(64 << 20);
        let read = v1::ReadDeltasRequest { table: TABLE.0, first: vec![0], lsn: 2 };
        let reply = client.read_deltas(read).await.unwrap().into_inner().message().await.unwrap().unwrap();
        assert!(reply.rows == rows.as_bytes(), "{} bytes", reply.rows.len());
    }
    for member in &mut members {
        member.stop().await;
    }
}

/// Returns a commit that changes the size limit of the first database.
fn change_limit(txn: u128, was: Option<u64>, now: Option<u64>) -> Commit {
    let with_limit = |bytes| {
        let mut database = DatabaseDef::clone(Catalog::initial().databases.get(&FIRST_DATABASE.0).unwrap());
        database.set_number(SIZE_LIMIT_SETTING, bytes);
        Some(Arc::new(database))
    };
    Commit { catalog: vec![CatalogChange::Database(DatabaseChange { was: with_limit(was), now: with_limit(now) })], ..create(txn) }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_filled_its_database_keeps_its_outcome() {
    const OVER_LIMIT: Outcome = Outcome::OverLimit { bytes_max: 2 };
    let dir = tempfile::tempdir().unwrap();
    let mut members = group(dir.path(), 1).await;
    let log = snapshot(&members, "", 0).await[0].log_id.clone();
    let deadline = clock::now() + WAIT;
    while status(&members[0]).await.level < Level::ELEVENTH.0 {
        assert!(clock::now() < deadline, "the log stays at a lower level");
        clock::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(commit(&members, &log, create(1)).await, Outcome::Committed(Lsn(1)));
    assert_eq!(commit(&members, &log, change_limit(2, None, Some(2))).await, Outcome::Committed(Lsn(2)));
    // Each of these inserts has two bytes.
    assert_eq!(commit(&members, &log, insert(10)).await, Outcome::Committed(Lsn(3)));
    assert_eq!(commit(&members, &log, insert(11)).await, OVER_LIMIT);
    assert_eq!(commit(&members, &log, insert(10)).await, Outcome::Committed(Lsn(3)));

    let write = TableWrite { table: TABLE, version: 1, deletes: vec![RowId(0)], ..TableWrite::default() };
    let both = request(&log, &[insert(12), Commit { snapshot: Lsn(3), writes: vec![write], ..insert(13) }]);
    let reply = client(&members[0]).await.commit(both).await.unwrap().into_inner();
    let outcomes: Vec<Outcome> = reply.outcomes.into_iter().map(|outcome| Outcome::try_from(outcome).unwrap()).collect();
    assert_eq!(outcomes, [OVER_LIMIT, Outcome::Committed(Lsn(4))]);

    members[0].stop().await;
    members[0].start().await;
    assert_eq!(commit(&members, &log, insert(14)).await, OVER_LIMIT);
    assert_eq!(commit(&members, &log, change_limit(3, Some(2), Some(100))).await, Outcome::Committed(Lsn(5)));
    assert_eq!(commit(&members, &log, insert(11)).await, OVER_LIMIT);
    assert_eq!(commit(&members, &log, insert(15)).await, Outcome::Committed(Lsn(6)));
    members[0].stop().await;
}
