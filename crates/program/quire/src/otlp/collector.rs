//! One request to a collector, and the meaning of its answer.

use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use chrono::DateTime;
use percent_encoding::percent_decode_str;
use quire_kit::clock;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, RETRY_AFTER};
use reqwest::{Response, StatusCode};
use serde_json::Value;
use url::Url;

const HEADERS_VARIABLE: &str = "OTEL_EXPORTER_OTLP_HEADERS";
const TRACES_PATH: &str = "/v1/traces";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest wait that a collector can ask for, so that one wrong answer does not end the traces for good.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(600);
/// The most bytes of an answer that are read. An answer of OTLP has only a count and a message.
const ANSWER_BYTES_MAX: usize = 64 << 10;
/// The most characters of a collector's message that are logged.
const MESSAGE_CHARACTERS_MAX: usize = 500;
/// The shortest word of a header that is hidden in messages. Shorter words would hide parts of ordinary ones.
const CREDENTIAL_BYTES_MIN: usize = 4;

#[derive(Clone)]
pub(super) struct Collector {
    url: Url,
    client: reqwest::Client,
    /// The words of the requests' headers and the URL's password, which a collector may repeat in its messages.
    credentials: Vec<String>,
}

/// A collector's answer to a request that it has taken, at least in part.
pub(super) struct Taken {
    pub(super) rejected_spans: u64,
    /// The reason for the rejected spans, or a warning.
    pub(super) message: Option<String>,
}

/// Why a collector has not taken a request.
pub(super) struct Failure {
    /// `None` if the collector has not answered.
    pub(super) status: Option<StatusCode>,
    pub(super) reason: String,
    /// The collector's own explanation.
    pub(super) message: Option<String>,
    /// The least time before the next attempt, as the collector has asked.
    pub(super) retry_after: Duration,
}

impl Failure {
    fn unanswered(error: reqwest::Error) -> Failure {
        Failure { status: None, reason: format!("{:#}", anyhow!(error.without_url())), message: None, retry_after: Duration::ZERO }
    }

    /// Whether OTLP allows the same request to be sent again.
    pub(super) fn may_retry(&self) -> bool {
        self.status.is_none_or(|status| matches!(status.as_u16(), 429 | 502..=504))
    }
}

impl Collector {
    pub(super) fn new(endpoint: &str) -> anyhow::Result<Collector> {
        let url = traces_url(endpoint).context("--otlp-endpoint must be a URL such as http://collector:4318")?;
        let given = std::env::var_os(HEADERS_VARIABLE).unwrap_or_default();
        let headers = headers(&given.to_string_lossy()).with_context(|| format!("cannot read {HEADERS_VARIABLE}"))?;
        let credentials = credentials(&url, &headers);
        // A redirect would take the headers, which may be secrets, to another host.
        let builder = reqwest::Client::builder().default_headers(headers).redirect(reqwest::redirect::Policy::none());
        let client = builder.tls_built_in_root_certs(url.scheme() == "https").timeout(REQUEST_TIMEOUT).build();
        Ok(Collector { url, client: client.context("cannot set up the client for --otlp-endpoint")?, credentials })
    }

    pub(super) async fn post(&self, body: String) -> Result<Taken, Failure> {
        let request = self.client.post(self.url.clone()).header(CONTENT_TYPE, "application/json").body(body);
        let response = request.send().await.map_err(Failure::unanswered)?;
        let status = response.status();
        let wait = response.headers().get(RETRY_AFTER).and_then(|value| retry_after(value.to_str().ok()?, clock::wall()));
        let text = start_of_body(response).await;
        // Without an answer in JSON, the status alone says whether the spans were taken.
        let answer: Value = serde_json::from_str(&text).unwrap_or_default();
        if !status.is_success() {
            return Err(Failure {
                status: Some(status),
                reason: format!("it answers {status}"),
                message: self.for_log(answer["message"].as_str().unwrap_or(&text)),
                retry_after: wait.unwrap_or_default(),
            });
        }
        let rejected = &answer["partialSuccess"]["rejectedSpans"];
        Ok(Taken {
            rejected_spans: rejected.as_u64().or_else(|| rejected.as_str()?.parse().ok()).unwrap_or(0),
            message: answer["partialSuccess"]["errorMessage"].as_str().and_then(|message| self.for_log(message)),
        })
    }

    /// Returns a collector's message shortened, and without credentials and control characters, or `None` if it is empty.
    fn for_log(&self, message: &str) -> Option<String> {
        let hidden = self.credentials.iter().fold(message.to_string(), |message, word| message.replace(word, "***"));
        let shown: String = hidden.trim().chars().take(MESSAGE_CHARACTERS_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect();
        Some(shown).filter(|shown| !shown.is_empty())
    }
}

/// Reads a body up to its end, its limit or an error.
async fn start_of_body(mut response: Response) -> String {
    let mut body = vec![];
    while body.len() < ANSWER_BYTES_MAX
        && let Ok(Some(chunk)) = response.chunk().await
    {
        body.extend_from_slice(&chunk);
    }
    String::from_utf8_lossy(&body).into_owned()
}

/// Parses the value of `Retry-After`, which is a number of seconds or a date. `now` is the time since 1970.
fn retry_after(value: &str, now: Duration) -> Option<Duration> {
    let wait = match value.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => Duration::from_secs(DateTime::parse_from_rfc2822(value).ok()?.timestamp().try_into().ok()?).saturating_sub(now),
    };
    Some(wait.min(RETRY_AFTER_MAX))
}

/// Lists the words that may be credentials in a request, the longest first.
fn credentials(url: &Url, headers: &HeaderMap) -> Vec<String> {
    let mut values: Vec<String> = headers.values().map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()).collect();
    values.extend(url.query_pairs().map(|(_, value)| value.into_owned()));
    if let Some(password) = url.password() {
        let password = percent_decode_str(password).decode_utf8_lossy();
        values.push(BASE64_STANDARD.encode(format!("{}:{password}", percent_decode_str(url.username()).decode_utf8_lossy())));
        values.push(password.into_owned());
    }
    let words = values.iter().flat_map(|value| value.split_whitespace());
    let mut words: Vec<String> = words.filter(|word| word.len() >= CREDENTIAL_BYTES_MIN).map(str::to_string).collect();
    words.sort_by_key(|word| std::cmp::Reverse(word.len()));
    words
}

/// Returns the URL to which traces are sent: the endpoint, with OTLP's path unless it has that already.
fn traces_url(endpoint: &str) -> anyhow::Result<Url> {
    let mut url = Url::parse(endpoint)?;
    ensure!(matches!(url.scheme(), "http" | "https"), "it begins with neither http:// nor https://");
    let path = format!("{}{TRACES_PATH}", url.path().trim_end_matches('/').trim_end_matches(TRACES_PATH));
    url.set_path(&path);
    Ok(url)
}

/// Parses a list such as `a=1,b=2` with percent-encoded values. An error does not quote the list, which may hold secrets.
fn headers(list: &str) -> anyhow::Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (entry, number) in list.split(',').zip(1usize..).filter(|(entry, _)| !entry.trim().is_empty()) {
        let invalid = || format!("its entry {number} is not NAME=VALUE with the name and value of an HTTP header");
        let (name, value) = entry.split_once('=').with_context(invalid)?;
        let mut value = HeaderValue::from_bytes(&percent_decode_str(value.trim()).collect::<Vec<u8>>()).with_context(invalid)?;
        value.set_sensitive(true);
        headers.insert(HeaderName::from_bytes(name.trim().as_bytes()).with_context(invalid)?, value);
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{headers, retry_after, traces_url};

    #[test]
    fn a_wait_is_given_in_seconds_or_as_a_date() {
        let seconds = |value: &str| retry_after(value, Duration::from_secs(60)).map(|wait| wait.as_secs());
        let values = ["30", "99999", "Thu, 01 Jan 1970 00:01:45 GMT", "Thu, 01 Jan 1970 00:00:00 GMT", "-1", "soon"];
        assert_eq!(values.map(seconds), [Some(30), Some(600), Some(45), Some(0), None, None]);
    }

    #[test]
    fn an_endpoint_gets_the_path_once() {
        for endpoint in ["http://c:4318/otlp", "http://c:4318/otlp/", "http://c:4318/otlp/v1/traces"] {
            assert_eq!(traces_url(endpoint).expect("it is a URL").as_str(), "http://c:4318/otlp/v1/traces");
        }
        assert!(traces_url("collector:4318").is_err() && traces_url("").is_err());
    }

    #[test]
    fn headers_are_decoded_and_never_quoted() {
        let read = headers("Authorization=Basic%20a+b==, x-team = 7,").expect("the list is valid");
        assert!(read["authorization"] == "Basic a+b==" && read["x-team"] == "7");
        for list in ["secret", "a=secret%0Ab", "a secret=1"] {
            assert!(!format!("{:#}", headers(list).expect_err("the list is invalid")).contains("secret"));
        }
    }
}
