//! Lists and downloads objects with the credentials in the user's environment.

use std::collections::BTreeMap;
use std::io::Write;

use anyhow::{Context, Result, bail, ensure};
use futures::{TryStreamExt, future};
use object_store::path::Path;
use object_store::{GetOptions, ObjectMeta, ObjectStore, ObjectStoreExt};
use quire_kit::task::wait;

use super::args::LoadArgs;
use super::delta::Part;
use super::markers::Filter;
use super::progress::Progress;
use super::spool::Spool;
use super::table_formats::{self, LOG_FOLDERS, Logs};

/// The bytes that one download request fetches. Small enough for a slow link within the client's timeout of 30 s.
const RANGE_BYTES: u64 = 8 << 20;

pub(super) struct Bucket {
    store: Box<dyn ObjectStore>,
    /// The bucket's URL, with a slash at its end.
    url: String,
}

/// The objects that an argument names.
#[derive(Default)]
pub(super) struct Listing {
    /// The objects with data, sorted by name.
    objects: Vec<ObjectMeta>,
    /// The objects of tables' logs that lie below the folder.
    logs: Vec<ObjectMeta>,
    /// The key of the folder that was listed, without a slash at its end.
    folder: String,
    /// Whether the argument names that folder, and no glob or object.
    is_folder: bool,
}

impl Bucket {
    pub(super) fn open(scheme: &str, name: &str) -> Result<Bucket> {
        let prefix = match scheme {
            "s3" => "AWS_",
            "gs" => "GOOGLE_",
            "az" => "AZURE_",
            _ => bail!("cannot read {scheme}:// URLs: give a path, or an s3://, gs:// or az:// URL"),
        };
        ensure!(!name.contains(['@', ':']), "a bucket's URL takes no credentials or port: set the {prefix}… variables");
        let variables = std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
        let variables = variables.filter(|(name, value)| name.starts_with(prefix) && !value.is_empty());
        let settings: Vec<_> = variables.map(|(name, value)| (name.to_lowercase(), value)).collect();
        let has = |wanted: &str| settings.iter().any(|(name, _)| name == wanted);
        // The library would ignore the profile and use the machine's role.
        ensure!(
            has("aws_access_key_id") || !(has("aws_profile") || has("aws_shared_credentials_file")),
            "AWS profiles are not read: run `eval \"$(aws configure export-credentials --format env)\"` first"
        );
        let url = format!("{scheme}://{name}");
        let (store, _) = object_store::parse_url_opts(&url.parse()?, settings).with_context(|| format!("cannot open {url}"))?;
        Ok(Bucket { store, url: url + "/" })
    }

    /// Returns the object with this key, or the data objects that match this glob or lie below this folder.
    pub(super) fn find(&self, pattern: &str, filter: &mut Filter) -> Result<Listing> {
        if let Some(wildcard) = pattern.find(['*', '?', '[']) {
            let glob = glob::Pattern::new(pattern)?;
            let options = glob::MatchOptions { case_sensitive: true, require_literal_separator: true, require_literal_leading_dot: true };
            let folder = Path::parse(pattern[..wildcard].rsplit_once('/').map_or("", |(folder, _)| folder))?;
            let listing = self.list(&folder, |key, bytes| glob.matches_with(key, options) && filter.keeps_file(key, bytes))?;
            ensure!(!listing.objects.is_empty(), "no object matches");
            return Ok(listing);
        }
        let (path, mut missing) = (Path::parse(pattern)?, None);
        if !pattern.is_empty() && !pattern.ends_with('/') {
            match wait(self.store.head(&path)) {
                Err(error @ object_store::Error::NotFound { .. }) => missing = Some(error),
                found => return Ok(Listing { objects: vec![found?], ..Listing::default() }),
            }
        }
        let prefix = format!("{path}/");
        let listed = self.list(&path, |key, bytes| filter.keeps_file(key.strip_prefix(&prefix).unwrap_or(key), bytes));
        match (listed, missing) {
            (Ok(listing), _) if !listing.objects.is_empty() => Ok(Listing { is_folder: true, ..listing }),
            (Ok(_), Some(missing)) => Err(missing.into()),
            (Ok(_), None) => bail!("the folder has no object with data"),
            (Err(error), Some(missing)) => bail!("{missing}; nor can it be listed as a folder: {error}"),
            (Err(error), None) => Err(error),
        }
    }

    /// Lists the objects below a folder that `keeps` accepts by key and size.
    fn list(&self, folder: &Path, mut keeps: impl FnMut(&str, u64) -> bool) -> Result<Listing> {
        let mut logs = vec![];
        let is_kept = |object: &ObjectMeta| {
            if table_formats::of_log_file(object.location.as_ref()).is_some() {
                logs.push(object.clone());
            }
            // Empty objects mark folders and finished jobs.
            future::ready(object.size > 0 && keeps(object.location.as_ref(), object.size))
        };
        let mut objects: Vec<ObjectMeta> = wait(self.store.list(Some(folder)).try_filter(is_kept).try_collect())?;
        objects.sort_by(|a, b| a.location.cmp(&b.location));
        Ok(Listing { objects, logs, folder: folder.to_string(), is_folder: false })
    }

    /// Returns the objects that are to be loaded: all, unless they belong to a table with a log. Fails if they may have deleted rows.
    pub(super) fn current(&self, listing: Listing, args: &LoadArgs, notes: &mut Vec<String>) -> Result<Vec<(ObjectMeta, Option<Part>)>> {
        let Listing { objects, mut logs, folder, is_folder } = listing;
        let key_of = |object: &ObjectMeta| object.location.to_string();
        if !args.ignore_log && objects.iter().any(|object| table_formats::is_data_file(object.location.as_ref())) {
            logs.extend(self.logs_above(&folder)?);
        }
        let by_key: BTreeMap<String, ObjectMeta> = logs.into_iter().map(|object| (key_of(&object), object)).collect();
        let open = |key: &str| Spool::default().add(|to| self.download(&by_key[key], to, &Progress::hidden()));
        let logs = Logs { prefix: &self.url, files: by_key.keys().cloned().collect(), open: &open };
        let current: Vec<(ObjectMeta, Option<Part>)> = if is_folder {
            let root = if folder.is_empty() { folder } else { folder + "/" };
            logs.select(&root, objects, key_of, args, notes)?
        } else {
            objects.into_iter().map(|object| (object, None)).collect()
        };
        if !args.ignore_log {
            let unchosen: Vec<String> = current.iter().filter(|(_, part)| part.is_none()).map(|(object, _)| key_of(object)).collect();
            logs.check(&unchosen)?;
        }
        Ok(current)
    }

    /// Lists the logs of a table of which this folder could be a partition, or Iceberg's folder `data`.
    fn logs_above(&self, mut folder: &str) -> Result<Vec<ObjectMeta>> {
        let mut logs = vec![];
        loop {
            let (parent, name) = folder.rsplit_once('/').unwrap_or(("", folder));
            if name != "data" && !name.contains('=') {
                return Ok(logs);
            }
            for log in LOG_FOLDERS {
                // The user's keys may allow to list only the folder that was named, and that must be enough to load it.
                if let Ok(listed) = wait(self.store.list_with_delimiter(Some(&Path::parse(format!("{parent}/{log}"))?))) {
                    logs.extend(listed.objects);
                }
            }
            folder = parent;
        }
    }

    /// Downloads an object into `to`. Fails if the object is replaced during the download.
    pub(super) fn download(&self, object: &ObjectMeta, to: &mut impl Write, progress: &Progress) -> Result<()> {
        for start in (0..object.size).step_by(RANGE_BYTES as usize) {
            let range = start..object.size.min(start + RANGE_BYTES);
            let options = GetOptions { range: Some(range.into()), if_match: object.e_tag.clone(), ..GetOptions::default() };
            let bytes = wait(wait(self.store.get_opts(&object.location, options))?.bytes())?;
            to.write_all(&bytes)?;
            progress.advance(bytes.len());
        }
        Ok(())
    }
}
