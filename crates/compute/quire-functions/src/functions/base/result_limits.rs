//! Limits on function results: a value may be as large as in PostgreSQL, and a batch as large as the queries' free memory.

use std::cell::{Cell, OnceCell};
use std::sync::Arc;

use datafusion::config::ConfigOptions;
use datafusion::error::DataFusionError;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use quire_error::{SqlError, sqlstate};
use quire_types::MEMORY_LIMIT_SETTING;

use super::session_config::in_configuration;
pub(crate) use quire_values::VALUE_BYTES_MAX;

/// The granularity of memory accounting for function results, so that small results cost nothing.
const STEP_BYTES: usize = 1 << 20;

/// Checks the size of a value before it is built. Fails with 54000 if it exceeds the maximum, or is `None` after an overflow.
#[inline]
pub(crate) fn requested(bytes: Option<usize>) -> Result<usize, SqlError> {
    bytes
        .filter(|bytes| *bytes <= VALUE_BYTES_MAX)
        .ok_or_else(|| SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "requested length too large"))
}

/// Returns the error 54000 for a text of `bytes` bytes that cannot grow by `more`.
pub(crate) fn cannot_enlarge(bytes: usize, more: usize) -> SqlError {
    SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "out of memory")
        .with_detail(format!("Cannot enlarge string buffer containing {bytes} bytes by {more} more bytes."))
}

/// A string buffer that checks the maximum size of a value and the memory limit as it grows.
pub(crate) struct TextBuffer<'a> {
    text: String,
    room: &'a CallMemory<'a>,
}

impl<'a> TextBuffer<'a> {
    pub(crate) fn within(room: &'a CallMemory<'a>) -> TextBuffer<'a> {
        TextBuffer { text: String::new(), room }
    }

    /// Appends text to the buffer. Fails if that would exceed the maximum size of a value or the memory limit.
    #[inline]
    pub(crate) fn push(&mut self, more: &str) -> Result<(), SqlError> {
        self.reserve(more.len())?.push_str(more);
        Ok(())
    }

    /// Appends `blanks` spaces.
    pub(crate) fn pad(&mut self, blanks: usize) -> Result<(), SqlError> {
        self.reserve(blanks)?.extend(std::iter::repeat_n(' ', blanks));
        Ok(())
    }

    /// Reserves capacity for `more` bytes, and returns the string for appending.
    #[inline]
    pub(crate) fn reserve(&mut self, more: usize) -> Result<&mut String, SqlError> {
        if self.text.len().saturating_add(more) > self.text.capacity().min(VALUE_BYTES_MAX) {
            self.grow(more)?;
        }
        Ok(&mut self.text)
    }

    fn grow(&mut self, more: usize) -> Result<(), SqlError> {
        let bytes = self.text.len().saturating_add(more);
        if bytes > VALUE_BYTES_MAX {
            return Err(cannot_enlarge(self.text.len(), more));
        }
        self.room.fits(bytes.max(self.text.capacity() * 2))?;
        self.text.reserve(more);
        Ok(())
    }

    /// Returns the buffer's string, for a caller that reads or empties it.
    #[inline]
    pub(crate) fn text(&mut self) -> &mut String {
        &mut self.text
    }

    pub(crate) fn finish(self) -> String {
        self.text
    }
}

/// Joins texts with the separator `between`. Fails with 54000 if the result would exceed the maximum size of a value.
pub(crate) fn joined<'a>(parts: impl Iterator<Item = &'a str> + Clone, between: &str) -> Result<String, SqlError> {
    let mut length = 0usize;
    for (i, part) in parts.clone().enumerate() {
        for more in [if i > 0 { between.len() } else { 0 }, part.len()] {
            if length.saturating_add(more) > VALUE_BYTES_MAX {
                return Err(cannot_enlarge(length, more));
            }
            length += more;
        }
    }
    let mut out = String::with_capacity(length);
    for (i, part) in parts.enumerate() {
        if i > 0 {
            out.push_str(between);
        }
        out.push_str(part);
    }
    Ok(out)
}

/// The queries' shared memory pool, stored in the session's configuration for functions to use.
#[derive(Clone, Debug)]
pub(crate) struct Memory(pub(crate) Arc<dyn MemoryPool>);

in_configuration!(Memory, "quire_memory");

/// Makes the functions that run with these options account for large results in `pool`.
pub fn count_memory_in(options: &mut ConfigOptions, pool: Arc<dyn MemoryPool>) {
    options.extensions.insert(Memory(pool));
}

/// The memory reservation of one function call while it builds its result. The operator that keeps the result accounts for it afterwards.
pub(crate) struct CallMemory<'a> {
    memory: Option<&'a Memory>,
    reservation: OnceCell<MemoryReservation>,
    /// The bytes reserved so far in the memory pool for a function's result. Each row's size check reads this number instead of asking the
    /// pool.
    reserved: Cell<usize>,
    taken: Cell<usize>,
}

impl<'a> CallMemory<'a> {
    pub(crate) fn of(config: &'a ConfigOptions) -> CallMemory<'a> {
        CallMemory { memory: config.extensions.get::<Memory>(), ..CallMemory::uncounted() }
    }

    /// Creates a memory reservation that belongs to no pool, for a function result that is known to be small.
    pub(crate) fn uncounted() -> CallMemory<'a> {
        CallMemory { memory: None, reservation: OnceCell::new(), reserved: Cell::new(0), taken: Cell::new(0) }
    }

    /// Checks that a value of `bytes` bytes fits in memory before it is built. Fails with 53200 otherwise.
    #[inline]
    pub(crate) fn fits(&self, bytes: usize) -> Result<(), SqlError> {
        let wanted = self.taken.get() + bytes;
        if wanted < self.reserved.get() + STEP_BYTES { Ok(()) } else { self.reserve(wanted) }
    }

    /// Adds `bytes` to the memory that the call uses. Fails with 53200 if the pool is exhausted.
    #[inline]
    pub(crate) fn take(&self, bytes: usize) -> Result<(), SqlError> {
        self.taken.set(self.taken.get() + bytes);
        self.fits(0)
    }

    /// Grows the memory reservation to at least `bytes`.
    fn reserve(&self, bytes: usize) -> Result<(), SqlError> {
        let Some(Memory(pool)) = self.memory else { return Ok(()) };
        let reservation = self.reservation.get_or_init(|| MemoryConsumer::new("Function").register(pool));
        // A quarter more, so that the pool is asked seldom; if that is too much, what is needed.
        let more = bytes - self.reserved.get();
        reservation.try_grow(more + bytes / 4).or_else(|_| reservation.try_grow(more)).map_err(no_room)?;
        self.reserved.set(reservation.size());
        Ok(())
    }
}

fn no_room(error: DataFusionError) -> SqlError {
    let message = match error.find_root() {
        DataFusionError::ResourcesExhausted(message) => message.clone(),
        other => other.to_string(),
    };
    out_of_memory(message)
}

/// Builds the error 53200 from the text of a memory pool's denial. Its hint depends on whether the node's or the database's limit is hit.
pub fn out_of_memory(denial: String) -> SqlError {
    let hint = if denial.contains(MEMORY_LIMIT_SETTING) {
        "Ask for less at once, or have a superuser raise the limit."
    } else {
        "Raise --memory-limit, or ask for less at once."
    };
    SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory").with_detail(denial).with_hint(hint)
}

#[cfg(test)]
mod tests {
    use super::{VALUE_BYTES_MAX, joined, requested};

    #[test]
    fn what_would_be_too_long_is_refused_before_it_is_made() {
        let text = "x".repeat(1 << 20);
        let error = joined(std::iter::repeat_n(text.as_str(), 1 << 20), "").expect_err("a terabyte");
        assert_eq!((error.code, error.message.as_str()), ("54000", "out of memory"));
        assert_eq!(error.detail.as_deref(), Some("Cannot enlarge string buffer containing 1072693248 bytes by 1048576 more bytes."));
        assert_eq!(joined(["a", "b", "c"].into_iter(), ", ").as_deref(), Ok("a, b, c"));
        assert!(requested(Some(VALUE_BYTES_MAX)).is_ok() && requested(Some(VALUE_BYTES_MAX + 1)).is_err() && requested(None).is_err());
    }
}
