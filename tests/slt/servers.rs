//! The servers of the SQL tests. Files take turns on a server, each in a new database, which is dropped afterwards.
//!
//! A server has one file at a time, and a server whose file has failed is not used again.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Result;
use quire_tests::pg::{Protocol, Session};
use quire_tests::{Quire, workers};

/// The time after which committed rows become segments in the runs with the extended protocol. It is short, so that this happens while a
/// file runs.
const SEAL_AGE: Duration = Duration::from_millis(50);

/// A file with one of these words changes or shows more than its own database, or shows the database's name, which is `quire` in
/// PostgreSQL's answers. Such a file gets a new server, and runs in that server's first database.
const SERVER_WIDE: &[&str] = &[
    "database",
    "current_catalog",
    "table_catalog",
    "information_schema",
    "create role",
    "create user",
    "alter role",
    "alter user",
    "pg_stat_",
    "from quire.",
];

/// A pool of the servers that no .slt file is using.
#[derive(Default)]
pub(crate) struct Servers {
    idle: Mutex<Vec<(Protocol, Quire)>>,
}

/// An empty database for one .slt file.
pub(crate) struct Database {
    server: Quire,
    protocol: Protocol,
    /// The database's name; `None` for the default database of a server that is not shared.
    name: Option<String>,
}

impl Database {
    pub(crate) fn address(&self) -> &str {
        self.server.address()
    }

    /// Returns the server's counts of distributed queries and fallbacks ([`workers::distributed`]); `None` with a single compute node.
    pub(crate) async fn distributed(&mut self) -> Result<Option<(u64, u64)>> {
        if workers::count() == 0 { Ok(None) } else { workers::distributed(self.server.process()).await.map(Some) }
    }

    pub(crate) fn name(&self) -> &str {
        self.name.as_deref().unwrap_or("quire")
    }
}

impl Servers {
    pub(crate) async fn database_for(&self, file: &str, text: &str, protocol: Protocol) -> Result<Database> {
        let mut lines = text.lines().filter(|line| !line.starts_with('#')).map(str::to_lowercase);
        if lines.any(|line| SERVER_WIDE.iter().any(|word| line.contains(word))) {
            return Ok(Database { server: start(protocol).await?, protocol, name: None });
        }
        let server = match self.take_idle(protocol) {
            Some(server) => server,
            None => start(protocol).await?,
        };
        let name = format!("slt_{file}");
        Session::open(server.address()).await?.run(Protocol::Simple, &format!("CREATE DATABASE {name}")).await?;
        Ok(Database { server, protocol, name: Some(name) })
    }

    /// Drops the database of a file that has passed, checks the server's log, and keeps the server for the next file.
    pub(crate) async fn take_back(&self, database: Database) -> Result<()> {
        let Database { mut server, protocol, name } = database;
        let Some(name) = name else { return server.process().check_log() };
        Session::open(server.address()).await?.run(Protocol::Simple, &format!("DROP DATABASE {name} WITH (FORCE)")).await?;
        server.process().check_log()?;
        self.idle().push((protocol, server));
        Ok(())
    }

    fn take_idle(&self, protocol: Protocol) -> Option<Quire> {
        let mut idle = self.idle();
        let at = idle.iter().position(|(of, _)| *of == protocol)?;
        Some(idle.swap_remove(at).1)
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(Protocol, Quire)>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn start(protocol: Protocol) -> Result<Quire> {
    match protocol {
        Protocol::Simple => Quire::dev().await,
        Protocol::Extended => Quire::builder().seal_rows(1).seal_age(SEAL_AGE).start().await,
    }
}
