//! What is published as Iceberg, and who gets it from the catalog. `make lake` reads the rows with other engines.

use std::collections::HashMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use quire_tests::{Cluster, Quire, connect_with, http, lines, program, sqlstate, until_lines};
use serde_json::{Value, json};
use tokio_postgres::Client;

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

    let call = async |method: &str, path: &str, headers: &str, body: &str| ask(&quire, method, path, headers, body).await;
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
    let mut fields = Fields::default();
    for (change, expected) in [
        ("SELECT", "string"),
        ("DELETE FROM t WHERE id = 7", "decimal(38, 1)"),
        ("INSERT INTO t VALUES (0, 0.125)", "decimal(38, 3)"),
        ("INSERT INTO t VALUES (-1, 1e35)", "string"),
    ] {
        client.batch_execute(change).await?;
        until_lines(&client, "SELECT state, lsn >= (SELECT max(lsn) FROM quire_history) FROM quire_iceberg", &["published|t"]).await?;
        let metadata = metadata_file(&client).await?;
        fields.add(&metadata)?;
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

/// The type of each field id in the metadata of a table that a test has seen.
#[derive(Default)]
struct Fields(HashMap<u64, Value>);

impl Fields {
    /// Fails if a field id has another type than before.
    fn add(&mut self, metadata: &Value) -> Result<()> {
        for schema in metadata["schemas"].as_array().context("schemas")? {
            for field in schema["fields"].as_array().context("fields")? {
                let known = self.0.entry(field["id"].as_u64().context("an id")?).or_insert_with(|| field["type"].clone());
                ensure!(*known == field["type"], "{field} had the type {known}");
            }
        }
        Ok(())
    }
}

/// Reads the metadata file of the only table.
async fn metadata_file(client: &Client) -> Result<Value> {
    let location = lines(client, "SELECT metadata_location FROM quire_iceberg").await?.concat();
    Ok(serde_json::from_str(&std::fs::read_to_string(location.trim_start_matches("file://"))?)?)
}

#[tokio::test]
async fn a_new_type_gets_a_new_field_id_also_from_the_next_leader() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let mut client = quire.connect().await?;
    each(&client, &["CREATE TABLE t AS SELECT 1 AS a, 1.5::numeric(5,1) AS b, 1 AS c, 1.5 AS d, 1 AS kept", PUBLISH]).await?;
    let mut fields = Fields::default();
    for (change, is_new_leader) in [
        ("SELECT", false),
        ("ALTER TABLE t ALTER a TYPE text, ALTER b TYPE numeric(9,3), ALTER d TYPE numeric[] USING ARRAY[d]", false),
        ("ALTER TABLE t ALTER a TYPE float8 USING a::float8, ALTER c TYPE int[] USING ARRAY[c]", true),
    ] {
        if is_new_leader {
            // The next leader must see only the new types.
            client.batch_execute("ALTER DATABASE quire RESET quire.iceberg").await?;
            quire.stop().await?;
            quire.restart().await?;
            client = quire.connect().await?;
        }
        each(&client, &[change, PUBLISH]).await?;
        published(&client).await?;
        fields.add(&metadata_file(&client).await?)?;
    }
    assert_eq!(fields.0.len(), 10, "five columns and five changes: {:?}", fields.0);
    Ok(())
}

#[tokio::test]
async fn the_catalog_serves_the_file_at_its_metadata_location() -> Result<()> {
    let quire = Quire::builder().flag("--seal-age", "1h").start().await?;
    let client = quire.connect().await?;
    each(&client, &["CREATE TABLE idle AS SELECT 1 AS n; CREATE TABLE busy (n int)", PUBLISH]).await?;
    let mut locations = vec![];
    for _ in 0..2 {
        client.batch_execute("INSERT INTO busy VALUES (1)").await?;
        published(&client).await?;
        let (_, table) = ask(&quire, "GET", "namespaces/public/tables/idle", "", "").await?;
        let file: Value = serde_json::from_str(&std::fs::read_to_string(path_of(&table["metadata-location"])?)?)?;
        assert_eq!(table["metadata"], file);
        assert_eq!(lines(&client, "SELECT DISTINCT lsn FROM quire_iceberg").await?, [file["current-snapshot-id"].to_string()]);
        assert_eq!(ask(&quire, "GET", "namespaces/public/tables/idle", "", "").await?.1, table, "a second request writes no file");
        locations.push(table["metadata-location"].clone());
    }
    assert_ne!(locations[0], locations[1]);
    Ok(())
}

/// Waits until all tables are published with all commits.
async fn published(client: &Client) -> Result<()> {
    until_lines(client, "SELECT bool_and(state = 'published' AND lsn >= (SELECT max(lsn) FROM quire_history)) FROM quire_iceberg", &["t"])
        .await
}

async fn ask(quire: &Quire, method: &str, path: &str, headers: &str, body: &str) -> Result<(u16, Value)> {
    let (status, body) = http::request(quire.http(), &format!("{method} /iceberg/quire/v1/{path}"), headers, body).await?;
    Ok((status, serde_json::from_str(&body).context(body)?))
}

/// Returns the snapshots of a table as the catalog lists them, and as its metadata file does.
async fn snapshots(quire: &Quire, table: &str) -> Result<[Vec<Value>; 2]> {
    let (_, table) = ask(quire, "GET", &format!("namespaces/public/tables/{table}"), "", "").await?;
    let file: Value = serde_json::from_str(&std::fs::read_to_string(path_of(&table["metadata-location"])?)?)?;
    let of = |metadata: &Value| metadata["snapshots"].as_array().cloned().context("snapshots");
    Ok([of(&table["metadata"])?, of(&file)?])
}

fn path_of(url: &Value) -> Result<&Path> {
    Ok(Path::new(url.as_str().context("a URL")?.trim_start_matches("file://")))
}

fn files_below(folder: &Path) -> Result<usize> {
    let mut count = 0;
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        count += if path.is_dir() { files_below(&path)? } else { 1 };
    }
    Ok(count)
}

#[tokio::test]
async fn a_new_row_writes_objects_only_for_its_partition_and_the_tables_above() -> Result<()> {
    let quire = Quire::builder().flag("--seal-age", "1h").start().await?;
    let client = quire.connect().await?;
    let tables = "CREATE TABLE top (id int, note text) PARTITION BY RANGE (id); CREATE TABLE idle AS SELECT 1 AS n;
        CREATE TABLE middle PARTITION OF top FOR VALUES FROM (0) TO (100) PARTITION BY RANGE (id);
        CREATE TABLE leaf PARTITION OF middle DEFAULT; CREATE TABLE odd (note text, id int)";
    let rows = "INSERT INTO odd SELECT 'odd', g FROM generate_series(100, 17099) g";
    each(&client, &[tables, rows, "ALTER TABLE top ATTACH PARTITION odd DEFAULT", PUBLISH]).await?;
    published(&client).await?;
    let copies = lines(&client, "SELECT tablename FROM quire_iceberg WHERE copied_bytes > 0").await?;
    assert_eq!(copies, ["top"], "only the parent needs other field ids");
    let (_, idle) = ask(&quire, "GET", "namespaces/public/tables/idle", "", "").await?;
    let folder = path_of(&idle["metadata"]["location"])?.parent().context("the folder of all tables")?;
    let before = files_below(folder)?;

    client.batch_execute("INSERT INTO top VALUES (1, 'new')").await?;
    published(&client).await?;
    assert_eq!(files_below(folder)? - before, 10, "one delta file, and for each of three tables a manifest, a list and metadata");
    let lsn = lines(&client, "SELECT DISTINCT lsn FROM quire_iceberg").await?;
    for (table, rows) in [("top", "17001"), ("middle", "1"), ("leaf", "1"), ("odd", "17000"), ("idle", "1")] {
        let [listed, _] = snapshots(&quire, table).await?;
        let current = listed.last().context("a snapshot")?;
        assert_eq!(lsn, [current["snapshot-id"].to_string()], "{table}");
        assert_eq!(current["summary"]["total-records"], rows, "{table}");
    }
    Ok(())
}

#[tokio::test]
async fn a_snapshot_outlasts_a_change_of_columns_and_expires_on_an_idle_database() -> Result<()> {
    let quire = Quire::builder().flag("--retention", "4s").flag("--history", "4s").start().await?;
    let client = quire.connect().await?;
    each(&client, &["CREATE TABLE t AS SELECT 1 AS id", PUBLISH]).await?;
    published(&client).await?;
    client.batch_execute("ALTER TABLE t ADD q int DEFAULT 5").await?;
    published(&client).await?;
    let location = lines(&client, "SELECT metadata_location FROM quire_iceberg").await?.concat();
    for listed in snapshots(&quire, "t").await? {
        assert_eq!(listed.len(), 2);
        assert_ne!(listed[0]["schema-id"], listed[1]["schema-id"]);
        assert!(path_of(&listed[0]["manifest-list"])?.exists());
    }
    until_lines(&client, &format!("SELECT metadata_location = '{location}' FROM quire_iceberg"), &["f"]).await?;
    assert_eq!(snapshots(&quire, "t").await?.map(|listed| listed.len()), [1, 1]);
    Ok(())
}

#[tokio::test]
async fn a_plus_in_a_path_is_itself_or_a_space() -> Result<()> {
    let quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let tables = r#"CREATE SCHEMA "My Schema"; SET search_path = "My Schema"; CREATE TABLE "Odd Name" (space int);
        CREATE TABLE "a+b" (plus int); CREATE TABLE "a b" (other int); CREATE TABLE "c+d e" (mixed int)"#;
    each(&client, &[tables, PUBLISH]).await?;
    published(&client).await?;
    for (name, column) in
        [("Odd+Name", "space"), ("Odd%20Name", "space"), ("a+b", "plus"), ("a%2Bb", "plus"), ("a%20b", "other"), ("c%2Bd+e", "mixed")]
    {
        let (_, table) = ask(&quire, "GET", &format!("namespaces/My+Schema/tables/{name}"), "", "").await?;
        assert_eq!(table["metadata"]["schemas"][0]["fields"][0]["name"], column, "{name}");
    }
    assert_eq!(ask(&quire, "GET", "namespaces/My+Schema/tables/Odd%2BName", "", "").await?.0, 404);
    assert_eq!(ask(&quire, "GET", "namespaces/My+Schema", "", "").await?.1["namespace"], json!(["My Schema"]));
    assert_eq!(ask(&quire, "GET", "namespaces?parent=My+Schema", "", "").await?, (200, json!({ "namespaces": [] })));
    assert_eq!(ask(&quire, "GET", "namespaces?parent=unknown", "", "").await?.0, 404);
    Ok(())
}

#[tokio::test]
async fn a_token_is_renewed_by_exchange() -> Result<()> {
    const EXCHANGE: &str = "grant_type=urn:ietf:params:oauth:grant-type:token-exchange\
        &subject_token_type=urn:ietf:params:oauth:token-type:access_token";
    // These are `analyst:a+b c` as it is, and form-encoded.
    const BASIC: [&str; 2] = ["Authorization: Basic YW5hbHlzdDphK2IgYw==\r\n", "Authorization: Basic YW5hbHlzdDphJTJCYitj\r\n"];
    let password = tempfile::NamedTempFile::new()?;
    std::fs::write(&password, "a long password")?;
    let quire = Quire::builder().flag("--admin-password-file", password.path().display().to_string()).start().await?;
    let admin = connect_with(quire.address(), "password='a long password'").await?;
    admin.batch_execute("CREATE ROLE analyst LOGIN PASSWORD 'a+b c'").await?;
    let token = async |headers: &str, body: &str| {
        let (_, answer) = ask(&quire, "POST", "oauth/tokens", headers, body).await?;
        let text = answer["access_token"].as_str().or(answer["error"].as_str()).context("a token or an error")?;
        anyhow::Ok(text.to_string())
    };
    let status =
        async |token: &str| anyhow::Ok(ask(&quire, "GET", "namespaces", &format!("Authorization: Bearer {token}\r\n"), "").await?.0);
    let mut renewal = String::new();
    for basic in BASIC {
        let first = token(basic, "grant_type=client_credentials").await?;
        renewal = format!("{EXCHANGE}&subject_token={first}");
        assert_eq!(status(&token(&format!("Authorization: Bearer {first}\r\n"), &renewal).await?).await?, 200);
    }
    assert_eq!(token("", EXCHANGE).await?, "invalid_request");
    assert_eq!(token("", &format!("{renewal}&actor_token=x")).await?, "invalid_request");
    assert_eq!(token("", &format!("{renewal}&client_id=quire&client_secret=a+long+password")).await?, "invalid_request");

    let expired = format!("{EXCHANGE}&subject_token=YW5hbHlzdA.1.AA");
    assert_eq!(token("", &expired).await?, "invalid_request");
    assert_eq!(status(&token(BASIC[0], &expired).await?).await?, 200);
    admin.batch_execute("ALTER ROLE analyst NOLOGIN").await?;
    assert_eq!(token("", &renewal).await?, "invalid_request");
    admin.batch_execute("ALTER ROLE analyst LOGIN PASSWORD 'another'").await?;
    assert_eq!(token("", &renewal).await?, "invalid_request");
    assert_eq!(token(BASIC[0], &renewal).await?, "invalid_client");
    Ok(())
}
