//! A PostgreSQL server of our own, gone at the end.

use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

/// The PostgreSQL version that Quire is compared with; see `docs/guide/coming-from-postgresql.md`.
const VERSION: &str = "15";

/// The packages of conda-forge that vectors are compared with, because Debian 12 has no pgvector.
const WITH_PGVECTOR: [&str; 2] = ["postgresql==18.6", "pgvector==0.8.1"];

const PORTS_TRIED: u8 = 3;

pub(crate) struct Postgres {
    programs: PathBuf,
    /// The PostgreSQL server's `host:port`.
    pub(crate) address: String,
    dir: TempDir,
}

impl Postgres {
    /// Starts a temporary PostgreSQL server without a database for tests.
    pub(crate) fn start() -> Result<Postgres> {
        Postgres::start_from(programs()?)
    }

    /// Starts a temporary server from the programs in this directory.
    pub(crate) fn start_from(programs: PathBuf) -> Result<Postgres> {
        let dir = tempfile::Builder::new().prefix("quire-random-").tempdir()?;
        // As root it runs as the user postgres, who has to get in.
        std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o777))?;
        let mut postgres = Postgres { programs, address: String::new(), dir };
        postgres.run("initdb", &["-U", "quire", "-A", "trust", "--locale=C.UTF-8", "--encoding=UTF8", "--no-sync"])?;
        // Somebody else may take the port between our look and the server's.
        let port = (0..PORTS_TRIED).find_map(|_| postgres.listen().ok()).context("PostgreSQL does not start")?;
        postgres.address = format!("127.0.0.1:{port}");
        Ok(postgres)
    }

    /// Creates an empty database.
    pub(crate) fn create_database(&self, name: &str) -> Result<()> {
        let maintenance = format!("--maintenance-db=postgresql://quire@{}/postgres", self.address);
        let status = command(&self.programs.join("createdb"), self.dir.path())?.args([&maintenance, name]).status()?;
        ensure!(status.success(), "createdb ended with {status}");
        Ok(())
    }

    /// Starts the server on a free port.
    fn listen(&self) -> Result<u16> {
        let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port();
        let sockets = self.dir.path().display();
        let options = format!("-p {port} -k {sockets} -c listen_addresses=127.0.0.1 -c timezone=UTC -c fsync=off -c jit=off");
        let log = self.dir.path().join("log").display().to_string();
        self.run("pg_ctl", &["start", "-w", "-l", &log, "-o", &options])?;
        Ok(port)
    }

    /// Runs a PostgreSQL program such as `initdb` or `pg_ctl` on the server's data directory.
    fn run(&self, program: &str, arguments: &[&str]) -> Result<()> {
        let mut command = command(&self.programs.join(program), self.dir.path())?;
        command.args(arguments).arg("-D").arg(self.dir.path().join("data"));
        let status = command.status().with_context(|| format!("cannot run {program}"))?;
        ensure!(status.success(), "{program} ended with {status}");
        Ok(())
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        if let Err(error) = self.run("pg_ctl", &["stop", "-m", "immediate"]) {
            eprintln!("PostgreSQL is left behind: {error:#}");
        }
    }
}

/// Returns the directory with the programs of the reference PostgreSQL version.
fn programs() -> Result<PathBuf> {
    let path = Path::new("/usr/lib/postgresql").join(VERSION).join("bin");
    ensure!(path.join("initdb").is_file(), "there is no PostgreSQL {VERSION}: scripts/setup.sh tests");
    Ok(path)
}

/// Installs PostgreSQL with pgvector into `directory`, and returns the directory of its programs. micromamba keeps the downloads.
pub(crate) fn install_pgvector(directory: &Path) -> Result<PathBuf> {
    // The server may run as the user postgres, who has to read the programs.
    std::fs::set_permissions(directory, std::fs::Permissions::from_mode(0o755))?;
    let prefix = directory.join("pgvector");
    let mut command = Command::new("micromamba");
    command.args(["create", "--quiet", "--yes", "--override-channels", "--channel", "conda-forge", "--prefix"]);
    let status = command.arg(&prefix).args(WITH_PGVECTOR).status().context("pgvector comes from conda-forge: install micromamba")?;
    ensure!(status.success(), "micromamba ended with {status}");
    Ok(prefix.join("bin"))
}

/// Builds the command for a PostgreSQL program. PostgreSQL refuses to run as root, so it runs as `postgres` if root owns the test's
/// directory `ours`.
fn command(program: &Path, ours: &Path) -> Result<Command> {
    let mut command = if std::fs::metadata(ours)?.uid() == 0 {
        let mut command = Command::new("runuser");
        command.args(["-u", "postgres", "--"]).arg(program);
        command
    } else {
        Command::new(program)
    };
    command.current_dir("/").stdin(Stdio::null()).stdout(Stdio::null());
    Ok(command)
}
