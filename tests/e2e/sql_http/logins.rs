//! Who is let in to the port for SQL over HTTP: rules, passwords, TLS and origins. No password reaches the log.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use futures::stream::{FuturesUnordered, StreamExt};
use quire_tests::Quire;

use super::client::{ADMIN, Http, Login, TRANSPORTS, headers_for, one};
use super::{ANY_PORT, port_of};
use crate::node_certificates::openssl;
use crate::peers::named;

/// The password of all roles that have one. A URL has to escape parts of it.
const PASSWORD: &str = "open/sesame @100%";
const WHO: &str = "SELECT current_user, ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
const RULES: &str = "
host all quire,trusted all trust
host all barred all reject
hostssl all certified all cert
hostssl all encrypted all scram-sha-256
host all app,absent,pooled,guessed,single all scram-sha-256
";

fn role(user: &str) -> Login<'_> {
    Login { user, password: PASSWORD, database: "quire" }
}

#[tokio::test]
async fn logins_follow_the_rules_and_no_page_of_another_origin_comes_in() -> Result<()> {
    let files = tempfile::tempdir()?;
    let dir = files.path();
    let path = |name: &str| dir.join(name).display().to_string();
    let signed = "-addext basicConstraints=critical,CA:FALSE -CA localhost.crt -CAkey localhost.key";
    for (name, options) in [("localhost", "-addext subjectAltName=DNS:localhost"), ("certified", signed)] {
        let kind = "req -x509 -nodes -days 2 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1";
        let command = format!("{kind} -subj /CN={name} -out {name}.crt -keyout {name}.key {options}");
        openssl(dir, &command.split(' ').collect::<Vec<_>>())?;
    }
    std::fs::write(path("rules"), RULES)?;
    let mut quire = Quire::builder()
        .flag("--sql-http", ANY_PORT)
        .flag("--tls-cert", path("localhost.crt"))
        .flag("--tls-key", path("localhost.key"))
        .flag("--tls-client-ca", path("localhost.crt"))
        .flag("--hba-file", path("rules"))
        .start()
        .await?;
    let admin = quire.connect().await?;
    for name in ["trusted", "barred", "certified", "encrypted", "app", "pooled", "guessed", "single"] {
        admin.batch_execute(&format!("CREATE ROLE {name} LOGIN PASSWORD '{PASSWORD}'")).await?;
    }
    admin.batch_execute("ALTER ROLE single CONNECTION LIMIT 1").await?;
    let port = port_of(quire.process())?;
    check_rules(port).await.context("rules")?;
    check_tls(port, dir).await.context("TLS")?;
    check_origins(port).await.context("origins")?;
    check_many_logins(port).await.context("many right passwords")?;
    check_guesses(port).await.context("many wrong passwords")
}

/// Logs in on both transports at once, because a wrong password is answered after a pause.
async fn expect(dial: impl AsyncFn() -> Result<Http>, login: Login<'_>, headers: &str, expected: &str) -> Result<()> {
    let dial = &dial;
    let attempts = TRANSPORTS.map(|transport| async move {
        let case = format!("{transport:?} as {} with the password {:?} and the headers {headers:?}", login.user, login.password);
        let outcome = transport.run(dial().await?, login, headers, WHO).await.with_context(|| case.clone())?;
        ensure!(outcome == expected, "{case}: expected {expected:?}, got {outcome:?}");
        anyhow::Ok(())
    });
    try_join_all(attempts).await?;
    Ok(())
}

async fn check_rules(port: SocketAddr) -> Result<()> {
    for (login, expected) in [
        (role("app"), "app|f"),
        (Login { password: "wrong", ..role("app") }, "28P01"),
        (role("absent"), "28P01"),
        (role("barred"), "28000"),
        (role("encrypted"), "28000"),
    ] {
        expect(async || Http::dial(port).await, login, "", expected).await?;
    }
    Ok(())
}

async fn check_tls(port: SocketAddr, dir: &Path) -> Result<()> {
    let options = ["-CAfile", "localhost.crt", "-verify_return_error", "-cert", "certified.crt", "-key", "certified.key"];
    // A browser shows its certificate for any page, so a valid one lets no client in.
    for (user, expected) in [("encrypted", "encrypted|t"), ("app", "app|t"), ("certified", "28000")] {
        expect(async || Http::dial_tls(port, dir, &options), role(user), "", expected).await?;
    }
    Ok(())
}

async fn check_origins(port: SocketAddr) -> Result<()> {
    let rebound = "Host: rebound.test\r\nOrigin: http://rebound.test\r\n";
    let forwarded = "X-Forwarded-For: 192.0.2.1\r\n";
    for (login, headers, expected) in [
        (ADMIN, "", "quire|f"),
        (ADMIN, "Origin: https://elsewhere.test\r\n", "403 42501"),
        (ADMIN, "Origin: http://localhost:1\r\n", "403 42501"),
        (ADMIN, "Origin: null\r\n", "403 42501"),
        (ADMIN, "Sec-Fetch-Site: cross-site\r\n", "403 42501"),
        (role("app"), "Origin: https://elsewhere.test\r\n", "403 42501"),
        // The method `trust` is only for programs on the server's machine. Others need the role's password.
        (ADMIN, "Origin: http://localhost\r\n", "28000"),
        (ADMIN, "Host: rebound.test\r\n", "28000"),
        (ADMIN, rebound, "28000"),
        (ADMIN, forwarded, "28000"),
        (Login { password: "", ..role("trusted") }, "", "trusted|f"),
        (Login { password: "", ..role("trusted") }, rebound, "28P01"),
        (role("trusted"), forwarded, "trusted|f"),
    ] {
        expect(async || Http::dial(port).await, login, headers, expected).await?;
    }
    Ok(())
}

async fn check_many_logins(port: SocketAddr) -> Result<()> {
    // If these counted as 50 attempts at a time, the rate limit would refuse the last 20.
    let requests = (0..50).map(|_| async move { Http::dial(port).await?.run(role("pooled"), "SELECT 1").await?.is("1") });
    try_join_all(requests).await.context("50 first requests at once")?;
    let mut http = Http::dial(port).await?;
    for number in 1..=50 {
        http.run(role("single"), "SELECT 1").await?.is("1").with_context(|| format!("request {number} under CONNECTION LIMIT 1"))?;
    }
    Ok(())
}

async fn check_guesses(port: SocketAddr) -> Result<()> {
    let mut owner = Http::dial(port).await?;
    owner.run(role("guessed"), "SELECT 1").await?.is("1")?;
    let guess = |number: u32| async move {
        let password = format!("guess{number}");
        Http::dial(port).await?.run(Login { password: &password, ..role("guessed") }, "SELECT 1").await
    };
    let mut guesses: FuturesUnordered<_> = (0..60).map(guess).collect();
    loop {
        let reply = guesses.next().await.context("the rate limit refuses none of 60 guesses")??;
        if reply.outcome() == "53300" {
            break;
        }
        reply.is("28P01")?;
    }
    // A quick answer to the remembered password would tell it from the wrong ones, past the rate limit.
    match tokio::time::timeout(Duration::from_millis(300), owner.run(role("guessed"), "SELECT 1")).await {
        Ok(reply) => reply?.is("53300").context("the right password passes the rate limit"),
        Err(_still_waits) => Ok(()),
    }
}

#[tokio::test]
async fn the_most_detailed_log_has_no_password() -> Result<()> {
    // No escaping in a URL or in JSON changes this part of the passwords.
    const MARK: &str = "Zxqvkjw";
    let right = format!("{MARK}/right@");
    let wrong = format!("{MARK}/wrong@");
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("password").display().to_string();
    std::fs::write(&file, &right)?;
    let traced = named(1).compute_env("QUIRE_LOG", "trace").compute_flag("--admin-password-file", &file);
    // The filter also lets through the warnings of libraries.
    let mut cluster = traced.compute_flag("--sql-http", ANY_PORT).allow_log("\"level\":\"WARN\"").start().await?;
    let port = port_of(cluster.compute(0))?;
    for (password, expected) in [(right.as_str(), "quire|f"), (wrong.as_str(), "28P01")] {
        expect(async || Http::dial(port).await, Login { password, ..ADMIN }, "", expected).await?;
    }
    for url in [
        format!("postgresql://quire:{right}localhost/quire"),
        format!("postgresql://quire:1/{MARK}@localhost/quire"),
        format!("postgresql://quire:{MARK}%FF@localhost/quire"),
        format!("mysql://quire:{MARK}@localhost/quire"),
    ] {
        let reply = Http::dial(port).await?.post(&headers_for(&url), &one("SELECT 1")).await?;
        reply.is("08P01")?;
        ensure!(!reply.body.to_string().contains(MARK), "the error about {url} has the password: {}", reply.body);
    }
    cluster.stop().await?;

    let log = cluster.compute(0).log()?.to_lowercase();
    ensure!(log.contains("\"level\":\"trace\""), "the log has no details");
    let hex: Vec<String> = MARK.bytes().map(|byte| format!("{byte:02x}")).collect();
    let decimal: Vec<String> = MARK.bytes().map(|byte| byte.to_string()).collect();
    for form in [MARK.to_lowercase(), hex.concat(), hex.join(" "), decimal.join(", ")] {
        let line = log.lines().find(|line| line.contains(form.as_str()));
        ensure!(line.is_none(), "the log has the password as {form:?}: {line:?}");
    }
    Ok(())
}
