//! The child processes in which a compute node reads users' Parquet files, for COPY and for the lake.

use std::process::ExitCode;

use rlimit::Resource;

/// The memory limit of a child process that reads a Parquet file. The allocator reserves a GiB at a time, and some writers make pages of
/// 100 MB for each column.
const MEMORY_BYTES_MAX: u64 = 4 << 30;

pub(crate) fn read_for_copy() -> ExitCode {
    let names: Vec<String> = std::env::args().skip(2).collect();
    run_limited(|| quire_sql::read_parquet(&names))
}

pub(crate) fn read_for_lake() -> ExitCode {
    crate::life::lower_priority();
    run_limited(|| quire_sql::serve_lake_reads(|| mimalloc::collect(true)))
}

fn run_limited(read: impl FnOnce() -> Result<(), String>) -> ExitCode {
    // A panic's text may be longer than the pipe to the node holds. The exit status says enough.
    std::panic::set_hook(Box::new(|_| ()));
    let limit = |resource: Resource, most: u64| resource.get().and_then(|(soft, hard)| resource.set(soft.min(most), hard));
    let limited = limit(Resource::CORE, 0).and_then(|()| limit(Resource::DATA, MEMORY_BYTES_MAX));
    match limited.map_err(|error| format!("the reader's memory cannot be limited: {error}")).and_then(|()| read()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            quire_kit::note!("{message}");
            ExitCode::FAILURE
        }
    }
}
