//! Reads the few elements of DER, the encoding of certificates, that the libraries do not expose.

/// The DER tag of an integer.
pub(super) const INTEGER: u8 = 0x02;
pub(super) const BIT_STRING: u8 = 0x03;
pub(super) const OBJECT_ID: u8 = 0x06;
pub(super) const SEQUENCE: u8 = 0x30;
/// The DER tag of the explicit field `[0]`.
pub(super) const FIELD_0: u8 = 0xa0;

/// An element of DER, with and without its tag and length.
pub(super) struct Element<'a> {
    pub(super) whole: &'a [u8],
    pub(super) contents: &'a [u8],
}

/// Takes the first element off `der`, if it has this tag and less than 64 KiB.
pub(super) fn take<'a>(der: &mut &'a [u8], tag: u8) -> Option<Element<'a>> {
    let (header, length) = match *der.strip_prefix(&[tag])? {
        [length @ 0..=0x7f, ..] => (2, usize::from(length)),
        [0x81, length, ..] => (3, usize::from(length)),
        [0x82, high, low, ..] => (4, usize::from(u16::from_be_bytes([high, low]))),
        _ => return None,
    };
    let (whole, rest) = der.split_at_checked(header + length)?;
    *der = rest;
    Some(Element { whole, contents: &whole[header..] })
}

/// Removes a DER bit string of whole bytes from the front of `der` and returns its contents.
pub(super) fn take_bits<'a>(der: &mut &'a [u8]) -> Option<&'a [u8]> {
    take(der, BIT_STRING)?.contents.strip_prefix(&[0])
}
