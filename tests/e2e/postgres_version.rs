//! `quire.postgres_version`: who chooses it, what it changes, and that it stays with a session.

use anyhow::Result;
use quire_tests::{Cluster, connect, connect_with, lines, sqlstate, until_lines};

use crate::peers::named;
use crate::proxy::node_of;

const VERSION: &str = "SELECT current_setting('server_version'), current_setting('server_version_num'), left(version(), 15)";
const AT_15: [&str; 1] = ["15.0|150000|PostgreSQL 15.0"];
const AT_18: [&str; 1] = ["18.0|180000|PostgreSQL 18.0"];

async fn connect_at(address: &str, version: u32) -> Result<tokio_postgres::Client> {
    connect_with(address, &format!("options='-c quire.postgres_version={version}'")).await
}

#[tokio::test]
async fn the_client_wins_over_the_role_the_database_and_the_flag() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).compute_nodes(1).compute_flag("--postgres-version", "18").start().await?;
    let (first, address) = (cluster.connect(0).await?, cluster.addresses().remove(0));
    assert_eq!(lines(&first, VERSION).await?, AT_18);
    assert_eq!(sqlstate(&first, "SET quire.postgres_version = 15").await?, "55P02");
    assert_eq!(sqlstate(&first, "ALTER DATABASE quire SET quire.postgres_version = 16").await?, "22023");

    first.batch_execute("ALTER DATABASE quire SET quire.postgres_version = 15; RESET ALL").await?;
    assert_eq!(lines(&first, VERSION).await?, AT_18);
    assert_eq!(lines(&connect(&address).await?, VERSION).await?, AT_15);
    first.batch_execute("ALTER ROLE quire SET quire.postgres_version = 18").await?;
    assert_eq!(lines(&connect(&address).await?, VERSION).await?, AT_18);
    assert_eq!(lines(&connect_at(&address, 15).await?, VERSION).await?, AT_15);
    cluster.stop().await
}

#[tokio::test]
async fn sessions_of_one_node_see_the_catalogs_of_their_own_versions() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).compute_nodes(1).start().await?;
    let (old, new) = (cluster.connect(0).await?, connect_at(&cluster.addresses()[0], 18).await?);
    let setup = "CREATE DOMAIN d AS int NOT NULL; CREATE TABLE t (id int PRIMARY KEY, a text NOT NULL, b text);
        CREATE TABLE child (c int NOT NULL) INHERITS (t); CREATE SEQUENCE s; SELECT setval('s', 7, false);
        CREATE VIEW counts AS SELECT attname, attinhcount FROM pg_attribute WHERE attrelid = 'child'::regclass AND attnum = 1";
    old.batch_execute(setup).await?;
    let not_null =
        "SELECT conname, conislocal, coninhcount, pg_get_constraintdef(oid) FROM pg_constraint WHERE contype = 'n' ORDER BY 1, 3";
    let listed = [
        "child_c_not_null|t|0|NOT NULL c",
        "d_not_null|t|0|NOT NULL",
        "t_a_not_null|t|0|NOT NULL a",
        "t_a_not_null|f|1|NOT NULL a",
        "t_id_not_null|t|0|NOT NULL id",
        "t_id_not_null|f|1|NOT NULL id",
    ];
    // The second round reads cached rows.
    for _ in 0..2 {
        assert!(lines(&old, not_null).await?.is_empty());
        assert_eq!(lines(&new, not_null).await?, listed);
        assert_eq!(sqlstate(&old, "SELECT conenforced FROM pg_constraint").await?, "42703");
        assert_eq!(lines(&new, "SELECT conenforced, conperiod FROM pg_constraint WHERE conname = 't_pkey'").await?, ["t|f"]);
        assert_eq!(sqlstate(&old, "SELECT * FROM pg_stat_io").await?, "42P01");
        assert_eq!(lines(&new, "SELECT count(*), 'pg_stat_io'::regclass FROM pg_stat_io").await?, ["79|pg_stat_io"]);
        let monitored = "SELECT num_timed, pg_walfile_name('1/2000000') FROM pg_stat_checkpointer";
        assert_eq!(lines(&new, monitored).await?, ["0|000000010000000100000002"]);
        let statements = "SELECT bool_and(shared_blk_read_time = 0 AND stats_since IS NOT NULL) FROM pg_stat_statements";
        assert_eq!(lines(&new, statements).await?, ["t"]);
    }
    assert_eq!(lines(&new, "SELECT count(*) FROM pg_constraint WHERE conrelid = 't'::regclass").await?, ["3"]);
    assert_eq!(lines(&new, "SELECT count(datlocale), count(daticulocale) FROM pg_database").await?, ["0|0"]);
    assert_eq!(lines(&new, "SELECT count(attstattarget) FROM pg_attribute").await?, ["0"]);
    assert_eq!(lines(&new, "SELECT last_value, is_called FROM pg_sequence, pg_get_sequence_data(seqrelid)").await?, ["7|f"]);
    assert_eq!(lines(&new, "SELECT * FROM counts").await?, ["id|1"]);
    cluster.stop().await
}

#[tokio::test]
async fn a_session_keeps_its_version_when_it_moves() -> Result<()> {
    let mut cluster = named(2).proxies(1).start().await?;
    cluster.connect(0).await?.batch_execute("ALTER DATABASE quire SET quire.postgres_version = 18").await?;
    let watcher = connect(&cluster.proxy_address(0)).await?;
    until_lines(&watcher, "SELECT count(*) FROM quire_nodes", &["3"]).await?;
    let client = connect(&cluster.proxy_address(0)).await?;
    client.batch_execute("ALTER DATABASE quire RESET quire.postgres_version").await?;
    let node = node_of(&client).await?;
    cluster.compute(node).stop().await?;
    assert_eq!(node_of(&client).await?, 1 - node);
    assert_eq!(lines(&client, VERSION).await?, AT_18);
    assert_eq!(lines(&client, "SELECT count(conenforced) FROM pg_constraint WHERE conrelid <> 0").await?, ["0"]);
    cluster.compute(node).restart().await?;
    cluster.stop().await
}
