//! The addresses of COPY and `read_parquet`: which location contains one, and which roles may use it.
//!
//! This module only chooses a location. Storage checks that no path leaves it.

use quire_error::{SqlError, sqlstate};
use quire_types::{Catalog, LocationInfo, ServerDef, ServerId};

use crate::Lake;

/// A file, folder or glob in a location.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Address {
    pub location: String,
    /// The location's URL, which ends with a slash.
    pub url: String,
    /// The path relative to the location.
    pub path: String,
    pub is_writable: bool,
}

impl Lake {
    /// Returns an address in each location that contains it, the most specific location first. Fails with 42501 if none does. The caller
    /// checks the role's privileges.
    pub async fn addresses(&self, text: &str) -> Result<Vec<Address>, SqlError> {
        let addresses = within(&self.locations().await?, text);
        if addresses.is_empty() { Err(outside(text)) } else { Ok(addresses) }
    }
}

fn outside(text: &str) -> SqlError {
    SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied for \"{text}\": it is in no location of the lake"))
        .with_hint(
            "The operator names locations with --lake-file, or with quire dev --lake. An address begins with a location's name or URL.",
        )
}

fn within(locations: &[LocationInfo], text: &str) -> Vec<Address> {
    let text = if text.starts_with('/') { format!("file://{text}") } else { text.to_string() };
    let address = |location: &LocationInfo| {
        let path = below(&text, &location.url).or_else(|| below(&text, &location.name))?;
        Some(Address { location: location.name.clone(), url: location.url.clone(), path: path.into(), is_writable: location.is_writable })
    };
    let mut addresses: Vec<Address> = locations.iter().filter_map(address).collect();
    addresses.sort_by_key(|address| address.path.len());
    addresses
}

/// Returns the part of a path below a folder, if the path begins with the folder's whole name.
fn below<'a>(path: &'a str, folder: &str) -> Option<&'a str> {
    let rest = path.strip_prefix(folder.strip_suffix('/').unwrap_or(folder))?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('/') }
}

/// Returns the first address that a role may use, with the server that allows it. A superuser needs no server.
pub fn permitted_address(
    addresses: Vec<Address>,
    catalog: &Catalog,
    is_superuser: bool,
    has_usage: &dyn Fn(&ServerDef) -> bool,
) -> Result<(Address, Option<ServerId>), SqlError> {
    let first = addresses.first().map(|address| address.location.clone()).unwrap_or_default();
    for address in addresses {
        if is_superuser {
            return Ok((address, None));
        }
        if let Some(server) = catalog.own_servers().find(|server| server.location == address.location && has_usage(server)) {
            return Ok((address, Some(server.id)));
        }
    }
    Err(match catalog.own_servers().find(|server| server.location == first) {
        Some(server) => SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied for foreign server {}", server.name)),
        None => SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied for location \"{first}\""))
            .with_hint("A superuser can create a server for the location, and grant USAGE on it."),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_in_the_locations_whose_whole_name_or_url_begins_it() {
        let location = |name: &str, url: &str| LocationInfo { name: name.into(), url: url.into(), is_writable: false, has_catalog: false };
        let locations = [location("all", "s3://b/"), location("data", "s3://b/data/"), location("disk", "file:///srv/lake/")];
        let check = |text: &str, expected: &[&str]| {
            let found: Vec<String> = within(&locations, text).iter().map(|found| format!("{}:{}", found.location, found.path)).collect();
            assert_eq!(found, expected, "{text}");
        };
        check("s3://b/data/x/*.csv", &["data:x/*.csv", "all:data/x/*.csv"]);
        check("s3://b/data2/x", &["all:data2/x"]);
        check("s3://b2/x", &[]);
        check("data", &["data:"]);
        check("data/x/", &["data:x/"]);
        check("database/x", &[]);
        check("/srv/lake/a", &["disk:a"]);
        check("/srv/lakes/a", &[]);
    }
}
