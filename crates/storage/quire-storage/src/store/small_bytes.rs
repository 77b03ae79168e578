//! The keys and values of writes. A commit makes some twenty writes on each node, and nearly all of their keys and values are short.

use std::ops::Deref;

use bytes::Bytes;

/// The most bytes that are held inline. The record of one deleted row, the longest that is common, has about 40.
const INLINE_BYTES_MAX: usize = 46;

/// A byte string that needs no allocation while it is short.
#[derive(Clone, Debug)]
pub(crate) enum SmallBytes {
    Inline { len: u8, bytes: [u8; INLINE_BYTES_MAX] },
    Shared(Bytes),
}

impl SmallBytes {
    pub(crate) const INLINE_BYTES_MAX: usize = INLINE_BYTES_MAX;

    /// Returns these bytes followed by `more`.
    pub(crate) fn joined(self, more: &[u8]) -> SmallBytes {
        let (start, end) = (self.len(), self.len() + more.len());
        match self {
            SmallBytes::Inline { mut bytes, .. } if end <= INLINE_BYTES_MAX => {
                bytes[start..end].copy_from_slice(more);
                SmallBytes::Inline { len: end as u8, bytes }
            }
            _ => [self.as_slice(), more].concat().into(),
        }
    }

    pub(crate) fn as_slice(&self) -> &[u8] {
        match self {
            SmallBytes::Inline { len, bytes } => &bytes[..usize::from(*len)],
            SmallBytes::Shared(bytes) => bytes,
        }
    }
}

impl Deref for SmallBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.as_slice()
    }
}

impl AsRef<[u8]> for SmallBytes {
    fn as_ref(&self) -> &[u8] {
        self.as_slice()
    }
}

impl From<&[u8]> for SmallBytes {
    fn from(bytes: &[u8]) -> SmallBytes {
        SmallBytes::Inline { len: 0, bytes: [0; INLINE_BYTES_MAX] }.joined(bytes)
    }
}

impl From<Vec<u8>> for SmallBytes {
    fn from(bytes: Vec<u8>) -> SmallBytes {
        SmallBytes::Shared(bytes.into())
    }
}

impl From<Bytes> for SmallBytes {
    fn from(bytes: Bytes) -> SmallBytes {
        SmallBytes::Shared(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_of_any_length_are_kept() {
        for len in 0..2 * INLINE_BYTES_MAX {
            let bytes: Vec<u8> = (1..=u8::MAX).take(len).collect();
            for (first, second) in (0..=len).map(|at| bytes.split_at(at)) {
                assert_eq!(SmallBytes::from(first).joined(second).to_vec(), bytes);
            }
        }
    }
}
