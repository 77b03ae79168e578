//! Decodes a user's Parquet file in a child process, which sends Arrow batches back.
//!
//! The library allocates and recurses as far as a file says, so a damaged file may crash the process that reads it.

use std::fs::File;
use std::io::Read;
use std::process::{Child, ChildStdout, Command, Stdio};

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use arrow::error::ArrowError;
use arrow::ipc::reader::StreamReader;
use quire_error::sqlstate;
use quire_types::ColumnDef;
use quire_values::ValueError;

/// The first argument of the child process that reads Parquet. Given it, the program must call [`crate::read_parquet`] with the other
/// arguments, which are column names.
pub const READ_PARQUET: &str = "--read-parquet-for-copy";

pub(crate) struct ParquetProcess {
    batches: StreamReader<ChildStdout>,
    child: KilledOnDrop,
}

struct KilledOnDrop(Child);

pub(crate) fn invalid(reason: impl std::fmt::Display) -> ValueError {
    ValueError::new(sqlstate::BAD_COPY_FILE_FORMAT, format!("invalid Parquet file: {reason}"))
}

fn process_error(error: std::io::Error) -> ValueError {
    ValueError::new(sqlstate::SYSTEM_ERROR, format!("could not run the process that reads Parquet: {error}"))
}

impl ParquetProcess {
    /// Starts a child process that reads the named columns of a Parquet file, ignoring case; all columns if none is named.
    pub(crate) fn start(file: &File, columns: &[ColumnDef]) -> Result<ParquetProcess, ValueError> {
        // An upgrade may have replaced the program's file.
        let program = if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { std::env::current_exe().map_err(process_error)? };
        let mut command = Command::new(program);
        command.arg(READ_PARQUET).args(columns.iter().map(|column| column.name.to_lowercase())).env("RUST_BACKTRACE", "0");
        command.stdin(file.try_clone().map_err(process_error)?).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = KilledOnDrop(command.spawn().map_err(process_error)?);
        let batches = StreamReader::try_new(child.0.stdout.take().expect("it is piped"), None).map_err(|error| child.cause(error))?;
        Ok(ParquetProcess { batches, child })
    }

    pub(crate) fn schema(&self) -> SchemaRef {
        self.batches.schema()
    }

    pub(crate) fn next(&mut self) -> Result<Option<RecordBatch>, ValueError> {
        match self.batches.next() {
            Some(batch) => batch.map(Some).map_err(|error| self.child.cause(error)),
            // The batches also end when the child fails.
            None => self.child.wait().map(|()| None),
        }
    }
}

impl KilledOnDrop {
    /// Kills the child process, and returns its own error if it has one, otherwise the error in reading its output.
    fn cause(&mut self, error: ArrowError) -> ValueError {
        self.0.kill().map_err(process_error).and_then(|()| self.wait()).err().unwrap_or_else(|| invalid(error))
    }

    fn wait(&mut self) -> Result<(), ValueError> {
        let mut said = String::new();
        self.0.stderr.as_mut().expect("it is piped").read_to_string(&mut said).map_err(process_error)?;
        match self.0.wait().map_err(process_error)?.code() {
            Some(0) => Ok(()),
            Some(1) => Err(invalid(said.trim_end())),
            _ => Err(invalid("it is damaged, or its pages need too much memory")),
        }
    }
}

impl Drop for KilledOnDrop {
    fn drop(&mut self) {
        if let Err(error) = self.0.kill().and_then(|()| self.0.wait()) {
            tracing::warn!(%error, "cannot end the process that reads Parquet");
        }
    }
}
