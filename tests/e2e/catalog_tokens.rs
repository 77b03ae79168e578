//! A token of the Iceberg catalog takes the role's password to make, and holds on every node.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use quire_tests::{Cluster, http, lines};
use serde_json::Value;

/// Tokens for `analyst` of all that its verifier has: each key signs the claim, and each key is masked as a proof's client key is.
const FORGED: &str = "
    CREATE FUNCTION xor(a bytea, b bytea) RETURNS bytea
        RETURN (SELECT decode(string_agg(lpad(to_hex(get_byte(a, i) # get_byte(b, i)), 2, '0'), '' ORDER BY i), 'hex') FROM generate_series(0, 31) i);
    CREATE VIEW forged AS
    WITH role AS (
        SELECT split_part(rolpassword, '$', 3) AS keys, oid, extract(epoch FROM now())::bigint + 3600 AS expires FROM pg_authid WHERE rolname = 'analyst'
    ), signed AS (
        SELECT expires, key, hmac(convert_to(format('iceberg catalog Some(%s) %s quire', oid, expires), 'UTF8'), key, 'sha256') AS signature
        FROM role, LATERAL (SELECT decode(split_part(keys, ':', n), 'base64') AS key FROM generate_series(1, 2) n) each_key
    )
    SELECT format('YW5hbHlzdA.%s.%s', expires, translate(encode(proof, 'base64'), '+/=', '-_'))
    FROM signed, unnest(ARRAY[signature, xor(signature, key)]) proof";

#[tokio::test]
async fn a_verifier_makes_no_token() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).compute_nodes(2).start().await?;
    let admin = cluster.connect(0).await?;
    admin.batch_execute(&format!("CREATE EXTENSION pgcrypto; CREATE ROLE analyst LOGIN PASSWORD 'sesame'; {FORGED}")).await?;
    let ports = [0, 1].map(|node| cluster.compute(node).http());
    let status = async |port: SocketAddr, token: &str| {
        let bearer = format!("Authorization: Bearer {token}\r\n");
        anyhow::Ok(http::request(port, "GET /iceberg/quire/v1/namespaces", &bearer, "").await?.0)
    };
    let login = "grant_type=client_credentials&client_id=analyst&client_secret=sesame";
    let (_, answer) = http::request(ports[0], "POST /iceberg/quire/v1/oauth/tokens", "", login).await?;
    let answer: Value = serde_json::from_str(&answer)?;
    for port in ports {
        assert_eq!(status(port, answer["access_token"].as_str().context("a token")?).await?, 200);
    }
    let forged = lines(&admin, "TABLE forged").await?;
    assert_eq!(forged.len(), 4);
    for token in &forged {
        assert_eq!(status(ports[0], token).await?, 401, "{token}");
    }
    cluster.stop().await
}
