//! Connections to PostgreSQL or Quire by a URL, with libpq's parameters, environment variables and password file.

mod passfile;
mod tls;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use percent_encoding::percent_decode_str;
use quire_kit::{clock, task};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;
use url::Url;

/// The supported URL parameters, each with the name of libpq's environment variable for it.
const PARAMETERS: &[(&str, &str)] = &[
    ("host", "PGHOST"),
    ("port", "PGPORT"),
    ("user", "PGUSER"),
    ("dbname", "PGDATABASE"),
    ("password", "PGPASSWORD"),
    ("passfile", "PGPASSFILE"),
    ("options", "PGOPTIONS"),
    ("application_name", "PGAPPNAME"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("sslmode", "PGSSLMODE"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
];
/// The default connect timeout. It leaves a proxy enough time to wake a compute node.
const CONNECT_SECONDS: &str = "60";
/// The idle time and interval of TCP keepalives. With the kernel's nine probes, a dead peer is detected within 100 s.
const KEEPALIVE: Duration = Duration::from_secs(10);

type Parameters = BTreeMap<&'static str, String>;

/// The address of a database and the credentials to log in. `Display` omits the password.
#[derive(Clone)]
pub(crate) struct Server {
    /// The libpq connection parameters. Always contains `host`, `port`, `user` and `dbname`.
    parameters: Parameters,
    config: Config,
    tls: MakeRustlsConnect,
}

impl Server {
    /// Parses a connection URL, and completes it from the environment and the password file. Errors never include the URL, which may
    /// contain a password.
    pub(crate) fn parse(url: &str) -> Result<Server> {
        let mut parameters = parameters(url, |name| std::env::var(name).ok())?;
        if !parameters.contains_key("password") {
            let password = passfile::password(&parameters)?;
            parameters.extend(password.map(|password| ("password", password)));
        }
        let pair = |name| Some(format!("{name}='{}' ", parameters.get(name)?.replace('\\', "\\\\").replace('\'', "\\'")));
        let known = ["host", "port", "user", "dbname", "password", "options", "application_name", "connect_timeout", "channel_binding"];
        let mut config: Config = known.into_iter().filter_map(pair).collect::<String>().parse()?;
        let (mode, tls) = tls::settings(&parameters)?;
        config.ssl_mode(mode).keepalives_idle(KEEPALIVE).keepalives_interval(KEEPALIVE);
        Ok(Server { parameters, config, tls })
    }

    pub(crate) async fn connect(&self) -> Result<Client> {
        let (client, connection) = self.connecting(async { Box::pin(self.config.connect(self.tls())).await.map_err(explained) }).await?;
        // When the connection fails, the client's next call reports that.
        task::spawn("connection", connection);
        Ok(client)
    }

    /// Runs a connection attempt under the connect timeout, and adds the server's address to its error.
    pub(crate) async fn connecting<T>(&self, attempt: impl Future<Output = Result<T>>) -> Result<T> {
        let result = match self.config.get_connect_timeout() {
            Some(limit) => clock::timeout(*limit, attempt).await.unwrap_or_else(|timed_out| Err(timed_out.into())),
            None => attempt.await,
        };
        result.with_context(|| format!("cannot connect to {self}"))
    }

    /// Returns the connection configuration, which has a user, a database, one host and one port.
    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    pub(crate) fn tls(&self) -> MakeRustlsConnect {
        self.tls.clone()
    }

    /// Configures a libpq program, such as pg_dump, to connect to this database. Uses environment variables, because all users can read a
    /// process's arguments.
    pub(crate) fn direct(&self, command: &mut tokio::process::Command) {
        command.env_remove("PGSERVICE").env_remove("PGHOSTADDR");
        command.envs(PARAMETERS.iter().filter_map(|(name, variable)| Some((variable, self.parameters.get(name)?))));
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [user, host, port, database] = ["user", "host", "port", "dbname"].map(|name| &self.parameters[name]);
        let host = if host.contains(':') { format!("[{host}]") } else { host.replace('/', "%2F") };
        write!(f, "postgres://{user}@{host}:{port}/{database}")
    }
}

/// Collects the connection parameters. The URL overrides the environment, which overrides the defaults.
fn parameters(url: &str, environment: impl Fn(&str) -> Option<String>) -> Result<Parameters> {
    const FORM: &str = "a URL looks like postgres://user:password@host:5432/database, with special characters percent-encoded";
    let url = Url::parse(url).context(FORM)?;
    // A raw / or # in a password would move the rest of the password into parts that are displayed.
    ensure!(matches!(url.scheme(), "postgres" | "postgresql") && url.fragment().is_none() && !url.path().contains('@'), FORM);
    let port = url.port().map(|port| port.to_string()).unwrap_or_default();
    let mut given = vec![
        ("host", url.host_str().unwrap_or_default().trim_matches(['[', ']'])),
        ("port", &port),
        ("user", url.username()),
        ("password", url.password().unwrap_or_default()),
        ("dbname", url.path().strip_prefix('/').unwrap_or_default()),
    ];
    for pair in url.query().unwrap_or_default().split_terminator('&') {
        let (name, value) = pair.split_once('=').context(FORM)?;
        let Some((name, _)) = PARAMETERS.iter().find(|(known, _)| *known == name) else {
            let known: Vec<&str> = PARAMETERS.iter().map(|(name, _)| *name).collect();
            bail!("the URL has an unsupported parameter; these are supported: {}", known.join(", "));
        };
        given.push((name, value));
    }
    let variable = |name| environment(name).filter(|value| !value.is_empty());
    let mut parameters: Parameters = PARAMETERS.iter().filter_map(|(name, known)| Some((*name, variable(known)?))).collect();
    for (name, value) in given.into_iter().filter(|(_, value)| !value.is_empty()) {
        parameters.insert(name, percent_decode_str(value).decode_utf8().context(FORM)?.into_owned());
    }
    let user = parameters.get("user").cloned().or_else(|| variable("USER")).with_context(|| format!("the user is missing: {FORM}"))?;
    let defaults =
        [("user", &*user), ("dbname", &user), ("port", "5432"), ("connect_timeout", CONNECT_SECONDS), ("application_name", "quire")];
    for (name, value) in defaults {
        parameters.entry(name).or_insert_with(|| value.to_string());
    }
    ensure!(parameters.contains_key("host"), "the host is missing: {FORM}");
    ensure!(!parameters["host"].contains(',') && !parameters["port"].contains(','), "a URL with several hosts is not supported");
    Ok(parameters)
}

pub(crate) fn quoted(identifier: &str) -> String {
    format!("\"{}\"", identifier.replace('"', "\"\""))
}

/// An error that a server has sent.
#[derive(Debug)]
pub(crate) struct ServerError {
    pub(crate) code: SqlState,
    pub(crate) message: String,
    pub(crate) detail: Option<String>,
    pub(crate) hint: Option<String>,
    pub(crate) context: Option<String>,
}

impl fmt::Display for ServerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        for (label, text) in [("DETAIL", &self.detail), ("HINT", &self.hint), ("CONTEXT", &self.context)] {
            if let Some(text) = text {
                write!(f, "\n{label}: {text}")?;
            }
        }
        Ok(())
    }
}

impl std::error::Error for ServerError {}

/// Converts an error from the server into a [`ServerError`], because tokio-postgres displays it only as "db error".
pub(crate) fn explained(error: tokio_postgres::Error) -> anyhow::Error {
    let Some(sent) = error.as_db_error() else { return error.into() };
    let [detail, hint, context] = [sent.detail(), sent.hint(), sent.where_()].map(|text| text.map(str::to_string));
    anyhow!(ServerError { code: sent.code().clone(), message: sent.message().to_string(), detail, hint, context })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_goes_before_the_environment() -> Result<()> {
        let environment = |name: &str| ["PGPASSWORD", "PGUSER"].contains(&name).then(|| "env".to_string());
        for (url, expected) in [
            ("postgres://a:p%40+@h:1/d%20b", "a p@+ h 1 d b"),
            ("postgresql://[::1]", "env env ::1 5432 env"),
            ("postgres://%2Frun/d?user=u&password=a+b", "u a+b /run 5432 d"),
            ("postgres:///d?host=/run&port=7", "env env /run 7 d"),
        ] {
            let found = parameters(url, environment)?;
            assert_eq!(["user", "password", "host", "port", "dbname"].map(|name| &*found[name]).join(" "), expected);
        }
        Ok(())
    }

    #[test]
    fn a_password_is_never_shown() -> Result<()> {
        assert_eq!(Server::parse("postgres://u:secret@h:1/d?sslmode=disable")?.to_string(), "postgres://u@h:1/d");
        for rest in ["1/secret@h/d", "1?secret=@h/d", "1#secret@h", "secret@h:x", "secret@a,b", "secret@h?sslmode=no", "secret@h?port=x"] {
            let error = Server::parse(&format!("postgres://u:{rest}")).err().context(rest)?;
            assert!(!format!("{error:#}").contains("secret"), "{error:#}");
        }
        Ok(())
    }
}
