//! Transactions at READ COMMITTED that are correct only if locks and keys keep their promises.
//!
//! Most transactions draw the next number of a series, in one of the ways that applications do, and record it as a ticket. An anomaly shows
//! as a number that is drawn twice, a lost commit as a missing ticket. The others add children to parents, and delete parents.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Result, bail, ensure};

use super::{Client, Clients, Done, ERA, Stop, all, number, once};
use crate::history::Told;

const TABLES: &[&str] = &[
    "CREATE TABLE tickets (turn bigint PRIMARY KEY, way text NOT NULL, series bigint NOT NULL, drawn bigint)",
    "CREATE TABLE tallies (way text, series bigint, n bigint NOT NULL, PRIMARY KEY (way, series))",
    "INSERT INTO tallies VALUES ('ReadModifyWrite', 0, 0), ('Update', 0, 0), ('RowMutex', 0, 0)",
    "CREATE TABLE mutex (n int)",
    "CREATE TABLE claims (series bigint, n bigint, UNIQUE (series, n))",
    "CREATE TABLE parents (id bigint PRIMARY KEY)",
    "CREATE TABLE children (turn bigint PRIMARY KEY, parent bigint NOT NULL REFERENCES parents ON DELETE CASCADE)",
];
const ORPHANS: &str = "SELECT count(*) FROM children c WHERE NOT EXISTS (SELECT FROM parents p WHERE p.id = c.parent)";

/// The locking pattern or constraint on which a transaction of the ticket workload relies for correctness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    /// The transaction reads a row FOR UPDATE, and writes back a value that the client has computed.
    ReadModifyWrite,
    Update,
    Upsert,
    /// The transaction counts the ticket rows while it locks a row that never changes. Without that lock there would be write skew.
    RowMutex,
    /// The transaction counts the ticket rows while it holds an exclusive lock on an empty table.
    TableMutex,
    /// The transaction inserts the next number, and a unique key rejects a second transaction that inserts the same number.
    UniqueKey,
    AddChild,
    DeleteParent,
}

const WAYS: [Way; 8] =
    [Way::ReadModifyWrite, Way::Update, Way::Upsert, Way::RowMutex, Way::TableMutex, Way::UniqueKey, Way::AddChild, Way::DeleteParent];

/// The numbers of commits and errors in one run of the ticket workload.
#[derive(Debug, Default)]
pub struct Drawn {
    /// The number of transactions whose commit was acknowledged.
    pub committed: usize,
    /// The number of errors by SQLSTATE.
    pub errors: BTreeMap<String, u64>,
}

/// Creates the tables for the workload [`tickets`].
pub async fn make_tickets(address: &str) -> Result<()> {
    for sql in TABLES {
        once(address, sql).await?;
    }
    Ok(())
}

/// Runs transactions that each take the next number of a series and record it in a ticket row, until `stop` is set. Fails on an anomaly, a
/// lost commit, or a failed transaction that has left a ticket.
pub async fn tickets(clients: &Clients, stop: Stop) -> Result<Drawn> {
    let turns = Arc::new(AtomicU64::new(0));
    let given = all(clients, |mut client, _| {
        let (stop, turns) = (stop.clone(), turns.clone());
        async move {
            let mut told = vec![];
            while !stop.load(Ordering::Relaxed) {
                let turn = turns.fetch_add(1, Ordering::Relaxed);
                told.push((turn, transaction(&mut client, turn).await?));
            }
            Ok((told, client.errors))
        }
    });
    let (mut told, mut errors) = (vec![], BTreeMap::<String, u64>::new());
    for (of_client, counted) in given.await? {
        told.extend(of_client);
        counted.into_iter().for_each(|(code, count)| *errors.entry(code).or_default() += count);
    }
    for address in &clients.addresses {
        check(address, &told).await?;
    }
    Ok(Drawn { committed: told.iter().filter(|(_, told)| *told == Told::Committed).count(), errors })
}

async fn transaction(client: &mut Client, turn: u64) -> Result<Told> {
    let (node, way) = (client.hop(), *client.random.pick(&WAYS));
    client.violations = match way {
        Way::UniqueKey => &["23505"],
        Way::AddChild | Way::DeleteParent => &["23503"],
        _ => &[],
    };
    // New keys keep coming, so that transactions also meet at keys that are not there yet.
    let series = if matches!(way, Way::Upsert | Way::UniqueKey | Way::AddChild | Way::DeleteParent) { turn / ERA } else { 0 };
    let Ok(()) = draw(client, node, way, series, turn).await? else {
        client.roll_back(node).await?;
        return Ok(Told::Failed);
    };
    let told = client.commit(node, None).await?;
    // A parent that is inserted again would hide its orphans from the check at the end.
    if matches!(way, Way::AddChild | Way::DeleteParent)
        && let Ok(orphans) = client.run(node, ORPHANS).await?
    {
        ensure!(number(&orphans)? == 0, "children have no parent after turn {turn}");
    }
    Ok(told)
}

/// Runs the statements of one transaction of the ticket workload, without committing.
async fn draw(client: &mut Client, node: usize, way: Way, series: u64, turn: u64) -> Done {
    let own = format!("way = '{way:?}' AND series = {series}");
    let (lock_tally, count_tickets) =
        (format!("SELECT n FROM tallies WHERE {own} FOR UPDATE"), format!("SELECT count(*) FROM tickets WHERE {own}"));
    // `$n` stands for the last value that a statement has returned.
    let statements = match way {
        Way::ReadModifyWrite => vec![lock_tally, format!("UPDATE tallies SET n = $n + 1 WHERE {own}")],
        Way::Update => vec![format!("UPDATE tallies SET n = n + 1 WHERE {own} RETURNING n - 1")],
        Way::Upsert => vec![format!(
            "INSERT INTO tallies VALUES ('Upsert', {series}, 0) ON CONFLICT (way, series) DO UPDATE SET n = tallies.n + 1 RETURNING n"
        )],
        Way::RowMutex => vec![lock_tally, count_tickets],
        Way::TableMutex => vec!["LOCK TABLE mutex IN EXCLUSIVE MODE".to_string(), count_tickets],
        Way::UniqueKey => vec![count_tickets, format!("INSERT INTO claims VALUES ({series}, $n)")],
        Way::AddChild => vec![
            format!("INSERT INTO parents VALUES ({series}) ON CONFLICT DO NOTHING"),
            format!("INSERT INTO children VALUES ({turn}, {series})"),
        ],
        Way::DeleteParent => vec![format!("DELETE FROM parents WHERE id = {series}")],
    };
    let record = format!("INSERT INTO tickets VALUES ({turn}, '{way:?}', {series}, $n)");
    let mut drawn = "NULL".to_string();
    for sql in [vec!["BEGIN ISOLATION LEVEL READ COMMITTED".to_string()], statements, vec![record]].concat() {
        match client.run(node, &sql.replace("$n", &drawn)).await? {
            Ok(answer) if answer.columns.is_some() => drawn = number(&answer)?.to_string(),
            Ok(_) => {}
            Err(trouble) => return Ok(Err(trouble)),
        }
    }
    Ok(Ok(()))
}

async fn check(address: &str, told: &[(u64, Told)]) -> Result<()> {
    let mut tickets: BTreeMap<u64, u64> = BTreeMap::new();
    let mut numbers: BTreeMap<(String, String), Vec<u64>> = BTreeMap::new();
    for row in once(address, "SELECT turn, way, series, drawn FROM tickets ORDER BY drawn").await?.rows {
        let [Some(turn), Some(way), Some(series), drawn] = row.as_slice() else { bail!("a ticket is incomplete: {row:?}") };
        *tickets.entry(turn.parse()?).or_default() += 1;
        if let Some(drawn) = drawn {
            numbers.entry((way.clone(), series.clone())).or_default().push(drawn.parse()?);
        }
    }
    for (turn, told) in told {
        let found = tickets.get(turn).copied().unwrap_or_default();
        let is_right = matches!((told, found), (Told::Committed | Told::Nothing, 1) | (Told::Failed | Told::Nothing, 0));
        ensure!(is_right, "turn {turn} was told {told:?} and has {found} tickets");
    }
    for ((way, series), drawn) in numbers {
        let wrong = drawn.iter().zip(0u64..).find(|(drawn, due)| **drawn != *due);
        ensure!(wrong.is_none(), "{way}, series {series}: a number was drawn twice or skipped: (drawn, due) = {wrong:?}");
    }
    ensure!(number(&once(address, ORPHANS).await?)? == 0, "children have no parent");
    Ok(())
}
