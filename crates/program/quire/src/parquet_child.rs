//! The child process in which a compute node reads a Parquet file for COPY.

use std::process::ExitCode;

use rlimit::Resource;

/// The memory limit of the child process that reads a Parquet file. The allocator reserves a GiB at a time, and some writers make pages of
/// 100 MB for each column.
const MEMORY_BYTES_MAX: u64 = 4 << 30;

pub(crate) fn run() -> ExitCode {
    // A panic's text may be longer than the pipe to the node holds. The exit status says enough.
    std::panic::set_hook(Box::new(|_| ()));
    let limit = |resource: Resource, most: u64| resource.get().and_then(|(soft, hard)| resource.set(soft.min(most), hard));
    let limited = limit(Resource::CORE, 0).and_then(|()| limit(Resource::DATA, MEMORY_BYTES_MAX));
    let names: Vec<String> = std::env::args().skip(2).collect();
    match limited.map_err(|error| format!("the reader's memory cannot be limited: {error}")).and_then(|()| quire_sql::read_parquet(&names))
    {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            quire_kit::note!("{message}");
            ExitCode::FAILURE
        }
    }
}
