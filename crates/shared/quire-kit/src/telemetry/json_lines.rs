//! Formats log events as JSON lines, identical to tracing-subscriber's. The library writes each quote and comma separately, which took a
//! twelfth of a compute node's time for small statements, since each statement is an event.

use std::fmt;

use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::{Format, Json, JsonFields, Writer};
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent};
use tracing_subscriber::registry::LookupSpan;

/// The initial buffer size of a log line, enough for a statement's event.
const LINE_BYTES: usize = 512;

/// A fast JSON formatter for log events. Falls back to the wrapped library formatter for rare cases.
pub(super) struct JsonLines(pub(super) Format<Json>);

impl<S: Subscriber + for<'a> LookupSpan<'a>> FormatEvent<S, JsonFields> for JsonLines {
    fn format_event(&self, context: &FmtContext<'_, S, JsonFields>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let about = event.metadata();
        // Events from the `log` crate have their real target in a field.
        if context.parent_span().is_some() || about.target() == "log" {
            return self.0.format_event(context, writer, event);
        }
        writer.write_str("{\"timestamp\":\"")?;
        SystemTime.format_time(&mut writer)?;
        let mut line = Line { bytes: Vec::with_capacity(LINE_BYTES), written: Ok(()) };
        line.bytes.push(b'"');
        line.add("level", about.level().as_str());
        event.record(&mut line);
        line.add("target", about.target());
        line.written?;
        line.bytes.extend_from_slice(b"}\n");
        writer.write_str(std::str::from_utf8(&line.bytes).map_err(|_| fmt::Error)?)
    }
}

struct Line {
    bytes: Vec<u8>,
    written: fmt::Result,
}

impl Line {
    fn add(&mut self, name: &str, value: impl serde::Serialize) {
        self.bytes.push(b',');
        let name = serde_json::to_writer(&mut self.bytes, name);
        self.bytes.push(b':');
        if name.and_then(|()| serde_json::to_writer(&mut self.bytes, &value)).is_err() {
            self.written = Err(fmt::Error);
        }
    }
}

impl Visit for Line {
    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field.name(), value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field.name(), value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field.name(), value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field.name(), value);
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field.name(), value);
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field.name(), format_args!("{value:?}"));
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Arc;

    use parking_lot::Mutex;
    use tracing_subscriber::fmt::format;

    use super::JsonLines;

    #[derive(Clone, Default)]
    struct CapturedOutput(Arc<Mutex<Vec<u8>>>);

    impl io::Write for CapturedOutput {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl CapturedOutput {
        /// Returns the logged lines, with the digits of their timestamps replaced by zeros.
        fn lines(&self) -> Vec<String> {
            let timeless = |line: &str| {
                let (time, rest) = line.split_once(',').expect("a line has several fields");
                format!("{},{rest}", time.replace(|c: char| c.is_ascii_digit(), "0"))
            };
            String::from_utf8_lossy(&self.0.lock()).split_inclusive('\n').map(timeless).collect()
        }
    }

    fn events() {
        let (text, error) = ("\"é\"\n\\\u{1}", io::Error::other("no \"room\""));
        tracing::info!(target: "quire::statement", text, none = None::<u64>, some = Some(1u64), less = -1, half = 0.5, nan = f64::NAN);
        tracing::warn!(yes = true, %error, debug = ?[text], wide = u128::MAX, cause = &error as &dyn std::error::Error, "{text} said");
        tracing::info_span!("task", name = text).in_scope(|| tracing::warn!("within"));
    }

    #[test]
    fn lines_are_those_of_the_library() {
        let (ours, theirs) = (CapturedOutput::default(), CapturedOutput::default());
        let to = |written: CapturedOutput| tracing_subscriber::fmt().json().flatten_event(true).with_writer(move || written.clone());
        tracing::subscriber::with_default(to(theirs.clone()).finish(), events);
        tracing::subscriber::with_default(to(ours.clone()).event_format(JsonLines(format().json().flatten_event(true))).finish(), events);
        assert_eq!(theirs.lines().len(), 3);
        assert_eq!(ours.lines(), theirs.lines());
    }
}
