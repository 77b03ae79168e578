//! A machine with the Debian package on it, under a temporary root.
//!
//! The units and the files of `/etc/quire` are those of `deploy/systemd`. Shell commands run with the package's paths moved below the root.
//! There is no systemd: `systemctl` notes what it is asked for, and the machine then does that by the unit's `ExecStart`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use tempfile::TempDir;

use crate::dev::temporary_dir;
use crate::ports::{self, Ports};
use crate::program::{self, Ran};
use crate::{Process, S3, binary, paths};

/// The directories that the Debian package and its systemd units use.
const DIRECTORIES: [&str; 3] = ["/etc/quire", "/var/lib/quire", "/var/cache/quire"];
const MACHINES: u16 = 3;

/// One of three simulated machines with the Debian package installed under a temporary root. Each has the files of a storage node and of a
/// compute node.
pub struct Machine {
    number: u16,
    storage_http: SocketAddr,
    compute_http: SocketAddr,
    postgres: SocketAddr,
    /// The processes of the simulated systemd units, by unit name including the instance.
    units: BTreeMap<String, Process>,
    allowed: Vec<String>,
    // Dropped last: the processes have open files in one and open ports in the other.
    root: TempDir,
    _ports: Option<Ports>,
}

impl Machine {
    /// Creates three simulated machines, configured as the Debian package's README says. No process runs on them yet.
    pub async fn three(s3: &S3) -> Result<Vec<Machine>> {
        let mut ports = Ports::claim()?;
        let (listen, storage_http) = (ports.take(MACHINES)?, ports.take(MACHINES)?);
        let (postgres, compute_http) = (ports.take(MACHINES)?, ports.take(MACHINES)?);
        let mut ports = Some(ports);
        let certificates = temporary_dir()?;
        program::run(&["admin", "certs", "--dir", &certificates.path().display().to_string()]).await?.ok()?;
        let list = |item: &dyn Fn(u16) -> String| format!("{:?}", (0..MACHINES).map(item).collect::<Vec<_>>());
        let quoted = |text: &dyn std::fmt::Display| format!("\"{text}\"");
        let mut machines = vec![];
        for i in 0..MACHINES {
            let machine = Machine {
                number: i + 1,
                storage_http: ports::nth(storage_http, i),
                compute_http: ports::nth(compute_http, i),
                postgres: ports::nth(postgres, i),
                units: BTreeMap::new(),
                allowed: vec![],
                root: temporary_dir()?,
                _ports: ports.take(),
            };
            machine.install()?;
            let storage = [
                ("listen", quoted(&ports::nth(listen, i))),
                ("peers", list(&|i| format!("{}={}", i + 1, ports::nth(listen, i)))),
                ("http", quoted(&machine.storage_http)),
                ("object-store", quoted(&s3.url())),
                ("cache-disk", quoted(&"1GiB")),
                ("touch-memory", quoted(&0)),
            ];
            machine.configure("storage.toml", " = ", &storage)?;
            let compute = [
                ("storage", list(&|i| ports::nth(listen, i).to_string())),
                ("listen", quoted(&machine.postgres)),
                ("http", quoted(&machine.compute_http)),
                ("memory-limit", quoted(&"1GiB")),
                ("cache-disk", quoted(&"1GiB")),
                ("touch-memory", quoted(&0)),
            ];
            machine.configure("compute.toml", " = ", &compute)?;
            machine.configure("object-store.env", "=", &s3.environment())?;
            let own = ["crt", "key"].map(|kind| (format!("storage-{}.{kind}", i + 1), format!("storage.{kind}")));
            for (from, to) in own.into_iter().chain(["ca.crt", "compute.crt", "compute.key"].map(|name| (name.into(), name.into()))) {
                std::fs::copy(certificates.path().join(from), machine.path("/etc/quire").join(to))?;
            }
            machines.push(machine);
        }
        Ok(machines)
    }

    /// Maps an absolute path of the Debian package to its place under this machine's temporary root.
    pub fn path(&self, path: &str) -> PathBuf {
        self.root.path().join(path.trim_start_matches('/'))
    }

    /// Returns the `host:port` of the machine's compute node.
    pub fn postgres(&self) -> String {
        self.postgres.to_string()
    }

    /// Allows warnings and errors that contain this text in the logs of the systemd units that are started from now on.
    pub fn allow_log(&mut self, text: &str) {
        self.allowed.push(text.to_string());
    }

    /// Returns the process of a systemd unit that was started, such as `quire-storage@1`.
    pub fn unit(&mut self, name: &str) -> Result<&mut Process> {
        self.units.get_mut(name).with_context(|| format!("{name} was never started"))
    }

    /// Runs shell commands to their end or to the first that fails. `$N` is the number of the machine's storage node.
    pub async fn run(&mut self, commands: &str) -> Result<Ran> {
        let mut shell = tokio::process::Command::new("sh");
        let path = format!("{}:{}", self.path("/usr/bin").display(), std::env::var("PATH")?);
        shell.args(["-e", "-c", &self.below_root(commands)]).current_dir(self.root.path());
        shell.env_clear().env("PATH", path).env("N", self.number.to_string()).env("TMPDIR", self.path("/tmp"));
        let piped = std::process::Stdio::piped;
        let ran = program::finish(shell.stdout(piped()).stderr(piped()).kill_on_drop(true).spawn()?).await?;
        let asked = std::fs::read_to_string(self.path("/systemctl"))?;
        std::fs::write(self.path("/systemctl"), "")?;
        for request in asked.lines() {
            self.systemctl(request).await?;
        }
        Ok(ran)
    }

    /// Stops the processes of all simulated systemd units, and fails on an unexpected warning or error in a log.
    pub async fn stop(&mut self) -> Result<()> {
        for process in self.units.values_mut() {
            if process.is_running() {
                process.stop().await?;
            }
            process.check_log()?;
        }
        Ok(())
    }

    fn below_root(&self, text: &str) -> String {
        DIRECTORIES.iter().fold(text.to_string(), |text, path| text.replace(path, &self.path(path).display().to_string()))
    }

    fn packaged(&self, file: &str) -> Result<String> {
        Ok(self.below_root(&std::fs::read_to_string(paths::package().join("../deploy/systemd").join(file))?))
    }

    fn install(&self) -> Result<()> {
        ["/etc/quire", "/usr/bin", "/tmp"].iter().try_for_each(|path| std::fs::create_dir_all(self.path(path)))?;
        std::os::unix::fs::symlink(binary::quire()?.canonicalize()?, self.path("/usr/bin/quire"))?;
        std::fs::write(self.path("/systemctl"), "")?;
        let systemctl = format!("echo \"$*\" >> '{}'", self.path("/systemctl").display());
        // The machine that runs the tests has no user quire.
        let chown = r#"test "$1 $2" = "-R quire:quire" && test -d "$3""#;
        for (name, script) in [("systemctl", systemctl.as_str()), ("chown", chown)] {
            let path = self.path("/usr/bin").join(name);
            std::fs::write(&path, format!("#!/bin/sh\n{script}\n"))?;
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755))?;
        }
        Ok(())
    }

    /// Puts a packaged file into `/etc/quire`, with other values for some keys.
    fn configure(&self, file: &str, equals: &str, values: &[(&str, String)]) -> Result<()> {
        let text = self.packaged(file)?;
        let kept = text.lines().filter(|line| !values.iter().any(|(key, _)| line.starts_with(&format!("{key}{equals}"))));
        let lines = kept.map(str::to_string).chain(values.iter().map(|(key, value)| format!("{key}{equals}{value}")));
        Ok(std::fs::write(self.path("/etc/quire").join(file), lines.map(|line| line + "\n").collect::<String>())?)
    }

    async fn systemctl(&mut self, request: &str) -> Result<()> {
        let (verb, unit) = request.split_once(' ').context("systemctl without a unit")?;
        ensure!(["start", "stop", "restart"].contains(&verb), "systemctl {request} is not imitated");
        if !self.units.contains_key(unit) {
            let process = self.process_of(unit)?;
            self.units.insert(unit.to_string(), process);
        }
        let process = self.unit(unit)?;
        if verb != "start" && process.is_running() {
            process.stop().await?;
        }
        if verb != "stop" && !process.is_running() {
            process.start()?;
        }
        Ok(())
    }

    fn process_of(&self, unit: &str) -> Result<Process> {
        let (file, instance, http) = match unit.split_once('@') {
            Some((name, instance)) => (format!("{name}@.service"), instance, self.storage_http),
            None => (format!("{unit}.service"), "", self.compute_http),
        };
        let text = self.packaged(&file)?.replace("%i", instance);
        let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        let Some(command) = value("ExecStart") else { bail!("{file} has no ExecStart") };
        let mut command = command.to_string();
        for (key, variable, base) in
            [("StateDirectory", "${STATE_DIRECTORY}", "/var/lib"), ("CacheDirectory", "${CACHE_DIRECTORY}", "/var/cache")]
        {
            if let Some(name) = value(key) {
                command = command.replace(variable, &self.path(base).join(name).display().to_string());
            }
        }
        let variables = value("EnvironmentFile").map(|file| std::fs::read_to_string(file.trim_start_matches('-'))).transpose()?;
        let variables = variables.iter().flat_map(|text| text.lines()).filter(|line| !line.starts_with('#'));
        let environment: Vec<_> = variables.filter_map(|line| line.split_once('=')).map(|(k, v)| (k.to_string(), v.to_string())).collect();
        let mut process = Process::new(unit, command.split(' ').skip(1).map(Into::into).collect(), &environment, http, self.root.path());
        self.allowed.iter().for_each(|text| process.allow_log(text));
        Ok(process)
    }
}
