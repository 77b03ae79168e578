//! `quire.ordered_sequences`: the values of a sequence rise in time, whichever compute node gives them out.

use anyhow::Result;
use quire_tests::Cluster;
use tokio_postgres::Client;

async fn next_values(client: &Client, sequence: &str, count: i32) -> Result<Vec<i64>> {
    let rows = client.query(&format!("SELECT nextval('{sequence}') FROM generate_series(1, {count})"), &[]).await?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}

#[tokio::test]
async fn two_nodes_give_values_in_order_and_without_gaps() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).start().await?;
    let setup = "CREATE SEQUENCE up; CREATE SEQUENCE round INCREMENT -2 MINVALUE 1 MAXVALUE 5 CYCLE; CREATE SEQUENCE cached CACHE 100;
        ALTER DATABASE quire SET quire.ordered_sequences = on";
    cluster.connect(0).await?.batch_execute(setup).await?;
    let (one, two) = (cluster.connect(0).await?, cluster.connect(1).await?);

    assert_eq!(next_values(&one, "up", 1).await?, [1]);
    assert_eq!(next_values(&two, "up", 3).await?, [2, 3, 4]);
    assert_eq!(next_values(&one, "up", 1).await?, [5]);
    assert_eq!(next_values(&one, "round", 2).await?, [5, 3]);
    assert_eq!(next_values(&two, "round", 5).await?, [1, 5, 3, 1, 5]);
    // As in PostgreSQL, a larger CACHE gives up the order.
    assert_eq!(next_values(&one, "cached", 1).await?, [1]);
    assert_eq!(next_values(&two, "cached", 1).await?, [101]);

    let calls = async |client: &Client| -> Result<Vec<i64>> {
        let mut values = vec![];
        for _ in 0..20 {
            values.extend(next_values(client, "up", 1).await?);
        }
        Ok(values)
    };
    // The sessions of one node share reservations.
    let (third, fourth) = (cluster.connect(0).await?, cluster.connect(0).await?);
    let given = <[Vec<i64>; 4]>::from(tokio::try_join!(calls(&one), calls(&two), calls(&third), calls(&fourth))?);
    assert!(given.iter().all(|values| values.is_sorted()));
    let mut all = given.concat();
    all.sort_unstable();
    assert_eq!(all, (6..86).collect::<Vec<i64>>());
    cluster.stop().await
}
