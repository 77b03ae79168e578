//! The client of a location's Iceberg REST catalog.
//!
//! Requests go only to the operator's URLs: no redirect is followed, and of the catalog's configuration only `prefix` counts. Of a reply,
//! only names and a table's metadata are passed on, since the rest may hold credentials.

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quire_kit::clock::{self, Instant};
use quire_kit::task;
use quire_types::{CatalogQuestion, FileError};
use reqwest::{Client, RequestBuilder, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use tokio::sync::{Mutex, OnceCell, Semaphore};

use super::settings::{CatalogSettings, Login};

/// The largest reply, and the most of all pages of a listing together. The metadata of a table with many thousand snapshots fits.
const REPLY_BYTES_MAX: usize = 64 << 20;
/// The most pages of a listing, so that a catalog cannot send empty ones for ever.
const PAGES_MAX: usize = 10_000;
/// The most questions at once, which bounds the memory of their replies.
const QUESTIONS_MAX: usize = 16;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The time for one request. A catalog reads the metadata from a bucket before it answers.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest use of an OAuth token. One that expires sooner is used for half its life.
const TOKEN_SECONDS_MAX: u64 = 1800;
/// The characters that are escaped in a component of a URL's path.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

pub(super) struct Catalog {
    settings: CatalogSettings,
    /// The catalog as messages name it.
    name: String,
    client: Client,
    /// The URL of the catalog's namespaces, with the prefix that its configuration gives.
    namespaces: OnceCell<String>,
    /// The OAuth token, and the time until which it is used.
    token: Mutex<Option<(String, Instant)>>,
    questions: Semaphore,
}

#[derive(Deserialize)]
struct Configuration {
    defaults: Option<Properties>,
    overrides: Option<Properties>,
}

#[derive(Deserialize)]
struct Properties {
    prefix: Option<String>,
}

#[derive(Deserialize)]
struct Token {
    access_token: String,
    expires_in: Option<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct TablePage {
    identifiers: Option<Vec<Identifier>>,
    next_page_token: Option<String>,
}

#[derive(Deserialize)]
struct Identifier {
    name: String,
}

#[derive(Deserialize)]
struct Table {
    metadata: Box<RawValue>,
}

impl Catalog {
    pub(super) fn open(location: &str, settings: &CatalogSettings) -> Result<Catalog, String> {
        if let Login::TokenFile(file) | Login::Client { file, .. } = &settings.login {
            read_secret(file)?;
        }
        let builder = Client::builder().redirect(reqwest::redirect::Policy::none());
        let client = builder.connect_timeout(CONNECT_TIMEOUT).timeout(REQUEST_TIMEOUT).build();
        Ok(Catalog {
            settings: settings.clone(),
            name: format!("the catalog of location \"{location}\""),
            client: client.map_err(|error| format!("cannot make a client for its catalog: {}", root_cause(error)))?,
            namespaces: OnceCell::new(),
            token: Mutex::new(None),
            questions: Semaphore::new(QUESTIONS_MAX),
        })
    }

    pub(super) async fn ask(&self, question: &CatalogQuestion) -> Result<Bytes, FileError> {
        let _turn = self.questions.acquire().await.expect("the semaphore is never closed");
        let path = path_of(question)?;
        let namespaces = self.namespaces.get_or_try_init(|| Box::pin(self.find_namespaces())).await?;
        let url = format!("{namespaces}/{path}");
        match question {
            CatalogQuestion::Tables { namespace } => Box::pin(self.table_names(&url, namespace)).await,
            CatalogQuestion::Table { namespace, table } => {
                let missing = || FileError::Missing(format!("{} has no table \"{namespace}.{table}\"", self.name));
                let reply = Box::pin(self.get(&url, None)).await?.ok_or_else(missing)?;
                Ok(Bytes::copy_from_slice(self.decode::<Table>(&reply)?.metadata.get().as_bytes()))
            }
        }
    }

    async fn find_namespaces(&self) -> Result<String, FileError> {
        let base = &self.settings.url;
        let warehouse = self.settings.warehouse.as_deref().map(|warehouse| ["warehouse", warehouse]);
        let reply = self.get(&format!("{base}/v1/config"), warehouse).await?;
        let reply = reply.ok_or_else(|| self.unavailable("has no /v1/config for this URL and warehouse"))?;
        let Configuration { defaults, overrides } = self.decode(&reply)?;
        let prefix = overrides.into_iter().chain(defaults).find_map(|properties| properties.prefix).unwrap_or_default();
        Ok(format!("{base}/v1/{}namespaces", super::place::as_prefix(&prefix)))
    }

    async fn table_names(&self, url: &str, namespace: &str) -> Result<Bytes, FileError> {
        let mut names: Vec<String> = vec![];
        let mut bytes = 0;
        let mut token: Option<String> = None;
        for _ in 0..PAGES_MAX {
            let reply = self.get(url, token.as_deref().map(|token| ["pageToken", token])).await?;
            let reply = reply.ok_or_else(|| FileError::Missing(format!("{} has no namespace \"{namespace}\"", self.name)))?;
            bytes += reply.len();
            if bytes > REPLY_BYTES_MAX {
                break;
            }
            let page: TablePage = self.decode(&reply)?;
            names.extend(page.identifiers.into_iter().flatten().map(|identifier| identifier.name));
            token = page.next_page_token.filter(|token| !token.is_empty());
            if token.is_none() {
                return Ok(serde_json::to_vec(&names).expect("texts are JSON").into());
            }
        }
        Err(FileError::TooMany(format!("{} lists too many tables in namespace \"{namespace}\"", self.name)))
    }

    /// Gets a URL with at most one parameter, as its name and value. Returns `None` if the catalog has nothing there.
    async fn get(&self, url: &str, parameter: Option<[&str; 2]>) -> Result<Option<Vec<u8>>, FileError> {
        let mut may_log_in_again = matches!(self.settings.login, Login::Client { .. });
        loop {
            let mut request = self.client.get(url);
            if let Some([name, value]) = parameter {
                request = request.query(&[(name, value)]);
            }
            if let Some(token) = self.bearer_token().await? {
                request = request.bearer_auth(token);
            }
            let (status, reply) = self.send(request).await?;
            match status.as_u16() {
                200 => return Ok(Some(reply)),
                404 => return Ok(None),
                // 419 is the catalogs' status for a token that has expired.
                401 | 419 if may_log_in_again => *self.token.lock().await = None,
                401 | 403 | 419 => return Err(FileError::Forbidden(format!("{} denies access: {status}", self.name))),
                400 => return Err(FileError::Invalid(format!("{} refuses the request: {status}", self.name))),
                300..=399 => return Err(self.unavailable(&format!("answers {status}, and redirects are not followed"))),
                _ => return Err(self.unavailable(&format!("answers {status}"))),
            }
            may_log_in_again = false;
        }
    }

    async fn bearer_token(&self) -> Result<Option<String>, FileError> {
        let (file, token_url, scope) = match &self.settings.login {
            Login::Nobody => return Ok(None),
            Login::TokenFile(file) => return self.secret(file).await.map(Some),
            Login::Client { file, token_url, scope } => (file, token_url, scope),
        };
        if let Some((token, until)) = &*self.token.lock().await
            && clock::now() < *until
        {
            return Ok(Some(token.clone()));
        }
        let credentials = self.secret(file).await?;
        let (id, secret) = credentials.split_once(':').ok_or_else(|| self.unavailable("needs ID:SECRET in catalog_credentials_file"))?;
        let form = [("grant_type", "client_credentials"), ("client_id", id), ("client_secret", secret), ("scope", scope.as_str())];
        let (status, reply) = self.send(self.client.post(token_url.as_str()).form(&form)).await?;
        match status.as_u16() {
            200 => {}
            400 | 401 | 403 => return Err(FileError::Forbidden(format!("{} refuses the client's credentials: {status}", self.name))),
            _ => return Err(self.unavailable(&format!("gives no token: {status}"))),
        }
        let token: Token = self.decode(&reply)?;
        let seconds = token.expires_in.map_or(TOKEN_SECONDS_MAX, |seconds| (seconds / 2).min(TOKEN_SECONDS_MAX));
        *self.token.lock().await = Some((token.access_token.clone(), clock::now() + Duration::from_secs(seconds)));
        Ok(Some(token.access_token))
    }

    /// Reads a secret anew for each use, so that it can be replaced while the node runs.
    async fn secret(&self, file: &Path) -> Result<String, FileError> {
        let file = file.to_path_buf();
        task::blocking(move || read_secret(&file)).await.map_err(|reason| self.unavailable(&format!("cannot be asked: {reason}")))
    }

    async fn send(&self, request: RequestBuilder) -> Result<(StatusCode, Vec<u8>), FileError> {
        let failed = |error: reqwest::Error| self.unavailable(&format!("cannot be reached: {}", root_cause(error)));
        let mut response = request.send().await.map_err(failed)?;
        let mut reply = vec![];
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            if reply.len() + chunk.len() > REPLY_BYTES_MAX {
                return Err(FileError::TooMany(format!("{} sends a reply of more than {} MiB", self.name, REPLY_BYTES_MAX >> 20)));
            }
            reply.extend_from_slice(&chunk);
        }
        Ok((response.status(), reply))
    }

    /// Parses a reply. The parser's message is left out, because it may quote the reply.
    fn decode<T: DeserializeOwned>(&self, reply: &[u8]) -> Result<T, FileError> {
        serde_json::from_slice(reply).map_err(|error| {
            self.unavailable(&format!("sends JSON that is not Iceberg's, at line {} and column {}", error.line(), error.column()))
        })
    }

    fn unavailable(&self, what: &str) -> FileError {
        FileError::Unavailable(format!("{} {what}", self.name))
    }
}

/// Returns the path of a question below the catalog's namespaces. No name may be dots alone, which a URL would resolve.
fn path_of(question: &CatalogQuestion) -> Result<String, FileError> {
    let escaped = |name: &str| match name {
        "" | "." | ".." => Err(FileError::Invalid(format!("{name:?} is no name of a table or of a namespace's level"))),
        _ => Ok(utf8_percent_encode(name, ESCAPED).to_string()),
    };
    let (CatalogQuestion::Tables { namespace } | CatalogQuestion::Table { namespace, .. }) = question;
    let levels = namespace.split('.').map(escaped).collect::<Result<Vec<_>, _>>()?.join("%1F");
    match question {
        CatalogQuestion::Tables { .. } => Ok(format!("{levels}/tables")),
        CatalogQuestion::Table { table, .. } => Ok(format!("{levels}/tables/{}", escaped(table)?)),
    }
}

fn read_secret(file: &Path) -> Result<String, String> {
    let text = std::fs::read_to_string(file).map_err(|error| format!("cannot read the file with the catalog's secret: {error}"))?;
    match text.trim() {
        "" => Err("the file with the catalog's secret is empty".to_string()),
        secret => Ok(secret.to_string()),
    }
}

fn root_cause(error: reqwest::Error) -> String {
    let error = error.without_url();
    let mut cause: &dyn Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_components_of_the_path() {
        let path =
            |namespace: &str, table: &str| path_of(&CatalogQuestion::Table { namespace: namespace.into(), table: table.into() }).ok();
        assert_eq!(path("a.b", "../x?y#%").as_deref(), Some("a%1Fb/tables/..%2Fx%3Fy%23%25"));
        assert_eq!([path("a", ".."), path("..", "t"), path("", "t"), path("a", "")], [None, None, None, None]);
    }
}
