//! Detects the encoding of a text file.

use anyhow::{Result, ensure};
use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

use super::lines::Lines;
use super::progress::Progress;
use super::source::Source;
use super::value::excerpt;

/// The detector is slow, and this much text that is not UTF-8 settles its answer.
const EVIDENCE_BYTES_MAX: usize = 256 << 10;

pub(super) fn detect(
    source: &Source,
    given: Option<&'static Encoding>,
    progress: &Progress,
    notes: &mut Vec<String>,
) -> Result<&'static Encoding> {
    let head = source.head()?;
    ensure!(!matches!(head[..], [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..]), "the file is UTF-32: save it as UTF-8");
    ensure!(head.get(257..262) != Some(b"ustar") || !head.contains(&0), "this is a tar archive: unpack it");
    if let Some(known) = Encoding::for_bom(&head).map(|(encoding, _)| encoding).or(given).or_else(|| utf_16(&head)) {
        return Ok(known);
    }
    let mut lines = Lines::new(source.open(progress)?, UTF_8);
    let (mut evidence, mut first, mut valid, mut invalid) = (vec![], None, 0_u64, 0_u64);
    while evidence.len() < EVIDENCE_BYTES_MAX
        && let Some(line) = lines.next_bytes()?
    {
        if str::from_utf8(line).is_ok() {
            valid += u64::from(!line.is_ascii());
        } else {
            invalid += 1;
            evidence.extend_from_slice(line);
            first.get_or_insert((lines.number, evidence.len()));
        }
    }
    let Some((number, length)) = first else { return Ok(UTF_8) };
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(&evidence, true);
    let encoding = detector.guess(None, Utf8Detection::Deny);
    // Some lines of a multi-byte encoding are valid UTF-8 by chance. Those of a single-byte encoding hardly ever are.
    let by_chance_max = invalid / if encoding.is_single_byte() { 100 } else { 4 };
    ensure!(valid <= by_chance_max, "line {number} is not UTF-8, but other lines are: correct it, or give --encoding");
    let line = encoding.decode_without_bom_handling(&evidence[..length]).0;
    let example = excerpt(line.split([',', ';', '\t', '|']).find(|field| !field.is_ascii()).unwrap_or(&line).trim());
    notes.push(format!("read as {}, so line {number} has {example}; if that is wrong, give --encoding", encoding.name()));
    Ok(encoding)
}

/// In UTF-16 each digit and separator has a zero byte, always on the same side.
fn utf_16(head: &[u8]) -> Option<&'static Encoding> {
    let zeros = |side: usize| head.iter().skip(side).step_by(2).filter(|byte| **byte == 0).count();
    let sides = [(UTF_16BE, zeros(0), zeros(1)), (UTF_16LE, zeros(1), zeros(0))];
    sides.into_iter().find(|(_, here, there)| *here > (head.len() / 8).max(1) && *here > there * 8).map(|(encoding, ..)| encoding)
}
