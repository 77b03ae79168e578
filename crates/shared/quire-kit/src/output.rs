//! Output of command-line commands: results on standard output, everything else on standard error.
//!
//! `println!` panics if the pipe is closed, as in `quire admin status | head -1`. These functions ignore a closed pipe: the command
//! continues, and its exit code reports the result.

use std::fmt::{Arguments, Display};
use std::io::{self, Write};

/// Prints a line to standard output like `println!`, but ignores a closed pipe.
#[macro_export]
macro_rules! say {
    ($($text:tt)*) => { $crate::output::write(format_args!("{}\n", format_args!($($text)*))) };
}

/// Prints a line to standard error like `eprintln!`, but ignores write errors.
#[macro_export]
macro_rules! note {
    ($($text:tt)*) => { $crate::output::note(format_args!("{}\n", format_args!($($text)*))) };
}

/// Writes text to standard output. Ignores a closed pipe, and exits the process on any other error, such as a full disk.
pub fn write(text: impl Display) {
    let mut out = io::stdout().lock();
    if let Err(error) = written(&mut out, &text) {
        note(format_args!("quire: cannot write to standard output: {error}\n"));
        std::process::exit(1);
    }
}

fn written(out: &mut impl Write, text: &impl Display) -> io::Result<()> {
    match write!(out, "{text}").and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        result => result,
    }
}

/// Writes text to standard error, ignoring write errors.
pub fn note(text: Arguments<'_>) {
    // There is nowhere left to report a failure.
    let _unheard = io::stderr().lock().write_fmt(text);
}

#[cfg(test)]
mod tests {
    use super::*;

    struct FailingWriter(io::ErrorKind);

    impl Write for FailingWriter {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(self.0.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_reader_that_has_gone_is_no_error() {
        assert!(written(&mut FailingWriter(io::ErrorKind::BrokenPipe), &"text").is_ok());
        assert!(written(&mut FailingWriter(io::ErrorKind::StorageFull), &"text").is_err());
    }
}
