//! The flags of `quire serve`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use bytesize::ByteSize;
use clap::Args;
use quire_types::NodeId;

use super::lake::LakeFile;
use super::{AccessFiles, ComputeMemory, LogStore, NodeFiles, PeerPort, Seal, Serving, Standby, StatementEvents, StorageLimits};
use super::{duration, group_name, node_id};

#[derive(Debug, Args)]
pub(crate) struct Serve {
    /// Object store: file:///DIR, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX
    #[arg(long, env = "QUIRE_OBJECT_STORE", value_name = "URL")]
    pub(crate) object_store: String,
    #[command(flatten)]
    pub(crate) lake_file: LakeFile,
    #[command(flatten)]
    pub(crate) log: LogStore,
    #[command(flatten)]
    pub(crate) standby: Standby,
    /// Directory of the page caches and the log; with --log-store it is only a cache
    #[arg(long, env = "QUIRE_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
    /// Address to listen on
    #[arg(long, env = "QUIRE_LISTEN", value_name = "ADDR", default_value = "127.0.0.1:5433")]
    pub(crate) listen: SocketAddr,
    /// HTTP port: /console, /metrics, /healthz, /readyz
    #[arg(long, env = "QUIRE_HTTP", value_name = "ADDR")]
    pub(crate) http: Option<SocketAddr>,
    #[command(flatten)]
    pub(crate) access: AccessFiles,
    #[command(flatten)]
    pub(crate) serving: Serving,
    /// Group of compute nodes that this one belongs to
    #[arg(long, env = "QUIRE_GROUP", value_name = "NAME", default_value = quire_sql::DEFAULT_GROUP, value_parser = group_name)]
    pub(crate) group: String,
    /// Directory of the compute node's page cache; by default `compute` in the data directory
    #[arg(long, env = "QUIRE_CACHE_DIR", value_name = "DIR")]
    pub(crate) cache_dir: Option<PathBuf>,
    /// Page cache on disk, for each of the two nodes
    #[arg(long, env = "QUIRE_CACHE_DISK", value_name = "SIZE", default_value = "20GiB")]
    pub(crate) cache_disk: ByteSize,
    /// The longest time for which a starting node loads its group's hot pages; 0 turns the warm-up off
    #[arg(long, env = "QUIRE_WARM_UP_TIME", value_name = "TIME", default_value = "30s", value_parser = duration)]
    pub(crate) warm_up_time: Duration,
    #[command(flatten)]
    pub(crate) memory: ComputeMemory,
    #[command(flatten)]
    pub(crate) events: StatementEvents,
    /// The storage node's number
    #[arg(long, env = "QUIRE_NODE_ID", value_name = "N", default_value = "1", value_parser = node_id)]
    pub(crate) node_id: NodeId,
    /// Address of the storage node; `quire admin` and other compute nodes need a fixed port
    #[arg(long, env = "QUIRE_STORAGE_LISTEN", value_name = "ADDR", default_value = "127.0.0.1:0")]
    pub(crate) storage_listen: SocketAddr,
    #[command(flatten)]
    pub(crate) peer: PeerPort,
    #[command(flatten)]
    pub(crate) node: NodeFiles,
    /// The storage node's certificate, in PEM; --node-cert is the compute node's
    #[arg(long, env = "QUIRE_STORAGE_CERT", value_name = "FILE")]
    pub(crate) storage_cert: Option<PathBuf>,
    /// Its key in PEM, without a passphrase
    #[arg(long, env = "QUIRE_STORAGE_KEY", value_name = "FILE")]
    pub(crate) storage_key: Option<PathBuf>,
    /// Let the storage node serve any client that reaches its port, also from other machines, without certificates
    #[arg(long, env = "QUIRE_INSECURE", conflicts_with = "node_cert")]
    pub(crate) insecure: bool,
    #[command(flatten)]
    pub(crate) seal: Seal,
    #[command(flatten)]
    pub(crate) upkeep: StorageLimits,
}
