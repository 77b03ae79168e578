//! A location in a bucket: its credentials, listings by a pattern, reads of one version, and errors that tell nothing secret.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;

use bytes::Bytes;
use object_store::ObjectMeta;
use parking_lot::Mutex;
use quire_types::{FILE_PART_BYTES_MAX, FileError, FileInfo};

use super::pattern::{Pattern, check_size};
use super::place::{Place, Scheme, as_prefix};
use super::settings::BucketSettings;
use crate::credentials::Environment;
use crate::objects::PutOutcome;
use crate::remote::Remote;
use crate::remote::foreign::etag_of;
use crate::timeouts::Failure;

/// The variables that name the server of an S3 bucket.
const S3_ENDPOINTS: [&str; 3] = ["AWS_ENDPOINT", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"];
const VIRTUAL_HOSTED: &str = "AWS_VIRTUAL_HOSTED_STYLE_REQUEST";
const AZURE_ACCOUNT: &str = "AZURE_STORAGE_ACCOUNT_NAME";
/// The words with which a request that timed out is reported.
const NO_ANSWER: &str = "no answer in ";
/// The number of names for which a page of a listing counts at least, so that a store cannot send empty pages for ever.
const PAGE_NAMES_MIN: usize = 100;
/// The longest piece of a store's error that is passed on. Codes and statuses are a few words.
const QUOTED_CHARACTERS_MAX: usize = 60;
/// The most paths that a location remembers as single files.
const SINGLE_FILES_MAX: usize = 1024;

pub(super) struct Bucket {
    /// A client for the whole bucket.
    remote: Remote,
    /// The location's prefix in the bucket.
    prefix: String,
    /// The location's URL, for messages.
    url: String,
    /// The paths whose last listing has found a single file. A store charges ten times as much for listing a folder as for finding a file.
    single_files: Mutex<HashSet<String>>,
}

impl Bucket {
    /// Creates the clients of a location, and returns them with its place.
    pub(super) fn open(settings: &BucketSettings) -> Result<(Bucket, Place), String> {
        let mut place = Place::of_bucket(&settings.url)?;
        let environment = environment(settings, place.scheme, Environment::of_process())?;
        if place.scheme == Scheme::Azure {
            place.account = environment.get(AZURE_ACCOUNT).map(str::to_string);
        }
        let bucket = format!("{}://{}", place.scheme.name(), place.bucket);
        let remote = Remote::open_foreign(&bucket, &environment).map_err(|error| error.to_string())?;
        Ok((Bucket { remote, prefix: place.prefix.clone(), url: place.url(), single_files: Mutex::default() }, place))
    }

    /// Lists the matches. Only the store knows whether a path without wildcards is a file or a folder, so both are asked for at once,
    /// unless the path was a file the last time.
    pub(super) async fn list(&self, pattern: &Pattern) -> Result<Vec<FileInfo>, FileError> {
        if !pattern.may_be_file() {
            return self.list_below(pattern).await;
        }
        let was_file = self.single_files.lock().contains(&pattern.base);
        if was_file && let Some(file) = Box::pin(self.find(&pattern.base)).await?.filter(|file| file.bytes > 0) {
            return Ok(vec![file]);
        }
        let (file, below) = futures::join!(Box::pin(self.find(&pattern.base)), Box::pin(self.list_below(pattern)));
        self.note_kind(&pattern.base, matches!(&file, Ok(Some(file)) if file.bytes > 0));
        match (file, below) {
            (Ok(Some(file)), Ok(below)) if file.bytes == 0 && !below.is_empty() => Ok(below),
            // Credentials may allow to read a file and not to list.
            (Ok(Some(file)), _) => Ok(vec![file]),
            // Some credentials may not learn that a key is missing.
            (Err(FileError::Forbidden(_)), Ok(below)) if !below.is_empty() => Ok(below),
            (Ok(None), below) => below,
            (Err(error), _) => Err(error),
        }
    }

    fn note_kind(&self, path: &str, is_file: bool) {
        let mut files = self.single_files.lock();
        if files.len() >= SINGLE_FILES_MAX {
            files.clear();
        }
        if is_file {
            files.insert(path.to_string());
        } else {
            files.remove(path);
        }
    }

    pub(super) async fn find(&self, path: &str) -> Result<Option<FileInfo>, FileError> {
        match self.remote.foreign_head(&self.key(path)).await {
            Ok(object) => Ok(Some(info(path, &object))),
            Err(Failure::Store(object_store::Error::NotFound { .. })) => Ok(None),
            Err(failure) => Err(self.failed(path, &failure)),
        }
    }

    async fn list_below(&self, pattern: &Pattern) -> Result<Vec<FileInfo>, FileError> {
        let base = as_prefix(&pattern.base);
        let start = self.key(&format!("{base}{}", pattern.first_characters()));
        let mut files = vec![];
        let mut seen = 0;
        let mut token = None;
        loop {
            let page = self.remote.foreign_page(&start, token).await.map_err(|failure| self.failed(&base, &failure))?;
            for object in &page.result.objects {
                let key: &str = object.location.as_ref();
                if let Some(path) = key.strip_prefix(self.prefix.as_str())
                    && path.strip_prefix(base.as_str()).is_some_and(|below| pattern.matches(below))
                {
                    files.push(info(path, object));
                }
            }
            seen += page.result.objects.len().max(PAGE_NAMES_MIN);
            check_size(seen, files.len())?;
            token = page.page_token.filter(|token| !token.is_empty());
            if token.is_none() {
                return Ok(without_folder_markers(files));
            }
        }
    }

    /// Reads a range of the version `etag` of a file, or of any version if that is empty. Returns `None` if that version is gone.
    pub(super) async fn read(&self, path: &str, etag: &str, range: Range<u64>) -> Result<Option<Bytes>, FileError> {
        match self.remote.foreign_range(&self.key(path), etag, range).await.map_err(|failure| self.failed(path, &failure)) {
            Err(FileError::Missing(_) | FileError::Changed(_)) => Ok(None),
            read => read,
        }
    }

    /// Writes a file that did not exist a moment ago.
    pub(super) async fn put(&self, path: &str, bytes: Bytes) -> Result<(), FileError> {
        let outcome = Box::pin(self.remote.put_if_absent(&self.key(path), bytes.clone())).await;
        match outcome.map_err(|error| store_error(&format!("{}{path}", self.url), &error.to_string()))? {
            PutOutcome::Written => Ok(()),
            // A put that was sent again finds the object of its first attempt.
            PutOutcome::Existed => match Box::pin(self.holds(path, &bytes)).await {
                Ok(true) => Ok(()),
                Ok(false) | Err(FileError::Forbidden(_)) => Err(self.exists(path)),
                Err(error) => Err(error),
            },
        }
    }

    async fn holds(&self, path: &str, bytes: &[u8]) -> Result<bool, FileError> {
        let Some(file) = self.find(path).await?.filter(|file| file.bytes == bytes.len() as u64) else { return Ok(false) };
        let mut at = 0;
        for part in bytes.chunks(FILE_PART_BYTES_MAX as usize) {
            let end = at + part.len() as u64;
            if self.read(path, &file.etag, at..end).await?.as_deref() != Some(part) {
                return Ok(false);
            }
            at = end;
        }
        Ok(true)
    }

    pub(super) fn exists(&self, path: &str) -> FileError {
        FileError::Exists(format!("file \"{}{path}\" already exists", self.url))
    }

    fn key(&self, path: &str) -> String {
        format!("{}{path}", self.prefix)
    }

    fn failed(&self, path: &str, failure: &Failure) -> FileError {
        let text = match failure {
            Failure::Store(error) => error.to_string(),
            Failure::TimedOut(waited) => format!("{NO_ANSWER}{} s", waited.as_secs()),
        };
        store_error(&format!("{}{path}", self.url), &text)
    }
}

fn info(path: &str, object: &ObjectMeta) -> FileInfo {
    FileInfo { path: path.to_string(), bytes: object.size, etag: etag_of(object), modified_micros: object.last_modified.timestamp_micros() }
}

/// Removes the empty objects with which tools mark folders. The client cuts the slash off their keys, so an empty object counts as a file
/// only if it is named like one and has nothing below it.
fn without_folder_markers(mut files: Vec<FileInfo>) -> Vec<FileInfo> {
    files.sort_unstable_by(|one, other| one.path.cmp(&other.path));
    let is_marker = |file: &FileInfo| {
        let name = file.path.rsplit('/').next().unwrap_or_default();
        let folder = format!("{}/", file.path);
        let next = files.get(files.partition_point(|other| other.path < folder));
        !name.contains('.') && name != "_SUCCESS" || next.is_some_and(|next| next.path.starts_with(&folder))
    };
    let are_kept: Vec<bool> = files.iter().map(|file| file.bytes > 0 || !is_marker(file)).collect();
    files.into_iter().zip(are_kept).filter_map(|(file, is_kept)| is_kept.then_some(file)).collect()
}

/// Converts the text of a store's error. Only its status and its code are passed on: the rest may repeat the request with its keys.
fn store_error(url: &str, text: &str) -> FileError {
    let words_after = |mark: &str| {
        let words = text.split_once(mark)?.1.chars().take_while(|c| c.is_ascii_alphanumeric() || *c == ' ');
        Some(words.take(QUOTED_CHARACTERS_MAX).collect::<String>())
    };
    let status = words_after("status code: ");
    let reason = match (&status, words_after("<Code>")) {
        (Some(status), Some(code)) => format!("the store answers {status} ({code})"),
        (Some(status), None) => format!("the store answers {status}"),
        (None, _) if text.contains("Received redirect") => "the bucket is in another region".to_string(),
        (None, _) if text.contains("path segment") => "a key there has an empty component or a control character".to_string(),
        (None, _) => match words_after("HTTP error: ").or_else(|| words_after(NO_ANSWER).map(|time| format!("{NO_ANSWER}{time}"))) {
            Some(cause) => format!("the store cannot be reached: {cause}"),
            None => "the store's answer is not understood".to_string(),
        },
    };
    let message = format!("cannot access \"{url}\": {reason}");
    match status.as_deref().and_then(|status| status.get(..3)) {
        Some("401" | "403") => FileError::Forbidden(message),
        Some("404") => FileError::Missing(message),
        Some("416") => FileError::Changed(message),
        _ => FileError::Unavailable(message),
    }
}

/// Returns the variables that configure a location's clients. One with credentials of its own takes none of the node's.
fn environment(settings: &BucketSettings, scheme: Scheme, node: Environment) -> Result<Environment, String> {
    let has_own = settings.credentials_file.is_some() || settings.is_anonymous;
    let mut variables = if has_own { BTreeMap::new() } else { node.0 };
    // The keys that encrypt Quire's own objects are not for others' files.
    variables.retain(|name, _| !name.starts_with("AWS_SSE_") && name != "AWS_SERVER_SIDE_ENCRYPTION");
    if settings.endpoint.is_some() {
        variables.retain(|name, _| !S3_ENDPOINTS.contains(&name.as_str()) && name != VIRTUAL_HOSTED && name != "AZURE_ENDPOINT");
    }
    let is_virtual_hosted = variables.get(VIRTUAL_HOSTED).is_some_and(|value| !value.eq_ignore_ascii_case("false"));
    if scheme == Scheme::S3 && is_virtual_hosted && S3_ENDPOINTS.iter().any(|name| variables.contains_key(*name)) {
        return Err(format!("it needs the setting endpoint: with {VIRTUAL_HOSTED}, the node's endpoint is Quire's own bucket"));
    }
    let (family, endpoint) = match scheme {
        Scheme::Google => ("GOOGLE", "GOOGLE_BASE_URL"),
        Scheme::Azure => ("AZURE", "AZURE_STORAGE_ENDPOINT"),
        Scheme::S3 | Scheme::File => ("AWS", "AWS_ENDPOINT"),
    };
    for (name, value) in [(endpoint, &settings.endpoint), ("AWS_REGION", &settings.region), (AZURE_ACCOUNT, &settings.account)] {
        variables.extend(value.clone().map(|value| (name.to_string(), value)));
    }
    if settings.endpoint.as_ref().is_some_and(|endpoint| endpoint.starts_with("http:")) {
        variables.insert(format!("{family}_ALLOW_HTTP"), "true".to_string());
    }
    if settings.is_anonymous {
        variables.insert(format!("{family}_SKIP_SIGNATURE"), "true".to_string());
    }
    if let Some(file) = &settings.credentials_file {
        let text = std::fs::read_to_string(file).map_err(|error| format!("cannot read credentials_file: {error}"))?;
        let path = file.to_str().ok_or("the name of credentials_file is not UTF-8")?;
        let (name, value) = match scheme {
            Scheme::Google => ("GOOGLE_SERVICE_ACCOUNT", path),
            Scheme::Azure if text.contains("sig=") => ("AZURE_STORAGE_SAS_KEY", text.trim()),
            Scheme::Azure => ("AZURE_STORAGE_ACCOUNT_KEY", text.trim()),
            Scheme::S3 | Scheme::File => ("AWS_SHARED_CREDENTIALS_FILE", path),
        };
        variables.insert(name.to_string(), value.to_string());
    }
    Ok(Environment(variables))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn an_error_has_only_the_status_and_the_code() {
        let text = "Error performing GET http://store.test/b?sig=hidden in 1ms - Server returned non-2xx status code: 403 Forbidden: \
                    <Error><Code>SignatureDoesNotMatch</Code><CanonicalRequest>x-amz-security-token:hidden</CanonicalRequest></Error>";
        let FileError::Forbidden(message) = store_error("s3://b/x", text) else { panic!("another kind") };
        assert_eq!(message, "cannot access \"s3://b/x\": the store answers 403 Forbidden (SignatureDoesNotMatch)");
        assert_eq!(store_error("s3://b/x", "hidden").to_string(), "cannot access \"s3://b/x\": the store's answer is not understood");
    }

    #[test]
    fn markers_of_folders_are_no_files() {
        let objects = [("v=1.5/a", 1), ("v=1.5", 0), ("v=1.5.csv", 0), ("empty", 0), ("x_$folder$", 0), ("_SUCCESS", 0)];
        let files = objects.map(|(path, bytes)| FileInfo { path: path.to_string(), bytes, etag: String::new(), modified_micros: 0 });
        let kept: Vec<String> = without_folder_markers(files.to_vec()).into_iter().map(|file| file.path).collect();
        assert_eq!(kept, ["_SUCCESS", "v=1.5.csv", "v=1.5/a"]);
    }

    #[test]
    fn a_location_takes_the_nodes_keys_only_without_its_own_and_never_its_encryption() {
        let names = |settings: &BucketSettings| {
            let node =
                ["AWS_ACCESS_KEY_ID", "AWS_ENDPOINT_URL", "AWS_SSE_CUSTOMER_KEY_BASE64"].map(|name| (name.to_string(), "x".to_string()));
            environment(settings, Scheme::S3, Environment(node.into())).unwrap().0.into_keys().collect::<Vec<_>>().join(" ")
        };
        let mut settings = BucketSettings::default();
        assert_eq!(names(&settings), "AWS_ACCESS_KEY_ID AWS_ENDPOINT_URL");
        settings.endpoint = Some("http://store.test".to_string());
        assert_eq!(names(&settings), "AWS_ACCESS_KEY_ID AWS_ALLOW_HTTP AWS_ENDPOINT");
        settings.is_anonymous = true;
        assert_eq!(names(&settings), "AWS_ALLOW_HTTP AWS_ENDPOINT AWS_SKIP_SIGNATURE");
    }
}
