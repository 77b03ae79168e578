//! The flag that names the lake's locations, for every command that serves them.

use std::path::PathBuf;

use clap::Args;
use quire_storage::{LocationSettings, Locations, OwnPlace};

use super::{AccessFiles, LogStore, Standby};

#[derive(Debug, Args)]
pub(crate) struct LakeFile {
    /// TOML file with the lake's locations: the folders and buckets whose files SQL may read and write
    #[arg(long, env = "QUIRE_LAKE_FILE", value_name = "FILE")]
    lake_file: Option<PathBuf>,
}

impl LakeFile {
    /// Opens the locations of the file and those of `--lake`. None may overlap what is the node's own.
    pub(crate) fn open(&self, flags: &[String], own: &OwnPlaces) -> anyhow::Result<Locations> {
        let mut settings = match &self.lake_file {
            Some(file) => LocationSettings::of_file(file)?,
            None => vec![],
        };
        for flag in flags {
            settings.push(LocationSettings::of_flag(flag)?);
        }
        Ok(Locations::open(&settings, &own.0)?)
    }
}

/// The stores, directories and secret files that a command's other flags name.
#[derive(Default)]
pub(crate) struct OwnPlaces(Vec<OwnPlace>);

impl OwnPlaces {
    pub(crate) fn store(mut self, flag: &str, url: Option<&String>) -> OwnPlaces {
        self.0.extend(url.map(|url| OwnPlace::store(flag, url)));
        self
    }

    pub(crate) fn directory(mut self, flag: &str, path: Option<&PathBuf>) -> OwnPlaces {
        self.0.extend(path.map(|path| OwnPlace::directory(flag, path)));
        self
    }

    pub(crate) fn secret(mut self, path: Option<&PathBuf>) -> OwnPlaces {
        self.0.extend(path.map(|path| OwnPlace::secret(path)));
        self
    }

    /// Adds the stores that a storage node may have beside its object store.
    pub(crate) fn other_stores(self, log: &LogStore, standby: &Standby) -> OwnPlaces {
        self.store("--log-store", log.log_store.as_ref()).store("--standby-of", standby.standby_of.as_ref())
    }

    /// Adds the secrets of the Postgres port.
    pub(crate) fn logins(self, access: &AccessFiles) -> OwnPlaces {
        self.secret(access.tls_key.as_ref()).secret(access.admin_password_file.as_ref())
    }
}
