//! Controls one `quire` process in a test: start, readiness, kill, stop, and restart on the same directories.

use std::ffi::OsString;
use std::fs::OpenOptions;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::{binary, http, logs};

/// The timeout for a process to become ready. It allows for a cold start on a busy machine, including elections.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for a process to finish its running work and exit after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(20);

/// The allocator's options, as the program sets them. A node that lacks them executes itself again, and each execution spends 25 ms of a
/// processor before `main`.
pub const ALLOCATOR_OPTIONS: [(&str, &str); 4] = [
    ("MIMALLOC_ALLOW_THP", "0"),
    ("MIMALLOC_ARENA_PURGE_IMMEDIATE_SIZE", "1024GiB"),
    ("MIMALLOC_ARENA_PURGE_MULT", "10"),
    ("MIMALLOC_PURGE_DELAY", "10000"),
];

/// A `quire` process that a test has started. It is killed when dropped, and its log goes to a file.
pub struct Process {
    name: String,
    arguments: Vec<OsString>,
    /// The binary to run instead of the binary under test, if any.
    program: Option<PathBuf>,
    environment: Vec<(String, String)>,
    http: SocketAddr,
    log: PathBuf,
    allowed: Vec<String>,
    child: Option<Child>,
}

impl Process {
    pub(crate) fn new(name: &str, arguments: Vec<OsString>, environment: &[(String, String)], http: SocketAddr, dir: &Path) -> Process {
        Process {
            name: name.to_string(),
            arguments,
            program: None,
            environment: environment.to_vec(),
            http,
            log: dir.join(format!("{name}.log")),
            allowed: vec![],
            child: None,
        }
    }

    /// Spawns the process with its stored arguments, without waiting; see [`Process::ready`].
    pub fn start(&mut self) -> Result<()> {
        ensure!(!self.is_running(), "{} runs already", self.name);
        let log = OpenOptions::new().create(true).append(true).open(&self.log)?;
        let mut command = Command::new(self.program.clone().map_or_else(binary::quire, Ok)?);
        // The caller's own settings do not leak into a test.
        for (name, _) in std::env::vars_os().filter(|(n, _)| n.to_string_lossy().starts_with("QUIRE_")) {
            command.env_remove(name);
        }
        // Tests stop nodes while their clients are in transactions.
        command.env("QUIRE_DRAIN_TIMEOUT", "5s");
        // Tests count the pages that a restarted node reads. A released version would warn of the variable.
        if self.program.is_none() {
            command.env("QUIRE_WARM_UP_TIME", "0s");
            // Released page servers lack the flag that other nodes get for this.
            command.env("QUIRE_TOUCH_MEMORY", "0");
            // Tests count commits, tables and objects, to which a node that stops would add its usage.
            command.env("QUIRE_USAGE_HISTORY", "0s");
        }
        // A plan that DataFusion would have to coerce is an error.
        command.env("QUIRE_CHECK_PLANS", "1");
        command.envs(ALLOCATOR_OPTIONS);
        command.args(&self.arguments).envs(self.environment.iter().cloned());
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.child = Some(command.spawn().with_context(|| format!("cannot start {}", self.name))?);
        Ok(())
    }

    /// Sets the binary for the process's next starts. `None` is the binary under test.
    pub fn set_program(&mut self, program: Option<PathBuf>) {
        self.program = program;
    }

    /// Replaces the command line for the process's next starts.
    pub(crate) fn set_arguments(&mut self, arguments: Vec<OsString>) {
        self.arguments = arguments;
    }

    /// Changes the value of an existing command-line flag for the process's next starts.
    pub fn set_flag(&mut self, name: &str, value: &str) -> Result<()> {
        let at = self.arguments.iter().position(|argument| argument == name).with_context(|| format!("{} has no {name}", self.name))?;
        self.arguments[at + 1] = value.into();
        Ok(())
    }

    /// Sets an environment variable for the process's next starts.
    pub fn set_env(&mut self, name: &str, value: &str) {
        self.environment.push((name.to_string(), value.to_string()));
    }

    /// Waits until the process's log contains this text after its first `bytes` bytes.
    pub async fn logs_after(&self, bytes: usize, text: &str) -> Result<()> {
        let deadline = Instant::now() + READY_TIMEOUT;
        while !self.log()?.get(bytes..).is_some_and(|new| new.contains(text)) {
            ensure!(Instant::now() < deadline, "{} does not log {text:?} in {READY_TIMEOUT:?}\n{}", self.name, logs::tail(&self.log));
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// Waits until the process exits by itself, and returns its exit code.
    pub async fn ended(&mut self) -> Result<Option<i32>> {
        let deadline = Instant::now() + READY_TIMEOUT;
        loop {
            if let Some(status) = self.child.as_mut().with_context(|| format!("{} does not run", self.name))?.try_wait()? {
                self.child = None;
                return Ok(status.code());
            }
            ensure!(Instant::now() < deadline, "{} does not end in {READY_TIMEOUT:?}\n{}", self.name, logs::tail(&self.log));
            tokio::time::sleep(POLL).await;
        }
    }

    /// Waits until the process's HTTP port answers, whether or not the process is ready.
    pub async fn answers(&self) -> Result<()> {
        let deadline = Instant::now() + READY_TIMEOUT;
        while let Err(error) = self.readiness().await {
            ensure!(Instant::now() < deadline, "{} does not answer in {READY_TIMEOUT:?}: {error:#}", self.name);
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// Waits until the process's `/readyz` returns the status 200.
    pub async fn ready(&mut self) -> Result<()> {
        let deadline = Instant::now() + READY_TIMEOUT;
        loop {
            let answer = http::get(self.http, "/readyz").await;
            if matches!(answer, Ok((200, _))) {
                return Ok(());
            }
            if let Some(status) = self.child.as_mut().context("it was not started")?.try_wait()? {
                self.child = None;
                bail!("{} ended while starting: {status}\n{}", self.name, logs::tail(&self.log));
            }
            if Instant::now() > deadline {
                let answer = answer.map_or_else(|e| e.to_string(), |(status, body)| format!("{status} {}", body.trim()));
                bail!("{} was not ready in {READY_TIMEOUT:?}: {answer}\n{}", self.name, logs::tail(&self.log));
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Requests the process's `/readyz` once, and returns the status and body.
    pub async fn readiness(&self) -> Result<(u16, String)> {
        http::get(self.http, "/readyz").await
    }

    /// Starts the process and waits until it is ready.
    pub async fn restart(&mut self) -> Result<()> {
        self.start()?;
        self.ready().await
    }

    /// Kills the process with SIGKILL, and waits until it has exited.
    pub fn kill9(&mut self) -> Result<()> {
        let mut child = self.child.take().with_context(|| format!("{} does not run", self.name))?;
        child.kill()?;
        child.wait()?;
        Ok(())
    }

    /// Stops the process with SIGTERM. Fails unless it exits in time with the code 0.
    pub async fn stop(&mut self) -> Result<()> {
        let status = self.terminate().await?;
        ensure!(status.success(), "{} ended with {status}\n{}", self.name, logs::tail(&self.log));
        Ok(())
    }

    /// Sends the process SIGTERM without waiting for its exit; see [`Process::ended`].
    pub fn drain(&self) -> Result<()> {
        self.signal("TERM")
    }

    /// Suspends the process with SIGSTOP until [`Process::resume`]. Its connections stay open.
    pub fn pause(&self) -> Result<()> {
        self.signal("STOP")?;
        // The other threads go on until the one that takes the signal gets a processor.
        let began = Instant::now();
        while self.has_running_thread()? {
            ensure!(began.elapsed() < STOP_TIMEOUT, "{} does not stand still", self.name);
            std::thread::sleep(POLL / 20);
        }
        Ok(())
    }

    fn has_running_thread(&self) -> Result<bool> {
        // A thread that has just ended has no state.
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.id()?))?.flatten();
        let mut stats = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("stat")).ok());
        Ok(stats.any(|stat| !stat.rsplit(')').next().unwrap_or_default().trim_start().starts_with(['T', 'Z', 'X'])))
    }

    /// Continues the process with SIGCONT after [`Process::pause`].
    pub fn resume(&self) -> Result<()> {
        self.signal("CONT")
    }

    /// Returns the operating system's id of the running process.
    pub fn id(&self) -> Result<u32> {
        Ok(self.child.as_ref().with_context(|| format!("{} does not run", self.name))?.id())
    }

    fn signal(&self, name: &str) -> Result<()> {
        let child = self.child.as_ref().with_context(|| format!("{} does not run", self.name))?;
        // The shell's kill is everywhere, and a signal needs unsafe code or a crate otherwise.
        let sent = Command::new("sh").args(["-c", &format!("kill -{name} {}", child.id())]).status()?;
        ensure!(sent.success(), "cannot send SIG{name} to {}", self.name);
        Ok(())
    }

    async fn terminate(&mut self) -> Result<ExitStatus> {
        self.drain()?;
        let child = self.child.as_mut().with_context(|| format!("{} does not run", self.name))?;
        let deadline = Instant::now() + STOP_TIMEOUT;
        loop {
            if let Some(status) = child.try_wait()? {
                self.child = None;
                return Ok(status);
            }
            if Instant::now() > deadline {
                bail!("{} did not stop in {STOP_TIMEOUT:?} after SIGTERM\n{}", self.name, logs::tail(&self.log));
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Whether the process was started and has not exited.
    pub fn is_running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|c| matches!(c.try_wait(), Ok(None)))
    }

    /// Returns the address of the process's HTTP port.
    pub fn http(&self) -> SocketAddr {
        self.http
    }

    /// Returns the process's whole log.
    pub fn log(&self) -> Result<String> {
        Ok(String::from_utf8_lossy(&std::fs::read(&self.log)?).into_owned())
    }

    /// Returns the CPU time that all threads of the process have used.
    pub fn processor_time(&self) -> Result<Duration> {
        let child = self.child.as_ref().with_context(|| format!("{} does not run", self.name))?;
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", child.id()))?;
        // Behind the name, which may have spaces: the times in user and kernel mode are the 14th and 15th of all.
        let behind = stat.rsplit(')').next().unwrap_or_default();
        let ticks = behind.split_whitespace().skip(11).take(2).map(str::parse::<u64>).sum::<Result<u64, _>>()?;
        // A tick is a hundredth of a second on every Linux that Rust runs on.
        Ok(Duration::from_millis(10 * ticks))
    }

    /// Returns the process's anonymous resident memory in bytes, which excludes mapped files.
    pub fn resident_bytes(&self) -> Result<u64> {
        self.status_bytes("RssAnon:")
    }

    /// Returns the process's peak resident memory in bytes, including mapped files.
    pub fn most_resident_bytes(&self) -> Result<u64> {
        self.status_bytes("VmHWM:")
    }

    fn status_bytes(&self, name: &str) -> Result<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.id()?))?;
        let kib = status.lines().find_map(|line| line.strip_prefix(name)?.strip_suffix("kB")).with_context(|| format!("no {name}"))?;
        Ok(kib.trim().parse::<u64>()? << 10)
    }

    /// Returns the text of the process's `/metrics` endpoint.
    pub async fn metrics(&self) -> Result<String> {
        let (status, body) = http::get(self.http, "/metrics").await?;
        ensure!(status == 200, "/metrics: {status}");
        Ok(body)
    }

    /// Allows warnings and errors that contain this text in the process's log, which would otherwise fail the test.
    pub fn allow_log(&mut self, text: &str) {
        self.allowed.push(text.to_string());
    }

    /// Fails if the process's log has an unexpected warning, error or panic.
    pub fn check_log(&self) -> Result<()> {
        logs::check(&self.log, &self.allowed)
    }

    /// Kills the process at the end of a test if it still runs, and fails the test if its log has an unexpected warning, error or panic.
    pub(crate) fn finish(&mut self) {
        if self.child.is_some() {
            self.kill9().unwrap_or_else(|e| eprintln!("{}: {e:#}", self.name));
        }
        if let Err(error) = self.check_log() {
            if std::thread::panicking() {
                eprintln!("{error:#}");
            } else {
                panic!("{error:#}");
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(child) = self.child.as_mut()
            && let Err(error) = child.kill().and_then(|()| child.wait().map(|_| ()))
        {
            eprintln!("cannot kill {}: {error}", self.name);
        }
    }
}
