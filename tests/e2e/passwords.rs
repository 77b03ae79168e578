//! Who is let in to the Postgres port: passwords, TLS and rules by host, as psql meets them. Certificates are made by `openssl`.

use std::fs;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quire_tests::{Quire, http, program};
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpSocket;

use crate::node_certificates::{openssl, sign};
use crate::raw::{Raw, fatal, field, message, query, startup};

const PASSWORD: &str = "correct horse battery";
const P256: &[&str] = &["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-sha256"];
const P384: &[&str] = &["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:secp384r1", "-sha384"];
const RSA: &[&str] = &["-newkey", "rsa:2048", "-sha256"];
const ED25519: &[&str] = &["-newkey", "ed25519"];
/// The timeout for a changed password or certificate file to take effect. The server rereads the files every 30 s.
const PATIENCE: Duration = Duration::from_secs(90);
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// A temporary directory for the password, rule and certificate files of a server.
struct Files(TempDir);

impl Files {
    fn new() -> Result<Files> {
        Ok(Files(tempfile::tempdir()?))
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn write(&self, name: &str, text: &str) -> Result<String> {
        fs::write(self.path(name), text)?;
        Ok(self.path(name))
    }

    /// Creates the certificate `name.crt` and its key `name.key`. By default it is self-signed and for localhost.
    fn certificate(&self, name: &str, kind: &[&str], options: &[&str]) -> Result<()> {
        let (certificate, key) = (self.path(&format!("{name}.crt")), self.path(&format!("{name}.key")));
        let mut openssl = Command::new("openssl");
        openssl.args(["req", "-x509", "-nodes", "-days", "2", "-out", &certificate, "-keyout", &key]).args(kind);
        match options {
            [] => openssl.args(["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"]),
            options => openssl.args(options),
        };
        let made = openssl.output().context("cannot run openssl (apt-get install openssl)")?;
        ensure!(made.status.success(), "openssl: {}", String::from_utf8_lossy(&made.stderr));
        Ok(())
    }
}

/// Logs in with psql as this role. Returns "TLS" or "clear" on success, and the error message otherwise.
fn psql(quire: &Quire, role: &str, password: &str, settings: &str) -> Result<String> {
    let (host, port) = quire.address().rsplit_once(':').context("an address is host:port")?;
    let connection = format!("host=localhost hostaddr={host} port={port} dbname=quire user={role} {settings}");
    let mut psql = Command::new("psql");
    psql.args(["-X", "-w", "-At", "-v", "ON_ERROR_STOP=1", "-d", &connection, "-c", "SELECT current_user", "-c", r"\conninfo"]);
    psql.args(["-c", "SELECT 'server says', ssl, version, cipher FROM pg_stat_ssl WHERE pid = pg_backend_pid()"]);
    let output = psql.env("PGPASSWORD", password).output().context("cannot run psql (apt-get install postgresql-client)")?;
    let (out, err) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    if !output.status.success() {
        return Ok(err.into_owned());
    }
    ensure!(out.starts_with(&format!("{role}\n")), "{out}");
    let (of_client, of_server) = out.split_once("server says|").context("pg_stat_ssl has the session")?;
    let is_encrypted = of_client.contains("TLSv1");
    let says_the_same = match of_server.trim_end().split('|').collect::<Vec<_>>()[..] {
        ["t", version, cipher] => is_encrypted && of_client.contains(version) && (version != "TLSv1.3" || of_client.contains(cipher)),
        ["f", "", ""] => !is_encrypted,
        _ => false,
    };
    ensure!(says_the_same, "{out}");
    Ok(if is_encrypted { "TLS" } else { "clear" }.into())
}

/// Checks login attempts with psql. Each case has a role, a password, connection settings and the expected output.
fn expect(quire: &Quire, cases: &[(&str, &str, &str, &str)]) -> Result<()> {
    for (role, password, settings, expected) in cases {
        let told = psql(quire, role, password, settings)?;
        ensure!(told.contains(expected), "{role}, {settings}\nexpected: {expected}\ntold: {told}");
    }
    Ok(())
}

#[tokio::test]
async fn every_sslmode_comes_in_with_the_password_and_none_without() -> Result<()> {
    let files = Files::new()?;
    files.certificate("server", RSA, &[])?;
    files.certificate("other", P256, &[])?;
    let mut quire = Quire::builder()
        .flag("--tls-cert", files.path("server.crt"))
        .flag("--tls-key", files.path("server.key"))
        .flag("--admin-password-file", files.write("password", &format!("{PASSWORD}\n"))?)
        .start()
        .await?;
    let verified = format!("sslmode=verify-full sslrootcert={} channel_binding=require", files.path("server.crt"));
    let mistaken = format!("sslmode=verify-full sslrootcert={}", files.path("other.crt"));
    let wrong = "password authentication failed for user \"quire\"";
    expect(
        &quire,
        &[
            ("quire", PASSWORD, "sslmode=disable", "clear"),
            ("quire", PASSWORD, "sslmode=prefer", "TLS"),
            ("quire", PASSWORD, "sslmode=require", "TLS"),
            ("quire", PASSWORD, "sslmode=require channel_binding=disable", "TLS"),
            ("quire", PASSWORD, &verified, "TLS"),
            ("quire", PASSWORD, &mistaken, "certificate verify failed"),
            ("quire", PASSWORD, "sslmode=disable channel_binding=require", "channel binding"),
            ("quire", "wrong", "sslmode=disable", wrong),
            ("quire", "wrong", "sslmode=require", wrong),
            ("quire", "wrong", &verified, wrong),
            ("quire", "", "sslmode=require", "no password supplied"),
            ("nobody", PASSWORD, "sslmode=disable", "password authentication failed for user \"nobody\""),
            ("nobody", PASSWORD, "sslmode=require", "password authentication failed for user \"nobody\""),
        ],
    )?;
    // Without psql, to see the code.
    let mut raw = Raw::dial(&quire).await?;
    raw.write(&startup(196_608, &["user", "quire", "database", "quire"])).await?;
    ensure!(raw.message().await? == (b'R', b"\0\0\0\x0aSCRAM-SHA-256\0\0".to_vec()));
    raw.write(b"p\0\0\0\x25SCRAM-SHA-256\0\0\0\0\x0fn,,n=,r=abcdefg").await?;
    let (_, challenge) = raw.message().await?;
    let challenge = String::from_utf8_lossy(&challenge[4..]).into_owned();
    let nonce = challenge.split(',').next().context("a challenge begins with the nonce")?;
    let last = format!("c=biws,{nonce},p={}=", "A".repeat(43));
    raw.write(&message(b'p', &[last.as_bytes()])).await?;
    let answer = raw.rest().await?;
    ensure!(fatal(&answer) == "28P01", "{}", fatal(&answer));

    quire.stop().await?;
    ensure!(!quire.process().log()?.contains(PASSWORD), "the log has the password");
    Ok(())
}

#[tokio::test]
async fn logins_are_bound_to_certificates_of_every_kind_that_can_be() -> Result<()> {
    let pss = ["-sha1", "-sha224", "-sha256", "-sha384", "-sha512", "-sha512-256"]
        .map(|hash| ["-newkey", "rsa:2048", "-sigopt", "rsa_padding_mode:pss", hash]);
    let pss = pss.iter().map(|kind| (&kind[..], "on", true));
    for (kind, binding, is_bound) in [(P384, "on", true), (P384, "off", false), (ED25519, "on", false)].into_iter().chain(pss) {
        let files = Files::new()?;
        files.certificate("server", kind, &[])?;
        let quire = Quire::builder()
            .flag("--tls-cert", files.path("server.crt"))
            .flag("--tls-key", files.path("server.key"))
            .flag("--channel-binding", binding)
            .flag("--admin-password-file", files.write("password", PASSWORD)?)
            .start()
            .await?;
        let bound = if is_bound { "TLS" } else { "channel binding is required" };
        expect(
            &quire,
            &[
                ("quire", PASSWORD, "sslmode=require", "TLS"),
                ("quire", PASSWORD, "sslmode=require channel_binding=require", bound),
                ("quire", "wrong", "sslmode=require", "password authentication failed"),
            ],
        )
        .with_context(|| format!("{kind:?} {binding}"))?;
    }
    Ok(())
}

#[tokio::test]
async fn client_certificates_of_version_1_are_verified() -> Result<()> {
    let files = Files::new()?;
    files.certificate("server", RSA, &[])?;
    files.certificate("same_name", RSA, &[])?;
    // `openssl ca` makes version 1 of a request without extensions before OpenSSL 3.2, and version 3 since.
    for (name, kind, authority, dates) in [
        ("rsa", RSA, "server", &["-days", "2"][..]),
        ("p256", P256, "server", &["-days", "2"]),
        ("forged", P256, "same_name", &["-days", "2"]),
        ("expired", P256, "server", &["-startdate", "200101000000Z", "-enddate", "200102000000Z"]),
    ] {
        let (key, request) = (format!("{name}.key"), format!("{name}.csr"));
        openssl(files.0.path(), &[&["req", "-new", "-nodes", "-subj", "/CN=quire", "-keyout", &key, "-out", &request], kind].concat())?;
        sign(files.0.path(), name, authority, dates)?;
    }
    let quire = Quire::builder()
        .flag("--tls-cert", files.path("server.crt"))
        .flag("--tls-key", files.path("server.key"))
        .flag("--tls-client-ca", files.path("server.crt"))
        .flag("--hba-file", files.write("rules", "hostssl all all all cert")?)
        .start()
        .await?;
    for version in ["TLSv1.2", "TLSv1.3"] {
        for (name, is_let_in) in [("rsa", true), ("p256", true), ("forged", false), ("expired", false)] {
            let file = files.path(name);
            let told = psql(
                &quire,
                "quire",
                "",
                &format!("sslmode=require ssl_max_protocol_version={version} sslcert={file}.crt sslkey={file}.key"),
            )?;
            ensure!((told == "TLS") == is_let_in, "{name} with {version}: {told}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn rules_say_who_comes_from_where_and_by_what() -> Result<()> {
    const RULES: &str = "\
local all all trust
host all banned all reject
hostnossl quire quire,guest 127.0.0.1/32 trust
hostssl all quire 127.0.0.1/32 cert
";
    let files = Files::new()?;
    files.certificate("server", P256, &[])?;
    let (authority, authority_key) = (files.path("server.crt"), files.path("server.key"));
    for role in ["quire", "guest"] {
        let subject = format!("/CN={role}");
        let signed = ["-subj", &subject, "-addext", "basicConstraints=critical,CA:FALSE", "-CA", &authority, "-CAkey", &authority_key];
        files.certificate(role, P256, &signed)?;
    }
    files.certificate("stranger", P256, &["-subj", "/CN=quire", "-addext", "basicConstraints=critical,CA:FALSE"])?;
    let quire = Quire::builder()
        .flag("--tls-cert", &authority)
        .flag("--tls-key", &authority_key)
        .flag("--tls-client-ca", &authority)
        .flag("--hba-file", files.write("rules", RULES)?)
        .start()
        .await?;
    let with = |name: &str| {
        format!("sslmode=require sslcert={} sslkey={}", files.path(&format!("{name}.crt")), files.path(&format!("{name}.key")))
    };
    let no_entry = |role: &str, encryption: &str| {
        format!("no pg_hba.conf entry for host \"127.0.0.1\", user \"{role}\", database \"quire\", {encryption}")
    };
    expect(
        &quire,
        &[
            ("quire", "", "sslmode=disable", "clear"),
            ("guest", "", "sslmode=disable", "role \"guest\" does not exist"),
            ("guest", "", "sslmode=require", &no_entry("guest", "SSL encryption")),
            ("other", "", "sslmode=disable", &no_entry("other", "no encryption")),
            ("banned", "", "sslmode=disable", "pg_hba.conf rejects connection for host \"127.0.0.1\", user \"banned\""),
            ("quire", "", "sslmode=require", "connection requires a valid client certificate"),
            ("quire", "", &with("quire"), "TLS"),
            ("quire", "", &with("guest"), "certificate authentication failed for user \"quire\""),
        ],
    )?;
    // The handshake fails, and what psql says of that depends on who was faster.
    let told = psql(&quire, "quire", "", &with("stranger"))?;
    ensure!(told != "TLS" && told != "clear", "a certificate that nobody vouches for");
    Ok(())
}

/// Sends bytes to the server over TLS, and returns the response.
async fn encrypted(quire: &Quire, options: &[&str], bytes: &[u8]) -> Result<Vec<u8>> {
    let mut openssl = tokio::process::Command::new("openssl");
    openssl.args(["s_client", "-quiet", "-connect", quire.address()]).args(options).kill_on_drop(true);
    let mut client = openssl.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().context("cannot run openssl")?;
    let mut input = client.stdin.take().context("it has an input")?;
    input.write_all(bytes).await?;
    input.flush().await?;
    // It ends when the server closes the connection.
    Ok(tokio::time::timeout(PATIENCE, client.wait_with_output()).await.context("the server does not close the connection")??.stdout)
}

#[tokio::test]
async fn encryption_begins_cleanly_or_not_at_all() -> Result<()> {
    const DIRECT: &[&str] = &["-alpn", "postgresql"];
    const ASKED: &[&str] = &["-starttls", "postgres"];
    let files = Files::new()?;
    files.certificate("server", P256, &[])?;
    let (certificate, key) = (files.path("server.crt"), files.path("server.key"));
    let quire = Quire::builder().flag("--tls-cert", certificate).flag("--tls-key", key).start().await?;
    let hello = startup(196_608, &["user", "quire", "database", "quire"]);

    // Somebody in between could put a statement before the client's handshake.
    let mut raw = Raw::dial(&quire).await?;
    raw.write(&[&SSL_REQUEST[..], &hello].concat()).await?;
    let answer = raw.rest().await?;
    ensure!(fatal(&answer) == "08P01", "{}", fatal(&answer));

    let session = [&hello[..], b"X\0\0\0\x04"].concat();
    for (options, bytes, expected) in [
        (ASKED, &session[..], "in"),
        (DIRECT, &session, "in"),
        (&[], &session, "08P01"),
        (ASKED, &SSL_REQUEST, "08P01"),
        (DIRECT, &SSL_REQUEST, "08P01"),
    ] {
        let answer = encrypted(&quire, options, bytes).await?;
        let told = if answer.starts_with(b"R\0\0\0\x08\0\0\0\0") { "in".into() } else { fatal(&answer) };
        ensure!(told == expected, "{options:?}: {told}");
    }

    // A cancel request is no less secret than the session.
    let mut raw = Raw::dial(&quire).await?;
    raw.write(&hello).await?;
    let greeting = raw.until(b'Z').await?;
    let (_, key) = greeting.iter().find(|message| message.0 == b'K').context("no key")?;
    let cancel = [&[0, 0, 0, 16, 0x04, 0xd2, 0x16, 0x2e], &key[..]].concat();
    raw.write(&query("SELECT count(*) FROM generate_series(1, 1000000000) a, generate_series(1, 1000) b")).await?;
    let answer = raw.until(b'Z');
    tokio::pin!(answer);
    let messages = loop {
        // One that comes before the statement has begun cancels nothing.
        tokio::select! {
            answer = &mut answer => break answer?,
            sent = encrypted(&quire, ASKED, &cancel) => ensure!(sent?.is_empty(), "an answer to a cancel request"),
        }
    };
    let error = messages.iter().find(|message| message.0 == b'E').context("it was not cancelled")?;
    ensure!(field(&error.1, b'C') == "57014");
    Ok(())
}

/// Retries a login with psql until its output contains `expected`.
async fn told_in_time(quire: &Quire, password: &str, settings: &str, expected: &str) -> Result<()> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let told = psql(quire, "quire", password, settings)?;
        if told.contains(expected) {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "{settings}\nexpected: {expected}\ntold: {told}");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

#[tokio::test]
async fn changed_files_are_in_force_and_broken_ones_are_not() -> Result<()> {
    let files = Files::new()?;
    files.certificate("old", P256, &[])?;
    files.certificate("new", P256, &[])?;
    let put = |name: &str, place: &str| fs::copy(files.path(name), files.path(place));
    put("old.crt", "server.crt")?;
    put("old.key", "server.key")?;
    let quire = Quire::builder()
        .flag("--tls-cert", files.path("server.crt"))
        .flag("--tls-key", files.path("server.key"))
        .flag("--admin-password-file", files.write("password", "before")?)
        .allow_log("changed files are no good")
        .start()
        .await?;
    let trusting = |name: &str| format!("sslmode=verify-full sslrootcert={}", files.path(name));
    expect(&quire, &[("quire", "before", &trusting("old.crt"), "TLS"), ("quire", "before", &trusting("new.crt"), "verify failed")])?;

    // The key does not fit the certificate any more: the old pair stays. Files are read in one go, so the new password shows that they were.
    put("new.key", "server.key")?;
    files.write("password", "after\n")?;
    told_in_time(&quire, "after", &trusting("old.crt"), "TLS").await?;
    expect(&quire, &[("quire", "before", &trusting("old.crt"), "password authentication failed")])?;

    put("new.crt", "server.crt")?;
    told_in_time(&quire, "after", &trusting("new.crt"), "TLS").await
}

/// Logs in from the given loopback address. Returns "in" on success, or else the SQLSTATE.
async fn log_in_from(quire: &Quire, from: &str, password: &str) -> Result<String> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(format!("{from}:0").parse()?)?;
    let stream = socket.connect(quire.address().parse()?).await?;
    let mut config = tokio_postgres::Config::new();
    config.user("quire").dbname("quire").password(password);
    match config.connect_raw(stream, tokio_postgres::NoTls).await {
        Ok(_) => Ok("in".into()),
        Err(error) => Ok(error.code().with_context(|| format!("{error:?}"))?.code().to_string()),
    }
}

async fn wrong_passwords(quire: &Quire) -> Result<u64> {
    let (_, metrics) = http::request(quire.http(), "GET /metrics", "", "").await?;
    Ok(program::metric(&metrics, "quire_pg_wrong_passwords_total", &[]))
}

#[tokio::test]
async fn who_guesses_waits_and_nobody_else_does() -> Result<()> {
    /// The number of wrong passwords to try. The first five are not delayed, and the others are checked at 2.5 per second.
    const GUESSES: usize = 15;
    let files = Files::new()?;
    let quire = Quire::builder().flag("--admin-password-file", files.write("password", PASSWORD)?).start().await?;
    let begun = Instant::now();
    let guesses = futures::future::try_join_all((0..GUESSES).map(|_| log_in_from(&quire, "127.0.0.2", "wrong")));
    let owner = async {
        // The sixth guess is the first that has waited.
        while wrong_passwords(&quire).await? < 6 {
            ensure!(begun.elapsed() < PATIENCE, "the guesses are not checked");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let told = log_in_from(&quire, "127.0.0.3", PASSWORD).await?;
        anyhow::Ok((told, begun.elapsed()))
    };
    let (told, (owner, came_in)) = tokio::try_join!(guesses, owner)?;
    let took = begun.elapsed();
    ensure!(told.iter().all(|code| code == "28P01"), "{told:?}");
    ensure!(took >= Duration::from_secs(4), "{GUESSES} guesses in {took:?}");
    ensure!(owner == "in" && came_in < took, "{owner} after {came_in:?} of {took:?}");
    Ok(())
}

#[tokio::test]
async fn a_statement_with_a_password_is_not_logged() -> Result<()> {
    let mut quire = Quire::dev().await?;
    let client = quire.connect().await?;
    let long = format!("SELECT {} 1 'geheimnis'", "1, ".repeat(200));
    for sql in [
        "CREATE USER ann PASSWORD 'geheimnis'",
        "ALTER ROLE quire password 'geheimnis'",
        "SELECT 'geheimnis' AS password",
        "ALTER ROLE ann PASWORD 'geheimnis'",
        "ALTER USER ann PASWORD geheimnis",
        "ALTR ROLE ann PASWORD 'geheimnis'",
        "ALTER ROEL ann PASWORD $$geheimnis$$",
        "DO $$ BEGIN ALTER ROLE ann PASWORD 'geheimnis'; END $$",
        "DO $$ BEGIN ALTER ROLE ann PASSWORD 'geheimnis'; END $$",
        &long,
        "SELEC mistyped",
    ] {
        // Whether it can be done is not the question.
        client.batch_execute(sql).await.unwrap_or_else(|error| eprintln!("{sql}: {error}"));
    }
    drop(client);
    quire.stop().await?;
    let log = quire.process().log()?;
    ensure!(log.contains("it may hold a password") && log.contains("SELEC mistyped") && !log.contains("geheimnis"), "{log}");
    Ok(())
}

#[tokio::test]
async fn settings_that_are_no_good_stop_the_start() -> Result<()> {
    let files = Files::new()?;
    files.certificate("server", P256, &[])?;
    files.certificate("other", P256, &[])?;
    let (certificate, key, other_key) = (files.path("server.crt"), files.path("server.key"), files.path("other.key"));
    let (empty, password) = (files.write("empty", "\n")?, files.write("password", PASSWORD)?);
    let verifier = files.write("verifier", "SCRAM-SHA-256$4096:cut off")?;
    let rules = files.write("rules", "host all all all reject\nhost all all all password\n")?;
    for (flags, expected) in [
        (&["--tls-cert", &certificate][..], "--tls-cert and --tls-key need each other"),
        (&["--tls-cert", &certificate, "--tls-key", &other_key], "the certificate and its key"),
        (&["--tls-cert", &key, "--tls-key", &key], "the certificate: there is none"),
        (&["--tls-cert", &certificate, "--tls-key", &certificate], "the key: there is none"),
        (&["--tls-cert", &certificate, "--tls-key", &key, "--tls-client-ca", &certificate], "needs --hba-file"),
        (&["--admin-password-file", &empty], "the password is empty"),
        (&["--admin-password-file", &files.path("missing")], "cannot read"),
        (&["--admin-password-file", &verifier], "no SCRAM verifier"),
        (&["--hba-file", &rules, "--admin-password-file", &password], "line 2: the method \"password\" is not supported"),
    ] {
        // Nothing is dialled: the settings are read first.
        let always = ["compute", "--storage", "127.0.0.1:1", "--listen", "127.0.0.1:0", "--touch-memory", "0"];
        let ran = program::run(&[&always[..], flags].concat()).await?;
        ensure!(ran.code == Some(1) && ran.err.contains(expected), "{flags:?}\nexpected: {expected}\n{:?} {}", ran.code, ran.err);
        ensure!(!ran.err.contains(PASSWORD) && !ran.err.contains("cut off"), "{}", ran.err);
    }
    Ok(())
}
