//! The output of COPY TO STDOUT, in the parts in which it goes to the connection.

use quire_values::Output;

/// The type byte of a CopyData message.
pub(crate) const COPY_DATA: u8 = b'd';

/// One part of the output of COPY TO STDOUT.
pub struct CopyPart {
    /// Whole CopyData messages. In text, CSV, binary and JSON Lines each has one row, as clients expect.
    pub messages: Vec<u8>,
    /// The total size of the messages' bodies, without their headers.
    pub data_bytes: usize,
    /// The number of rows that the encoder has consumed for this chunk of COPY output.
    pub rows: usize,
}

impl CopyPart {
    /// Iterates over the bodies of the messages, which together are the bytes of a file.
    pub fn bodies(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = self.messages.as_slice();
        std::iter::from_fn(move || {
            // The length counts itself, but not the type byte.
            let length = u32::from_be_bytes(*rest.get(1..)?.first_chunk()?) as usize;
            let (message, after) = rest.split_at(1 + length);
            rest = after;
            Some(&message[Output::HEADER_BYTES..])
        })
    }
}

pub(crate) fn part(out: Output, message_count: usize, rows: usize) -> CopyPart {
    CopyPart { data_bytes: out.end() - message_count * Output::HEADER_BYTES, messages: out.into_bytes(), rows }
}
