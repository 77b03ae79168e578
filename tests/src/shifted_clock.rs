//! Puts a clock of a child process ahead, through a small C library in `LD_PRELOAD`.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

/// The C source of a library that adds the length of the file `OFFSET`, as seconds, to the clock `SHIFTED`. A length can be read without
/// opening the file.
const SOURCE: &str = "#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
    struct stat offset;
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock == SHIFTED && stat(OFFSET, &offset) == 0) time->tv_sec += offset.st_size;
    return result;
}";

/// A clock that runs ahead in every process that preloads [`ShiftedClock::library`].
pub struct ShiftedClock {
    library: String,
    offset: File,
}

impl ShiftedClock {
    /// Compiles a library in `dir` that shifts the time of day.
    pub fn wall(dir: &Path) -> Result<ShiftedClock> {
        ShiftedClock::compile(dir, "CLOCK_REALTIME")
    }

    /// Compiles a library in `dir` that shifts the clock of timers and timeouts.
    pub fn monotonic(dir: &Path) -> Result<ShiftedClock> {
        ShiftedClock::compile(dir, "CLOCK_MONOTONIC")
    }

    /// Returns the path of the library that shifts the clock, for `LD_PRELOAD`.
    pub fn library(&self) -> &str {
        &self.library
    }

    /// Sets how far the clock is ahead, in whole seconds. Running processes see the change at once.
    pub fn set_ahead(&self, offset: Duration) -> Result<()> {
        Ok(self.offset.set_len(offset.as_secs())?)
    }

    fn compile(dir: &Path, clock: &str) -> Result<ShiftedClock> {
        let [source, library, offset] = ["clock.c", "clock.so", "clock.offset"].map(|name| dir.join(name));
        std::fs::write(&source, format!("#define SHIFTED {clock}\n#define OFFSET {offset:?}\n{SOURCE}"))?;
        let compiled = Command::new("cc").args(["-shared", "-fPIC", "-o"]).args([&library, &source]).status().context("cannot run cc")?;
        ensure!(compiled.success(), "cc cannot compile {}", source.display());
        Ok(ShiftedClock { library: library.display().to_string(), offset: File::create(offset)? })
    }
}
