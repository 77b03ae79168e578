//! The packed tier: decoded pages on disk, for scans whose pages do not stay in memory.
//!
//! A scan reads such a page on its own thread, straight into the buffer that it then uses. The encoded tier instead hands each page to
//! several threads, copies it, and leaves it to be decoded. The files have no names, and end with the process.

use std::collections::{HashMap, VecDeque};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::{Array, ArrayRef};
use arrow::buffer::Buffer;
use parking_lot::Mutex;
use quire_kit::clock::{self, Instant};
use quire_types::{PageId, page_checksum};
use rustix::buffer::spare_capacity;

use crate::packed_form::{self, Layout};

/// The number of files of a full tier. A file is the unit of eviction.
const FILES: u64 = 32;
/// The size below which a page is not written, which bounds the memory that describes the pages.
const PAGE_BYTES_MIN: usize = 16 << 10;
/// The time for which a file must be unused before it is evicted. Without that time, a scan of more than the tier holds would write all its
/// pages and never find one.
const UNUSED_TIME_MIN: Duration = Duration::from_secs(300);

pub(crate) struct PackedTier {
    dir: PathBuf,
    capacity: u64,
    pages: Mutex<HashMap<PageId, Arc<Place>>>,
    files: Mutex<Files>,
}

#[derive(Default)]
struct Files {
    /// The files with their lengths. Pages are appended to the last file.
    all: VecDeque<(Arc<PageFile>, u64)>,
    /// When a write last failed, as on a full disk.
    failed: Option<Instant>,
}

struct PageFile {
    file: File,
    used: Mutex<Instant>,
}

struct Place {
    file: Arc<PageFile>,
    offset: u64,
    length: usize,
    checksum: u64,
    layout: Layout,
}

impl PackedTier {
    pub(crate) fn new(dir: PathBuf, capacity: u64) -> PackedTier {
        PackedTier { dir, capacity, pages: Mutex::default(), files: Mutex::default() }
    }

    pub(crate) fn has(&self, page: &PageId) -> bool {
        self.pages.lock().contains_key(page)
    }

    pub(crate) fn pages(&self) -> Vec<PageId> {
        self.pages.lock().keys().copied().collect()
    }

    /// Asks the kernel to read a page in the background. Returns whether the tier has the page.
    pub(crate) fn read_ahead(&self, page: &PageId) -> bool {
        let Some(place) = self.pages.lock().get(page).cloned() else { return false };
        place.read_ahead();
        true
    }

    /// Reads a page, and blocks meanwhile. A page that is damaged or cannot be read leaves the tier.
    pub(crate) fn get(&self, page: &PageId) -> io::Result<Option<ArrayRef>> {
        let Some(place) = self.pages.lock().get(page).cloned() else { return Ok(None) };
        *place.file.used.lock() = clock::now();
        place.read().map(Some).inspect_err(|_| drop(self.pages.lock().remove(page)))
    }

    /// Writes a page if the tier has room for it, and blocks meanwhile.
    pub(crate) fn put(&self, page: PageId, array: &ArrayRef) {
        if let Err(error) = self.write(page, array) {
            tracing::warn!(%error, dir = %self.dir.display(), "cannot cache decoded pages on disk for now; scans will decode them again");
            self.files.lock().failed = Some(clock::now());
        }
    }

    fn write(&self, page: PageId, array: &ArrayRef) -> io::Result<()> {
        let bytes_max = array.get_buffer_memory_size();
        if bytes_max < PAGE_BYTES_MIN || self.has(&page) || !self.make_room(bytes_max as u64) {
            return Ok(());
        }
        let mut bytes = vec![];
        let Some(layout) = packed_form::write(array, &mut bytes) else { return Ok(()) };
        let Some((file, offset)) = self.reserve(bytes.len() as u64)? else { return Ok(()) };
        file.file.write_all_at(&bytes, offset)?;
        let place = Place { file, offset, length: bytes.len(), checksum: page_checksum(&bytes), layout };
        self.pages.lock().insert(page, Arc::new(place));
        Ok(())
    }

    /// Evicts unused files until `bytes` more fit. Returns whether they fit.
    fn make_room(&self, bytes: u64) -> bool {
        let mut files = self.files.lock();
        if files.failed.is_some_and(|failed| clock::since(failed) < UNUSED_TIME_MIN) {
            return false;
        }
        while files.bytes() + bytes > self.capacity {
            let Some(unused) = files.all.iter().position(|(file, _)| clock::since(*file.used.lock()) >= UNUSED_TIME_MIN) else {
                return false;
            };
            let (evicted, _) = files.all.remove(unused).expect("the position is that of a file");
            self.pages.lock().retain(|_, place| !Arc::ptr_eq(&place.file, &evicted));
        }
        true
    }

    /// Reserves a range of a file, unless other writers have taken the room.
    fn reserve(&self, bytes: u64) -> io::Result<Option<(Arc<PageFile>, u64)>> {
        let mut files = self.files.lock();
        if files.bytes() + bytes > self.capacity {
            return Ok(None);
        }
        if files.all.back().is_none_or(|(_, length)| *length >= self.capacity / FILES) {
            files.all.push_back((Arc::new(PageFile { file: tempfile::tempfile_in(&self.dir)?, used: Mutex::new(clock::now()) }), 0));
        }
        let (file, length) = files.all.back_mut().expect("there is a file");
        *file.used.lock() = clock::now();
        *length += bytes;
        Ok(Some((file.clone(), *length - bytes)))
    }

    /// Makes all files look unused for long enough to be evicted.
    #[cfg(test)]
    pub(crate) fn leave_unused(&self) {
        self.files.lock().all.iter().for_each(|(file, _)| *file.used.lock() -= UNUSED_TIME_MIN);
    }

    /// Overwrites the first byte of a page.
    #[cfg(test)]
    pub(crate) fn damage(&self, page: &PageId) -> io::Result<()> {
        let place = self.pages.lock()[page].clone();
        place.file.file.write_all_at(b"?", place.offset)
    }
}

impl Files {
    fn bytes(&self) -> u64 {
        self.all.iter().map(|(_, length)| length).sum()
    }
}

impl Place {
    fn read(&self) -> io::Result<ArrayRef> {
        let mut bytes = Vec::with_capacity(self.length);
        while bytes.len() < self.length {
            let offset = self.offset + bytes.len() as u64;
            if rustix::io::retry_on_intr(|| rustix::io::pread(&self.file.file, spare_capacity(&mut bytes), offset))? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        bytes.truncate(self.length);
        if page_checksum(&bytes) != self.checksum {
            return Err(io::Error::other("the checksum is wrong"));
        }
        self.layout.read(&Buffer::from_vec(bytes)).map_err(io::Error::other)
    }

    #[cfg(target_os = "linux")]
    fn read_ahead(&self) {
        let length = std::num::NonZeroU64::new(self.length as u64);
        if let Err(error) = rustix::fs::fadvise(&self.file.file, self.offset, length, rustix::fs::Advice::WillNeed) {
            tracing::debug!(%error, "a cached page is not read ahead");
        }
    }

    #[cfg(not(target_os = "linux"))]
    fn read_ahead(&self) {}
}
