//! What the program prints about itself: pages of the manual, man pages, completions.

use anyhow::{Context, Result, ensure};
use quire_tests::{paths, program};

#[tokio::test]
async fn pages_of_the_manual_are_as_the_program_prints_them() -> Result<()> {
    for page in ["command-line", "missing-functions", "settings"] {
        let path = paths::package().join(format!("../docs/reference/{page}.md"));
        let kept = std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        let printed = program::run(&["generate", page]).await?.ok()?.out;
        ensure!(kept == printed, "docs/reference/{page}.md is not what `quire generate {page}` prints: renew it with `make docs`");
    }
    Ok(())
}

#[tokio::test]
async fn man_pages_and_completions_have_each_command_but_the_hidden_one() -> Result<()> {
    let directory = tempfile::tempdir()?;
    program::run(&["generate", "man", &directory.path().to_string_lossy()]).await?.ok()?;
    for page in ["quire", "quire-dev", "quire-serve", "quire-tpch-run", "quire-admin-status"] {
        ensure!(directory.path().join(format!("{page}.1")).is_file(), "{page}.1 is missing");
    }
    ensure!(!directory.path().join("quire-generate.1").exists(), "a page for the hidden command");
    for shell in ["bash", "zsh", "fish"] {
        let script = program::run(&["generate", "completions", shell]).await?.ok()?.out;
        ensure!(script.contains("storage-nodes") && !script.contains("command-line"), "{shell}:\n{script}");
    }
    Ok(())
}

/// A command whose output pipe is closed, as in `quire admin status | head -1`, must exit without an error message.
#[tokio::test]
async fn a_command_whose_reader_has_gone_ends_without_a_word() -> Result<()> {
    for (command, code) in [(&["generate", "settings"][..], 0), (&["admin", "status", "--storage", "127.0.0.1:1"], 1)] {
        let mut child = program::spawn(command)?;
        drop(child.stdout.take());
        let ran = program::finish(child).await?;
        ensure!(ran.code == Some(code) && ran.err.is_empty(), "{command:?}: {ran:?}");
    }
    Ok(())
}
