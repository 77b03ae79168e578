//! A token of the Iceberg catalog holds on every node, and cannot be made from the role's verifier.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use quire_tests::{Cluster, http, lines};
use serde_json::Value;

/// A query that forges Iceberg catalog tokens for the role `analyst`, signed with the two keys of its SCRAM verifier.
const FORGED: &str = "
    SELECT format('YW5hbHlzdA.%s.%s', expires, translate(encode(hmac(convert_to(claim, 'UTF8'), key, 'sha256'), 'base64'), '+/=', '-_'))
    FROM (
        SELECT expires, format('iceberg catalog Some(%s) %s quire', oid, expires) AS claim,
            decode(split_part(split_part(rolpassword, '$', 3), ':', n), 'base64') AS key
        FROM pg_authid, generate_series(1, 2) n, (SELECT extract(epoch FROM now())::bigint + 3600 AS expires) e WHERE rolname = 'analyst'
    ) parts";

#[tokio::test]
async fn a_verifier_makes_no_token() -> Result<()> {
    let mut cluster = Cluster::builder().storage_nodes(1).compute_nodes(2).start().await?;
    let admin = cluster.connect(0).await?;
    admin.batch_execute("CREATE EXTENSION pgcrypto; CREATE ROLE analyst LOGIN PASSWORD 'sesame'").await?;
    let ports = [0, 1].map(|node| cluster.compute(node).http());
    let status = async |port: SocketAddr, token: &str| {
        let bearer = format!("Authorization: Bearer {token}\r\n");
        anyhow::Ok(http::request(port, "GET /iceberg/quire/v1/namespaces", &bearer, "").await?.0)
    };
    let login = "grant_type=client_credentials&client_id=analyst&client_secret=sesame";
    let (_, answer) = http::request(ports[0], "POST /iceberg/quire/v1/oauth/tokens", "", login).await?;
    let answer: Value = serde_json::from_str(&answer)?;
    let token = answer["access_token"].as_str().context("a token")?;
    for port in ports {
        assert_eq!(status(port, token).await?, 200);
    }
    let forged = lines(&admin, FORGED).await?;
    assert_eq!(forged.len(), 2);
    for token in &forged {
        assert_eq!(status(ports[0], token).await?, 401, "{token}");
    }
    for node in 0..2 {
        cluster.compute(node).stop().await?;
    }
    cluster.compute(1).restart().await?;
    assert_eq!(status(cluster.compute(1).http(), token).await?, 200, "a token outlasts the compute nodes");
    cluster.stop().await
}
