//! The owners of extensions in branches, after REWIND and a restart, and below the feature level that stores them.

use std::path::PathBuf;

use anyhow::Result;
use quire_tests::{Cluster, Quire, connect_with, lines, sqlstate, until_lines};

use crate::undo::{each, point};

const OWNERS: &str = "SELECT extname, extowner::regrole FROM pg_extension WHERE extname <> 'plpgsql' ORDER BY 1";

#[tokio::test]
async fn copies_of_an_earlier_point_get_the_current_owners() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let admin = quire.connect().await?;
    let roles = "CREATE ROLE ann; CREATE ROLE bob; CREATE ROLE gone";
    each(&admin, &[roles, "CREATE DATABASE shop", "GRANT CREATE ON DATABASE shop TO ann, gone"]).await?;
    let shop = quire.connect_in(0, "shop").await?;
    shop.batch_execute("SET ROLE ann; CREATE EXTENSION citext; SET ROLE gone; CREATE EXTENSION hstore; RESET ROLE").await?;
    shop.batch_execute("CREATE TABLE t (n int)").await?;
    let before = point(&shop).await?;
    assert_eq!(lines(&shop, OWNERS).await?, ["citext|ann", "hstore|gone"]);
    each(&admin, &["CREATE DATABASE current TEMPLATE shop"]).await?;
    assert_eq!(lines(&quire.connect_in(0, "current").await?, OWNERS).await?, ["citext|ann", "hstore|gone"]);

    shop.batch_execute("REASSIGN OWNED BY ann TO bob; DROP OWNED BY gone").await?;
    assert_eq!(sqlstate(&admin, "DROP ROLE gone").await?, "2BP01", "the role still owns the branch's extension");
    drop(shop);
    until_lines(&admin, "SELECT count(*) FROM pg_stat_activity WHERE datname IN ('shop', 'current')", &["0"]).await?;
    each(&admin, &["DROP DATABASE current", "DROP ROLE gone"]).await?;
    let rewind = format!("REWIND DATABASE shop TO {}", before.trim_start_matches("AS OF "));
    each(&admin, &[&format!("CREATE DATABASE earlier TEMPLATE shop {before}"), &rewind]).await?;
    drop(admin);
    quire.stop().await?;
    quire.restart().await?;
    for database in ["shop", "earlier"] {
        assert_eq!(lines(&quire.connect_in(0, database).await?, OWNERS).await?, ["citext|bob", "hstore|quire"], "{database}");
    }
    Ok(())
}

/// The extension `citext` is created by the binary in `QUIRE_BEFORE`, and `hstore` while storage is still at that binary's level. The
/// database's owner creates both, so the answers are the same if that binary stores owners.
#[tokio::test(flavor = "multi_thread")]
async fn an_extension_from_before_the_upgrade_belongs_to_the_database_s_owner() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).program(std::env::var_os("QUIRE_BEFORE").map(PathBuf::from)).start().await?;
    let address = cluster.addresses()[0].clone();
    let roles = "CREATE ROLE dev LOGIN; CREATE ROLE guest LOGIN";
    each(&cluster.connect(0).await?, &[roles, "CREATE DATABASE shop OWNER dev", "GRANT CREATE ON DATABASE shop TO guest"]).await?;
    connect_with(&address, "user=dev dbname=shop").await?.batch_execute("CREATE EXTENSION citext").await?;
    cluster.compute(0).stop().await?;
    cluster.compute(0).set_program(None);
    cluster.compute(0).restart().await?;

    let dev = connect_with(&address, "user=dev dbname=shop").await?;
    let guest = connect_with(&address, "user=guest dbname=shop").await?;
    dev.batch_execute("CREATE EXTENSION hstore").await?;
    assert_eq!(lines(&dev, OWNERS).await?, ["citext|dev", "hstore|dev"]);
    assert_eq!(sqlstate(&guest, "DROP EXTENSION citext").await?, "42501");
    assert_eq!(sqlstate(&guest, "DROP EXTENSION hstore").await?, "42501");
    dev.batch_execute("DROP EXTENSION citext, hstore").await?;
    drop((dev, guest));
    cluster.stop().await
}
