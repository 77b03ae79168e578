//! A session stays with its role when the role is renamed and another role takes the name.

use anyhow::Result;
use quire_tests::{Quire, connect, connect_with, lines, sqlstate, until_lines};

use crate::peers::{named, pid_of};

#[tokio::test]
async fn other_nodes_know_whose_a_session_is() -> Result<()> {
    let mut cluster = named(2).start().await?;
    let (admin, addresses) = (cluster.connect(1).await?, cluster.addresses());
    until_lines(&admin, "SELECT count(*) FROM quire_nodes", &["2"]).await?;
    admin.batch_execute("CREATE ROLE was LOGIN SUPERUSER; CREATE ROLE signaller LOGIN IN ROLE pg_signal_backend").await?;
    let renamed = connect_with(&addresses[0], "user=was").await?;
    let pid = pid_of(&renamed).await?;
    admin.batch_execute("ALTER ROLE was RENAME TO now_called").await?;
    let signaller = connect_with(&addresses[1], "user=signaller").await?;
    assert_eq!(sqlstate(&signaller, &format!("SELECT pg_cancel_backend({pid})")).await?, "42501");

    admin.batch_execute("CREATE ROLE was LOGIN CONNECTION LIMIT 1").await?;
    for address in &addresses {
        let heir = connect_with(address, "user=was").await?;
        let seen = lines(&heir, &format!("SELECT usename, query FROM pg_stat_activity WHERE pid = {pid}")).await?;
        assert_eq!(seen, ["now_called|<insufficient privilege>"]);
        assert_eq!(sqlstate(&heir, &format!("SELECT pg_terminate_backend({pid})")).await?, "42501");
    }
    cluster.stop().await
}

#[tokio::test]
async fn each_way_to_set_a_role_keeps_that_role() -> Result<()> {
    let quire = Quire::dev().await?;
    let admin = quire.connect().await?;
    admin.batch_execute("CREATE ROLE was; CREATE SCHEMA was AUTHORIZATION was; CREATE SCHEMA now_called AUTHORIZATION was").await?;
    let mut clients = vec![connect_with(quire.address(), "options='-c role=was'").await?];
    clients[0].batch_execute("SET ROLE NONE; RESET ROLE").await?;
    for sql in ["SET ROLE was", "SET role = was", "SELECT set_config('role', 'was', false)", "SET SESSION AUTHORIZATION was"] {
        let client = quire.connect().await?;
        client.batch_execute(sql).await?;
        clients.push(client);
    }
    admin.batch_execute("ALTER ROLE was RENAME TO now_called; CREATE ROLE was SUPERUSER").await?;
    for client in &clients {
        assert_eq!(lines(client, "SELECT current_user, current_schema").await?, ["now_called|now_called"]);
    }
    assert_eq!(lines(&clients[1], "SHOW role").await?, ["was"]);
    clients[1].batch_execute("BEGIN; SET LOCAL ROLE was").await?;
    assert_eq!(lines(&clients[1], "SELECT current_user").await?, ["was"]);
    clients[1].batch_execute("COMMIT").await?;
    assert_eq!(lines(&clients[1], "SELECT current_user").await?, ["now_called"]);
    Ok(())
}

#[tokio::test]
async fn a_session_that_moves_keeps_the_role_that_it_has_set() -> Result<()> {
    let mut cluster = named(2).proxies(1).start().await?;
    let client = connect(&cluster.proxy_address(0)).await?;
    until_lines(&client, "SELECT count(*) FROM quire_nodes", &["3"]).await?;
    let node = usize::from(lines(&client, "SELECT node FROM quire_sessions WHERE pid = pg_backend_pid()").await? == ["c2"]);
    client.batch_execute("CREATE ROLE was; SET ROLE was").await?;
    let admin = cluster.connect(1 - node).await?;
    admin.batch_execute("ALTER ROLE was RENAME TO now_called; CREATE ROLE was SUPERUSER").await?;
    cluster.compute(node).stop().await?;
    assert_eq!(lines(&client, "SELECT current_user, current_setting('role')").await?, ["now_called|was"]);
    cluster.stop().await
}
