//! Reads ZIP archives, and refuses those that would unpack to too much.

use std::io::BufReader;

use anyhow::{Context, Result, ensure};
use zip::{CompressionMethod, ZipArchive};

use super::markers::Filter;
use super::progress::Progress;
use super::spool::{Extent, Seekable, Spool};

const MEMBERS_MAX: usize = 10_000;
const UNPACKED_BYTES_MAX: u64 = 64 << 30;
/// The most times its stored size that a member may unpack to, unless it has at most [`SMALL_BYTES`].
pub(super) const RATIO_MAX: u64 = 1000;
const SMALL_BYTES: u64 = 16 << 20;
const SHARED_TEXTS_BYTES_MAX: u64 = 1 << 30;
const DAMAGED: &str = "the ZIP archive or workbook is damaged or cut short";

pub(super) struct Archive(ZipArchive<BufReader<Seekable>>);

pub(super) struct Member {
    pub(super) name: String,
    /// The size that the archive declares for the unpacked member.
    pub(super) bytes: u64,
    index: usize,
}

/// Returns the most bytes that this many stored bytes may unpack to.
pub(super) fn unpacked_bytes_max(stored: u64) -> u64 {
    stored.saturating_mul(RATIO_MAX).clamp(SMALL_BYTES, UNPACKED_BYTES_MAX)
}

impl Archive {
    /// Reads an archive's directory and checks the declared sizes. The library fails at a member that is longer than it declares.
    pub(super) fn open(bytes: &Extent) -> Result<Archive> {
        let mut zip = ZipArchive::new(bytes.seekable()).context(DAMAGED)?;
        ensure!(zip.len() <= MEMBERS_MAX, "the archive has {} members, more than {MEMBERS_MAX}: unpack it yourself", zip.len());
        let mut total: u64 = 0;
        for index in 0..zip.len() {
            total = total.saturating_add(zip.by_index_data(index)?.size());
        }
        ensure!(total <= UNPACKED_BYTES_MAX, "the archive unpacks to more than {} GiB: unpack it yourself", UNPACKED_BYTES_MAX >> 30);
        for index in 0..zip.len() {
            let member = zip.by_index_data(index)?;
            ensure!(
                member.size() <= unpacked_bytes_max(member.compressed_size().min(bytes.end - bytes.start)),
                "{:?} unpacks to more than {RATIO_MAX} times its size: unpack it yourself if you trust it",
                member.name()?
            );
        }
        ensure!(!zip.has_duplicate_names(), "the archive has two members of one name");
        ensure!(!zip.has_overlapping_entries().context(DAMAGED)?, "{DAMAGED}: its members overlap");
        Ok(Archive(zip))
    }

    /// Whether the archive is an `.xlsx` workbook. Fails for the spreadsheets that cannot be read.
    pub(super) fn is_workbook(&self) -> Result<bool> {
        let has = |name: &str| self.0.index_for_name(name).is_some();
        ensure!(!has("xl/workbook.bin"), "this is a binary workbook (.xlsb): save it as .xlsx or CSV");
        ensure!(!(has("mimetype") && has("content.xml")), "this is an OpenDocument file (.ods): save it as .xlsx or CSV");
        Ok(has("xl/workbook.xml") || has("[Content_Types].xml"))
    }

    /// Fails if a workbook's table of shared texts is too large, because its reader holds that table in memory.
    pub(super) fn check_shared_texts(&self) -> Result<()> {
        for index in 0..self.0.len() {
            let entry = self.0.by_index_data(index)?;
            let is_too_large = entry.size() > SHARED_TEXTS_BYTES_MAX && entry.name()?.to_lowercase().ends_with("sharedstrings.xml");
            ensure!(!is_too_large, "the workbook's texts unpack to more than {} GiB: save the sheet as CSV", SHARED_TEXTS_BYTES_MAX >> 30);
        }
        Ok(())
    }

    /// Returns the members that hold data, sorted by name.
    pub(super) fn members(&self, filter: &mut Filter) -> Result<Vec<Member>> {
        let mut members = vec![];
        for index in 0..self.0.len() {
            let entry = self.0.by_index_data(index)?;
            // Some programs for Windows separate folders by backslashes.
            let name = entry.name()?.replace('\\', "/");
            if name.ends_with('/') || !filter.keeps_file(&name, entry.size()) {
                continue;
            }
            let is_readable = [CompressionMethod::STORE, CompressionMethod::DEFLATE].contains(&entry.compression());
            ensure!(!entry.encrypted(), "{name:?} is encrypted with a password: unpack the archive yourself");
            ensure!(is_readable, "{name:?} is compressed by another method than Deflate: unpack the archive yourself");
            ensure!(!entry.is_symlink(), "{name:?} is a link: unpack the archive yourself");
            members.push(Member { name, bytes: entry.size(), index });
        }
        ensure!(!members.is_empty(), "the archive has no file with data");
        members.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(members)
    }

    pub(super) fn unpack(&mut self, member: &Member, spool: &mut Spool, progress: &Progress) -> Result<Extent> {
        let reader = self.0.by_index(member.index).context(DAMAGED)?;
        let extent = spool.add_all(progress.counting(reader)).context("cannot unpack it")?;
        ensure!(extent.end - extent.start == member.bytes, "{DAMAGED}: the member is not as long as it declares");
        Ok(extent)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub(super) mod tests {
    use std::io::{Cursor, Write};

    use zip::ZipWriter;
    use zip::write::SimpleFileOptions;

    use super::*;

    pub(in crate::load) fn zipped(members: &[(&str, &str)]) -> Vec<u8> {
        let mut writer = ZipWriter::new(Cursor::new(vec![]));
        for (name, text) in members {
            writer.start_file(*name, SimpleFileOptions::default()).unwrap();
            writer.write_all(text.as_bytes()).unwrap();
        }
        writer.finish().unwrap().into_inner()
    }

    /// Unpacks an archive of one member, whose directory declares the size `declared`.
    fn unpacked(declared: u32) -> Result<u64> {
        let (mut bytes, mut spool) = (zipped(&[("a.csv", "id\n1\n2\n")]), Spool::default());
        let entry = bytes.windows(4).rposition(|magic| magic == b"PK\x01\x02").unwrap();
        bytes[entry + 24..entry + 28].copy_from_slice(&declared.to_le_bytes());
        let mut archive = Archive::open(&spool.add_all(&bytes[..])?)?;
        let members = archive.members(&mut Filter::default())?;
        let extent = archive.unpack(&members[0], &mut spool, &Progress::hidden())?;
        Ok(extent.end - extent.start)
    }

    #[test]
    fn a_member_must_be_as_long_as_it_declares() {
        assert_eq!(unpacked(7).unwrap(), 7);
        assert!(unpacked(5).is_err() && unpacked(9).is_err());
        assert!(unpacked(1 << 30).unwrap_err().to_string().contains("1000 times"));
    }
}
