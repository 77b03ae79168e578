//! What is published as Iceberg, and who gets it from the catalog. `make lake` reads the rows with other engines.

use anyhow::{Context, Result};
use quire_tests::{Cluster, Quire, connect_with, http, lines, program, sqlstate, until_lines};
use serde_json::{Value, json};

use crate::branches::ORDERS;
use crate::undo::each;

const PUBLISH: &str = "ALTER DATABASE quire SET quire.iceberg = on";
const STATES: &str = "SELECT tablename, state FROM quire_iceberg ORDER BY 1";

#[tokio::test]
async fn the_catalog_lists_what_a_role_may_read() -> Result<()> {
    let password = tempfile::NamedTempFile::new()?;
    std::fs::write(&password, "a long password")?;
    let quire = Quire::builder().flag("--admin-password-file", password.path().display().to_string()).start().await?;
    let admin = connect_with(quire.address(), "password='a long password'").await?;
    let tables = "CREATE TABLE open AS SELECT 1 AS id, interval '1 day' AS wait, 1.50::numeric AS price; CREATE TABLE secret (n int);
        CREATE TABLE guarded (n int); ALTER TABLE guarded ENABLE ROW LEVEL SECURITY;
        CREATE ROLE analyst LOGIN PASSWORD 'sesame'; GRANT SELECT ON open, guarded TO analyst";
    each(&admin, &[tables, "ALTER DATABASE quire OWNER TO analyst"]).await?;
    assert_eq!(sqlstate(&connect_with(quire.address(), "user=analyst password=sesame").await?, PUBLISH).await?, "42501");
    admin.batch_execute(PUBLISH).await?;
    until_lines(&admin, STATES, &["guarded|left out", "open|published", "secret|published"]).await?;
    assert_eq!(
        lines(&admin, "SELECT tablename FROM quire_iceberg WHERE left_out ~ 'wait|row-level' ORDER BY 1").await?,
        ["guarded", "open"]
    );

    let call = async |method: &str, path: &str, headers: &str, body: &str| {
        let (status, body) = http::request(quire.http(), &format!("{method} /iceberg/quire/v1/{path}"), headers, body).await?;
        anyhow::Ok((status, serde_json::from_str::<Value>(&body).context(body)?))
    };
    let login = "grant_type=client_credentials&client_id=analyst&client_secret=sesame";
    let (_, token) = call("POST", "oauth/tokens", "", login).await?;
    let bearer = format!("Authorization: Bearer {}\r\n", token["access_token"].as_str().context("a token")?);
    let listed = json!({ "identifiers": [{ "namespace": ["public"], "name": "open" }] });
    assert_eq!(call("GET", "namespaces/public/tables", &bearer, "").await?, (200, listed));
    let (_, table) = call("GET", "namespaces/public/tables/open", &bearer, "").await?;
    let fields = table["metadata"]["schemas"][0]["fields"].as_array().context("fields")?;
    assert_eq!(
        fields.iter().map(|field| json!([field["name"], field["type"]])).collect::<Value>(),
        json!([["id", "int"], ["price", "decimal(38, 2)"]])
    );
    for (method, path, headers, status) in [
        ("GET", "namespaces/public/tables/secret", bearer.as_str(), 404),
        ("GET", "namespaces/public/tables/guarded", &bearer, 404),
        ("DELETE", "namespaces/public/tables/open", &bearer, 403),
        ("GET", "namespaces", "", 401),
        ("GET", "namespaces", "Authorization: Bearer a.b.c\r\n", 401),
    ] {
        assert_eq!(call(method, path, headers, "").await?.0, status, "{method} {path} {headers}");
    }
    assert_eq!(call("POST", "oauth/tokens", "", &format!("{login}x")).await?.0, 401);
    admin.batch_execute("ALTER ROLE analyst PASSWORD 'another'").await?;
    assert_eq!(call("GET", "namespaces", &bearer, "").await?.0, 401);
    let (_, metrics) = http::request(quire.http(), "GET /metrics", "", "").await?;
    assert_eq!(program::metric(&metrics, "quire_pg_wrong_passwords_total", &[]), 2, "a wrong signature is a wrong password");
    Ok(())
}

#[tokio::test]
async fn the_next_leader_publishes_the_next_commit() -> Result<()> {
    let mut cluster = Cluster::builder().compute_nodes(1).start().await?;
    let client = cluster.connect(0).await?;
    each(&client, &[ORDERS, &[PUBLISH]].concat()).await?;
    until_lines(&client, STATES, &["orders|published"]).await?;
    let (leader, _) = cluster.leader_and_follower().await?;
    cluster.storage(leader).kill9()?;
    client.batch_execute("ALTER TABLE orders RENAME n TO amount").await?;
    until_lines(&client, "SELECT lsn >= (SELECT max(lsn) FROM quire_history), copied_bytes FROM quire_iceberg", &["t|0"]).await?;
    let location = lines(&client, "SELECT metadata_location FROM quire_iceberg").await?.concat();
    assert!(std::fs::read_to_string(location.trim_start_matches("file://"))?.contains("\"amount\""));
    client.batch_execute("ALTER DATABASE quire RESET quire.iceberg").await?;
    until_lines(&client, STATES, &[]).await
}

#[tokio::test]
async fn the_live_values_of_a_plain_numeric_choose_its_type() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let table = "CREATE TABLE t AS SELECT g AS id, CASE g WHEN 7 THEN 'NaN' ELSE g * 1.5 END AS total FROM generate_series(1, 17000) g";
    each(&client, &[table, PUBLISH]).await?;
    let mut types = vec![];
    for (change, expected) in [
        ("SELECT", "string"),
        ("DELETE FROM t WHERE id = 7", "decimal(38, 1)"),
        ("INSERT INTO t VALUES (0, 0.125)", "decimal(38, 3)"),
        ("INSERT INTO t VALUES (-1, 1e35)", "string"),
    ] {
        client.batch_execute(change).await?;
        until_lines(&client, "SELECT state, lsn >= (SELECT max(lsn) FROM quire_history) FROM quire_iceberg", &["published|t"]).await?;
        let location = lines(&client, "SELECT metadata_location FROM quire_iceberg").await?.concat();
        let metadata: Value = serde_json::from_str(&std::fs::read_to_string(location.trim_start_matches("file://"))?)?;
        let (schemas, snapshots) =
            (metadata["schemas"].as_array().context("schemas")?, metadata["snapshots"].as_array().context("snapshots")?);
        let schema_of = |snapshot: &Value| schemas.iter().find(|schema| schema["schema-id"] == snapshot["schema-id"]);
        let mut found: Vec<_> = snapshots.iter().map(|snapshot| schema_of(snapshot)?["fields"][1]["type"].as_str()).collect();
        found.dedup();
        types.push(Some(expected));
        assert_eq!(found, types, "each snapshot keeps its type after {change}");
        let says_why = lines(&client, "SELECT count(*) FROM quire_iceberg WHERE left_out ~ 'decimal type of column \"total\"'").await?;
        assert_eq!(says_why, [if expected == "string" { "1" } else { "0" }]);
    }
    Ok(())
}
