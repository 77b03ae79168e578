//! Network addresses: the text and binary formats of `inet` and `cidr`.
//!
//! An address is stored as bytes that sort as PostgreSQL sorts addresses: the family, the network with its host bits zeroed, the prefix
//! length, and for `inet` the address itself.

use std::io::Write;
use std::net::{Ipv4Addr, Ipv6Addr};

use arrow::array::{Array, ArrayRef, AsArray};
use quire_error::sqlstate;
use quire_types::{CIDR_BYTES, INET_BYTES, MACADDR_BYTES, SqlType};

use crate::binary::exactly;
use crate::{ColumnBuilder, ValueError, macaddr};

/// The address family code for IPv4 in PostgreSQL's binary format.
const FAMILY_4: u8 = 2;
const FAMILY_6: u8 = 3;

/// An IPv4 or IPv6 address with a network prefix length. An IPv4 address occupies the highest 32 bits, so that bits count from the left in
/// both families.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Address {
    pub is_6: bool,
    pub bits: u128,
    pub prefix: u8,
}

impl Address {
    /// Returns the number of bits in an address of this family: 32 or 128.
    pub fn width(self) -> u8 {
        if self.is_6 { 128 } else { 32 }
    }

    /// Returns the address's netmask, with ones for the network prefix.
    pub fn mask(self) -> u128 {
        mask(self.prefix)
    }

    /// Returns the network address, with the host bits zeroed.
    pub fn network(self) -> Address {
        Address { bits: self.bits & self.mask(), ..self }
    }

    /// Returns the address with other bits, of which an IPv4 address keeps only the highest 32. The family and the prefix length stay.
    pub fn with(self, bits: u128) -> Address {
        let own = if self.is_6 { u128::MAX } else { u128::MAX << 96 };
        Address { bits: bits & own, ..self }
    }

    /// Returns the address as a single host, with the longest prefix of its family.
    pub fn alone(self) -> Address {
        Address { prefix: self.width(), ..self }
    }

    /// Whether this network contains or equals another.
    pub fn holds(self, other: Address) -> bool {
        self.is_6 == other.is_6 && self.prefix <= other.prefix && self.bits & self.mask() == other.bits & self.mask()
    }

    /// Decodes a stored `inet` or `cidr`.
    pub fn of_bytes(bytes: &[u8]) -> Address {
        let number = |at: usize| bytes.get(at..at + 16).and_then(|part| part.try_into().ok()).map_or(0, u128::from_be_bytes);
        let (is_6, prefix) = (bytes.first() == Some(&6), bytes.get(17).copied().unwrap_or(0));
        Address { is_6, prefix, bits: number(if bytes.len() == INET_BYTES as usize { 18 } else { 1 }) }
    }

    pub fn to_cidr(self) -> [u8; CIDR_BYTES as usize] {
        let mut out = [0; CIDR_BYTES as usize];
        out[0] = if self.is_6 { 6 } else { 4 };
        out[1..17].copy_from_slice(&self.network().bits.to_be_bytes());
        out[17] = self.prefix;
        out
    }

    pub fn to_inet(self) -> [u8; INET_BYTES as usize] {
        let mut out = [0; INET_BYTES as usize];
        out[..18].copy_from_slice(&self.to_cidr());
        out[18..].copy_from_slice(&self.bits.to_be_bytes());
        out
    }
}

/// Returns a 128-bit mask whose highest `prefix` bits are ones.
pub(crate) fn mask(prefix: u8) -> u128 {
    if prefix == 0 { 0 } else { u128::MAX << (128 - u32::from(prefix)) }
}

/// Parses a network or MAC address from text into its stored bytes.
pub(crate) fn stored_text(ty: SqlType, text: &str) -> Result<Vec<u8>, ValueError> {
    Ok(match ty {
        SqlType::Macaddr => macaddr::parse_macaddr(text)?.to_vec(),
        SqlType::Macaddr8 => macaddr::parse_macaddr8(text)?.to_vec(),
        SqlType::Cidr => parse_cidr(text)?.to_cidr().to_vec(),
        _ => parse_inet(text)?.to_inet().to_vec(),
    })
}

/// Decodes a network or MAC address from its binary format into its stored bytes.
pub(crate) fn stored_binary(ty: SqlType, bytes: &[u8]) -> Result<Vec<u8>, ValueError> {
    Ok(match ty {
        SqlType::Macaddr => exactly::<{ MACADDR_BYTES as usize }>(bytes)?.to_vec(),
        SqlType::Macaddr8 => macaddr::read_macaddr8(bytes)?.to_vec(),
        SqlType::Cidr => read_address(bytes, true)?.to_cidr().to_vec(),
        _ => read_address(bytes, false)?.to_inet().to_vec(),
    })
}

/// Appends a stored network or MAC address as text.
pub(crate) fn write_network(bytes: &[u8], ty: SqlType, out: &mut Vec<u8>) {
    match ty {
        SqlType::Macaddr | SqlType::Macaddr8 => macaddr::write_macaddr(bytes, out),
        ty => write_address(Address::of_bytes(bytes), ty == SqlType::Cidr, out),
    }
}

/// Appends an `inet` as a cast to text writes it: always with its prefix length.
pub(crate) fn write_whole(bytes: &[u8], out: &mut Vec<u8>) {
    write_address(Address::of_bytes(bytes), true, out);
}

/// Appends a stored network or MAC address in PostgreSQL's binary format.
pub(crate) fn write_network_binary(bytes: &[u8], ty: SqlType, out: &mut Vec<u8>) {
    if matches!(ty, SqlType::Macaddr | SqlType::Macaddr8) {
        return out.extend_from_slice(bytes);
    }
    let address = Address::of_bytes(bytes);
    let length = address.width() / 8;
    out.extend_from_slice(&[if address.is_6 { FAMILY_6 } else { FAMILY_4 }, address.prefix, (ty == SqlType::Cidr).into(), length]);
    out.extend_from_slice(&address.bits.to_be_bytes()[..usize::from(length)]);
}

/// Casts a column between `inet` and `cidr`. A cast to `cidr` zeroes the host bits.
pub(crate) fn between(array: &ArrayRef, to: SqlType) -> ArrayRef {
    let mut out = ColumnBuilder::for_rows(to, array.len());
    for value in array.as_fixed_size_binary() {
        match (value.map(Address::of_bytes), to) {
            (None, _) => out.append_null(),
            (Some(address), SqlType::Cidr) => out.append_fixed(&address.to_cidr()),
            (Some(address), _) => out.append_fixed(&address.to_inet()),
        }
    }
    out.finish()
}

/// Parses an `inet` such as `10.1.2.3/16`. Without a prefix length it is a single host. Omitted trailing octets are zero, if the prefix
/// does not cover them.
fn parse_inet(text: &str) -> Result<Address, ValueError> {
    parse(text, false).ok_or_else(|| invalid("inet", text))
}

/// Parses a `cidr` such as `10.1` or `10.1.0.0/16`. Fails if a host bit is set.
fn parse_cidr(text: &str) -> Result<Address, ValueError> {
    let address = parse(text, true).ok_or_else(|| invalid("cidr", text))?;
    as_cidr(address, text)
}

fn as_cidr(address: Address, text: &str) -> Result<Address, ValueError> {
    if address != address.network() {
        let mut error = ValueError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid cidr value: \"{text}\""));
        error.detail = Some("Value has bits set to right of mask.".into());
        return Err(error);
    }
    Ok(address)
}

fn invalid(name: &str, text: &str) -> ValueError {
    ValueError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid input syntax for type {name}: \"{text}\""))
}

fn parse(text: &str, is_network: bool) -> Option<Address> {
    let (address, prefix) = match text.split_once('/') {
        Some((address, prefix)) => (address, Some(number(prefix, 128)?)),
        None => (text, None),
    };
    if address.contains(':') {
        let bits = address.parse::<Ipv6Addr>().ok()?.to_bits();
        return Some(Address { is_6: true, bits, prefix: prefix.unwrap_or(128) });
    }
    let octets = address.split('.').map(|octet| number(octet, 255)).collect::<Option<Vec<u8>>>()?;
    let given = octets.len() as u8;
    if given > 4 {
        return None;
    }
    let prefix = match prefix {
        Some(prefix) => prefix,
        None if given == 4 => 32,
        None if is_network => match of_class(octets[0]).max(8 * given) {
            8 if octets[0] == 224 => 4,
            prefix => prefix,
        },
        None => return None,
    };
    if prefix > 32 || !is_network && prefix / 8 > given {
        return None;
    }
    let bits = octets.iter().fold(0u128, |bits, octet| bits << 8 | u128::from(*octet)) << (128 - 8 * u32::from(given));
    Some(Address { is_6: false, bits, prefix })
}

/// Returns the prefix length that classful addressing implies for an IPv4 address with this first octet.
fn of_class(first: u8) -> u8 {
    match first {
        240.. => 32,
        224.. => 8,
        192.. => 24,
        128.. => 16,
        _ => 8,
    }
}

fn number(digits: &str, most: u8) -> Option<u8> {
    let is_number = !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit());
    digits.parse().ok().filter(|number: &u8| is_number && *number <= most)
}

/// Appends an address as text, without its prefix length.
pub fn write_host(address: Address, out: &mut Vec<u8>) {
    const WRITTEN: &str = "writing to a vector does not fail";
    if !address.is_6 {
        return write!(out, "{}", Ipv4Addr::from_bits((address.bits >> 96) as u32)).expect(WRITTEN);
    }
    let ip = Ipv6Addr::from_bits(address.bits);
    // An IPv4-compatible address is written in dotted form, as C libraries do.
    match address.bits >> 16 {
        1..=0xffff => write!(out, "::{}", Ipv4Addr::from_bits(address.bits as u32)).expect(WRITTEN),
        _ => write!(out, "{ip}").expect(WRITTEN),
    }
}

/// Appends an address as text. The prefix length is omitted for an `inet` that is a single host.
pub fn write_address(address: Address, is_cidr: bool, out: &mut Vec<u8>) {
    write_host(address, out);
    if is_cidr || address.prefix < address.width() {
        write!(out, "/{}", address.prefix).expect("writing to a vector does not fail");
    }
}

fn read_address(bytes: &[u8], is_cidr: bool) -> Result<Address, ValueError> {
    let name = if is_cidr { "cidr" } else { "inet" };
    let wrong =
        |what: &str| ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, format!("invalid {what} in external \"{name}\" value"));
    let Some(([family, prefix, _, length], address)) = bytes.split_first_chunk::<4>() else {
        return Err(ValueError::new(sqlstate::PROTOCOL_VIOLATION, "insufficient data left in message"));
    };
    let width = match *family {
        FAMILY_4 => 32,
        FAMILY_6 => 128,
        _ => return Err(wrong("address family")),
    };
    if *prefix > width {
        return Err(wrong("bits"));
    }
    if *length != width / 8 || address.len() != usize::from(*length) {
        return Err(wrong("length"));
    }
    let mut all = [0; 16];
    all[..address.len()].copy_from_slice(address);
    let address = Address { is_6: *family == FAMILY_6, bits: u128::from_be_bytes(all), prefix: *prefix };
    if is_cidr && address != address.network() {
        let mut error = ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "invalid external \"cidr\" value");
        error.detail = Some("Value has bits set to right of mask.".into());
        return Err(error);
    }
    Ok(address)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn shown(text: &str, is_cidr: bool) -> String {
        let mut out = vec![];
        match if is_cidr { parse_cidr(text) } else { parse_inet(text) } {
            Ok(address) => {
                assert_eq!(Address::of_bytes(&address.to_inet()), address);
                write_address(address, is_cidr, &mut out);
            }
            Err(error) => return error.message,
        }
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn addresses_are_read_and_written() {
        for (text, expected) in [
            ("10.1.2.3", "10.1.2.3"),
            ("10.1.2.3/16", "10.1.2.3/16"),
            ("10.1/16", "10.1.0.0/16"),
            ("10.1", "invalid input syntax for type inet: \"10.1\""),
            ("10.1/24", "invalid input syntax for type inet: \"10.1/24\""),
            ("256.1.1.1", "invalid input syntax for type inet: \"256.1.1.1\""),
            ("::1", "::1"),
            ("2001:DB8::/32", "2001:db8::/32"),
            ("::ffff:1.2.3.4", "::ffff:1.2.3.4"),
        ] {
            assert_eq!(shown(text, false), expected);
        }
        for (text, expected) in [
            ("10", "10.0.0.0/8"),
            ("224", "224.0.0.0/4"),
            ("224.1", "224.1.0.0/16"),
            ("192.168.1", "192.168.1.0/24"),
            ("172.16", "172.16.0.0/16"),
            ("10.1.2.3", "10.1.2.3/32"),
            ("10.1.2.3/8", "invalid cidr value: \"10.1.2.3/8\""),
        ] {
            assert_eq!(shown(text, true), expected);
        }
    }

    #[test]
    fn bytes_sort_as_the_addresses_do() {
        let sorted = ["9.0.0.0/8", "10.0.0.0/8", "10.0.0.1/8", "10.0.0.0/16", "10.0.0.0", "10.1.0.0/16", "::", "::1", "2001:db8::/32"];
        let keys: Vec<_> = sorted.iter().map(|text| parse_inet(text).unwrap().to_inet()).collect();
        assert!(keys.is_sorted(), "{keys:?}");
    }
}
