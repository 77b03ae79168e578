//! Where a location is, and the check that a path stays within it.
//!
//! Nothing in a path is decoded or resolved: `%`, `?` and `#` are characters of a name. A path that some store or proxy might resolve is
//! refused.

use std::path::Path;

use percent_encoding::percent_decode_str;
use quire_types::FileError;

/// The longest path, as on Linux. A bucket's keys are shorter.
const PATH_BYTES_MAX: usize = 4096;

/// The kind of store that has a location.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scheme {
    File,
    S3,
    Google,
    Azure,
}

impl Scheme {
    /// Returns the store that a URL's scheme means. Hadoop has several for each.
    pub(super) fn named(name: &str) -> Option<Scheme> {
        match name.to_ascii_lowercase().as_str() {
            "file" => Some(Scheme::File),
            "s3" | "s3a" | "s3n" => Some(Scheme::S3),
            "gs" | "gcs" => Some(Scheme::Google),
            "az" | "azure" | "abfs" | "abfss" | "wasb" | "wasbs" => Some(Scheme::Azure),
            _ => None,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Scheme::File => "file",
            Scheme::S3 => "s3",
            Scheme::Google => "gs",
            Scheme::Azure => "az",
        }
    }
}

/// A URL or an absolute path, in its parts.
pub(super) struct Url<'a> {
    /// `None` for a scheme of no store that Quire knows.
    pub(super) scheme: Option<Scheme>,
    pub(super) authority: &'a str,
    /// What follows the slash after the authority.
    pub(super) path: &'a str,
}

impl<'a> Url<'a> {
    /// Splits a URL. Returns `None` for a relative path.
    pub(super) fn split(text: &'a str) -> Option<Url<'a>> {
        if let Some((scheme, rest)) = text.split_once("://") {
            let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
            return Some(Url { scheme: Scheme::named(scheme), authority, path });
        }
        let path = text.strip_prefix("file:/").or_else(|| text.strip_prefix('/'))?;
        Some(Url { scheme: Some(Scheme::File), authority: "", path })
    }
}

/// A folder, or a prefix in a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) scheme: Scheme,
    /// Empty for a folder.
    pub(super) bucket: String,
    /// The components, each followed by a slash.
    pub(super) prefix: String,
    /// The prefix of a folder as the operator spelled it, through links. Manifests may spell it so too.
    spelled: Option<String>,
    /// Azure's storage account, which Hadoop's URLs name.
    pub(super) account: Option<String>,
}

impl Place {
    /// Returns the place of a bucket's URL.
    pub(super) fn of_bucket(text: &str) -> Result<Place, String> {
        let Some(Url { scheme: Some(scheme), authority, path }) = Url::split(text) else {
            return Err("expected a folder, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX".to_string());
        };
        if authority.is_empty() || !authority.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)) {
            return Err("the URL must name a bucket, without user or port; the setting endpoint names a server".to_string());
        }
        let path = path.trim_end_matches('/');
        if path.contains(['?', '#', '*']) || !is_plain(path) {
            return Err("the URL's prefix must be plain names, without a query or wildcards".to_string());
        }
        Ok(Place { scheme, bucket: authority.to_string(), prefix: as_prefix(path), spelled: None, account: None })
    }

    /// Returns the place of a folder, from two absolute paths of it.
    pub(super) fn of_folder(canonical: &Path, spelled: &Path) -> Result<Place, String> {
        let prefix = as_prefix(canonical.to_str().ok_or("the folder's name is not UTF-8")?);
        Ok(Place { scheme: Scheme::File, bucket: String::new(), prefix, spelled: spelled.to_str().map(as_prefix), account: None })
    }

    pub(super) fn url(&self) -> String {
        format!("{}://{}/{}", self.scheme.name(), self.bucket, self.prefix)
    }

    /// Returns the plain path within this place that `text` means: empty for the place itself, and with the slash at its end if it has one.
    pub(super) fn relative<'a>(&self, text: &'a str) -> Result<&'a str, FileError> {
        if text.len() > PATH_BYTES_MAX {
            return Err(FileError::Invalid(format!("a path has {} bytes, and the limit is {PATH_BYTES_MAX}", text.len())));
        }
        let relative = match Url::split(text) {
            Some(url) => self.within(&url).ok_or_else(|| FileError::Forbidden(format!("path {text:?} is outside {}", self.url())))?,
            None => text,
        };
        if !is_plain(relative) {
            let reason = "it has a backslash, a control character, or a component that is empty, \".\" or \"..\"";
            return Err(FileError::Forbidden(format!("path {text:?} may lead outside {}: {reason}", self.url())));
        }
        Ok(relative)
    }

    /// Like [`Place::relative`], for a path that must name a file.
    pub(super) fn file<'a>(&self, text: &'a str) -> Result<&'a str, FileError> {
        let path = self.relative(text)?;
        if path.is_empty() || path.ends_with('/') {
            return Err(FileError::Invalid(format!("path {text:?} names a folder, not a file")));
        }
        Ok(path)
    }

    fn within<'a>(&self, url: &Url<'a>) -> Option<&'a str> {
        if url.scheme != Some(self.scheme) || !self.has_authority(url.authority) {
            return None;
        }
        let path = url.path;
        let below = |prefix: &String| path.strip_prefix(prefix.as_str()).or((prefix.strip_suffix('/') == Some(path)).then_some(""));
        std::iter::once(&self.prefix).chain(&self.spelled).find_map(below)
    }

    fn has_authority(&self, authority: &str) -> bool {
        let is_of_account = |account: &String| {
            ["dfs", "blob"].iter().any(|service| authority == format!("{}@{account}.{service}.core.windows.net", self.bucket))
        };
        authority == self.bucket || self.account.as_ref().is_some_and(is_of_account)
    }
}

/// Returns a path without a slash at its start, and with one at its end unless it is empty.
pub(super) fn as_prefix(path: &str) -> String {
    match path.trim_matches('/') {
        "" => String::new(),
        path => format!("{path}/"),
    }
}

/// Whether a relative path only goes down, in every store. Azure takes a backslash for a slash.
fn is_plain(path: &str) -> bool {
    let is_name = |component: &str| {
        let decoded = percent_decode_str(component).decode_utf8_lossy();
        !component.is_empty() && !matches!(decoded.split(['/', '\\']).next(), Some("." | ".."))
    };
    !path.contains(|c: char| c == '\\' || c.is_ascii_control()) && path.split_terminator('/').all(is_name)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn a_path_within_the_location_is_taken_as_it_is() {
        let place = Place::of_bucket("s3://b/data").unwrap();
        assert_eq!(place.url(), "s3://b/data/");
        for path in ["", "a", "a/b/", "a b#c?d=ü%20.csv", "k=..%2F..%2Fx/f", "..a/b..", "at=10:00/f", "100%"] {
            assert_eq!(place.relative(path).unwrap(), path);
            assert_eq!(place.relative(&format!("s3a://b/data/{path}")).unwrap(), path);
        }
        assert_eq!(place.relative("s3://b/data").unwrap(), "");
        assert!(matches!(place.file("a/"), Err(FileError::Invalid(_))));
    }

    #[test]
    fn no_spelling_leaves_a_bucket() {
        let place = Place::of_bucket("s3://b/data/").unwrap();
        let relative = ["..", "../x", "a/../../x", "./a", "%2e%2e/x", ".%2E/x", "..%2fx", "..%5cx", "a\\b", "a//b", "a\0b", "a\nb", "/x"];
        for path in relative {
            assert!(matches!(place.relative(path), Err(FileError::Forbidden(_))), "{path}");
            assert!(matches!(place.relative(&format!("s3://b/data/{path}")), Err(FileError::Forbidden(_))), "{path}");
        }
        let prefixes = ["s3://b/data2", "s3://b", "s3://b//data", "s3://c/data", "s3://u@b/data", "s3://b:1/data", "s3://b?/data"];
        for prefix in prefixes.into_iter().chain(["gs://b/data", "http://b/data", "file:///data", "file:/data", "/data", "//b/data"]) {
            assert!(matches!(place.relative(&format!("{prefix}/x")), Err(FileError::Forbidden(_))), "{prefix}");
        }
    }

    #[test]
    fn a_folder_has_two_spellings_and_a_container_has_its_account() {
        let folder = Place::of_folder(Path::new("/mnt/lake"), Path::new("/lake/")).unwrap();
        assert_eq!(folder.url(), "file:///mnt/lake/");
        for text in ["/mnt/lake/x", "file:/mnt/lake/x", "file:///lake/x"] {
            assert_eq!(folder.relative(text).unwrap(), "x");
        }
        assert!(folder.relative("file://host/mnt/lake/x").is_err() && folder.relative("/mnt/lake2/x").is_err());
        let container = Place { account: Some("ours".to_string()), ..Place::of_bucket("az://c").unwrap() };
        assert_eq!(container.relative("abfss://c@ours.dfs.core.windows.net/x").unwrap(), "x");
        assert!(container.relative("abfss://c@theirs.dfs.core.windows.net/x").is_err());
    }

    #[test]
    fn a_bucket_url_with_more_than_names_is_refused_unquoted() {
        for url in ["s3://key:secret@b/x", "s3://b/x?secret", "s3:///x", "s3://b/../secret", "https://b/secret"] {
            assert!(!Place::of_bucket(url).unwrap_err().contains("secret"), "{url}");
        }
    }
}
