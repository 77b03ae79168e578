//! The command line. Every flag has the same name in the file given by `--config` and as `QUIRE_…` in the environment.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytesize::ByteSize;
use clap::{Args, Parser, Subcommand, ValueEnum};
use quire_link::{Trust, TrustFiles};
use quire_sql::PostgresVersion;
use quire_types::NodeId;

use lake::LakeFile;

pub(crate) mod lake;
pub(crate) mod serve;

/// A SQL database whose compute and storage scale apart
#[derive(Debug, Parser)]
#[command(name = "quire", version, propagate_version = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
    /// TOML file with the settings of this command, by the names of its flags; for admin and restore also a node's file
    #[arg(long, global = true, env = "QUIRE_CONFIG", value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Start a cluster, load TPC-H, check the answers of its 22 queries, and write a report
    Demo(Demo),
    /// Run storage and compute nodes in one process
    Dev(Dev),
    /// Run one storage node and one compute node in one process, for production
    Serve(serve::Serve),
    /// Run one storage node
    Storage(Storage),
    /// Run a page server, which takes reads and background work off the storage nodes
    Pages(crate::pages::Pages),
    /// Run one compute node
    Compute(Compute),
    /// Run a proxy: one address for clients, whose sessions move between compute nodes
    Proxy(Proxy),
    /// Make a storage node's data directory out of the object store alone
    Restore(Restore),
    /// Make a table of CSV, TSV, JSON, Excel, Parquet or Arrow files, and load them in one transaction
    Load(quire_import::LoadArgs),
    /// Move a running PostgreSQL database into Quire, and follow its changes
    Migrate(quire_import::MigrateArgs),
    /// TPC-H against any server that speaks the Postgres protocol
    Tpch(quire_bench::TpchArgs),
    /// Other benchmarks
    #[command(subcommand)]
    Bench(Bench),
    /// Ask a running storage service
    #[command(subcommand)]
    Admin(Admin),
    /// Print or write what is made from this program: completions, man pages, pages of the manual
    #[command(subcommand, hide = true)]
    Generate(crate::generate::Generate),
}

#[derive(Debug, Args)]
pub(crate) struct Demo {
    /// Scale: 1 is about 1 GB of text. Answers are checked at 0.01, 0.1 and 1
    #[arg(long, env = "QUIRE_SCALE", default_value = "1", value_parser = quire_bench::parse_scale)]
    pub(crate) scale: f64,
    /// Directory for the report and the cluster's log
    #[arg(long, env = "QUIRE_OUT", value_name = "DIR", default_value = "quire-demo")]
    pub(crate) out: PathBuf,
    /// Directory in which the data directory is created; by default $TMPDIR, or else /var/tmp
    #[arg(long, env = "QUIRE_TEMP_DIR", value_name = "DIR")]
    pub(crate) temp_dir: Option<PathBuf>,
    /// Keep the data, and print the command that serves it
    #[arg(long, env = "QUIRE_KEEP")]
    pub(crate) keep: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Dev {
    /// Directory for everything
    #[arg(long, env = "QUIRE_DATA_DIR", value_name = "DIR", default_value = "quire-data")]
    pub(crate) data_dir: PathBuf,
    /// Address of the first compute node; others take the next ports. By default 127.0.0.1:5433, or the next free port
    #[arg(long, env = "QUIRE_LISTEN", value_name = "ADDR")]
    pub(crate) listen: Option<SocketAddr>,
    /// HTTP port: /console, /metrics, /healthz, /readyz. By default 127.0.0.1:8080, or the next free port
    #[arg(long, env = "QUIRE_HTTP", value_name = "ADDR")]
    pub(crate) http: Option<SocketAddr>,
    /// Storage nodes
    #[arg(long, env = "QUIRE_STORAGE_NODES", value_name = "N", default_value = "3", value_parser = clap::builder::PossibleValuesParser::new(["1", "3"]))]
    pub(crate) storage_nodes: String,
    /// Compute nodes
    #[arg(long, env = "QUIRE_COMPUTE_NODES", value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=64))]
    pub(crate) compute_nodes: u16,
    /// Address of the first storage node; others take the next ports. Three nodes must keep their addresses. By default the address
    /// that the data directory has, or 127.0.0.1:7101, or a free port
    #[arg(long, env = "QUIRE_STORAGE_LISTEN", value_name = "ADDR")]
    pub(crate) storage_listen: Option<SocketAddr>,
    /// Let storage nodes serve any client that reaches their ports, also from other machines
    #[arg(long, env = "QUIRE_INSECURE")]
    pub(crate) insecure: bool,
    /// Object store; by default `objects` in the data directory
    #[arg(long, env = "QUIRE_OBJECT_STORE", value_name = "URL")]
    pub(crate) object_store: Option<String>,
    /// A folder or bucket whose files SQL may read and write, by default named after its last component; may be repeated
    #[arg(long, env = "QUIRE_LAKE", value_name = "[NAME=]URL", value_delimiter = ',')]
    pub(crate) lake: Vec<String>,
    #[command(flatten)]
    pub(crate) lake_file: LakeFile,
    #[command(flatten)]
    pub(crate) access: AccessFiles,
    #[command(flatten)]
    pub(crate) seal: Seal,
    #[command(flatten)]
    pub(crate) upkeep: StorageLimits,
    #[command(flatten)]
    pub(crate) memory: ComputeMemory,
    #[command(flatten)]
    pub(crate) serving: Serving,
    #[command(flatten)]
    pub(crate) events: StatementEvents,
    /// Page cache on each node's disk
    #[arg(long, env = "QUIRE_CACHE_DISK", value_name = "SIZE", default_value = "20GiB")]
    pub(crate) cache_disk: ByteSize,
}

#[derive(Debug, Args)]
pub(crate) struct Storage {
    /// This node's number
    #[arg(long, env = "QUIRE_NODE_ID", value_name = "N", value_parser = node_id)]
    pub(crate) node_id: NodeId,
    /// Address to listen on
    #[arg(long, env = "QUIRE_LISTEN", value_name = "ADDR", default_value = "127.0.0.1:7101")]
    pub(crate) listen: SocketAddr,
    /// Address that --peers has for this node, if it listens on another
    #[arg(long, env = "QUIRE_ADVERTISE", value_name = "ADDR")]
    pub(crate) advertise: Option<String>,
    /// All nodes, this one included: 1=host:port,2=host:port,3=host:port
    #[arg(long, env = "QUIRE_PEERS", value_name = "N=ADDR", value_delimiter = ',', value_parser = peer, required = true)]
    pub(crate) peers: Vec<(NodeId, String)>,
    /// Directory of the log and the page cache
    #[arg(long, env = "QUIRE_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
    /// Object store: file:///DIR, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX
    #[arg(long, env = "QUIRE_OBJECT_STORE", value_name = "URL")]
    pub(crate) object_store: String,
    #[command(flatten)]
    pub(crate) lake_file: LakeFile,
    #[command(flatten)]
    pub(crate) log: LogStore,
    /// Move the log out of --log-store into the data directory, for good
    #[arg(long, env = "QUIRE_LEAVE_LOG_STORE")]
    pub(crate) leave_log_store: bool,
    #[command(flatten)]
    pub(crate) standby: Standby,
    /// HTTP port: /metrics, /healthz, /readyz
    #[arg(long, env = "QUIRE_HTTP", value_name = "ADDR")]
    pub(crate) http: Option<SocketAddr>,
    #[command(flatten)]
    pub(crate) node: NodeFiles,
    /// Serve any client that reaches the port, also from other machines, without certificates
    #[arg(long, env = "QUIRE_INSECURE", conflicts_with = "node_cert")]
    pub(crate) insecure: bool,
    /// Page cache on this node's disk
    #[arg(long, env = "QUIRE_CACHE_DISK", value_name = "SIZE", default_value = "20GiB")]
    pub(crate) cache_disk: ByteSize,
    /// Memory allocated at start
    #[arg(long, env = "QUIRE_TOUCH_MEMORY", value_name = "SIZE", default_value = "128MiB", value_parser = touched)]
    pub(crate) touch_memory: ByteSize,
    #[command(flatten)]
    pub(crate) seal: Seal,
    #[command(flatten)]
    pub(crate) upkeep: StorageLimits,
    /// For tests: the share of requests for locks after which the leader forgets the transaction's locks
    #[arg(long, hide = true, value_name = "PERCENT", default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=100))]
    pub(crate) forget_locks: u8,
}

/// The flags that keep the log in a bucket instead of on disks.
#[derive(Debug, Args)]
pub(crate) struct LogStore {
    /// Keep the log in this object store, and not on disk; for a group of one node. A second node with the same URL waits as a spare
    #[arg(long, env = "QUIRE_LOG_STORE", value_name = "URL")]
    pub(crate) log_store: Option<String>,
    /// Least time between two puts of commits to --log-store, at most 1s; more makes fewer requests and slower commits
    #[arg(long, env = "QUIRE_COMMIT_INTERVAL", value_name = "TIME", default_value = "0s", value_parser = commit_interval)]
    pub(crate) commit_interval: Duration,
}

/// The flags that make a database the standby of another.
#[derive(Debug, Args)]
pub(crate) struct Standby {
    /// Be a read-only standby of the database in this object store. Variables such as PRIMARY_AWS_ACCESS_KEY_ID give it other credentials
    #[arg(long, env = "QUIRE_STANDBY_OF", value_name = "URL")]
    pub(crate) standby_of: Option<String>,
    /// Name of the primary's log, if --standby-of has several databases
    #[arg(long, env = "QUIRE_LOG_NAME", value_name = "NAME", value_parser = log_name)]
    pub(crate) log_name: Option<String>,
    /// How old a commit of the primary must be before the standby applies it
    #[arg(long, env = "QUIRE_APPLY_DELAY", value_name = "TIME", default_value = "0s", value_parser = duration)]
    pub(crate) apply_delay: Duration,
}

/// The flags that decide when rows of the log become segments.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Seal {
    /// Rows of a table that become a segment
    #[arg(long, env = "QUIRE_SEAL_ROWS", value_name = "N", default_value_t = 131_072, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) seal_rows: u64,
    /// Age at which rows become a segment, however few
    #[arg(long, env = "QUIRE_SEAL_AGE", value_name = "TIME", default_value = "60s", value_parser = duration)]
    pub(crate) seal_age: Duration,
    /// For tests: each seal makes so many segments
    #[arg(long, hide = true, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..8))]
    pub(crate) seal_parts: u8,
}

/// The flags that decide how long storage retains old data, when it slows commits down, and what its background work may take.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct StorageLimits {
    /// How long old snapshots stay readable
    #[arg(long, env = "QUIRE_RETENTION", value_name = "TIME", default_value = "10m", value_parser = duration)]
    pub(crate) retention: Duration,
    /// How far back any point can be read, branched or restored; at least as far as --retention
    #[arg(long, env = "QUIRE_HISTORY", value_name = "TIME", default_value = "24h", value_parser = duration)]
    pub(crate) history: Duration,
    /// Longest transaction that loads rows; then its uploads are removed
    #[arg(long, env = "QUIRE_ORPHAN_AGE", value_name = "TIME", default_value = "24h", value_parser = duration)]
    pub(crate) orphan_age: Duration,
    /// How far a replication slot may fall behind; then it is invalidated
    #[arg(long, env = "QUIRE_SLOT_AGE", value_name = "TIME", default_value = "7d", value_parser = duration)]
    pub(crate) slot_age: Duration,
    /// Unsealed rows of a table above which commits slow down
    #[arg(long, env = "QUIRE_DELTA_ROWS_MAX", value_name = "N", default_value_t = 524_288, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) delta_rows_max: u64,
    /// Bytes of the same
    #[arg(long, env = "QUIRE_DELTA_SIZE_MAX", value_name = "SIZE", default_value = "256MiB")]
    pub(crate) delta_size_max: ByteSize,
    /// Unmerged segments of a table above which commits slow down
    #[arg(long, env = "QUIRE_SMALL_SEGMENTS_MAX", value_name = "N", default_value_t = 128, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) small_segments_max: u64,
    /// Memory for merges and indexes while there is no page server
    #[arg(long, env = "QUIRE_JOB_MEMORY", value_name = "SIZE", default_value = "512MiB")]
    pub(crate) job_memory: ByteSize,
}

#[derive(Debug, Args)]
pub(crate) struct Compute {
    #[command(flatten)]
    pub(crate) member: Member,
    /// Group of compute nodes that this one belongs to
    #[arg(long, env = "QUIRE_GROUP", value_name = "NAME", default_value = quire_sql::DEFAULT_GROUP, value_parser = group_name)]
    pub(crate) group: String,
    /// Directory of the page cache; by default there is none on disk
    #[arg(long, env = "QUIRE_CACHE_DIR", value_name = "DIR")]
    pub(crate) cache_dir: Option<PathBuf>,
    /// Page cache on this node's disk
    #[arg(long, env = "QUIRE_CACHE_DISK", value_name = "SIZE", default_value = "20GiB")]
    pub(crate) cache_disk: ByteSize,
    /// The longest time for which a starting node loads its group's hot pages; 0 turns the warm-up off
    #[arg(long, env = "QUIRE_WARM_UP_TIME", value_name = "TIME", default_value = "30s", value_parser = duration)]
    pub(crate) warm_up_time: Duration,
    #[command(flatten)]
    pub(crate) memory: ComputeMemory,
    #[command(flatten)]
    pub(crate) events: StatementEvents,
}

#[derive(Debug, Args)]
pub(crate) struct StatementEvents {
    /// Send traces of the sampled statements to this OTLP/HTTP collector, with the headers in OTEL_EXPORTER_OTLP_HEADERS
    #[arg(long, env = "QUIRE_OTLP_ENDPOINT", value_name = "URL")]
    pub(crate) otlp_endpoint: Option<String>,
    /// Sample each statement that takes this long, besides those that fail, are retried or have a sampled traceparent
    #[arg(long, env = "QUIRE_SLOW_STATEMENT", value_name = "TIME", default_value = "100ms", value_parser = duration)]
    pub(crate) slow_statement: Duration,
    /// Sample one in so many of the other statements; 0 for none
    #[arg(long, env = "QUIRE_SAMPLE_ONE_IN", value_name = "N", default_value = "1000")]
    pub(crate) sample_one_in: u64,
    /// Which statements the log has
    #[arg(long, env = "QUIRE_LOG_STATEMENTS", default_value = "all")]
    pub(crate) log_statements: LoggedStatements,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LoggedStatements {
    All,
    Sampled,
}

#[derive(Debug, Args)]
pub(crate) struct Proxy {
    #[command(flatten)]
    pub(crate) member: Member,
    /// Connections at once; more get 53300
    #[arg(long, env = "QUIRE_MAX_CONNECTIONS", value_name = "N", default_value_t = 5000, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) max_connections: u32,
    /// After SIGTERM, go on serving the open connections for so long before draining
    #[arg(long, env = "QUIRE_LINGER", value_name = "TIME", default_value = "0s", value_parser = duration)]
    pub(crate) linger: Duration,
    /// Longest wait of a statement for a compute node
    #[arg(long, env = "QUIRE_WAKE_TIMEOUT", value_name = "TIME", default_value = "60s", value_parser = duration)]
    pub(crate) wake_timeout: Duration,
    /// Time without work after which a group is scaled to zero; 0s for never
    #[arg(long, env = "QUIRE_SLEEP_AFTER", value_name = "TIME", default_value = "5m", value_parser = duration)]
    pub(crate) sleep_after: Duration,
    /// Shell command that starts nodes of the group in $QUIRE_GROUP, unless $QUIRE_NODES of them run
    #[arg(long, env = "QUIRE_WAKE_COMMAND", value_name = "COMMAND")]
    pub(crate) wake_command: Option<String>,
    /// Shell command that stops all nodes of the group in $QUIRE_GROUP
    #[arg(long, env = "QUIRE_SLEEP_COMMAND", value_name = "COMMAND")]
    pub(crate) sleep_command: Option<String>,
    /// Groups that these commands are for; by default the group named default
    #[arg(long, env = "QUIRE_GROUPS", value_name = "NAME", value_delimiter = ',', value_parser = group_name)]
    pub(crate) groups: Vec<String>,
    /// Instead of commands: the Kubernetes Deployment of each group, in the proxy's namespace
    #[arg(long, env = "QUIRE_DEPLOYMENTS", value_name = "GROUP=NAME", value_delimiter = ',', value_parser = deployment)]
    pub(crate) deployments: Vec<(String, String)>,
    /// Most replicas to which a group's Deployment is raised for waiting sessions; by default 1
    #[arg(long, env = "QUIRE_MAX_REPLICAS", value_name = "GROUP=N", value_delimiter = ',', value_parser = max_replicas)]
    pub(crate) max_replicas: Vec<(String, usize)>,
}

/// The flags that compute nodes and proxies share.
#[derive(Debug, Args)]
pub(crate) struct Member {
    /// Addresses of the storage nodes
    #[arg(long, env = "QUIRE_STORAGE", value_name = "ADDR", value_delimiter = ',', required = true)]
    pub(crate) storage: Vec<String>,
    /// Address to listen on
    #[arg(long, env = "QUIRE_LISTEN", value_name = "ADDR", default_value = "127.0.0.1:5433")]
    pub(crate) listen: SocketAddr,
    /// HTTP port: /console, /metrics, /healthz, /readyz
    #[arg(long, env = "QUIRE_HTTP", value_name = "ADDR")]
    pub(crate) http: Option<SocketAddr>,
    #[command(flatten)]
    pub(crate) peer: PeerPort,
    #[command(flatten)]
    pub(crate) node: NodeFiles,
    #[command(flatten)]
    pub(crate) access: AccessFiles,
    #[command(flatten)]
    pub(crate) serving: Serving,
}

/// The flags of the peer port, on which compute nodes and proxies reach each other.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct PeerPort {
    /// Name of this node in views; by default its host and port
    #[arg(long, env = "QUIRE_NODE_NAME", value_name = "NAME", value_parser = short_text)]
    pub(crate) node_name: Option<String>,
    /// Address to listen on for compute nodes and proxies; by default a free port
    #[arg(long, env = "QUIRE_PEER_LISTEN", value_name = "ADDR")]
    pub(crate) peer_listen: Option<SocketAddr>,
    /// Address at which they reach it; by default the one that storage sees
    #[arg(long, env = "QUIRE_PEER_ADVERTISE", value_name = "ADDR", value_parser = host_and_port)]
    pub(crate) peer_advertise: Option<String>,
}

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Serving {
    /// After SIGTERM, the time that transactions have to end
    #[arg(long, env = "QUIRE_DRAIN_TIMEOUT", value_name = "TIME", default_value = "45s", value_parser = duration)]
    pub(crate) drain_timeout: Duration,
    /// Serve the console on the HTTP port
    #[arg(long, env = "QUIRE_CONSOLE", default_value = "on")]
    pub(crate) console: Switch,
    /// Serve the Iceberg REST catalog on the HTTP port; by default as --console
    #[arg(long, env = "QUIRE_ICEBERG_CATALOG")]
    pub(crate) iceberg_catalog: Option<Switch>,
    /// Port for SQL over HTTP and WebSocket, as Neon's serverless driver speaks it; off by default. Beyond loopback it needs --tls-cert
    #[arg(long, env = "QUIRE_SQL_HTTP", value_name = "ADDR")]
    pub(crate) sql_http: Option<SocketAddr>,
    /// The PostgreSQL, 15 or 18, whose version number and catalogs sessions show unless they set quire.postgres_version
    #[arg(long, env = "QUIRE_POSTGRES_VERSION", value_name = "N", default_value = "15", value_parser = postgres_version)]
    pub(crate) postgres_version: PostgresVersion,
}

fn postgres_version(text: &str) -> Result<PostgresVersion, String> {
    PostgresVersion::named(text)
        .ok_or_else(|| format!("the versions are {}", PostgresVersion::ALL.map(PostgresVersion::name).join(" and ")))
}

/// The certificate files with which nodes authenticate each other: all three or none. `quire admin certs` creates them.
#[derive(Clone, Debug, Args)]
pub(crate) struct NodeFiles {
    /// Certificate authority of the nodes, in PEM
    #[arg(long, env = "QUIRE_NODE_CA", value_name = "FILE")]
    pub(crate) node_ca: Option<PathBuf>,
    /// This node's certificate for others, in PEM
    #[arg(long, env = "QUIRE_NODE_CERT", value_name = "FILE")]
    pub(crate) node_cert: Option<PathBuf>,
    /// Its key in PEM, without a passphrase
    #[arg(long, env = "QUIRE_NODE_KEY", value_name = "FILE")]
    pub(crate) node_key: Option<PathBuf>,
}

impl NodeFiles {
    /// Loads the node's certificate, key and authority. Returns `None` if none of the three flags is set, and fails if only some are.
    pub(crate) fn open(&self) -> anyhow::Result<Option<Arc<Trust>>> {
        // Checked here and not by clap, which does not count the values of a configuration file as given.
        match (self.node_ca.clone(), self.node_cert.clone(), self.node_key.clone()) {
            (Some(authority), Some(certificate), Some(key)) => Ok(Some(Trust::open(TrustFiles { authority, certificate, key })?)),
            (None, None, None) => Ok(None),
            _ => anyhow::bail!("--node-ca, --node-cert and --node-key need each other"),
        }
    }
}

/// The TLS and authentication flags of the Postgres port. Their files are read again every 30 s.
#[derive(Clone, Debug, Args)]
pub(crate) struct AccessFiles {
    /// Certificate of the Postgres port, and the intermediate ones, in PEM
    #[arg(long, env = "QUIRE_TLS_CERT", value_name = "FILE")]
    pub(crate) tls_cert: Option<PathBuf>,
    /// Its key in PEM, without a passphrase
    #[arg(long, env = "QUIRE_TLS_KEY", value_name = "FILE")]
    pub(crate) tls_key: Option<PathBuf>,
    /// Certificate authorities of clients, in PEM, for the method cert of --hba-file
    #[arg(long, env = "QUIRE_TLS_CLIENT_CA", value_name = "FILE")]
    pub(crate) tls_client_ca: Option<PathBuf>,
    /// Bind logins to the certificate; off behind a proxy with its own
    #[arg(long, env = "QUIRE_CHANNEL_BINDING", default_value = "on")]
    pub(crate) channel_binding: Switch,
    /// Password of quire, or its SCRAM-SHA-256 verifier; by default none is asked
    #[arg(long, env = "QUIRE_ADMIN_PASSWORD_FILE", value_name = "FILE")]
    pub(crate) admin_password_file: Option<PathBuf>,
    /// Who may connect from where, as in pg_hba.conf
    #[arg(long, env = "QUIRE_HBA_FILE", value_name = "FILE")]
    pub(crate) hba_file: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Switch {
    On,
    Off,
}

/// The resource limits of a compute node: memory, spill files, connections, large queries and the history of usage.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct ComputeMemory {
    /// Decoded pages in memory; by default what queries leave of the limit
    #[arg(long, env = "QUIRE_CACHE_MEMORY", value_name = "SIZE")]
    pub(crate) cache_memory: Option<ByteSize>,
    /// Memory for decoded pages and all queries, which spill beyond it; by default two thirds of the container's limit, or else 8GiB
    #[arg(long, env = "QUIRE_MEMORY_LIMIT", value_name = "SIZE")]
    pub(crate) memory_limit: Option<ByteSize>,
    /// Spill files of all queries in the temporary directory; a query that needs more gets 53400
    #[arg(long, env = "QUIRE_SPILL_LIMIT", value_name = "SIZE", default_value = "100GiB")]
    pub(crate) spill_limit: ByteSize,
    /// Memory allocated at start, at most a quarter of the limit
    #[arg(long, env = "QUIRE_TOUCH_MEMORY", value_name = "SIZE", default_value = "256MiB", value_parser = touched)]
    pub(crate) touch_memory: ByteSize,
    /// Connections at once; more get 53300
    #[arg(long, env = "QUIRE_MAX_CONNECTIONS", value_name = "N", default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) max_connections: u32,
    /// Large queries at once; more wait. By default the number of processors, and at least 2
    #[arg(long, env = "QUIRE_MAX_LARGE_QUERIES", value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) max_large_queries: Option<u32>,
    /// How long quire_usage keeps the use of each database; 0s counts nothing
    #[arg(long, env = "QUIRE_USAGE_HISTORY", value_name = "TIME", default_value = "35d", value_parser = duration)]
    pub(crate) usage_history: Duration,
}

/// The memory limit of a compute node that has neither `--memory-limit` nor a container's limit.
pub(crate) const MEMORY_LIMIT_DEFAULT: ByteSize = ByteSize::gib(8);

impl ComputeMemory {
    /// Returns the memory limit: the flag's value, or two thirds of the container's limit, or the default. A process uses up to a third
    /// more than its limit.
    pub(crate) fn limit(&self) -> ByteSize {
        self.memory_limit
            .or_else(|| crate::container::memory_limit().map(|bytes| ByteSize::b(bytes / 3 * 2)))
            .unwrap_or(MEMORY_LIMIT_DEFAULT)
    }

    pub(crate) fn touched(&self) -> ByteSize {
        self.touch_memory.min(ByteSize::b(self.limit().as_u64() / 4))
    }
}

/// The flags that identify a database's archive in an object store.
#[derive(Debug, Args)]
pub(crate) struct Archive {
    /// URL of the object store that the storage nodes used
    #[arg(long, env = "QUIRE_OBJECT_STORE", value_name = "URL")]
    pub(crate) from: String,
    /// Name of the log, if several databases use the store
    #[arg(long, env = "QUIRE_LOG_NAME", value_name = "NAME", value_parser = log_name)]
    pub(crate) log_name: Option<String>,
    /// URL of the log store, if the database had one; by default the log is looked for in the object store
    #[arg(long, env = "QUIRE_LOG_STORE", value_name = "URL")]
    pub(crate) log_store: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    pub(crate) archive: Archive,
    /// Data directory to make, for one storage node; the others start with empty ones
    #[arg(long, env = "QUIRE_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Only try it, in a temporary directory unless an empty one is given: nothing stays, and nothing is written to the object store
    #[arg(long, env = "QUIRE_DRY_RUN")]
    pub(crate) dry_run: bool,
    /// Up to this LSN; by default everything
    #[arg(long, env = "QUIRE_TO_LSN", value_name = "N", conflicts_with = "to_time")]
    pub(crate) to_lsn: Option<u64>,
    /// Up to this time: 2026-12-01T14:05:00Z
    #[arg(long, env = "QUIRE_TO_TIME", value_name = "TIME", value_parser = time)]
    pub(crate) to_time: Option<std::time::SystemTime>,
    /// The old database is gone for good: the new one may remove what only the old one needed. Refused while the old one runs
    #[arg(long, env = "QUIRE_OLD_IS_GONE")]
    pub(crate) old_is_gone: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Verify {
    #[command(flatten)]
    pub(crate) archive: Archive,
    /// Read every page of every table, too
    #[arg(long, env = "QUIRE_READ_PAGES")]
    pub(crate) read_pages: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Forget {
    /// URL of the object store
    #[arg(long, env = "QUIRE_OBJECT_STORE", value_name = "URL")]
    pub(crate) from: String,
    /// Name of the log of the database that is gone
    #[arg(long, env = "QUIRE_LOG_NAME", value_name = "NAME", value_parser = log_name)]
    pub(crate) log_name: String,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Bench {
    /// Single-row commits a second, beside the disk's fsync rate
    Commits(quire_bench::CommitsArgs),
}

#[derive(Debug, Subcommand)]
pub(crate) enum Admin {
    /// Show the nodes, their roles, positions and sizes
    Status(Status),
    /// Show who belongs to the storage group, or change it
    Members(Members),
    /// Make the database read-only and complete its archive, so that its standby can be promoted without loss
    Demote(StorageNodes),
    /// Make a standby take commits
    Promote(Promote),
    /// See whether the object store has all that a restore needs
    Verify(Verify),
    /// Say that a database is gone for good, so that others in its object store remove what only it needed
    Forget(Forget),
    /// Make certificates by which nodes know each other
    Certs(Certs),
}

#[derive(Debug, Args)]
pub(crate) struct Promote {
    #[command(flatten)]
    pub(crate) storage: StorageNodes,
    /// Promote although the primary runs, or some of its commits cannot be read, or this database was demoted
    #[arg(long, env = "QUIRE_FORCE")]
    pub(crate) force: bool,
    /// The primary's last commit to apply; by default all that its archive has, whatever --apply-delay says
    #[arg(long, env = "QUIRE_TO_LSN", value_name = "N")]
    pub(crate) to_lsn: Option<u64>,
}

#[derive(Debug, Args)]
pub(crate) struct Certs {
    /// Directory for them; an authority that is there signs more
    #[arg(long, env = "QUIRE_CERTS_DIR", value_name = "DIR", default_value = "quire-certs")]
    pub(crate) dir: PathBuf,
    /// Name of the cluster: nodes of others are not let in. By default that of the directory, or main
    #[arg(long, env = "QUIRE_CLUSTER", value_name = "NAME", value_parser = cluster_name)]
    pub(crate) cluster: Option<String>,
    /// Numbers of the storage nodes. By default those of the directory, or 1,2,3
    #[arg(long, env = "QUIRE_CERTS_NODES", value_name = "N", value_delimiter = ',', value_parser = node_id)]
    pub(crate) nodes: Vec<NodeId>,
    /// Days until they expire
    #[arg(long, env = "QUIRE_CERTS_DAYS", value_name = "N", default_value_t = 365, value_parser = clap::value_parser!(u16).range(1..=3650))]
    pub(crate) days: u16,
}

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Members {
    #[command(subcommand)]
    pub(crate) change: Option<ChangeMembers>,
    #[command(flatten)]
    pub(crate) shown: Status,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ChangeMembers {
    /// Add storage nodes that run: they get the log, and then they vote
    Add {
        /// Numbers that the group never had, and addresses
        #[arg(value_name = "N=ADDR", required = true, value_parser = peer)]
        nodes: Vec<(NodeId, String)>,
        /// They serve pages and do not vote
        #[arg(long, env = "QUIRE_READER")]
        reader: bool,
        #[command(flatten)]
        storage: StorageNodes,
    },
    /// Remove storage nodes: those that run stop
    Remove {
        /// Their numbers
        #[arg(value_name = "N", required = true, value_parser = node_id)]
        nodes: Vec<NodeId>,
        #[command(flatten)]
        storage: StorageNodes,
    },
    /// Put a new storage node into the place of another, which may be lost
    Replace {
        /// Number of the old node
        #[arg(value_name = "OLD", value_parser = node_id)]
        old: NodeId,
        /// Number, which the group never had, and address of the new one, which runs
        #[arg(value_name = "N=ADDR", value_parser = peer)]
        new: (NodeId, String),
        #[command(flatten)]
        storage: StorageNodes,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Status {
    #[command(flatten)]
    pub(crate) storage: StorageNodes,
    /// Output
    #[arg(long, env = "QUIRE_FORMAT", default_value = "table")]
    pub(crate) format: Format,
}

/// The flags that tell an admin command how to reach the storage nodes.
#[derive(Debug, Args)]
pub(crate) struct StorageNodes {
    /// Addresses of the storage nodes
    #[arg(
        long,
        env = "QUIRE_STORAGE",
        value_name = "ADDR",
        value_delimiter = ',',
        default_value = "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103"
    )]
    pub(crate) storage: Vec<String>,
    #[command(flatten)]
    pub(crate) node: NodeFiles,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// For people
    Table,
    /// For programs
    Json,
}

fn node_id(text: &str) -> Result<NodeId, String> {
    match text.parse() {
        Ok(0) | Err(_) => Err("a node's number is 1 or more".into()),
        Ok(n) => Ok(NodeId(n)),
    }
}

fn cluster_name(text: &str) -> Result<String, String> {
    match !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.')) {
        true => Ok(text.to_string()),
        false => Err("letters, digits, -, _ and . only".into()),
    }
}

/// Validates the name of a compute group. The name goes into the environment of commands and into names of Kubernetes objects.
fn group_name(text: &str) -> Result<String, String> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'-' | b'_');
    match (1..=63).contains(&text.len()) && text.bytes().all(is_allowed) {
        true => Ok(text.to_string()),
        false => Err("up to 63 small letters, digits, - and _".into()),
    }
}

fn deployment(text: &str) -> Result<(String, String), String> {
    let (group, name) = text.split_once('=').ok_or("expected GROUP=NAME")?;
    Ok((group_name(group)?, cluster_name(name)?))
}

fn max_replicas(text: &str) -> Result<(String, usize), String> {
    let (group, number) = text.split_once('=').ok_or("expected GROUP=N")?;
    let number = number.parse::<usize>().ok().filter(|number| *number > 0).ok_or("expected a number of at least 1")?;
    Ok((group_name(group)?, number))
}

pub(crate) fn short_text(text: &str) -> Result<String, String> {
    if (1..=300).contains(&text.len()) { Ok(text.to_string()) } else { Err("1 to 300 bytes".into()) }
}

fn host_and_port(text: &str) -> Result<String, String> {
    text.rsplit_once(':').filter(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok()).ok_or("expected host:port")?;
    short_text(text)
}

pub(crate) fn touched(text: &str) -> Result<ByteSize, String> {
    match text.parse() {
        Ok(size) if size <= ByteSize::gib(4) => Ok(size),
        Ok(_) => Err("at most 4GiB".into()),
        Err(error) => Err(error),
    }
}

fn peer(text: &str) -> Result<(NodeId, String), String> {
    let (id, address) = text.split_once('=').ok_or("expected N=host:port")?;
    let (host, port) = address.rsplit_once(':').ok_or("expected N=host:port")?;
    if host.is_empty() || port.parse::<u16>().is_err() {
        return Err("expected N=host:port".into());
    }
    Ok((node_id(id)?, address.to_string()))
}

fn time(text: &str) -> Result<std::time::SystemTime, humantime::TimestampError> {
    humantime::parse_rfc3339_weak(text)
}

/// Validates the name of a log, which becomes a part of object keys.
fn log_name(text: &str) -> Result<String, String> {
    match !text.is_empty() && text.bytes().all(|b| b.is_ascii_hexdigit()) {
        true => Ok(text.to_string()),
        false => Err("it is made of hexadecimal digits".into()),
    }
}

/// The longest interval between two puts of commits. Each put renews the lease on the log, which even an idle owner does once a second.
const COMMIT_INTERVAL_MAX: Duration = Duration::from_secs(1);

fn commit_interval(text: &str) -> Result<Duration, String> {
    let interval = duration(text).map_err(|error| error.to_string())?;
    if interval <= COMMIT_INTERVAL_MAX { Ok(interval) } else { Err("at most 1s".into()) }
}

fn duration(text: &str) -> Result<Duration, humantime::DurationError> {
    humantime::parse_duration(text)
}
