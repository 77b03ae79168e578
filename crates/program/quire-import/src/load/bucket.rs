//! Lists and downloads objects with the credentials in the user's environment.

use std::io::Write;

use anyhow::{Context, Result, bail, ensure};
use futures::{TryStreamExt, future};
use object_store::path::Path;
use object_store::{GetOptions, ObjectMeta, ObjectStore, ObjectStoreExt};
use quire_kit::task::wait;

use super::markers::Filter;
use super::progress::Progress;

/// The bytes that one download request fetches. Small enough for a slow link within the client's timeout of 30 s.
const RANGE_BYTES: u64 = 8 << 20;

pub(super) struct Bucket(Box<dyn ObjectStore>);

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
        Ok(Bucket(store))
    }

    /// Returns the object with this key, or the data objects that match this glob or lie below this folder, sorted by name.
    pub(super) fn find(&self, pattern: &str, filter: &mut Filter) -> Result<Vec<ObjectMeta>> {
        if let Some(wildcard) = pattern.find(['*', '?', '[']) {
            let glob = glob::Pattern::new(pattern)?;
            let options = glob::MatchOptions { case_sensitive: true, require_literal_separator: true, require_literal_leading_dot: true };
            let folder = Path::parse(pattern[..wildcard].rsplit_once('/').map_or("", |(folder, _)| folder))?;
            let objects = self.list(&folder, |key, bytes| glob.matches_with(key, options) && filter.keeps_file(key, bytes))?;
            ensure!(!objects.is_empty(), "no object matches");
            return Ok(objects);
        }
        let (path, mut missing) = (Path::parse(pattern)?, None);
        if !pattern.is_empty() && !pattern.ends_with('/') {
            match wait(self.0.head(&path)) {
                Err(error @ object_store::Error::NotFound { .. }) => missing = Some(error),
                found => return Ok(vec![found?]),
            }
        }
        let prefix = format!("{path}/");
        let listed = self.list(&path, |key, bytes| filter.keeps_file(key.strip_prefix(&prefix).unwrap_or(key), bytes));
        match (listed, missing) {
            (Ok(objects), _) if !objects.is_empty() => Ok(objects),
            (Ok(_), Some(missing)) => Err(missing.into()),
            (Ok(_), None) => bail!("the folder has no object with data"),
            (Err(error), Some(missing)) => bail!("{missing}; nor can it be listed as a folder: {error}"),
            (Err(error), None) => Err(error),
        }
    }

    /// Returns the objects below a folder that `keeps` accepts by key and size, sorted by name.
    fn list(&self, folder: &Path, mut keeps: impl FnMut(&str, u64) -> bool) -> Result<Vec<ObjectMeta>> {
        // Empty objects mark folders and finished jobs.
        let is_kept = |object: &ObjectMeta| future::ready(object.size > 0 && keeps(object.location.as_ref(), object.size));
        let mut objects: Vec<ObjectMeta> = wait(self.0.list(Some(folder)).try_filter(is_kept).try_collect())?;
        objects.sort_by(|a, b| a.location.cmp(&b.location));
        Ok(objects)
    }

    /// Downloads an object into `to`. Fails if the object is replaced during the download.
    pub(super) fn download(&self, object: &ObjectMeta, to: &mut impl Write, progress: &Progress) -> Result<()> {
        for start in (0..object.size).step_by(RANGE_BYTES as usize) {
            let range = start..object.size.min(start + RANGE_BYTES);
            let options = GetOptions { range: Some(range.into()), if_match: object.e_tag.clone(), ..GetOptions::default() };
            let bytes = wait(wait(self.0.get_opts(&object.location, options))?.bytes())?;
            to.write_all(&bytes)?;
            progress.advance(bytes.len());
        }
        Ok(())
    }
}
