//! Names and ids of the built-in database, owner, schemas and extensions.

pub(crate) use quire_binder::builtins::{PG_TEXTSEARCH, VECTOR};
pub(crate) use quire_binder::names::{TEMP_ALIAS, TEMP_SCHEMA};
use quire_types::{RoleId, SchemaId};

/// The name of the first database, which the planner also uses for every session's database.
pub(crate) const DATABASE: &str = quire_types::FIRST_DATABASE.1;

/// The name of the extension that every PostgreSQL database has from the start.
pub(crate) const PLPGSQL: &str = "plpgsql";

/// The name of the extension `btree_gin`. Like `btree_gist` and `bloom`, it adds only catalog definitions in Quire, and no index
/// implementation.
pub(crate) const BTREE_GIN: &str = "btree_gin";
pub(crate) const BTREE_GIST: &str = "btree_gist";
pub(crate) const BLOOM: &str = "bloom";
/// The name of the extension with operator classes for trigram indexes.
pub(crate) const PG_TRGM: &str = "pg_trgm";
/// The name of the extension for paths in trees, which also has operator classes.
pub(crate) const LTREE: &str = "ltree";
/// The name of the extension `moddatetime`, and of its trigger function.
pub(crate) const MODDATETIME: &str = "moddatetime";

/// The name of the extension for scheduled jobs. The catalog records it in the schema of its objects, and shows it in `pg_catalog`.
pub(crate) const PG_CRON: &str = quire_types::PG_CRON;
pub(crate) const CRON_SCHEMA: &str = "cron";
/// The relations of pg_cron whose contents are dumped.
pub(crate) const CRON_DUMPED: [&str; 4] = ["job", "jobid_seq", "job_run_details", "runid_seq"];
/// The names of pg_cron's other relations and of its functions.
pub(crate) const CRON_OTHERS: [&str; 15] = [
    "job_claim",
    "job_home",
    "own_job",
    "local_job",
    "alterable_job",
    "schedule",
    "schedule_in_database",
    "unschedule",
    "alter_job",
    "is_superuser",
    "guard_job",
    "adopt_copy",
    "check_schedule",
    "check_owner",
    "check_given",
];

/// An extension whose functions and types are built into Quire.
pub(crate) struct Extension {
    pub(crate) name: &'static str,
    pub(crate) version: &'static str,
    pub(crate) comment: &'static str,
}

/// All built-in extensions. Add new ones at the end, since their oids follow from their positions.
pub(crate) const EXTENSIONS: [Extension; 19] = [
    Extension { name: PLPGSQL, version: "1.0", comment: "PL/pgSQL procedural language" },
    Extension { name: "pgcrypto", version: "1.3", comment: "cryptographic functions" },
    Extension { name: "uuid-ossp", version: "1.1", comment: "generate universally unique identifiers (UUIDs)" },
    Extension { name: PG_TRGM, version: "1.6", comment: "text similarity measurement and index searching based on trigrams" },
    Extension {
        name: "pg_stat_statements",
        version: "1.10",
        comment: "track planning and execution statistics of all SQL statements executed",
    },
    Extension { name: "unaccent", version: "1.1", comment: "text search dictionary that removes accents" },
    Extension { name: BTREE_GIN, version: "1.3", comment: "support for indexing common datatypes in GIN" },
    Extension { name: BTREE_GIST, version: "1.7", comment: "support for indexing common datatypes in GiST" },
    Extension { name: BLOOM, version: "1.0", comment: "bloom access method - signature file based index" },
    Extension { name: "citext", version: "1.6", comment: "data type for case-insensitive character strings" },
    Extension { name: "hstore", version: "1.8", comment: "data type for storing sets of (key, value) pairs" },
    Extension { name: LTREE, version: "1.2", comment: "data type for hierarchical tree-like structures" },
    Extension { name: "fuzzystrmatch", version: "1.1", comment: "determine similarities and distance between strings" },
    Extension { name: "tablefunc", version: "1.0", comment: "functions that manipulate whole tables, including crosstab" },
    Extension { name: MODDATETIME, version: "1.0", comment: "functions for tracking last modification time" },
    Extension { name: PG_CRON, version: "1.6", comment: "Job scheduler for PostgreSQL" },
    Extension { name: VECTOR, version: "0.8.1", comment: "vector data type and ivfflat and hnsw access methods" },
    Extension { name: "pg_prewarm", version: "1.2", comment: "prewarm relation data" },
    Extension { name: PG_TEXTSEARCH, version: "1.5.1", comment: "ranked text search with BM25" },
];

pub(crate) fn extension(name: &str) -> Option<&'static Extension> {
    EXTENSIONS.iter().find(|extension| extension.name == name)
}

/// The oid of the role that owns the system relations: the bootstrap role.
pub(crate) const OWNER: u32 = quire_types::FIRST_ROLE.0.0;

pub(crate) const PG_CATALOG: SchemaId = SchemaId(11);

pub(crate) const INFORMATION_SCHEMA: SchemaId = quire_types::INFORMATION_SCHEMA.0;
/// The system schemas that every database has. `pg_toast` is always empty.
pub(crate) const SYSTEM_SCHEMAS: [(SchemaId, &str); 3] =
    [(SchemaId(99), "pg_toast"), (PG_CATALOG, "pg_catalog"), (INFORMATION_SCHEMA, "information_schema")];

/// The oid and name of `pg_database_owner`, whose only member is the database's owner. The log treats the role as that owner, and no other
/// role can be a member.
pub(crate) const DATABASE_OWNER: (RoleId, &str) = (RoleId(6171), "pg_database_owner");
