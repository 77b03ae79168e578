//! The release of PostgreSQL that a session presents to its client.

/// The name of the parameter that chooses a session's [`PostgresVersion`].
pub const POSTGRES_VERSION: &str = "quire.postgres_version";

/// The release of PostgreSQL whose version number and system catalogs a session shows. It does not decide which SQL works.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum PostgresVersion {
    #[default]
    V15,
    V18,
}

impl PostgresVersion {
    pub const ALL: [PostgresVersion; 2] = [PostgresVersion::V15, PostgresVersion::V18];

    /// Looks up a version by its value of `quire.postgres_version`.
    pub fn named(name: &str) -> Option<PostgresVersion> {
        PostgresVersion::ALL.into_iter().find(|version| version.name() == name)
    }

    /// Returns the version as a value of `quire.postgres_version`.
    pub const fn name(self) -> &'static str {
        match self {
            PostgresVersion::V15 => "15",
            PostgresVersion::V18 => "18",
        }
    }

    /// Returns the value of `server_version`.
    pub(crate) const fn release(self) -> &'static str {
        match self {
            PostgresVersion::V15 => "15.0",
            PostgresVersion::V18 => "18.0",
        }
    }

    /// Returns the value of `server_version_num`.
    pub(crate) const fn number(self) -> &'static str {
        match self {
            PostgresVersion::V15 => "150000",
            PostgresVersion::V18 => "180000",
        }
    }
}
