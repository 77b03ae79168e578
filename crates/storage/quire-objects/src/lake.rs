//! The lake: folders and buckets with others' files, which the operator opens to SQL as named locations.
//!
//! Every path comes from a user or from a manifest, and passes `place` before anything is touched. `folder` then follows no link, and
//! `bucket` sends the name as it is. A location has clients and limits of its own, so its failures say nothing of Quire's own store.

mod bucket;
mod catalog;
mod folder;
mod location;
mod overlap;
mod pattern;
mod place;
mod settings;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use quire_types::{FileError, LocationInfo};

pub use location::{Location, NewFile};
pub use overlap::OwnPlace;
pub use settings::LocationSettings;

/// Why the locations cannot be opened. Holds the whole message, which quotes no secret.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct LocationError(String);

/// The locations of a node, by name. Cheap to clone.
#[derive(Clone, Default)]
pub struct Locations(Arc<BTreeMap<String, Arc<Location>>>);

impl Locations {
    /// Opens the locations, and refuses one that overlaps any of `own` or holds a location's secrets. No bucket or catalog is contacted.
    pub fn open(settings: &[LocationSettings], own: &[OwnPlace]) -> Result<Locations, LocationError> {
        let secrets = settings.iter().flat_map(LocationSettings::secret_files);
        let mut own = own.to_vec();
        own.extend(secrets.map(|file| OwnPlace::secret(file)));
        let mut locations = BTreeMap::new();
        for one in settings {
            let location =
                Location::open(one, &own).map_err(|reason| LocationError(format!("the lake's location {}: {reason}", one.name)))?;
            if locations.insert(one.name.clone(), Arc::new(location)).is_some() {
                return Err(LocationError(format!("two locations of the lake are named {}", one.name)));
            }
        }
        Ok(Locations(Arc::new(locations)))
    }

    /// Describes all locations, sorted by name.
    pub fn infos(&self) -> Vec<LocationInfo> {
        self.0.values().map(|location| location.info().clone()).collect()
    }

    /// Returns the location of that name.
    pub fn named(&self, name: &str) -> Result<Arc<Location>, FileError> {
        let unknown = || FileError::UnknownLocation(format!("the lake has no location \"{name}\""));
        self.0.get(name).cloned().ok_or_else(unknown)
    }
}

/// Shows only the names, because the clients hold credentials.
impl std::fmt::Debug for Locations {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.0.keys()).finish()
    }
}
