//! Detects the encoding of a text file.

use std::borrow::Cow;

use anyhow::{Result, anyhow, bail, ensure};
use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, MACINTOSH, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

use super::alphabets::{latin, odd_words, words};
use super::charsets::{CP850, Charset};
use super::lines::Lines;
use super::progress::Progress;
use super::source::Source;
use super::value::excerpt;

/// The maximum amount of non-UTF-8 text that is fed to the encoding detector. The detector is slow, and more text would not change its
/// result.
const EVIDENCE_BYTES_MAX: usize = 256 << 10;
/// The length from which a line is checked in parts. A JSON array may be one line of any length.
const PART_BYTES_MIN: usize = 4 << 20;
/// The minimum number of non-ASCII bytes to trust a detected non-Latin encoding. With fewer, the detector confuses scripts.
const SCRIPT_BYTES_MIN: usize = 6;

pub(super) fn detect(source: &Source, given: Option<Charset>, progress: &Progress, notes: &mut Vec<String>) -> Result<Charset> {
    let head = source.head()?;
    ensure!(!matches!(head[..], [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..]), "the file is UTF-32: save it as UTF-8");
    ensure!(head.get(257..262) != Some(b"ustar") || !head.contains(&0), "this is a tar archive: unpack it");
    let marked = Encoding::for_bom(&head).map(|(encoding, _)| Charset::Standard(encoding));
    if let Some(known) = marked.or(given).or_else(|| utf_16(&head).map(Charset::Standard)) {
        return Ok(known);
    }
    let mut lines = Lines::new(source.open(progress)?, UTF_8);
    // `evidence` collects lines that are not UTF-8, and `numbers` their line numbers.
    let (mut evidence, mut numbers, mut valid, mut invalid) = (vec![], vec![], 0_u64, 0_u64);
    while let Some(line) = lines.next_part(PART_BYTES_MIN)? {
        if str::from_utf8(line).is_ok() {
            valid += u64::from(!line.is_ascii());
            continue;
        }
        invalid += 1;
        if evidence.len() < EVIDENCE_BYTES_MAX {
            evidence.extend(line.iter().filter(|byte| !matches!(byte, b'\r' | b'\n')).chain(b"\n"));
            numbers.push(lines.number);
        }
    }
    let Some(number) = numbers.first() else { return Ok(Charset::Standard(UTF_8)) };
    let encoding = estimate(&evidence);
    // Some lines of a multi-byte encoding are valid UTF-8 by chance. Those of a single-byte encoding hardly ever are.
    let by_chance_max = invalid / if encoding.is_single_byte() { 100 } else { 4 };
    ensure!(valid <= by_chance_max, "line {number} is not UTF-8, but other lines are: correct it, or give --encoding");
    check_estimate(&evidence, &numbers, encoding).map_err(|doubt| suggest_dos_or_mac(doubt, &evidence, *number, encoding))?;
    let example = excerpt(fields(&decode(&evidence, encoding)).next().unwrap_or_default());
    notes.push(format!("read as {}, so line {number} has {example}; if that is wrong, give --encoding", encoding.name()));
    Ok(Charset::Standard(encoding))
}

fn decode<'a>(bytes: &'a [u8], encoding: &'static Encoding) -> Cow<'a, str> {
    encoding.decode_without_bom_handling(bytes).0
}

/// Returns the fields of a delimited text that contain a non-ASCII character.
fn fields(text: &str) -> impl Iterator<Item = &str> {
    text.split([',', ';', '\t', '|', '\n']).filter(|field| !field.is_ascii()).map(str::trim)
}

fn estimate(evidence: &[u8]) -> &'static Encoding {
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(evidence, true);
    let encoding = detector.guess(None, Utf8Detection::Deny);
    // Among the Latin encodings that decode to the same text, choose the one whose languages have its letters.
    let text = decode(evidence, encoding);
    let (all, alike) = (words(&text), latin().into_iter().map(|(other, _)| other).filter(|other| decode(evidence, other) == text));
    alike.min_by_key(|other| odd_words(&all, other)).unwrap_or(encoding)
}

/// Checks the encoding that the detector has guessed, since it always returns one. Fails unless the decoded words look right, and look
/// worse in every other Latin encoding.
fn check_estimate(evidence: &[u8], numbers: &[u64], encoding: &'static Encoding) -> Result<()> {
    let text = decode(evidence, encoding);
    let all = words(&text);
    let (odd, is_latin) = (odd_words(&all, encoding), latin().iter().any(|(latin, _)| *latin == encoding));
    let is_plausible = match is_latin {
        true => odd * 10 <= all.len(),
        false => odd * 4 <= all.len() && evidence.iter().filter(|byte| !byte.is_ascii()).count() >= SCRIPT_BYTES_MIN,
    };
    // Most files are in windows-1252, so it is accepted without comparison if no word looks wrong.
    if is_plausible && (!is_latin || encoding == WINDOWS_1252 && odd == 0) {
        return Ok(());
    }
    let rivals = latin().into_iter().map(|(rival, _)| (rival, decode(evidence, rival))).filter(|(_, other)| *other != text);
    let oddness = |text: &str, encoding: &'static Encoding| odd_words(&words(text), encoding);
    let best = rivals.map(|(rival, other)| (oddness(&other, rival), rival, other)).min_by_key(|(odd, ..)| *odd);
    if let Some((_, rival, other)) = best.filter(|(rival_odd, ..)| *rival_odd <= odd) {
        let mut lines = numbers.iter().zip(text.lines().zip(other.lines()));
        let difference = lines.find_map(|(number, (a, b))| Some((number, fields(a).zip(fields(b)).find(|(a, b)| a != b)?)));
        if let Some((number, (a, b))) = difference {
            let (a, b, encoding, rival) = (excerpt(a), excerpt(b), encoding.name(), rival.name());
            bail!("line {number} has {a} in {encoding}, but {b} in {rival}: give --encoding with one of these or another encoding");
        }
    }
    if !is_plausible {
        let is_odd = |field: &&str| oddness(field, encoding) > 0;
        let example = excerpt(fields(&text).find(is_odd).or_else(|| fields(&text).next()).unwrap_or_default());
        bail!("the file is not UTF-8, and its encoding is uncertain; in {} it has {example}: give --encoding", encoding.name());
    }
    Ok(())
}

/// Improves the error about a doubtful estimate if the words look right as DOS or Mac text, which the detector does not know. `number` is
/// the first line of the evidence.
fn suggest_dos_or_mac(doubt: anyhow::Error, evidence: &[u8], number: u64, estimated: &'static Encoding) -> anyhow::Error {
    let usual = latin().into_iter().map(|(encoding, _)| encoding).chain([estimated]);
    let usual_odd = usual.map(|encoding| odd_words(&words(&decode(evidence, encoding)), encoding)).min().unwrap_or(0);
    let mut readings = vec![];
    let mut is_better = false;
    for charset in [CP850, Charset::Standard(MACINTOSH)] {
        let text = charset.decode(evidence);
        let all = words(&text);
        let odd = odd_words(&all, WINDOWS_1252);
        if !all.is_empty() && odd <= usual_odd && odd * 4 <= all.len() {
            readings.push(format!("{} in {}", excerpt(fields(&text).next().unwrap_or_default()), charset.name()));
            is_better |= odd < usual_odd;
        }
    }
    let readings = readings.join(", and ");
    if is_better {
        anyhow!("the file looks like DOS or Mac text, and line {number} has {readings}: give --encoding")
    } else if readings.is_empty() {
        doubt
    } else {
        anyhow!("{doubt}; as DOS or Mac text, line {number} has {readings}")
    }
}

/// Detects UTF-16 without a byte order mark from a file's first bytes: each digit and separator has a zero byte, always on the same side.
fn utf_16(head: &[u8]) -> Option<&'static Encoding> {
    let zeros = |side: usize| head.iter().skip(side).step_by(2).filter(|byte| **byte == 0).count();
    let sides = [(UTF_16BE, zeros(0), zeros(1)), (UTF_16LE, zeros(1), zeros(0))];
    sides.into_iter().find(|(_, here, there)| *here > (head.len() / 8).max(1) && *here > there * 8).map(|(encoding, ..)| encoding)
}
