//! Refuses a part of a workbook that would take too much memory, before the workbook's reader unpacks it.
//!
//! That reader holds a whole cell, tag or text whatever its size, and does not tell which parts it needs. So a part is checked when the
//! reader seeks to its data. Pictures, pivot caches and the sheets that are not read are never checked.

use std::cell::RefCell;
use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::rc::Rc;

use anyhow::{Context, Result, ensure};
use zip::ZipArchive;

use super::lines::ROW_BYTES_MAX;
use super::spool::{Extent, Seekable};

/// The most bytes of XML in one cell, shared text, tag or comment. A longer cell would not fit into a row.
const ITEM_BYTES_MAX: u64 = ROW_BYTES_MAX as u64;
/// The most bytes in the names of the elements that are open at once. A real workbook needs some hundreds.
const OPEN_NAMES_BYTES_MAX: usize = 64 << 10;
/// The most memory, by estimate, for a part that the reader keeps, such as the styles. Excel's 65,490 cell formats fit. The shared texts
/// have a limit of their own.
const KEPT_BYTES_MAX: u64 = 512 << 20;
/// The memory that the reader may keep for an element, such as a font or a border.
const ELEMENT_BYTES: u64 = 128;
/// The memory that the reader keeps for a cell format, without its copies of a font's name and of a number format.
const FORMAT_BYTES: u64 = 512;
/// The most merged ranges in a sheet. The reader returns them all at once, in 16 bytes each.
const MERGES_MAX: u64 = 1 << 22;

/// The checks of one workbook's parts.
#[derive(Clone)]
pub(super) struct Guard(Rc<RefCell<Parts>>);

struct Parts {
    zip: ZipArchive<BufReader<Seekable>>,
    /// The index of each part that is not checked yet, by the position of its data in the file.
    unchecked: HashMap<u64, usize>,
    /// Whether the reader has gone on to the sheets, of which it holds one cell at a time.
    reads_sheets: bool,
    refusal: Option<anyhow::Error>,
}

/// A workbook's file, in which a seek to a refused part fails.
pub(super) struct GuardedFile {
    file: BufReader<Seekable>,
    guard: Guard,
}

impl Guard {
    pub(super) fn new(bytes: &Extent) -> Result<Guard> {
        let mut zip = ZipArchive::new(bytes.seekable())?;
        let mut unchecked = HashMap::new();
        for index in 0..zip.len() {
            let start = zip.by_index_raw(index)?.data_start().context("a member of the workbook has no data")?;
            ensure!(unchecked.insert(start, index).is_none(), "the workbook is damaged: its members overlap");
        }
        Ok(Guard(Rc::new(RefCell::new(Parts { zip, unchecked, reads_sheets: false, refusal: None }))))
    }

    pub(super) fn file(&self, bytes: &Extent) -> GuardedFile {
        GuardedFile { file: bytes.seekable(), guard: self.clone() }
    }

    /// Notes that the reader has opened the workbook, and reads only sheets from now on.
    pub(super) fn begin_sheets(&self) {
        self.0.borrow_mut().reads_sheets = true;
    }

    /// Returns why a part was refused. The reader reports a refusal as a damaged file, or not at all.
    pub(super) fn refusal(&self) -> Option<anyhow::Error> {
        self.0.borrow_mut().refusal.take()
    }
}

impl Read for GuardedFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read(buffer)
    }
}

impl Seek for GuardedFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = self.file.seek(to)?;
        let mut parts = self.guard.0.borrow_mut();
        if let Some(index) = parts.unchecked.remove(&position)
            && let Err(error) = parts.check(index)
        {
            parts.refusal = Some(error);
        }
        if parts.refusal.is_some() { Err(io::ErrorKind::InvalidData.into()) } else { Ok(position) }
    }
}

impl Parts {
    fn check(&mut self, index: usize) -> Result<()> {
        let part = self.zip.by_index(index)?;
        let name = part.name()?.into_owned();
        let has_items = self.reads_sheets || name.to_lowercase().ends_with("sharedstrings.xml");
        // No item is longer than its part, and the library fails at a part that is longer than it declares.
        if has_items && part.size() <= ITEM_BYTES_MAX {
            return Ok(());
        }
        let kept_bytes_max = if has_items { u64::MAX } else { KEPT_BYTES_MAX };
        scan(BufReader::new(part), ITEM_BYTES_MAX, kept_bytes_max).with_context(|| format!("the workbook's part {name:?}"))
    }
}

/// Reads a part's XML, and fails at an item that is too long, or if the reader would keep too much of the part.
fn scan(xml: impl BufRead, item_bytes_max: u64, kept_bytes_max: u64) -> Result<()> {
    let mut xml = xml.take(0);
    let mut outline = Outline::default();
    let mut markup = vec![];
    loop {
        if outline.item_depth.is_none() {
            xml.set_limit(item_bytes_max + 1);
        }
        outline.bytes += xml.skip_until(b'<')? as u64;
        let is_complete = read_markup(&mut xml, &mut markup)?;
        ensure!(xml.limit() > 0, "a cell, a text or a tag is longer than {} MiB", item_bytes_max >> 20);
        if !is_complete {
            return Ok(());
        }
        outline.add(&markup)?;
        ensure!(
            outline.kept_bytes() <= kept_bytes_max,
            "its styles or names would take more than {} MiB of memory: save the sheet as CSV",
            kept_bytes_max >> 20
        );
    }
}

/// Reads what follows a `<`, up to the `>` that closes it. Returns false if the input ends first.
fn read_markup(xml: &mut impl BufRead, markup: &mut Vec<u8>) -> io::Result<bool> {
    markup.clear();
    let mut quote = None;
    loop {
        let read = markup.len();
        if xml.read_until(b'>', markup)? == 0 || !markup.ends_with(b">") {
            return Ok(false);
        }
        let is_closed = match &markup[..] {
            [b'!', b'-', _, rest @ ..] => rest.ends_with(b"-->"),
            [b'!', b'[', rest @ ..] => rest.ends_with(b"]]>"),
            [b'?', rest @ ..] => rest.ends_with(b"?>"),
            _ => {
                quote = markup[read..].iter().fold(quote, quote_after);
                quote.is_none()
            }
        };
        if is_closed {
            return Ok(true);
        }
    }
}

/// Returns the quotation mark that is open after one more byte of a tag.
fn quote_after(open: Option<u8>, byte: &u8) -> Option<u8> {
    match open {
        None if matches!(byte, b'"' | b'\'') => Some(*byte),
        Some(quote) if quote == *byte => None,
        _ => open,
    }
}

/// What a scan has seen of a part's structure.
#[derive(Default)]
struct Outline {
    /// The names of the open elements, each after a blank.
    open: Vec<u8>,
    /// The length that `open` had before the cell or shared text that is open. The reader joins all the texts within such an item.
    item_depth: Option<usize>,
    bytes: u64,
    elements: u64,
    formats: u64,
    merges: u64,
    /// The length of the longest tag with a font's name or a number format, of which each cell format may keep a copy.
    copied_bytes: u64,
}

impl Outline {
    fn add(&mut self, markup: &[u8]) -> Result<()> {
        self.bytes += markup.len() as u64;
        match markup {
            [b'!', b'-' | b'[', ..] | [b'?', ..] => {}
            // Only a parser finds the end of a document type, so all the rest counts as one item. No workbook may have a document type.
            [b'!', ..] => self.item_depth = Some(usize::MAX),
            [b'/', tag @ ..] => self.end(name_of(tag)),
            tag => self.start(tag),
        }
        ensure!(self.open.len() <= OPEN_NAMES_BYTES_MAX, "its elements are nested too deeply");
        ensure!(self.merges <= MERGES_MAX, "it has more than {MERGES_MAX} merged ranges: save the sheet as CSV");
        Ok(())
    }

    fn start(&mut self, tag: &[u8]) {
        let name = name_of(tag);
        let local = name.splitn(2, |byte| *byte == b':').last().unwrap_or(name);
        self.elements += 1;
        match local {
            b"xf" => self.formats += 1,
            b"mergeCell" => self.merges += 1,
            b"name" | b"numFmt" => self.copied_bytes = self.copied_bytes.max(tag.len() as u64),
            _ => {}
        }
        if tag.ends_with(b"/>") {
            return;
        }
        if matches!(local, b"c" | b"si") {
            self.item_depth.get_or_insert(self.open.len());
        }
        self.open.push(b' ');
        self.open.extend_from_slice(name);
    }

    /// Closes the innermost element, if it has this name. The reader passes over other end tags too.
    fn end(&mut self, name: &[u8]) {
        let Some(depth) = self.open.strip_suffix(name).and_then(|rest| rest.strip_suffix(b" ")).map(<[u8]>::len) else { return };
        self.open.truncate(depth);
        if self.item_depth == Some(depth) {
            self.item_depth = None;
        }
    }

    /// Estimates the memory that the reader takes if it keeps all that was seen.
    fn kept_bytes(&self) -> u64 {
        let of_formats = self.formats.saturating_mul(FORMAT_BYTES + 2 * self.copied_bytes);
        of_formats.saturating_add(self.bytes + self.elements * ELEMENT_BYTES)
    }
}

/// Returns the name with which a tag begins. `tag` ends with the tag's `>`.
fn name_of(tag: &[u8]) -> &[u8] {
    let inner = tag.strip_suffix(b"/>").or_else(|| tag.strip_suffix(b">")).unwrap_or(tag);
    inner.split(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n')).next().unwrap_or(inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Scans a template in which `piece` stands a thousand times for `*`, with room for items of 500 bytes.
    fn is_accepted(template: &str, piece: &str) -> bool {
        scan(template.replace('*', &piece.repeat(1000)).as_bytes(), 500, u64::MAX).is_ok()
    }

    #[test]
    fn a_long_item_is_refused_however_it_is_written() {
        for (template, piece) in [
            ("<c><v>*</v></c>", "x"),
            ("<x:c r='A1'><x:is>*</x:is></x:c>", "<r><t>x</t></r>"),
            ("<si><t>*</t></si>", "x<!-- -->"),
            ("<c><v>*</v></c>", "x</c></w>"),
            ("<c><v>*</v></c>", "<![CDATA[</v></c>]]>"),
            ("<row r='*'/>", "><"),
            ("<row r=\"*\"/>", "'><"),
            ("<!--*-->", "<a/>"),
            ("<?pi *?>", "<a/>"),
            ("<!DOCTYPE a [*]>", "<!ENTITY a 'b'>"),
            ("<row>*</row>", " "),
            ("<row *", "x"),
        ] {
            assert!(!is_accepted(template, piece), "{template} with {piece}");
        }
    }

    #[test]
    fn many_short_items_are_accepted() {
        for piece in ["<c r='A1'><v>1</v></c>", "<c/>", "<si ><t a='>'>\"</t></si >", "<!-- ' -->", "<c><v><![CDATA[<c>]]></v></c>"] {
            assert!(is_accepted("<?xml version='1.0'?><a>*</a>", piece), "{piece}");
        }
    }

    #[test]
    fn too_many_merged_ranges_are_refused() {
        let mut outline = Outline { merges: MERGES_MAX - 1, ..Outline::default() };
        assert!(outline.add(b"mergeCell ref='A1:A2'/>").is_ok());
        assert!(outline.add(b"x:mergeCell ref='B1:B2'/>").is_err());
    }

    #[test]
    fn deep_nesting_is_refused() {
        assert!(!is_accepted("*", &"<a>".repeat(100)));
    }
}
