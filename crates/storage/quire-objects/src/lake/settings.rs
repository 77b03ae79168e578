//! The operator's description of locations: the TOML of `--lake-file`, and the short form of `quire dev --lake`.
//!
//! Errors quote no value, since an operator may have put a secret where a file's name belongs.

use std::path::{Path, PathBuf};

use super::LocationError;
use super::place::{Scheme, Url};

/// The longest name of a location, as of any name in SQL.
const NAME_BYTES_MAX: usize = 63;
const SETTINGS: &str = "url, writable, endpoint, region, account, credentials_file, anonymous, catalog, warehouse, catalog_token_file, \
                        catalog_credentials_file, catalog_oauth_url and catalog_scope";

/// One location as the operator describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocationSettings {
    pub(super) name: String,
    pub(super) store: StoreSettings,
    pub(super) is_writable: bool,
    pub(super) catalog: Option<CatalogSettings>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StoreSettings {
    Folder { path: PathBuf, is_made_if_missing: bool },
    Bucket(BucketSettings),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct BucketSettings {
    pub(super) url: String,
    pub(super) endpoint: Option<String>,
    pub(super) region: Option<String>,
    /// Azure's storage account.
    pub(super) account: Option<String>,
    pub(super) credentials_file: Option<PathBuf>,
    /// Whether requests are unsigned, as a public bucket takes them.
    pub(super) is_anonymous: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CatalogSettings {
    /// The URL before `/v1`.
    pub(super) url: String,
    pub(super) warehouse: Option<String>,
    pub(super) login: Login,
}

/// How requests to a catalog get their bearer token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Login {
    Nobody,
    TokenFile(PathBuf),
    /// OAuth's client credentials, in a file with `ID:SECRET`.
    Client {
        file: PathBuf,
        token_url: String,
        scope: String,
    },
}

impl LocationSettings {
    /// Reads the locations of a TOML file. Relative paths in it begin at its folder.
    pub fn of_file(path: &Path) -> Result<Vec<LocationSettings>, LocationError> {
        let text = std::fs::read_to_string(path).map_err(|error| error.to_string());
        let locations = text.and_then(|text| parse(&text, path.parent().unwrap_or(Path::new(""))));
        locations.map_err(|reason| LocationError(format!("cannot use the lake file {}: {reason}", path.display())))
    }

    /// Parses `[NAME=]URL_OR_FOLDER` as a writable location. The default name is the last component.
    pub fn of_flag(text: &str) -> Result<LocationSettings, LocationError> {
        let failed = |reason: String| LocationError(format!("--lake: {reason}"));
        let (name, url) = match text.split_once('=') {
            Some((name, url)) if !name.contains('/') => (Some(name.to_string()), url),
            _ => (None, text),
        };
        if url.is_empty() {
            return Err(failed("expected [NAME=]URL_OR_FOLDER".to_string()));
        }
        let folder = folder_of(url, Path::new("")).map_err(failed)?;
        let whole = folder.as_deref().map_or_else(|| PathBuf::from(url), super::overlap::resolved);
        let last = whole.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
        let name = name.unwrap_or_else(|| last.chars().map(|c| if is_of_name(c) { c } else { '_' }).collect());
        check_name(&name).map_err(|reason| failed(format!("{reason}; write NAME=URL_OR_FOLDER")))?;
        let store = match folder {
            Some(path) => StoreSettings::Folder { path, is_made_if_missing: true },
            None => StoreSettings::Bucket(BucketSettings { url: url.to_string(), ..BucketSettings::default() }),
        };
        Ok(LocationSettings { name, store, is_writable: true, catalog: None })
    }

    pub(super) fn secret_files(&self) -> Vec<&PathBuf> {
        let mut files = vec![];
        if let StoreSettings::Bucket(bucket) = &self.store {
            files.extend(&bucket.credentials_file);
        }
        if let Some(CatalogSettings { login: Login::TokenFile(file) | Login::Client { file, .. }, .. }) = &self.catalog {
            files.push(file);
        }
        files
    }
}

fn parse(text: &str, folder: &Path) -> Result<Vec<LocationSettings>, String> {
    let file = text.parse::<toml::Table>().map_err(|error| {
        let before = error.span().map_or(0, |span| span.start);
        format!("line {} is not TOML: {}", text.bytes().take(before).filter(|byte| *byte == b'\n').count() + 1, error.message())
    })?;
    let mut locations = vec![];
    for (name, value) in file {
        let toml::Value::Table(values) = value else {
            return Err(format!("the setting {name} must follow the name of a location, such as [sales]"));
        };
        locations.push(Section { values, folder }.location(&name).map_err(|reason| format!("[{name}]: {reason}"))?);
    }
    Ok(locations)
}

/// The settings of one location that have not been taken yet.
struct Section<'a> {
    values: toml::Table,
    folder: &'a Path,
}

impl Section<'_> {
    fn location(mut self, name: &str) -> Result<LocationSettings, String> {
        check_name(name)?;
        let store = self.store()?;
        let is_writable = self.switch("writable")?;
        let catalog = self.catalog()?;
        match self.values.keys().next() {
            Some(key) if SETTINGS.split([',', ' ']).any(|known| known == key.as_str() && known != "and") => {
                Err(format!("the setting {key} does not go with this location's other settings"))
            }
            Some(key) => Err(format!("unknown setting {key:?}; the settings are {SETTINGS}")),
            None => Ok(LocationSettings { name: name.to_string(), store, is_writable, catalog }),
        }
    }

    fn store(&mut self) -> Result<StoreSettings, String> {
        let url = self.text("url")?.ok_or("the setting url is missing")?;
        if let Some(path) = folder_of(&url, self.folder)? {
            return Ok(StoreSettings::Folder { path, is_made_if_missing: false });
        }
        let scheme = Url::split(&url).and_then(|url| url.scheme);
        let is_anonymous = self.switch("anonymous")?;
        Ok(StoreSettings::Bucket(BucketSettings {
            endpoint: self.server("endpoint")?,
            region: if scheme == Some(Scheme::S3) { self.text("region")? } else { None },
            account: if scheme == Some(Scheme::Azure) { self.text("account")? } else { None },
            credentials_file: if is_anonymous { None } else { self.file("credentials_file")? },
            is_anonymous,
            url,
        }))
    }

    fn catalog(&mut self) -> Result<Option<CatalogSettings>, String> {
        let Some(url) = self.server("catalog")? else { return Ok(None) };
        let login = if let Some(file) = self.file("catalog_token_file")? {
            Login::TokenFile(file)
        } else if let Some(file) = self.file("catalog_credentials_file")? {
            let token_url = self.server("catalog_oauth_url")?.unwrap_or_else(|| format!("{url}/v1/oauth/tokens"));
            Login::Client { file, token_url, scope: self.text("catalog_scope")?.unwrap_or_else(|| "catalog".to_string()) }
        } else {
            Login::Nobody
        };
        Ok(Some(CatalogSettings { url, warehouse: self.text("warehouse")?, login }))
    }

    fn text(&mut self, key: &str) -> Result<Option<String>, String> {
        match self.values.remove(key) {
            Some(toml::Value::String(text)) if !text.is_empty() => Ok(Some(text)),
            Some(_) => Err(format!("the setting {key} must be text that is not empty")),
            None => Ok(None),
        }
    }

    fn switch(&mut self, key: &str) -> Result<bool, String> {
        self.values
            .remove(key)
            .map_or(Some(false), |value| value.as_bool())
            .ok_or_else(|| format!("the setting {key} must be true or false"))
    }

    fn file(&mut self, key: &str) -> Result<Option<PathBuf>, String> {
        Ok(self.text(key)?.map(|path| self.folder.join(path)))
    }

    /// Takes the URL of a server, and returns it without a slash at its end.
    fn server(&mut self, key: &str) -> Result<Option<String>, String> {
        let Some(text) = self.text(key)? else { return Ok(None) };
        let is_plain = |url: &reqwest::Url| {
            let has_more = !url.username().is_empty() || url.password().is_some() || url.query().is_some() || url.fragment().is_some();
            matches!(url.scheme(), "http" | "https") && !has_more
        };
        match reqwest::Url::parse(&text) {
            Ok(url) if is_plain(&url) => Ok(Some(url.as_str().trim_end_matches('/').to_string())),
            _ => Err(format!("the setting {key} must be an http or https URL without user and query")),
        }
    }
}

/// Returns the local folder that a location's URL or path names, or `None` for another store.
fn folder_of(text: &str, base: &Path) -> Result<Option<PathBuf>, String> {
    match Url::split(text) {
        None => Ok(Some(base.join(text))),
        Some(Url { scheme: Some(Scheme::File), authority: "", path }) => Ok(Some(Path::new("/").join(path))),
        Some(Url { scheme: Some(Scheme::File), .. }) => Err("a folder's URL has an absolute path: file:///FOLDER".to_string()),
        Some(_) => Ok(None),
    }
}

fn is_of_name(c: char) -> bool {
    c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '-' | '_')
}

fn check_name(name: &str) -> Result<(), String> {
    match (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_of_name) {
        true => Ok(()),
        false => Err(format!("a location's name has 1 to {NAME_BYTES_MAX} small letters, digits, - and _")),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn a_file_names_buckets_folders_and_catalogs() {
        let text = "[a]\nurl = 's3://b/data/'\nendpoint = 'http://store.test:9000/'\ncredentials_file = 'keys'\n\
                    catalog = 'https://catalog.test/api'\ncatalog_credentials_file = '/run/client'\n[b]\nurl = 'files'\nwritable = true";
        let locations = parse(text, Path::new("/etc/quire")).unwrap();
        let bucket = BucketSettings {
            url: "s3://b/data/".into(),
            endpoint: Some("http://store.test:9000".into()),
            credentials_file: Some("/etc/quire/keys".into()),
            ..BucketSettings::default()
        };
        assert_eq!((&locations[0].store, locations[0].is_writable), (&StoreSettings::Bucket(bucket), false));
        let token_url = "https://catalog.test/api/v1/oauth/tokens".to_string();
        let login = Login::Client { file: "/run/client".into(), token_url, scope: "catalog".into() };
        assert_eq!(locations[0].catalog.as_ref().unwrap().login, login);
        let folder = StoreSettings::Folder { path: "/etc/quire/files".into(), is_made_if_missing: false };
        assert_eq!(locations[1], LocationSettings { name: "b".into(), store: folder, is_writable: true, catalog: None });
    }

    #[test]
    fn a_wrong_file_is_refused_without_its_values() {
        let table = [
            ("url = 'hidden'", "must follow the name of a location"),
            ("[Sales]\nurl = 'hidden'", "small letters"),
            ("[a]\nwritable = true", "url is missing"),
            ("[a]\nurl = 'x'\nkey = 'hidden'", "unknown setting \"key\""),
            ("[a]\nurl = 'x'\nregion = 'hidden'", "region does not go with"),
            ("[a]\nurl = 'x'\nwritable = 'hidden'", "true or false"),
            ("[a]\nurl = 's3://b'\nendpoint = 'http://u:hidden@store.test'", "without user"),
            ("[a]\nurl = 'x'\nkey = 'hidden", "line 3 is not TOML"),
        ];
        for (text, expected) in table {
            let error = parse(text, Path::new("")).unwrap_err();
            assert!(error.contains(expected) && !error.contains("hidden"), "{error}");
        }
    }

    #[test]
    fn a_flag_names_its_location_by_the_last_component() {
        for (flag, name) in [("s3://sales", "sales"), ("s3://b/My.Data/", "my_data"), ("x=s3://b/k=v", "x"), ("/no/such/k=v", "k_v")] {
            assert_eq!(LocationSettings::of_flag(flag).unwrap().name, name);
        }
        assert!(LocationSettings::of_flag("X=/a").is_err() && LocationSettings::of_flag("x=").is_err());
    }
}
