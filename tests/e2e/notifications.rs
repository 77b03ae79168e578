//! LISTEN and NOTIFY between sessions of two compute nodes.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, stream};
use quire_tests::Cluster;
use tokio::sync::mpsc;
use tokio_postgres::{AsyncMessage, Client, NoTls};

/// The timeout of each wait in these tests.
const PATIENCE: Duration = Duration::from_secs(20);

/// Connects to a compute node, and returns the client and a channel with its notifications.
async fn connect(cluster: &Cluster, node: usize) -> Result<(Client, mpsc::UnboundedReceiver<String>)> {
    listener_at(cluster.addresses().get(node).context("there is no such compute node")?).await
}

pub(crate) async fn listener_at(address: &str) -> Result<(Client, mpsc::UnboundedReceiver<String>)> {
    let (client, mut connection) = tokio_postgres::connect(&format!("postgresql://quire@{address}/quire"), NoTls).await?;
    let (told, heard) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut messages = stream::poll_fn(|context| connection.poll_message(context));
        while let Some(Ok(message)) = messages.next().await {
            if let AsyncMessage::Notification(message) = message {
                let _gone = told.send(format!("{} {}", message.channel(), message.payload()));
            }
        }
    });
    Ok((client, heard))
}

pub(crate) async fn next(heard: &mut mpsc::UnboundedReceiver<String>) -> Result<String> {
    tokio::time::timeout(PATIENCE, heard.recv()).await.context("no notification came")?.context("the connection is gone")
}

#[tokio::test]
async fn notifications_come_after_their_commit_in_its_order_and_to_all_nodes() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).start().await?;
    let (one, mut heard_by_one) = connect(&cluster, 0).await?;
    let (two, mut heard_by_two) = connect(&cluster, 1).await?;
    one.batch_execute("LISTEN a").await?;
    two.batch_execute("BEGIN; LISTEN a; LISTEN \"B b\"; SAVEPOINT s; LISTEN c; ROLLBACK TO s; COMMIT").await?;
    let channels = two.query("SELECT pg_listening_channels()", &[]).await?;
    ensure!(channels.iter().map(|row| row.get::<_, String>(0)).collect::<Vec<_>>() == ["B b", "a"]);

    one.batch_execute("BEGIN; NOTIFY a, 'never'; ROLLBACK").await?;
    one.batch_execute("BEGIN; NOTIFY a, 'late'").await?;
    two.batch_execute("NOTIFY a, 'early'; NOTIFY c").await?;
    one.batch_execute("NOTIFY a, 'late'; SELECT pg_notify('B b', n::text) FROM generate_series(1, 2) AS n; COMMIT").await?;
    for expected in ["a early", "a late", "B b 1", "B b 2"] {
        ensure!(next(&mut heard_by_two).await? == expected);
    }
    for expected in ["a early", "a late"] {
        ensure!(next(&mut heard_by_one).await? == expected);
    }

    two.batch_execute("UNLISTEN a").await?;
    one.batch_execute("NOTIFY a, 'not to all'; NOTIFY \"B b\", 'last'").await?;
    ensure!(next(&mut heard_by_two).await? == "B b last");
    cluster.stop().await
}

#[tokio::test]
async fn nothing_is_missed_when_another_node_comes_to_lead() -> Result<()> {
    let mut cluster = Cluster::builder().allow_log("\"level\":\"WARN\"").start().await?;
    let (one, _) = connect(&cluster, 0).await?;
    let (two, mut heard) = connect(&cluster, 1).await?;
    two.batch_execute("LISTEN a").await?;
    let (leader, _) = cluster.leader_and_follower().await?;
    for number in 0..40 {
        if number == 20 {
            cluster.storage(leader).kill9()?;
        }
        one.batch_execute(&format!("NOTIFY a, '{number}'")).await?;
    }
    for number in 0..40 {
        ensure!(next(&mut heard).await? == format!("a {number}"));
    }
    cluster.stop().await
}
