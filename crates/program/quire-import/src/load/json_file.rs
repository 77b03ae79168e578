//! Finds where a JSON file has its rows: on its lines, in an array, or inside its only object.

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;

use super::args::LoadArgs;
use super::json_array::{self, Elements, KEY_BYTES_MAX};
use super::json_frame::{self, Evidence, Orient};
use super::json_lines;
use super::json_scanner::Scanner;
use super::lines::{Lines, ROW_BYTES_MAX};
use super::source::Source;
use super::value::{COLUMNS_MAX, Reject, Row};

/// The bytes of a member's value that tell its kind. `"FeatureCollection"` is the longest start that matters.
const HEAD_BYTES: usize = 20;

/// What a file's only object is: one row, or a table whose columns or rows its keys name.
#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub(super) enum JsonObject {
    Row,
    Columns,
    Index,
}

pub(super) enum Shape {
    Lines,
    /// Objects that span several lines.
    Objects,
    Array(Elements),
    /// An array under this key of the file's only object.
    Member(String, Elements),
    Frame(Orient),
}

impl Shape {
    /// `open` returns the file's lines from the first that is not skipped. `table` has the column names if the table exists.
    pub(super) fn detect(
        open: &dyn Fn() -> Result<Lines>,
        source: &Source,
        args: &LoadArgs,
        table: &[String],
        notes: &mut Vec<String>,
    ) -> Result<Shape> {
        let scan = || anyhow::Ok(Scanner::new(open()?.into_reader()));
        let mut scanner = scan()?;
        let shape = match (&args.json_rows, args.json_object, scanner.peek()?) {
            (Some(key), ..) => {
                enter_member(&mut scanner, key)?;
                Shape::Member(key.clone(), Elements::detect(&mut scanner, args.header, table, notes)?)
            }
            (_, Some(_), Some(b'[')) => bail!("--json-object does not apply to a JSON array"),
            (_, None, Some(b'[')) => Shape::Array(Elements::detect(&mut scanner, args.header, table, notes)?),
            (_, Some(JsonObject::Columns), _) => Shape::Frame(Orient::Columns),
            (_, Some(JsonObject::Index), _) => Shape::Frame(Orient::Index),
            (_, given, Some(b'{')) => match Outline::read(&mut scanner)? {
                Some(outline) if outline.is_alone && given.is_none() && !source.has_extension(&["jsonl", "ndjson"]) => {
                    outline.find_rows(&scan, notes)?
                }
                Some(outline) => outline.shape_of_row(),
                None => Shape::Lines,
            },
            _ => Shape::Lines,
        };
        let has_arrays = matches!(shape, Shape::Array(Elements::Arrays { .. }) | Shape::Member(_, Elements::Arrays { .. }));
        let unused = LoadArgs { header: if has_arrays { None } else { args.header }, ..args.clone() };
        if let Some(option) = unused.delimited_option() {
            bail!("{option} does not apply to JSON");
        }
        Ok(shape)
    }

    /// Calls `each` for every row, and `reject` for every value that should be a row but is none.
    pub(super) fn read(&self, lines: Lines, each: &mut dyn FnMut(Row) -> Result<()>, reject: &mut Reject<'_>) -> Result<()> {
        match self {
            Shape::Lines => json_lines::read(lines, each, reject),
            Shape::Objects => read_to_end(lines, |scanner| json_array::read_objects(scanner, each, reject)),
            Shape::Array(elements) => read_to_end(lines, |scanner| json_array::read(scanner, elements, each, reject)),
            Shape::Member(key, elements) => read_to_end(lines, |scanner| {
                enter_member(scanner, key)?;
                json_array::read(scanner, elements, each, reject)?;
                leave_member(scanner, key)
            }),
            Shape::Frame(orient) => read_to_end(lines, |scanner| json_frame::read(scanner, *orient, each, reject)),
        }
    }
}

/// Fails if `read` leaves any text unread.
fn read_to_end(lines: Lines, read: impl FnOnce(&mut Scanner) -> Result<()>) -> Result<()> {
    let mut scanner = Scanner::new(lines.into_reader());
    read(&mut scanner)?;
    let advice = "put each into a file of its own, or join arrays with `jq -c '.[]'`";
    ensure!(scanner.peek()?.is_none(), "line {}: more text follows the JSON value; {advice}", scanner.line);
    Ok(())
}

/// Reads the start of an object up to the array under `key`.
fn enter_member(scanner: &mut Scanner, key: &str) -> Result<()> {
    let is_found = scanner.enter_object()? && find_key(scanner, key)?;
    ensure!(is_found, "the file's object has no key {key:?}");
    ensure!(scanner.peek()? == Some(b'['), "line {}: the value of {key:?} is not an array", scanner.line);
    Ok(())
}

/// Reads the rest of an object after the array under `key`.
fn leave_member(scanner: &mut Scanner, key: &str) -> Result<()> {
    let is_whole = matches!(scanner.peek()?, Some(b',' | b'}'));
    ensure!(is_whole, "line {}: the object is broken or cut short after {key:?}", scanner.line);
    let is_repeated = skip_value(scanner)? && find_key(scanner, key)?;
    ensure!(!is_repeated, "the file's object has the key {key:?} twice");
    Ok(())
}

/// Reads an object's members up to `key`, or else to the object's end. Returns whether the key was found.
fn find_key(scanner: &mut Scanner, key: &str) -> Result<bool> {
    while scanner.read_key()? != key {
        if !skip_value(scanner)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Reads the rest of a member, and returns whether another follows.
fn skip_value(scanner: &mut Scanner) -> Result<bool> {
    Ok(scanner.pass_until(b",}", &mut |_: &[u8]| Ok(()))? == b',')
}

/// What a pass over a file's first object has seen. The object may have any size.
#[derive(Default)]
struct Outline {
    /// The keys of the first members, each with the start of its value without white space.
    members: Vec<(String, Vec<u8>)>,
    bytes: usize,
    spans_lines: bool,
    is_alone: bool,
}

impl Outline {
    /// Returns `None` if the object is broken and may be a bad row of JSON Lines, which their reader reports or sets aside.
    fn read(scanner: &mut Scanner) -> Result<Option<Outline>> {
        let line = scanner.line;
        let mut outline = Outline::default();
        let mut has_more = scanner.enter_object()?;
        let is_indented = scanner.line > line;
        while has_more {
            has_more = match outline.read_member(scanner) {
                Ok(has_more) => has_more,
                Err(error) if is_indented => return Err(error),
                Err(_) => return Ok(None),
            };
        }
        outline.spans_lines = scanner.line > line;
        outline.is_alone = scanner.peek()?.is_none();
        Ok(Some(outline))
    }

    /// Returns whether another member follows.
    fn read_member(&mut self, scanner: &mut Scanner) -> Result<bool> {
        let key = scanner.read_key()?;
        let line = scanner.line;
        let mut head: Vec<u8> = vec![];
        let end = scanner.pass_until(b",}", &mut |bytes: &[u8]| {
            let room = HEAD_BYTES - head.len();
            head.extend(bytes.iter().filter(|byte| !byte.is_ascii_whitespace()).take(room));
            self.bytes += bytes.len();
            Ok(())
        });
        if self.members.len() < COLUMNS_MAX && key.len() <= KEY_BYTES_MAX {
            self.members.push((key, head));
        }
        Ok(end.with_context(|| format!("line {line}"))? == b',')
    }

    fn shape_of_row(&self) -> Shape {
        if self.spans_lines { Shape::Objects } else { Shape::Lines }
    }

    fn has_member(&self, key: &str, start: &[u8]) -> bool {
        self.members.iter().any(|(own, head)| own == key && head.starts_with(start))
    }

    fn has_only(&self, bracket: u8) -> bool {
        !self.members.is_empty() && self.members.iter().all(|(_, head)| head.first() == Some(&bracket))
    }

    /// Decides what a file's only object is. Fails if it could as well be one row as a table.
    fn find_rows(&self, scan: &dyn Fn() -> Result<Scanner>, notes: &mut Vec<String>) -> Result<Shape> {
        if self.has_member("type", b"\"FeatureCollection\"") && self.has_member("features", b"[") {
            let other = self.members.iter().find(|(key, _)| key != "type" && key != "features");
            let left_out = other.map(|(key, _)| format!(", and members such as {key:?} beside them are left out")).unwrap_or_default();
            notes.push(format!("the features of GeoJSON are read as rows{left_out} (--json-object)"));
            return Ok(Shape::Member("features".into(), Elements::Features));
        }
        if self.members.len() == 2 && self.has_member("schema", b"{\"fields\":") && self.has_member("data", b"[") {
            notes.push("the elements of \"data\" are read as rows, and \"schema\" is left out (--json-object)".into());
            return Ok(Shape::Member("data".into(), Elements::Objects));
        }
        let list = self.members.iter().find(|(_, head)| head.starts_with(b"[{")).map(|(key, _)| key);
        // An object on one line is also a file of JSON Lines, so an array of objects in it is no reason to stop.
        let mut is_doubtful = list.is_some() && (self.spans_lines || self.bytes > ROW_BYTES_MAX);
        let mut options: Vec<String> = list.iter().map(|key| format!("--json-rows {key:?} if that array has the rows")).collect();
        if self.has_only(b'{') || (self.has_only(b'[') && !is_doubtful) {
            match json_frame::examine(&json_frame::read_object(&mut scan()?)?) {
                Evidence::Proves(orient) => {
                    notes.push("the object is read as a table, as pandas writes one (--json-object)".into());
                    return Ok(Shape::Frame(orient));
                }
                Evidence::Suggests => is_doubtful = true,
                Evidence::Lacks => {}
            }
            if is_doubtful || self.has_only(b'{') {
                options.push("--json-object columns if its keys name columns".into());
            }
            if self.has_only(b'{') {
                options.push("--json-object index if they name rows".into());
            }
        }
        let options = options.join(", or ");
        ensure!(!is_doubtful, "the file's only object could be a table or a row: give {options}, or --json-object row");
        if !options.is_empty() {
            notes.push(format!("the file's only object is read as one row; give {options}"));
        }
        Ok(self.shape_of_row())
    }
}
