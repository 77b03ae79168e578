//! The main loop of a child process: it receives a job, decodes, and answers.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use arrow::buffer::Buffer;
use bytes::Bytes;

use super::messages::{JobError, Kind, Message, fits, send};
use super::{Job, Pull};
use crate::{iceberg, parquet_files};

/// The most characters of an error's text, which may quote the file.
const REASON_CHARS_MAX: usize = 500;
/// After a job with so much input, a process gives back the memory that it has freed, since it may then be idle for long.
const LARGE_INPUT_BYTES: usize = 2 << 20;

/// Does the jobs that arrive on the socket that is standard output. Ends the process when standard input closes, even during a job.
/// `release_memory` returns freed memory to the kernel.
pub fn serve_lake_reads(release_memory: fn()) -> Result<(), String> {
    let start = || -> io::Result<()> {
        std::thread::Builder::new().name("watch the node".into()).spawn(exit_with_node)?;
        serve(Arc::new(UnixStream::from(io::stdout().as_fd().try_clone_to_owned()?)), release_memory)
    };
    start().map_err(|error| error.to_string())
}

fn exit_with_node() {
    let read = io::copy(&mut io::stdin(), &mut io::sink());
    std::process::exit(i32::from(read.is_err()));
}

fn serve(socket: Arc<UnixStream>, release_memory: fn()) -> io::Result<()> {
    let pull: Pull = {
        let socket = socket.clone();
        Arc::new(move |range: Range<u64>| pull_block(&socket, range))
    };
    loop {
        let (job, parts) = match Message::receive(&*socket) {
            Ok(Message { kind: Kind::Job(job), parts }) => (job, parts),
            Ok(_) => return Err(io::Error::other("the node has sent no job")),
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(()),
            Err(error) => return Err(error),
        };
        let is_large = parts.iter().map(Vec::len).sum::<usize>() >= LARGE_INPUT_BYTES;
        match answer(job, parts.into_iter().map(Bytes::from).collect(), &pull) {
            Ok(parts) => send(&*socket, Kind::Done, &parts.iter().map(Buffer::as_slice).collect::<Vec<_>>())?,
            Err(JobError::TooLarge) => send(&*socket, Kind::TooLarge, &[])?,
            Err(JobError::Damaged(reason)) => {
                let reason: String = reason.chars().filter(|c| !c.is_control()).take(REASON_CHARS_MAX).collect();
                send(&*socket, Kind::Damaged, &[reason.as_bytes()])?;
            }
        }
        if is_large {
            release_memory();
        }
    }
}

fn answer(job: Job, input: Vec<Bytes>, pull: &Pull) -> Result<Vec<Buffer>, JobError> {
    let one_part = |bytes: Vec<u8>| vec![Buffer::from_vec(bytes)];
    let parts = match (job, input.as_slice()) {
        (Job::ManifestList, [file]) => one_part(iceberg::decode_manifest_list(file).map_err(JobError::Damaged)?),
        (Job::Manifest, [file]) => one_part(iceberg::decode_manifest(file).map_err(JobError::Damaged)?),
        (Job::Footer, [footer]) => one_part(parquet_files::describe_footer(footer)?),
        (Job::Chunk, [request, block]) => parquet_files::decode_chunk(request, block.clone(), pull.clone())?,
        _ => return Err(JobError::damaged("its reader has got an unexpected message")),
    };
    if fits(&parts.iter().map(Buffer::len).collect::<Vec<_>>()) { Ok(parts) } else { Err(JobError::TooLarge) }
}

fn pull_block(socket: &UnixStream, range: Range<u64>) -> io::Result<Bytes> {
    send(socket, Kind::Pull, &[&range.start.to_le_bytes()[..], &range.end.to_le_bytes()[..]])?;
    let mut message = Message::receive(socket)?;
    match (message.kind, message.parts.pop()) {
        (Kind::Block, Some(block)) if block.len() as u64 == range.end - range.start => Ok(block.into()),
        _ => Err(io::Error::other("the node has not sent the block")),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_child_goes_on_after_a_damaged_file_and_ends_with_its_socket() {
        let (node, child) = UnixStream::pair().unwrap();
        std::thread::scope(|scope| {
            let served = scope.spawn(move || serve(Arc::new(child), || ()));
            for _ in 0..2 {
                send(&node, Kind::Job(Job::Footer), &[&[0u8][..]]).unwrap();
                assert_eq!(Message::receive(&node).unwrap().kind, Kind::Damaged);
            }
            drop(node);
            served.join().unwrap().unwrap();
        });
    }
}
