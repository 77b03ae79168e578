//! Finds the files that the arguments name, and reads their bytes as often as needed, decompressed.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, bail, ensure};

use super::bucket::Bucket;
use super::progress::Progress;

/// The number of bytes to read from the start of a file to recognize its format or UTF-16.
const HEAD_BYTES: u64 = 512;

/// One input file.
pub(super) struct Source {
    /// The file's name in messages.
    pub(super) name: String,
    /// The file's stored size, before decompression.
    pub(super) bytes: u64,
    place: Location,
}

enum Location {
    /// A file on disk. It is reopened for each pass, because a glob may match more files than can be open at once.
    Disk(PathBuf),
    Spool(Extent),
}

/// A byte range of an open file.
#[derive(Clone)]
pub(super) struct Extent {
    file: Arc<File>,
    pub(super) start: u64,
    pub(super) end: u64,
}

impl Extent {
    pub(super) fn whole(file: File) -> Result<Extent> {
        Ok(Extent { start: 0, end: file.metadata()?.len(), file: Arc::new(file) })
    }
}

impl Read for Extent {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = self.end.saturating_sub(self.start).min(buffer.len() as u64) as usize;
        self.file.read_exact_at(&mut buffer[..wanted], self.start)?;
        self.start += wanted as u64;
        Ok(wanted)
    }
}

/// Temporary storage for downloads and piped input. It is one unnamed file, so it disappears however the process ends.
#[derive(Default)]
struct Spool(Option<Arc<File>>);

impl Spool {
    fn add(&mut self, name: String, write: impl FnOnce(&mut Arc<File>) -> Result<u64>) -> Result<Source> {
        let file = match &mut self.0 {
            Some(file) => file,
            none => none.insert(Arc::new(tempfile::tempfile().context("cannot create a temporary file: check TMPDIR")?)),
        };
        let start = file.stream_position()?;
        let bytes = write(file).with_context(|| format!("cannot copy {name} to {}", std::env::temp_dir().display()))?;
        Ok(Source { name, bytes, place: Location::Spool(Extent { file: file.clone(), start, end: start + bytes }) })
    }

    fn add_all(&mut self, name: String, mut reader: impl Read) -> Result<Source> {
        self.add(name, |file| Ok(io::copy(&mut reader, file)?))
    }
}

/// Resolves the command's file arguments (paths, globs, URLs, `-`) to input files, in argument order. The matches of one glob are sorted by
/// name.
pub(super) fn find(arguments: &[String], progress: &Progress) -> Result<Vec<Source>> {
    let (mut sources, mut spool) = (vec![], Spool::default());
    for argument in arguments {
        if argument == "-" {
            sources.push(spool.add_all(argument.clone(), io::stdin())?);
        } else if let Some((scheme, rest)) = argument.split_once("://") {
            let (name, pattern) = rest.split_once('/').unwrap_or((rest, ""));
            let bucket = Bucket::open(scheme, name)?;
            // The library's messages already contain their causes.
            let objects = bucket.find(pattern).map_err(|error| anyhow!("cannot read {argument}: {error}"))?;
            progress.begin("downloading", objects.iter().map(|object| object.size).sum());
            for object in objects {
                sources.push(spool.add(format!("{scheme}://{name}/{}", object.location), |file| bucket.download(&object, file, progress))?);
            }
        } else {
            for path in paths(argument)? {
                sources.push(on_disk(&path, &mut spool).with_context(|| format!("cannot read {}", path.display()))?);
            }
        }
    }
    let mut names = HashSet::new();
    for source in &mut sources {
        let name = if let Location::Disk(path) = &source.place { path.canonicalize()? } else { source.name.clone().into() };
        ensure!(names.insert(name), "{} is named twice, perhaps through a link", source.name);
        // Parquet is read from its end, which a compressed stream does not allow.
        if source.is_parquet().with_context(|| source.name.clone())? && !head(source.stored()?)?.starts_with(b"PAR1") {
            *source = spool.add_all(source.name.clone(), source.open(&Progress::hidden())?)?;
        }
    }
    Ok(sources)
}

fn paths(argument: &str) -> Result<Vec<PathBuf>> {
    if Path::new(argument).exists() || !argument.contains(['*', '?', '[']) {
        return Ok(vec![argument.into()]);
    }
    let options = glob::MatchOptions { require_literal_leading_dot: true, ..glob::MatchOptions::new() };
    check_listed_names(Path::new(argument), options)?;
    let matches = glob::glob_with(argument, options).with_context(|| format!("{argument} is neither a file nor a glob"))?;
    let (folders, paths): (Vec<_>, Vec<_>) = matches.collect::<Result<Vec<_>, _>>()?.into_iter().partition(|path| path.is_dir());
    // Spark writes a table as a folder such as `sales.parquet` or `year=2024`.
    let entered: HashSet<&Path> = paths.iter().flat_map(|path| path.ancestors()).collect();
    for folder in folders.iter().filter(|folder| !entered.contains(folder.as_path())) {
        let is_named_as_data = folder.file_name().is_some_and(|name| name.to_string_lossy().contains(['.', '=']));
        ensure!(
            !is_named_as_data || folder.read_dir()?.next().is_none(),
            "{argument} matches the folder {}, but none of its files: use ** to match files in folders, or a glob without this folder",
            folder.display()
        );
    }
    ensure!(!paths.is_empty(), "no file matches {argument}");
    Ok(paths)
}

/// Fails if a folder that the glob lists contains a name that is not UTF-8. The `glob` crate panics on such a name, and cannot match it.
fn check_listed_names(pattern: &Path, options: glob::MatchOptions) -> Result<()> {
    let mut parent = PathBuf::from(".");
    for part in pattern {
        let text = part.to_string_lossy();
        // The glob itself reports a wrong pattern, and a folder that cannot be read.
        if text.contains(['*', '?', '[']) {
            let mut folders: Vec<PathBuf> = glob::glob_with(&parent.to_string_lossy(), options).into_iter().flatten().flatten().collect();
            while let Some(folder) = folders.pop() {
                for entry in folder.read_dir().into_iter().flatten().flatten() {
                    let (name, path) = (entry.file_name(), entry.path());
                    let name = name.to_str().with_context(|| format!("the name of {} is not UTF-8: rename it", path.display()))?;
                    if text == "**" && !name.starts_with('.') && entry.file_type()?.is_dir() {
                        folders.push(path);
                    }
                }
            }
        }
        parent.push(part);
    }
    Ok(())
}

fn on_disk(path: &Path, spool: &mut Spool) -> Result<Source> {
    let (name, file) = (path.display().to_string(), File::open(path)?);
    let metadata = file.metadata()?;
    ensure!(!metadata.is_dir(), "it is a directory: name its files with a glob, such as '{}'", path.join("*.csv").display());
    if metadata.is_file() {
        Ok(Source { name, bytes: metadata.len(), place: Location::Disk(path.into()) })
    } else {
        spool.add_all(name, file)
    }
}

fn head(reader: impl Read) -> Result<Vec<u8>> {
    let mut head = vec![];
    reader.take(HEAD_BYTES).read_to_end(&mut head).context("the file is damaged or cut short")?;
    Ok(head)
}

impl Source {
    fn file_name(&self) -> &str {
        self.name.rsplit('/').next().unwrap_or_default()
    }

    /// Returns the file's name without directory and extensions.
    pub(super) fn stem(&self) -> &str {
        self.file_name().split('.').next().unwrap_or_default()
    }

    pub(super) fn has_extension(&self, extensions: &[&str]) -> bool {
        self.file_name().to_lowercase().split('.').skip(1).any(|extension| extensions.contains(&extension))
    }

    /// Whether the file is Parquet. Besides the magic bytes it requires Thrift's control characters, to rule out a CSV file whose first
    /// column is PAR1.
    pub(super) fn is_parquet(&self) -> Result<bool> {
        let head = self.head()?;
        Ok(head.starts_with(b"PAR1") && head.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace()))
    }

    /// Returns the file's raw bytes, without decompression.
    pub(super) fn stored(&self) -> Result<Extent> {
        match &self.place {
            Location::Spool(extent) => Ok(extent.clone()),
            Location::Disk(path) => {
                let file = File::open(path)?;
                ensure!(file.metadata()?.len() == self.bytes, "the file changed during the load");
                Ok(Extent { file: Arc::new(file), start: 0, end: self.bytes })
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
            [b'P', b'K', 3, 4, ..] => bail!("this is a ZIP archive or a spreadsheet: unpack it, or save it as CSV"),
            [0xd0, 0xcf, 0x11, 0xe0, ..] => bail!("this is an Excel or other Office file: save it as CSV"),
            _ => Box::new(stored),
        })
    }
}
