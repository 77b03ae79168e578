//! Sessions that hold something leave a draining node through the proxy, and sessions share the places of full nodes.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use quire_tests::{Cluster, connect, lines, sqlstate, until_lines};
use tokio_postgres::{Client, NoTls};

use crate::notifications::{listener_at, next};
use crate::peers::named;
use crate::proxy::{behind_a_proxy, node_of};
use crate::raw::{Raw, fatal};

/// Stops the session's node, which ends only once the session has left, and starts the node again.
async fn move_on(cluster: &mut Cluster, client: &Client) -> Result<()> {
    let node = node_of(client).await?;
    cluster.compute(node).stop().await?;
    cluster.compute(node).restart().await?;
    until_lines(&cluster.connect(node).await?, "SELECT count(*) FROM quire_nodes WHERE state = 'draining'", &["0"]).await
}

#[tokio::test]
async fn advisory_locks_move_and_no_waiter_gets_them_in_between() -> Result<()> {
    let (mut cluster, client) = behind_a_proxy().await?;
    client.batch_execute("SELECT pg_advisory_lock(1), pg_advisory_lock(1), pg_advisory_lock_shared(2, 3)").await?;
    let node = node_of(&client).await?;
    let (waiter, other) = (cluster.connect(1 - node).await?, cluster.connect(1 - node).await?);
    let waiting = tokio::spawn(async move { waiter.batch_execute("SELECT pg_advisory_lock(1)").await });
    until_lines(&other, "SELECT count(*) FROM pg_locks WHERE NOT granted", &["1"]).await?;
    cluster.compute(node).stop().await?;
    ensure!(node_of(&client).await? == 1 - node);
    ensure!(lines(&other, "SELECT count(*) FROM pg_locks WHERE granted AND locktype = 'advisory'").await? == ["2"]);
    ensure!(lines(&other, "SELECT pg_try_advisory_lock(2, 3)").await? == ["f"]);
    ensure!(lines(&client, "SELECT pg_advisory_unlock(1), pg_advisory_unlock_shared(2, 3)").await? == ["t|t"]);
    ensure!(lines(&other, "SELECT pg_try_advisory_lock(2, 3)").await? == ["t"] && !waiting.is_finished());
    ensure!(lines(&client, "SELECT pg_advisory_unlock(1)").await? == ["t"]);
    waiting.await??;
    cluster.stop().await
}

#[tokio::test]
async fn a_listener_gets_each_notification_once_and_in_order() -> Result<()> {
    let (mut cluster, sender) = behind_a_proxy().await?;
    let (listener, mut heard) = listener_at(&cluster.proxy_address(0)).await?;
    listener.batch_execute("LISTEN jobs").await?;
    let mut sent = 0;
    let send = async {
        loop {
            sender.batch_execute(&format!("NOTIFY jobs, '{sent}'; NOTIFY others")).await?;
            sent += 1;
        }
    };
    let moves = async {
        for _ in 0..3 {
            move_on(&mut cluster, &listener).await?;
        }
        anyhow::Ok(())
    };
    tokio::select! {
        result = send => return result,
        result = moves => result?,
    }
    for number in 0..sent {
        ensure!(next(&mut heard).await? == format!("jobs {number}"), "of {sent}");
    }
    ensure!(sent > 3 && lines(&listener, "SELECT pg_listening_channels()").await? == ["jobs"]);
    cluster.stop().await
}

#[tokio::test]
async fn small_temporary_tables_and_held_cursors_move() -> Result<()> {
    let (mut cluster, client) = behind_a_proxy().await?;
    let objects = "CREATE TYPE mood AS ENUM ('low', 'high');
        CREATE TEMP TABLE cart (id serial PRIMARY KEY, item text UNIQUE, how mood DEFAULT 'high', tags int[],
            price numeric CHECK (price > 0));
        INSERT INTO cart (item, tags, price) SELECT repeat('item', i), ARRAY[i], i / 4.0 FROM generate_series(1, 9) i;
        DELETE FROM cart WHERE id = 2; ALTER TABLE cart ADD note text DEFAULT 'none'; COMMENT ON TABLE cart IS 'mine';
        CREATE TEMP VIEW total AS SELECT sum(price) FROM cart; CREATE TEMP TABLE scratch (a int) ON COMMIT DELETE ROWS;
        DECLARE pages SCROLL CURSOR WITH HOLD FOR SELECT i, 'high'::mood, i::text::varchar(9) FROM generate_series(1, 20000) i;
        DECLARE once NO SCROLL CURSOR WITH HOLD FOR SELECT generate_series(1, 3)";
    client.batch_execute(objects).await?;
    client.batch_execute("MOVE 10 IN pages; MOVE 1 IN once").await?;
    let state = "SELECT * FROM cart ORDER BY id; TABLE total; SELECT obj_description('cart'::regclass);
        SELECT name, statement, is_scrollable, creation_time FROM pg_cursors ORDER BY 1";
    let before = lines(&client, state).await?;
    for _ in 0..2 {
        move_on(&mut cluster, &client).await?;
        ensure!(lines(&client, state).await? == before);
    }
    ensure!(lines(&client, "INSERT INTO cart (item) VALUES ('new') RETURNING id, note").await? == ["10|none"]);
    ensure!(sqlstate(&client, "INSERT INTO cart (item) VALUES ('item')").await? == "23505");
    client.batch_execute("INSERT INTO scratch VALUES (1)").await?;
    ensure!(lines(&client, "SELECT count(*) FROM scratch").await? == ["0"]);
    ensure!(
        lines(&client, "FETCH pages; FETCH FIRST FROM pages; FETCH LAST FROM pages").await?
            == ["11|high|11", "1|high|1", "20000|high|20000"]
    );
    ensure!(lines(&client, "FETCH ALL FROM once").await? == ["2", "3"] && sqlstate(&client, "FETCH PRIOR FROM once").await? == "55000");
    cluster.stop().await
}

#[tokio::test]
async fn a_held_cursor_keeps_zones_composite_values_and_the_names_of_objects() -> Result<()> {
    let (mut cluster, client) = behind_a_proxy().await?;
    client.batch_execute("CREATE TYPE pair AS (a int, b text); CREATE TEMP TABLE mine (a int); SET TIME ZONE 'Asia/Tokyo'").await?;
    let query = "SELECT 't'::regclass, 'mine'::regclass, (1, 'x y')::pair, at, ARRAY[at], tstzrange(at, NULL) FROM to_timestamp(0) at";
    let before = lines(&client, query).await?;
    client.batch_execute(&format!("DECLARE kept CURSOR WITH HOLD FOR {query}")).await?;
    for _ in 0..2 {
        move_on(&mut cluster, &client).await?;
    }
    // FETCH is the session's first statement on its node.
    ensure!(lines(&client, "FETCH kept").await? == before);
    cluster.stop().await
}

#[tokio::test]
async fn a_temporary_sequence_repeats_no_value_of_a_held_cursor() -> Result<()> {
    let (mut cluster, client) = behind_a_proxy().await?;
    client.batch_execute("CREATE TEMP SEQUENCE s").await?;
    client.batch_execute("DECLARE drawn CURSOR WITH HOLD FOR SELECT nextval('s') FROM generate_series(1, 50000)").await?;
    move_on(&mut cluster, &client).await?;
    ensure!(lines(&client, "SELECT currval('s'); SELECT nextval('s')").await? == ["50000", "50001"]);
    cluster.stop().await
}

#[tokio::test]
async fn a_session_with_too_many_rows_stays_whole_until_it_can_move() -> Result<()> {
    let mut cluster = named(2).proxies(1).compute_flag("--drain-timeout", "10m").start().await?;
    let client = connect(&cluster.proxy_address(0)).await?;
    until_lines(&client, "SELECT count(*) FROM quire_nodes", &["3"]).await?;
    let (listener, mut heard) = listener_at(&cluster.proxy_address(0)).await?;
    listener
        .batch_execute("LISTEN jobs; DECLARE many CURSOR WITH HOLD FOR SELECT i, md5(i::text) FROM generate_series(1, 100000) i")
        .await?;
    let node = node_of(&listener).await?;
    cluster.compute(node).drain()?;
    until_lines(&client, "SELECT count(*) FROM quire_nodes WHERE state = 'draining'", &["1"]).await?;
    for number in 1..=5 {
        // The proxy asks for a handover twice a second.
        tokio::time::sleep(Duration::from_millis(300)).await;
        client.batch_execute(&format!("NOTIFY jobs, '{number}'")).await?;
        ensure!(next(&mut heard).await? == format!("jobs {number}"));
        ensure!(lines(&listener, "FETCH many").await?.concat().starts_with(&format!("{number}|")) && node_of(&listener).await? == node);
    }
    listener.batch_execute("MOVE 99990 IN many").await?;
    listener.batch_execute("CLOSE many").await?;
    ensure!(cluster.compute(node).ended().await? == Some(0) && node_of(&listener).await? == 1 - node);
    cluster.stop().await
}

#[tokio::test]
async fn the_proxy_holds_what_a_session_has_while_the_only_node_restarts() -> Result<()> {
    let mut cluster = named(1).proxies(1).start().await?;
    let (client, mut heard) = listener_at(&cluster.proxy_address(0)).await?;
    client.batch_execute("LISTEN jobs; SELECT pg_advisory_lock(1); CREATE TEMP TABLE kept AS SELECT 7").await?;
    cluster.compute(0).stop().await?;
    cluster.compute(0).restart().await?;
    let other = cluster.connect(0).await?;
    for payload in ["parked", "back"] {
        ensure!(lines(&other, &format!("NOTIFY jobs, '{payload}'; SELECT pg_try_advisory_lock(1)")).await? == ["f"]);
        ensure!(next(&mut heard).await? == format!("jobs {payload}"));
        ensure!(lines(&client, "TABLE kept").await? == ["7"]);
    }
    ensure!(
        lines(&client, "SELECT pg_advisory_unlock(1)").await? == ["t"] && lines(&other, "SELECT pg_try_advisory_lock(1)").await? == ["t"]
    );
    cluster.stop().await
}

#[tokio::test]
async fn a_client_cannot_speak_for_the_proxy() -> Result<()> {
    let mut cluster = named(1).proxies(1).start().await?;
    let mut raw = Raw::open_at(&cluster.proxy_address(0)).await?;
    raw.write(b"x\0\0\0\x05M").await?;
    ensure!(fatal(&raw.rest().await?) == "08P01");
    cluster.stop().await
}

async fn connect_as(role: &str, address: &str) -> Result<Client, tokio_postgres::Error> {
    let (client, connection) = tokio_postgres::connect(&format!("postgresql://{role}@{address}/quire"), NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

#[tokio::test]
async fn more_sessions_than_a_node_takes_get_their_turns_and_ask_for_nodes() -> Result<()> {
    // Twelve sessions need three nodes. The node's last report may still count sessions that have left, at most one node's worth.
    let wake = "case $QUIRE_NODES in 3|4) echo wanted enough;; *) echo wanted $QUIRE_NODES;; esac";
    let cluster = named(1).proxies(1).compute_flag("--max-connections", "4").proxy_flag("--wake-command", wake);
    let mut cluster = cluster.start().await?;
    let address = cluster.proxy_address(0);
    cluster.connect(0).await?.batch_execute("CREATE ROLE clerk LOGIN; CREATE TABLE t (a int); GRANT ALL ON t TO clerk").await?;
    let clients = try_join_all((0..12).map(|_| connect_as("clerk", &address))).await?;
    let work = clients.iter().enumerate().map(|(number, client)| async move {
        client.batch_execute(&format!("SET app.number = {number}")).await?;
        for _ in 0..3 {
            client.batch_execute("BEGIN").await?;
            client.batch_execute("INSERT INTO t SELECT current_setting('app.number')::int FROM pg_sleep(0.2)").await?;
            client.batch_execute("COMMIT").await?;
        }
        anyhow::Ok(())
    });
    try_join_all(work).await?;
    cluster.proxy(0).logs_after(0, "wanted enough").await?;
    // A superuser gets in while transactions hold all places.
    try_join_all(clients[..4].iter().map(|client| client.batch_execute("BEGIN; SELECT count(*) FROM t"))).await?;
    ensure!(lines(&connect(&address).await?, "SELECT count(*), count(DISTINCT a) FROM t").await? == ["36|12"]);
    let refused = connect_as("clerk", &cluster.addresses()[0]).await.err().context("a fifth session")?;
    ensure!(refused.code().is_some_and(|code| code.code() == "53300"), "{refused:?}");
    drop(clients);
    cluster.stop().await
}

#[tokio::test]
async fn busy_sessions_do_not_starve_waiting_ones_and_no_superuser_waits_for_them() -> Result<()> {
    let mut cluster = named(1).proxies(1).compute_flag("--max-connections", "2").start().await?;
    let address = cluster.proxy_address(0);
    let admin = connect(&address).await?;
    admin.batch_execute("CREATE ROLE clerk LOGIN").await?;
    let clients = try_join_all((0..4).map(|_| connect_as("clerk", &address))).await?;
    let counts = &<[AtomicUsize; 4]>::default();
    let work = clients.iter().zip(counts).map(|(client, own)| async move {
        while counts.iter().any(|count| count.load(Ordering::Relaxed) < 5) {
            client.batch_execute("SELECT pg_sleep(0.02)").await?;
            ensure!(own.fetch_add(1, Ordering::Relaxed) < 100, "{counts:?}");
        }
        anyhow::Ok(())
    });
    try_join_all(work).await?;
    // The superuser's idle session has made room long ago. It comes back while transactions hold all places.
    try_join_all(clients[..2].iter().map(|client| client.batch_execute("BEGIN"))).await?;
    ensure!(lines(&admin, "SELECT count(*) FROM pg_stat_activity WHERE state = 'idle in transaction'").await? == ["2"]);
    drop(clients);
    cluster.stop().await
}

#[tokio::test]
async fn without_a_quorum_a_new_connection_is_told_so() -> Result<()> {
    let mut cluster = named(1).storage_nodes(3).proxies(1).start().await?;
    let addresses = [cluster.proxy_address(0), cluster.addresses()[0].clone()];
    connect(&addresses[0]).await?.batch_execute("SELECT 1").await?;
    (0..2).try_for_each(|node| cluster.storage(node).kill9())?;
    // The leader's lease runs out first.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let began = Instant::now();
    for refused in futures::future::join_all(addresses.iter().map(|address| connect_as("quire", address))).await {
        let error = refused.err().context("a session without storage")?;
        let error = error.as_db_error().context("no message")?;
        ensure!(error.code().code() == "57P03" && error.hint().is_some_and(|hint| hint.contains("majority")), "{error}");
    }
    ensure!(began.elapsed() < Duration::from_secs(14), "as late as a statement's error");
    cluster.storage(0).restart().await?;
    cluster.storage(1).restart().await?;
    cluster.stop().await
}
