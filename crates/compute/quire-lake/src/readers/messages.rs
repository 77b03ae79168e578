//! The messages between a node and a child process.
//!
//! A message is its kind, the number of its parts, the length of each, and their bytes. The receiver reads each part into an allocation of
//! its own, which becomes the buffer of an array without another copy.

use std::fmt;
use std::io::{self, Read, Write};
use std::ops::Range;

use super::{BLOCK_BYTES_MAX, Job};

/// The most bytes of a message, and so of the values that one read decodes. A small file must not fill the node's memory.
pub(crate) const MESSAGE_BYTES_MAX: usize = 512 << 20;
/// The most parts of a message. An array has a few.
const PARTS_MAX: usize = 1 << 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// To the child: a job's input.
    Job(Job),
    /// From the child: the start and the end of a range that it needs of the job's file.
    Pull,
    /// To the child: the bytes of that range.
    Block,
    /// From the child: the job's answer.
    Done,
    /// From the child: [`JobError::Damaged`], with its text.
    Damaged,
    /// From the child: [`JobError::TooLarge`].
    TooLarge,
}

/// A kind is sent as its position here. Both sides are the same program.
const KINDS: [Kind; 9] = [
    Kind::Job(Job::ManifestList),
    Kind::Job(Job::Manifest),
    Kind::Job(Job::Footer),
    Kind::Job(Job::Chunk),
    Kind::Pull,
    Kind::Block,
    Kind::Done,
    Kind::Damaged,
    Kind::TooLarge,
];

/// Why a file cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum JobError {
    Damaged(String),
    /// The answer would have more than [`MESSAGE_BYTES_MAX`].
    TooLarge,
}

impl JobError {
    pub(crate) fn damaged(reason: impl fmt::Display) -> JobError {
        let reason = reason.to_string();
        JobError::Damaged(reason.strip_prefix("Parquet error: ").unwrap_or(&reason).to_string())
    }
}

impl fmt::Display for JobError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            JobError::Damaged(reason) => out.write_str(reason),
            JobError::TooLarge => write!(out, "the values that are read together take more than {} MiB", MESSAGE_BYTES_MAX >> 20),
        }
    }
}

#[derive(Debug, PartialEq)]
pub(super) struct Message {
    pub(super) kind: Kind,
    pub(super) parts: Vec<Vec<u8>>,
}

impl Message {
    pub(super) fn receive(mut from: impl Read) -> io::Result<Message> {
        let malformed = || io::Error::new(io::ErrorKind::InvalidData, "a message is malformed");
        let head = read_numbers(&mut from, 2)?;
        let kind = *KINDS.get(head[0]).ok_or_else(malformed)?;
        if head[1] > PARTS_MAX {
            return Err(malformed());
        }
        let lengths = read_numbers(&mut from, head[1])?;
        if !fits(&lengths) {
            return Err(malformed());
        }
        let parts = lengths.into_iter().map(|length| read_bytes(&mut from, length)).collect::<io::Result<_>>()?;
        Ok(Message { kind, parts })
    }

    /// Returns the range that the message asks for, if it is a well-formed [`Kind::Pull`].
    pub(super) fn pulled_range(&self) -> Option<Range<u64>> {
        let (Kind::Pull, [start, end]) = (self.kind, self.parts.as_slice()) else { return None };
        let start = u64::from_le_bytes(start.as_slice().try_into().ok()?);
        let end = u64::from_le_bytes(end.as_slice().try_into().ok()?);
        (end.checked_sub(start)? <= BLOCK_BYTES_MAX).then_some(start..end)
    }
}

/// Whether a message may have parts of these lengths.
pub(super) fn fits(lengths: &[usize]) -> bool {
    lengths.len() <= PARTS_MAX && lengths.iter().sum::<usize>() <= MESSAGE_BYTES_MAX
}

/// Sends a message, whose parts must pass [`fits`].
pub(super) fn send(mut to: impl Write, kind: Kind, parts: &[&[u8]]) -> io::Result<()> {
    let kind = KINDS.iter().position(|known| *known == kind).expect("all kinds are listed");
    let numbers = [kind, parts.len()].into_iter().chain(parts.iter().map(|part| part.len()));
    to.write_all(&numbers.flat_map(|number| (number as u32).to_le_bytes()).collect::<Vec<u8>>())?;
    parts.iter().try_for_each(|part| to.write_all(part))
}

fn read_numbers(from: &mut impl Read, count: usize) -> io::Result<Vec<usize>> {
    let bytes = read_bytes(from, count * size_of::<u32>())?;
    Ok(bytes.as_chunks::<4>().0.iter().map(|number| u32::from_le_bytes(*number) as usize).collect())
}

fn read_bytes(from: &mut impl Read, length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    from.read_exact(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn sent(kind: Kind, parts: &[&[u8]]) -> Vec<u8> {
        let mut bytes = vec![];
        send(&mut bytes, kind, parts).unwrap();
        bytes
    }

    #[test]
    fn a_message_arrives_whole_or_not_at_all() {
        let bytes = sent(Kind::Job(Job::Chunk), &[&b"ab"[..], &[], &b"c"[..]]);
        let parts = vec![b"ab".to_vec(), vec![], b"c".to_vec()];
        assert_eq!(Message::receive(bytes.as_slice()).unwrap(), Message { kind: Kind::Job(Job::Chunk), parts });
        assert!((0..bytes.len()).all(|cut| Message::receive(&bytes[..cut]).is_err()));
        let huge = [6, 1, u32::MAX].map(u32::to_le_bytes).concat();
        assert_eq!(Message::receive(huge.as_slice()).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }

    #[test]
    fn a_child_pulls_no_more_than_a_block() {
        let pulled = |start: u64, end: u64| {
            let bytes = sent(Kind::Pull, &[&start.to_le_bytes()[..], &end.to_le_bytes()[..]]);
            Message::receive(bytes.as_slice()).unwrap().pulled_range()
        };
        assert_eq!([pulled(4, 9), pulled(9, 4), pulled(0, BLOCK_BYTES_MAX + 1)], [Some(4..9), None, None]);
    }
}
