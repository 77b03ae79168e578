//! PostgreSQL's binary format of `numeric`: group count, weight, sign, scale, and groups of four digits.

use super::{Decimal, Sign};

/// Appends a numeric in PostgreSQL's binary format.
pub(crate) fn write_binary(value: &Decimal, out: &mut Vec<u8>) {
    let (sign, is_finite) = match value.sign {
        Sign::Positive => (0u16, true),
        Sign::Negative => (0x4000, true),
        Sign::NaN => (0xC000, false),
        Sign::Infinity => (0xD000, false),
        Sign::NegativeInfinity => (0xF000, false),
    };
    // The first group takes the digits that remain when the other groups before the point have four each.
    let whole = value.whole();
    let weight = if value.digits.is_empty() { 0 } else { (whole - 1).div_euclid(4) };
    let first = (whole - 4 * weight).max(0) as usize;
    let number = |digits: &[u8]| {
        let shown = digits.iter().fold(0u16, |number, digit| number * 10 + u16::from(digit - b'0'));
        (shown, digits.len())
    };
    let mut groups: Vec<u16> = vec![];
    if is_finite && !value.digits.is_empty() {
        let (head, rest) = value.digits.split_at(first.min(value.digits.len()));
        let (shown, length) = number(head);
        groups.push(shown * 10u16.pow((first - length) as u32));
        groups.extend(rest.chunks(4).map(|four| {
            let (shown, length) = number(four);
            shown * 10u16.pow((4 - length) as u32)
        }));
        while groups.last() == Some(&0) {
            groups.pop();
        }
    }
    out.extend_from_slice(&(groups.len() as u16).to_be_bytes());
    out.extend_from_slice(&(weight as i16).to_be_bytes());
    out.extend_from_slice(&sign.to_be_bytes());
    out.extend_from_slice(&(value.scale as u16).to_be_bytes());
    for group in groups {
        out.extend_from_slice(&group.to_be_bytes());
    }
}
