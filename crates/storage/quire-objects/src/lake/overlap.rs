//! What no location may contain or lie in: Quire's own data, which has every table and the hashes of passwords, and files with secrets.

use std::path::{Component, Path, PathBuf};

use percent_encoding::percent_decode_str;

use super::place::{Place, Scheme, Url, as_prefix};

/// A store, directory or file of the node itself.
#[derive(Clone, Debug)]
pub struct OwnPlace {
    /// What it is, for the message.
    what: &'static str,
    /// How the operator moves it, for the message.
    remedy: String,
    scheme: Option<Scheme>,
    bucket: String,
    prefix: String,
}

impl OwnPlace {
    /// Describes the object store that `flag` names.
    pub fn store(flag: &str, url: &str) -> OwnPlace {
        let what = "Quire's own store";
        let remedy = format!("give {flag} a prefix outside the location");
        match Url::split(url) {
            Some(Url { scheme: Some(Scheme::File), path, .. }) => {
                OwnPlace::local(what, remedy, &Path::new("/").join(&*percent_decode_str(path).decode_utf8_lossy()))
            }
            Some(Url { scheme, authority, path }) => {
                // Azure's URLs may name the account after the container.
                let bucket = authority.split(['@', '?']).next().unwrap_or_default().to_string();
                let path = if authority.contains('?') { "" } else { path.split('?').next().unwrap_or_default() };
                OwnPlace { what, remedy, scheme, bucket, prefix: as_prefix(path) }
            }
            None => OwnPlace::local(what, remedy, Path::new(url)),
        }
    }

    /// Describes the directory that `flag` names. It need not exist yet.
    pub fn directory(flag: &str, path: &Path) -> OwnPlace {
        OwnPlace::local("Quire's own directory", format!("give {flag} a directory outside the location"), path)
    }

    /// Describes a file with a key, a token or a password.
    pub fn secret(path: &Path) -> OwnPlace {
        OwnPlace::local("the secret file", "move that file out of the location".to_string(), path)
    }

    fn local(what: &'static str, remedy: String, path: &Path) -> OwnPlace {
        let prefix = as_prefix(&resolved(path).to_string_lossy());
        OwnPlace { what, remedy, scheme: Some(Scheme::File), bucket: String::new(), prefix }
    }

    /// Refuses a location that contains this place or lies in it. Endpoints do not count, because one server may have many names.
    pub(super) fn check_apart(&self, location: &Place) -> Result<(), String> {
        let is_nested = self.prefix.starts_with(&location.prefix) || location.prefix.starts_with(&self.prefix);
        if self.scheme != Some(location.scheme) || !self.bucket.eq_ignore_ascii_case(&location.bucket) || !is_nested {
            return Ok(());
        }
        let own = format!("{}://{}/{}", location.scheme.name(), self.bucket, self.prefix.trim_end_matches('/'));
        let OwnPlace { what, remedy, .. } = self;
        let reason = format!("{} overlaps {what} {own}, which SQL must not read", location.url());
        Err(format!("{reason}; name a folder apart from it as the location, or {remedy}"))
    }
}

/// Returns the absolute path without links, as far as it exists, and as it will be when the rest is created.
pub(super) fn resolved(path: &Path) -> PathBuf {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf());
    let mut resolved = PathBuf::new();
    for component in absolute.components() {
        if component == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(component);
            resolved = resolved.canonicalize().unwrap_or(resolved);
        }
    }
    resolved
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn prefixes_overlap_by_whole_components() {
        let own = OwnPlace::store("--object-store", "s3a://b/db/main?x=1");
        for (url, is_apart) in [("s3://b", false), ("s3://b/db/", false), ("s3://b/db/main/x", false), ("s3://b/db/main2", true)] {
            assert_eq!(own.check_apart(&Place::of_bucket(url).unwrap()).is_ok(), is_apart, "{url}");
        }
        assert!(own.check_apart(&Place::of_bucket("s3://c").unwrap()).is_ok());
        assert!(own.check_apart(&Place::of_bucket("gs://b").unwrap()).is_ok());
    }
}
