//! Raises the limit of open files of this process.

use rlimit::Resource;

/// Raises the soft limit of open files to the hard limit. The soft limit is usually 1,024, for programs that use `select`, but every cache
/// file, RocksDB table, socket and object needs a descriptor.
pub(crate) fn raise_limit() {
    let raised = Resource::NOFILE.get().and_then(|(soft, hard)| if soft < hard { Resource::NOFILE.set(hard, hard) } else { Ok(()) });
    if let Err(error) = raised {
        quire_kit::note!("quire: the limit of open files stays as it is: {error}");
    }
}
