//! The progress bar, which shows only on a terminal.

use std::io::Read;

use indicatif::{ProgressBar, ProgressStyle};

/// A progress bar that counts the stored bytes read in the current phase.
pub(super) struct Progress(ProgressBar);

impl Progress {
    pub(super) fn new() -> Progress {
        let style = ProgressStyle::with_template("{msg} {wide_bar} {bytes}/{total_bytes}, {eta} left").expect("the template is valid");
        Progress(ProgressBar::new(0).with_style(style))
    }

    /// Returns an invisible progress bar, for reads that should not count, such as a look at the start of a file.
    pub(super) fn hidden() -> Progress {
        Progress(ProgressBar::hidden())
    }

    pub(super) fn begin(&self, phase: &'static str, bytes: u64) {
        self.0.set_message(phase);
        self.0.set_length(bytes);
        self.0.reset();
    }

    pub(super) fn advance(&self, bytes: usize) {
        self.0.inc(bytes as u64);
    }

    pub(super) fn counting<R: Read>(&self, reader: R) -> impl Read + use<R> {
        self.0.wrap_read(reader)
    }

    /// Removes the progress bar until the next phase of the load begins.
    pub(super) fn clear(&self) {
        self.0.finish_and_clear();
    }
}
