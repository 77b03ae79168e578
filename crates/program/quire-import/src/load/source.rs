//! Finds the files that the arguments name, turns archives, workbooks and Arrow into text or Parquet, and reads the bytes as often as
//! needed, decompressed.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, BufWriter, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, ensure};

use super::archive::Archive;
use super::args::{Format, LoadArgs};
use super::bucket::Bucket;
use super::delta::Part;
use super::markers::{self, Filter};
use super::panics::contained;
use super::progress::Progress;
pub(super) use super::spool::Extent;
use super::spool::{Appender, Spool};
use super::{arrow_file, disk, other_formats, parquet_footer, workbook};

/// The number of bytes to read from the start of a file to recognize its format or UTF-16.
const HEAD_BYTES: u64 = 512;

/// One input file.
pub(super) struct Source {
    /// The file's name in messages.
    pub(super) name: String,
    /// The file's stored size, before decompression.
    pub(super) bytes: u64,
    place: Location,
    /// The name of the folder or archive that the user gave for this file.
    folder: Option<String>,
    /// What the log says about the file, if it is one of a Delta Lake table.
    pub(super) part: Option<Part>,
    sheet: Option<Sheet>,
}

/// What a workbook says about its sheet, and the sheet's CSV does not.
#[derive(Default)]
struct Sheet {
    /// The lines in which a formula sums up other rows, in ascending order.
    lines_of_totals: Vec<u64>,
}

enum Location {
    /// A file on disk. It is reopened for each pass, because a glob may match more files than can be open at once.
    Disk(PathBuf),
    Spool(Extent),
}

/// Resolves the command's file arguments (files, folders, globs, URLs, `-`) to text and Parquet files, in argument order. The files of one
/// argument are sorted by name.
pub(super) fn find(args: &LoadArgs, progress: &Progress, notes: &mut Vec<String>) -> Result<Vec<Source>> {
    let (mut finder, mut found) = (Finder { args, progress, notes, spool: Spool::default() }, vec![]);
    for argument in &args.files {
        if argument == "-" {
            found.push(Source::spooled(argument.clone(), finder.spool.add_all(io::stdin()).context("cannot read standard input")?));
        } else if let Some((scheme, rest)) = argument.split_once("://") {
            found.extend(finder.in_bucket(argument, scheme, rest)?);
        } else {
            found.extend(finder.on_disk(argument)?);
        }
    }
    ensure!(!found.is_empty(), "the files are markers, and none has data");
    disk::check_tables(&found.iter().filter_map(Source::path_without_log).collect::<Vec<_>>(), args)?;
    let (mut names, mut sources) = (HashSet::new(), vec![]);
    for source in found {
        let path = if let Location::Disk(path) = &source.place { path.canonicalize()? } else { source.name.clone().into() };
        ensure!(names.insert(path), "{} is named twice, perhaps through a link", source.name);
        let name = source.name.clone();
        sources.extend(contained(|| finder.readable(source, false)).context(name)?);
    }
    ensure!(args.sheet.is_none() || sources.iter().any(Source::is_sheet), "--sheet applies only to a workbook");
    ensure!(args.merged_cells.is_none() || sources.iter().any(Source::is_sheet), "--merged-cells applies only to a workbook");
    Ok(sources)
}

struct Finder<'a> {
    args: &'a LoadArgs,
    progress: &'a Progress,
    notes: &'a mut Vec<String>,
    spool: Spool,
}

impl Finder<'_> {
    fn in_bucket(&mut self, argument: &str, scheme: &str, rest: &str) -> Result<Vec<Source>> {
        let (name, pattern) = rest.split_once('/').unwrap_or((rest, ""));
        let (bucket, progress) = (Bucket::open(scheme, name)?, self.progress);
        let mut filter = if is_glob(pattern) { Filter::for_glob(pattern) } else { Filter::default() };
        // The library's messages already contain their causes.
        let listing = bucket.find(pattern, &mut filter).map_err(|error| anyhow!("cannot read {argument}: {error}"))?;
        filter.report(argument, self.notes);
        let objects = bucket.current(listing, self.args, self.notes)?;
        progress.begin("downloading", objects.iter().map(|(object, _)| object.size).sum());
        let mut sources = vec![];
        for (object, part) in objects {
            let url = format!("{scheme}://{name}/{}", object.location);
            let extent = self.spool.add(|to| bucket.download(&object, to, progress)).with_context(|| format!("cannot copy {url}"))?;
            let is_in_folder = !is_glob(pattern) && url != argument;
            let folder = rest.trim_end_matches('/').rsplit('/').next().filter(|_| is_in_folder).map(String::from);
            sources.push(Source { folder, part, ..Source::spooled(url, extent) });
        }
        Ok(sources)
    }

    fn on_disk(&mut self, argument: &str) -> Result<Vec<Source>> {
        let (path, mut filter, mut folder) = (Path::new(argument), Filter::default(), None);
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned());
        // A shell turns `out/*` into a list that has the markers in it.
        let paths = if self.args.files.len() > 1 && path.exists() && name.as_deref().is_some_and(markers::is_marker) {
            vec![]
        } else if path.is_dir() {
            folder = name.or(path.canonicalize()?.file_name().map(|name| name.to_string_lossy().into_owned()));
            disk::below(path, &mut filter)?
        } else if !path.exists() && is_glob(argument) {
            filter = Filter::for_glob(argument);
            disk::matching(argument, &mut filter)?
        } else {
            vec![path.to_path_buf()]
        };
        filter.report(argument, self.notes);
        let mut sources = vec![];
        for (path, part) in disk::current(path, paths, self.args, self.notes)? {
            let source = self.file(&path).with_context(|| format!("cannot read {}", path.display()))?;
            sources.push(Source { folder: folder.clone(), part, ..source });
        }
        Ok(sources)
    }

    fn file(&mut self, path: &Path) -> Result<Source> {
        let (name, file) = (path.display().to_string(), File::open(path)?);
        let metadata = file.metadata()?;
        if metadata.is_file() {
            Ok(Source { name, bytes: metadata.len(), place: Location::Disk(path.into()), folder: None, part: None, sheet: None })
        } else {
            Ok(Source::spooled(name, self.spool.add_all(file)?))
        }
    }

    /// Returns the text or Parquet files that a file holds. `is_member` says whether the file comes from an archive.
    fn readable(&mut self, mut source: Source, is_member: bool) -> Result<Vec<Source>> {
        let (start, format) = (source.head()?, self.args.format);
        let (is_zip, is_parquet) = (matches!(start[..], [b'P', b'K', 3, 4, ..] | [b'P', b'K', 5, 6, ..]), has_magic(&start, b"PAR1"));
        let is_arrow = arrow_file::begins(&start);
        ensure!(
            !start.starts_with(&[0xd0, 0xcf, 0x11, 0xe0]),
            "this is an old Excel file (.xls), a workbook with a password, or another Office file: save it as CSV, or as plain .xlsx"
        );
        ensure!(!has_magic(&start, b"FEA1"), "this is Feather version 1: write it as version 2, or as Parquet");
        other_formats::refuse(&start)?;
        // These formats are not read from start to end, as a compressed stream must be.
        if (is_zip || is_parquet || is_arrow) && head(source.stored()?)? != start {
            let extent = self.spool.add_all(source.open(&Progress::hidden())?)?;
            source = source.replaced(extent);
        }
        if is_zip {
            return self.unpacked(source, is_member);
        }
        ensure!(format != Some(Format::Xlsx), "this is not an .xlsx workbook");
        let stored = source.stored()?;
        if is_arrow {
            ensure!(format.is_none_or(|format| format == Format::Arrow), "this is Arrow IPC, which is not what --format says");
            let parquet = self.converted(&source.name, |to, notes| arrow_file::to_parquet(&stored, to, notes))?;
            return Ok(vec![source.replaced(parquet)]);
        }
        ensure!(format != Some(Format::Arrow), "this is not Arrow IPC");
        if is_parquet && let Some(mended) = parquet_footer::mended(&stored)? {
            source = source.replaced(self.spool.add_all(mended)?);
        }
        Ok(vec![source])
    }

    /// Returns the sheet of a workbook, or the members of another ZIP archive.
    fn unpacked(&mut self, source: Source, is_member: bool) -> Result<Vec<Source>> {
        let (stored, args) = (source.stored()?, self.args);
        let mut archive = Archive::open(&stored)?;
        if archive.is_workbook()? {
            ensure!(args.format.is_none_or(|format| format == Format::Xlsx), "this is a workbook, which is not what --format says");
            archive.check_shared_texts()?;
            let mut sheet = Sheet::default();
            let csv = self.converted(&source.name, |to, notes| {
                sheet.lines_of_totals = workbook::to_csv(&stored, args.sheet.as_deref(), args.merged_cells, to, notes)?;
                Ok(())
            })?;
            return Ok(vec![Source { sheet: Some(sheet), ..source.replaced(csv) }]);
        }
        ensure!(!is_member, "this is an archive inside an archive: unpack the outer one");
        let (mut filter, mut sources) = (Filter::default(), vec![]);
        let members = archive.members(&mut filter)?;
        filter.check_archive(self.args)?;
        filter.report(&source.name, self.notes);
        let folder = source.folder.as_deref().unwrap_or(source.file_name());
        self.progress.begin("unpacking", members.iter().map(|member| member.bytes).sum());
        for member in members {
            let extent = archive.unpack(&member, &mut self.spool, self.progress).with_context(|| member.name.clone())?;
            let file = Source::spooled(format!("{}/{}", source.name, member.name), extent);
            sources.extend(self.readable(Source { folder: Some(folder.into()), ..file }, true).context(member.name)?);
        }
        Ok(sources)
    }

    /// Runs a conversion into the spool, and puts the file's name before its notes.
    fn converted(&mut self, name: &str, convert: impl FnOnce(&mut BufWriter<Appender>, &mut Vec<String>) -> Result<()>) -> Result<Extent> {
        let mut notes = vec![];
        let extent = self.spool.add(|to| convert(to, &mut notes))?;
        self.notes.extend(notes.iter().map(|note| format!("{name}: {note}")));
        Ok(extent)
    }
}

fn is_glob(text: &str) -> bool {
    text.contains(['*', '?', '['])
}

/// Whether a file begins as a binary format does. Control characters must follow, to rule out a CSV file whose first column has this name.
fn has_magic(head: &[u8], magic: &[u8]) -> bool {
    head.starts_with(magic) && head.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace())
}

fn head(reader: impl Read) -> Result<Vec<u8>> {
    let mut head = vec![];
    reader.take(HEAD_BYTES).read_to_end(&mut head).context("the file is damaged or cut short")?;
    Ok(head)
}

impl Source {
    fn spooled(name: String, extent: Extent) -> Source {
        Source { name, bytes: extent.end - extent.start, place: Location::Spool(extent), folder: None, part: None, sheet: None }
    }

    /// Returns this file with other contents.
    fn replaced(self, extent: Extent) -> Source {
        Source { folder: self.folder, part: self.part, ..Source::spooled(self.name, extent) }
    }

    /// Whether this is a workbook's sheet, converted to CSV in UTF-8 with commas, doubled quotes and decimal points.
    pub(super) fn is_sheet(&self) -> bool {
        self.sheet.is_some()
    }

    /// Whether this is a sheet whose row at this line has a formula that sums up other rows.
    pub(super) fn has_formula_of_totals(&self, line: u64) -> bool {
        self.sheet.as_ref().is_some_and(|sheet| sheet.lines_of_totals.binary_search(&line).is_ok())
    }

    /// Returns the file's path if it is on disk, and no table's log has chosen it.
    fn path_without_log(&self) -> Option<&Path> {
        match &self.place {
            Location::Disk(path) if self.part.is_none() => Some(path.as_path()),
            _ => None,
        }
    }

    fn file_name(&self) -> &str {
        self.name.rsplit('/').next().unwrap_or_default()
    }

    /// Returns the name of the folder or archive that the file was found in, or else its own name, without directory and extensions.
    pub(super) fn stem(&self) -> &str {
        self.folder.as_deref().unwrap_or(self.file_name()).split('.').next().unwrap_or_default()
    }

    pub(super) fn has_extension(&self, extensions: &[&str]) -> bool {
        self.file_name().to_lowercase().split('.').skip(1).any(|extension| extensions.contains(&extension))
    }

    pub(super) fn is_parquet(&self) -> Result<bool> {
        Ok(has_magic(&self.head()?, b"PAR1"))
    }

    /// Returns the file's raw bytes, without decompression.
    pub(super) fn stored(&self) -> Result<Extent> {
        match &self.place {
            Location::Spool(extent) => Ok(extent.clone()),
            Location::Disk(path) => {
                let extent = Extent::whole(File::open(path)?)?;
                ensure!(extent.end == self.bytes, "the file changed during the load");
                Ok(extent)
            }
        }
    }

    /// Returns the first bytes of the file after decompression.
    pub(super) fn head(&self) -> Result<Vec<u8>> {
        head(self.open(&Progress::hidden())?)
    }

    /// Opens a reader over the file's decompressed bytes.
    pub(super) fn open(&self, progress: &Progress) -> Result<Box<dyn Read>> {
        let stored = self.stored()?;
        let (magic, stored) = (head(stored.clone())?, progress.counting(stored));
        Ok(match magic[..] {
            [0x1f, 0x8b, ..] => Box::new(flate2::read::MultiGzDecoder::new(stored)),
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Box::new(zstd::Decoder::new(stored)?),
            [b'B', b'Z', b'h', b'1'..=b'9', ..] => Box::new(bzip2::read::MultiBzDecoder::new(stored)),
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => Box::new(liblzma::read::XzDecoder::new_multi_decoder(stored)),
            _ => Box::new(stored),
        })
    }
}
