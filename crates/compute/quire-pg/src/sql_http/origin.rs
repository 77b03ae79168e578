//! Where a request over HTTP comes from. Any web page can make its visitor's browser send one, and can open a WebSocket.

use std::net::IpAddr;

use http::uri::Authority;
use http::{HeaderMap, StatusCode};
use quire_error::sqlstate;
use quire_sql::SqlError;

use super::answer::HttpError;
use crate::console_sessions::Browser;

/// Returns a header's value, if the header is there. A value that is not visible ASCII reads as empty.
pub fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// Whether a request's `Origin` and `Sec-Fetch-Site` headers show no other site. Clients other than browsers send neither header, and pass.
pub fn is_same_origin(headers: &HeaderMap) -> bool {
    let is_host = |origin: &str| origin.split_once("://").is_some_and(|(_, host)| Some(host) == header_text(headers, "host"));
    header_text(headers, "origin").is_none_or(is_host) && header_text(headers, "sec-fetch-site").is_none_or(|site| site == "same-origin")
}

/// Whether the client is on this machine, has named the server by an IP address or `localhost`, and was not forwarded. Another site can
/// make its own name resolve to this machine, and a local web server can forward anybody's requests.
pub fn is_local(browser: Browser, headers: &HeaderMap) -> bool {
    let host = header_text(headers, "host").and_then(|host| host.parse::<Authority>().ok());
    let is_address = host.is_some_and(|host| host.host() == "localhost" || host.host().trim_matches(['[', ']']).parse::<IpAddr>().is_ok());
    let is_forwarded = ["forwarded", "x-forwarded-for", "x-real-ip"].into_iter().any(|name| headers.contains_key(name));
    browser.from.ip().to_canonical().is_loopback() && is_address && !is_forwarded
}

/// Refuses a request in clear from another machine, or from a page of another site. Returns whether the method `trust` applies.
pub(super) fn check(browser: Browser, headers: &HeaderMap) -> Result<bool, HttpError> {
    let forbidden = |code: &'static str, message: &str| HttpError::new(StatusCode::FORBIDDEN, &SqlError::new(code, message));
    if !browser.is_encrypted && !browser.from.ip().to_canonical().is_loopback() {
        return Err(forbidden(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, "this port needs TLS: use https:// or wss://"));
    }
    if !is_same_origin(headers) {
        return Err(forbidden(sqlstate::INSUFFICIENT_PRIVILEGE, "this port answers no web page of another origin"));
    }
    Ok(is_local(browser, headers) && !headers.contains_key("origin"))
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use http::{HeaderMap, HeaderValue};

    use super::check;
    use crate::console_sessions::Browser;

    /// Returns whether `trust` applies, or the SQLSTATE of the refusal.
    fn decide(browser: Browser, pairs: &[(&'static str, &'static str)]) -> String {
        let mut headers = HeaderMap::new();
        headers.insert("host", HeaderValue::from_static("localhost:5480"));
        for (name, value) in pairs {
            headers.insert(*name, HeaderValue::from_static(value));
        }
        match check(browser, &headers) {
            Ok(may_trust) => may_trust.to_string(),
            Err(error) => {
                let json: serde_json::Value = serde_json::from_slice(&error.json()).expect("JSON");
                json["code"].as_str().expect("a code").to_string()
            }
        }
    }

    #[test]
    fn only_a_program_on_this_machine_is_trusted() {
        let to = SocketAddr::from(([127, 0, 0, 1], 5480));
        let local = Browser { from: to, to, is_encrypted: false };
        assert_eq!(decide(local, &[]), "true");
        assert_eq!(decide(local, &[("host", "[::1]:5480")]), "true");
        assert_eq!(decide(local, &[("origin", "http://localhost:5480")]), "false");
        assert_eq!(decide(local, &[("host", "rebound.test"), ("origin", "http://rebound.test")]), "false");
        assert_eq!(decide(local, &[("host", "rebound.test")]), "false");
        assert_eq!(decide(local, &[("x-forwarded-for", "192.0.2.1")]), "false");
        assert_eq!(decide(local, &[("origin", "https://other.test")]), "42501");
        assert_eq!(decide(local, &[("origin", "null")]), "42501");
        assert_eq!(decide(local, &[("sec-fetch-site", "cross-site")]), "42501");
        let remote = Browser { from: SocketAddr::from(([192, 0, 2, 1], 1)), ..local };
        assert_eq!(decide(remote, &[]), "28000");
        assert_eq!(decide(Browser { is_encrypted: true, ..remote }, &[]), "false");
    }
}
