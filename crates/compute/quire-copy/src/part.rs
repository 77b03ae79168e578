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

pub(crate) fn part(out: Output, message_count: usize, rows: usize) -> CopyPart {
    CopyPart { data_bytes: out.end() - message_count * Output::HEADER_BYTES, messages: out.into_bytes(), rows }
}
