//! `quire demo` in an empty directory outside the checkout.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quire_tests::program::{self, Ran};
use quire_tests::{Quire, lines};
use tempfile::TempDir;
use tokio::process::Child;

/// A working directory for the demo, with an empty `TMPDIR` of its own.
struct Directories {
    working: TempDir,
    temp: TempDir,
}

impl Directories {
    fn new() -> Result<Directories> {
        Ok(Directories { working: tempfile::tempdir()?, temp: tempfile::tempdir()? })
    }

    /// Starts the demo without a `PATH`, so that it can use neither Python nor any other program.
    fn spawn(&self, flags: &[&str]) -> Result<Child> {
        let mut command = program::command(&[&["demo"][..], flags].concat())?;
        Ok(command.current_dir(&self.working).env("TMPDIR", self.temp.path()).env("PATH", "").spawn()?)
    }

    async fn run(&self, flags: &[&str]) -> Result<Ran> {
        program::finish(self.spawn(flags)?).await
    }

    /// The entries of `TMPDIR`.
    fn data_dirs(&self) -> Result<Vec<PathBuf>> {
        fs::read_dir(&self.temp)?.map(|entry| Ok(entry?.path())).collect()
    }

    /// Checks that the demo has left neither data nor a process.
    fn check_clean(&self) -> Result<()> {
        ensure!(self.data_dirs()?.is_empty(), "data is left: {:?}", self.data_dirs()?);
        ensure!(self.server()?.is_none(), "the cluster still runs");
        Ok(())
    }

    /// The id of the process whose command line names a directory in `TMPDIR`.
    fn server(&self) -> Result<Option<u32>> {
        let temp = self.temp.path().to_string_lossy();
        let mut ids = fs::read_dir("/proc")?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<u32>().ok());
        Ok(ids.find(|id| fs::read_to_string(format!("/proc/{id}/cmdline")).is_ok_and(|line| line.contains(&*temp))))
    }

    /// Waits until the demo's cluster is ready.
    async fn wait_for_cluster(&self) -> Result<()> {
        let log = self.working.path().join("quire-demo/server.log");
        let ready = async {
            while !fs::read_to_string(&log).is_ok_and(|log| log.contains("Quire is ready")) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(120), ready).await.context("the cluster does not start")
    }
}

fn send(signal: &str, process: u32) -> Result<()> {
    ensure!(std::process::Command::new("sh").args(["-c", &format!("kill -{signal} {process}")]).status()?.success());
    Ok(())
}

#[tokio::test]
async fn the_demo_checks_the_answers_writes_a_report_and_removes_its_data() -> Result<()> {
    let directories = Directories::new()?;
    let ran = directories.run(&["--scale", "0.01"]).await?.ok()?;
    ensure!(ran.out.contains("22 of 22 answers right"), "{ran:?}");
    let report = ran.out.lines().find_map(|line| line.strip_prefix("report: ")).context("no report is named")?;
    ensure!(Path::new(report) == directories.working.path().canonicalize()?.join("quire-demo/report.html"), "{report}");
    let page = fs::read_to_string(report)?;
    ensure!(page.contains("22 of 22") && page.contains("lineitem"), "the queries or the load are missing:\n{page}");
    ensure!(page.contains(concat!("Quire ", env!("CARGO_PKG_VERSION"), ": answers right")), "the server has another name:\n{page}");
    directories.check_clean()
}

#[tokio::test]
async fn a_scale_without_reference_answers_says_so() -> Result<()> {
    let directories = Directories::new()?;
    let ran = directories.run(&["--scale", "0.02"]).await?.ok()?;
    let page = fs::read_to_string(directories.working.path().join("quire-demo/report.html"))?;
    for text in [&ran.out, &page] {
        ensure!(text.contains("Scale 0.02 has no reference answers; the scales 0.01, 0.1 and 1 have them."), "{text}");
        ensure!(text.contains("22 of 22") && text.contains("answers unchecked") && !text.contains("answers right"), "{text}");
    }
    ensure!(!page.contains("class=good"), "an unchecked answer is green:\n{page}");
    Ok(())
}

#[tokio::test]
async fn kept_data_is_served_by_quire_dev() -> Result<()> {
    let directories = Directories::new()?;
    let ran = directories.run(&["--scale", "0.01", "--keep", "--out", "elsewhere"]).await?.ok()?;
    ensure!(directories.working.path().join("elsewhere/report.html").exists() && directories.server()?.is_none(), "{ran:?}");
    let data_dir = directories.data_dirs()?.pop().context("no data is kept")?.display().to_string();
    ensure!(ran.out.contains(&format!(" dev --data-dir {data_dir}\n")), "{ran:?}");

    // The harness always gives an address for storage.
    let log = fs::read_to_string(directories.working.path().join("elsewhere/server.log"))?;
    let storage = log.split_once(" needs --storage ").and_then(|(_, rest)| rest.split(',').next()).context("no address is announced")?;
    let mut quire = Quire::builder().storage_nodes(3).flag("--data-dir", data_dir).flag("--storage-listen", storage).start().await?;
    ensure!(lines(&quire.connect().await?, "SELECT count(*) FROM lineitem").await? == ["60175"]);
    quire.stop().await
}

#[tokio::test]
async fn a_signal_leaves_nothing_behind() -> Result<()> {
    for (signal, code) in [("INT", 130), ("TERM", 143)] {
        let directories = Directories::new()?;
        let demo = directories.spawn(&["--scale", "0.1"])?;
        directories.wait_for_cluster().await?;
        send(signal, demo.id().context("the demo has ended")?)?;
        let ran = program::finish(demo).await?;
        ensure!(ran.code == Some(code), "{ran:?}");
        directories.check_clean()?;
    }
    Ok(())
}

#[tokio::test]
async fn errors_name_the_flag_that_helps() -> Result<()> {
    let directories = Directories::new()?;
    fs::write(directories.working.path().join("file"), "")?;
    let cases = [
        (["--out", "file/report"], "give another directory with --out"),
        (["--temp-dir", "file"], "give another directory with --temp-dir"),
        // No test machine has 8 TB free.
        (["--scale", "10000"], "needs about 8.0 TB of disk space"),
    ];
    for (flags, message) in cases {
        let ran = directories.run(&flags).await?;
        ensure!(ran.code == Some(1) && ran.err.contains(message), "{flags:?}: {ran:?}");
        directories.check_clean()?;
    }
    Ok(())
}
