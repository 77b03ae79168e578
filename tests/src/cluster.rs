//! Storage and compute as processes of their own, over one object store.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context, Result};
use tempfile::TempDir;
use tokio_postgres::Client;

use crate::dev::{connect, file_url, temporary_dir};
use crate::ports::{self, Ports};
use crate::{Link, Process};

/// A test cluster whose storage nodes, page servers, compute nodes and proxies run as separate processes.
pub struct Cluster {
    storage: Vec<StorageProcess>,
    /// Storage nodes that are configured but not started yet.
    spare: VecDeque<StorageProcess>,
    page_servers: Vec<Process>,
    compute: Vec<Process>,
    compute_listen: SocketAddr,
    proxies: Vec<Process>,
    proxy_listen: SocketAddr,
    /// The highest node id that any storage node of the cluster has had.
    last_number: u64,
    // Dropped last: the processes have open files in one and open ports in the others.
    dir: TempDir,
    _ports: Vec<Ports>,
}

struct StorageProcess {
    process: Process,
    number: u64,
    listen: SocketAddr,
    /// The TCP proxy through which the other storage nodes reach this node, if the test uses such proxies.
    link: Option<Link>,
}

impl StorageProcess {
    /// Formats the storage node as `N=host:port`, for `--peers` and `quire admin members`.
    fn member(&self) -> String {
        format!("{}={}", self.number, self.link.as_ref().map_or(self.listen, Link::address))
    }
}

/// The configuration of a test cluster. The defaults are small.
pub struct ClusterBuilder {
    storage_nodes: u16,
    spare_nodes: u16,
    page_servers: u16,
    compute_nodes: u16,
    proxies: u16,
    object_store: Option<String>,
    storage_flags: Vec<String>,
    page_flags: Vec<String>,
    compute_flags: Vec<String>,
    proxy_flags: Vec<String>,
    environment: Vec<(String, String)>,
    compute_environment: Vec<(String, String)>,
    allowed: Vec<String>,
    program: Option<PathBuf>,
    link_bytes_per_second: Option<u64>,
}

impl ClusterBuilder {
    /// Routes the traffic between storage nodes through TCP proxies ([`Link`]) with this bandwidth.
    pub fn linked(mut self, bytes_per_second: u64) -> Self {
        self.link_bytes_per_second = Some(bytes_per_second);
        self
    }

    /// Sets the number of storage nodes: 1 or 3.
    pub fn storage_nodes(mut self, count: u16) -> Self {
        self.storage_nodes = count;
        self
    }

    /// Sets the number of additional storage nodes that [`Cluster::start_spare`] can start later.
    pub fn spare_nodes(mut self, count: u16) -> Self {
        self.spare_nodes = count;
        self
    }

    /// Sets the number of page servers.
    pub fn page_servers(mut self, count: u16) -> Self {
        self.page_servers = count;
        self
    }

    /// Adds a command-line flag for every page server.
    pub fn page_flag(mut self, name: &str, value: &str) -> Self {
        self.page_flags.extend([name.to_string(), value.to_string()]);
        self
    }

    /// Sets the number of compute nodes.
    pub fn compute_nodes(mut self, count: u16) -> Self {
        self.compute_nodes = count;
        self
    }

    /// Sets the number of proxies in front of the compute nodes.
    pub fn proxies(mut self, count: u16) -> Self {
        self.proxies = count;
        self
    }

    /// Sets the object store's URL. The default is a folder in the cluster's temporary directory.
    pub fn object_store(mut self, url: &str) -> Self {
        self.object_store = Some(url.to_string());
        self
    }

    /// Adds a command-line flag for every storage node. `{node}` in the value is replaced by the node's number.
    pub fn storage_flag(mut self, name: &str, value: &str) -> Self {
        self.storage_flags.extend([name.to_string(), value.to_string()]);
        self
    }

    /// Adds a command-line flag for every proxy.
    pub fn proxy_flag(mut self, name: &str, value: &str) -> Self {
        self.proxy_flags.extend([name.to_string(), value.to_string()]);
        self
    }

    /// Adds a command-line flag for every compute node. `{node}` in the value is replaced by the node's number.
    pub fn compute_flag(mut self, name: &str, value: &str) -> Self {
        self.compute_flags.extend([name.to_string(), value.to_string()]);
        self
    }

    /// Sets an environment variable for every process of the cluster.
    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_string(), value.to_string()));
        self
    }

    /// Sets an environment variable of the compute nodes only.
    pub fn compute_env(mut self, name: &str, value: &str) -> Self {
        self.compute_environment.push((name.to_string(), value.to_string()));
        self
    }

    /// Sets the binary that all processes run until [`Process::set_program`] is called. `None` is the binary under test.
    pub fn program(mut self, program: Option<PathBuf>) -> Self {
        self.program = program;
        self
    }

    /// Allows warnings and errors that contain this text in the cluster's logs, which would otherwise fail the test.
    pub fn allow_log(mut self, text: &str) -> Self {
        self.allowed.push(text.to_string());
        self
    }

    /// Starts every process and waits until all are ready.
    pub async fn start(self) -> Result<Cluster> {
        let dir = temporary_dir()?;
        let (mut ports, mut link_ports) = (Ports::claim()?, Ports::claim()?);
        let storage_processes = self.storage_nodes + self.spare_nodes;
        let (storage_listen, storage_http) = (ports.take(storage_processes)?, ports.take(storage_processes)?);
        let (compute_listen, compute_http) = (ports.take(self.compute_nodes)?, ports.take(self.compute_nodes)?);
        let object_store = self.object_store.clone().unwrap_or_else(|| file_url(&dir.path().join("objects")));
        let listens = |i| ports::nth(storage_listen, i);
        let addresses: Vec<String> = (0..self.storage_nodes).map(|i| listens(i).to_string()).collect();
        let mut links = vec![];
        if let Some(bytes_per_second) = self.link_bytes_per_second {
            let first = link_ports.take(storage_processes)?;
            for i in 0..storage_processes {
                links.push(Link::open(ports::nth(first, i), listens(i), bytes_per_second)?);
            }
        }
        let member = |i: u16| format!("{}={}", i + 1, links.get(usize::from(i)).map_or(listens(i), Link::address));
        let peers: Vec<String> = (0..self.storage_nodes).map(member).collect();

        let storage = (0..storage_processes).map(|i| {
            let mut peers = peers.clone();
            if i >= self.storage_nodes {
                peers.push(member(i));
            }
            let name = format!("storage-{}", i + 1);
            let http = ports::nth(storage_http, i);
            let ours = [
                ("--node-id", (i + 1).to_string()),
                ("--listen", listens(i).to_string()),
                ("--peers", peers.join(",")),
                ("--data-dir", dir.path().join(&name).display().to_string()),
                ("--object-store", object_store.clone()),
                ("--http", http.to_string()),
                ("--cache-disk", "1GiB".into()),
                ("--touch-memory", "0".into()),
            ];
            Process::new(&name, arguments("storage", ours, &numbered(&self.storage_flags, i)), &self.environment, http, dir.path())
        });
        let processes: Vec<Process> = storage.collect();
        let mut links = links.into_iter();
        let storage = processes.into_iter().zip(0..).map(|(process, i)| StorageProcess {
            process,
            number: u64::from(i) + 1,
            listen: listens(i),
            link: links.next(),
        });
        let mut storage: Vec<StorageProcess> = storage.collect();
        let spare = storage.split_off(self.storage_nodes.into()).into();
        let compute_environment = [self.environment.as_slice(), &self.compute_environment].concat();
        let compute = (0..self.compute_nodes).map(|i| {
            let name = format!("compute-{}", i + 1);
            let http = ports::nth(compute_http, i);
            let ours = [
                ("--storage", addresses.join(",")),
                ("--listen", ports::nth(compute_listen, i).to_string()),
                ("--http", http.to_string()),
                ("--cache-dir", dir.path().join(&name).display().to_string()),
                ("--cache-memory", "256MiB".into()),
                ("--cache-disk", "1GiB".into()),
                ("--touch-memory", "0".into()),
                ("--memory-limit", "1GiB".into()),
            ];
            Process::new(&name, arguments("compute", ours, &numbered(&self.compute_flags, i)), &compute_environment, http, dir.path())
        });
        let compute: Vec<Process> = compute.collect();
        let (proxy_listen, proxy_http) = (link_ports.take(self.proxies)?, link_ports.take(self.proxies)?);
        let proxies = (0..self.proxies).map(|i| {
            let (name, listen, http) = (format!("proxy-{}", i + 1), ports::nth(proxy_listen, i), ports::nth(proxy_http, i));
            let ours = [("--storage", addresses.join(",")), ("--listen", listen.to_string()), ("--http", http.to_string())];
            Process::new(&name, arguments("proxy", ours, &numbered(&self.proxy_flags, i)), &self.environment, http, dir.path())
        });
        let proxies: Vec<Process> = proxies.collect();
        let (mut page_servers, mut _ports) = (vec![], vec![ports, link_ports]);
        for i in 1..=self.page_servers {
            let (name, mut ports) = (format!("pages-{i}"), Ports::claim()?);
            let (listen, http) = (ports.take(1)?, ports.take(1)?);
            let ours = [
                ("--storage", addresses.join(",")),
                ("--object-store", object_store.clone()),
                ("--node-name", name.clone()),
                ("--listen", listen.to_string()),
                ("--http", http.to_string()),
                ("--cache-dir", dir.path().join(&name).display().to_string()),
                ("--cache-disk", "1GiB".into()),
            ];
            page_servers.push(Process::new(&name, arguments("pages", ours, &self.page_flags), &self.environment, http, dir.path()));
            _ports.push(ports);
        }

        let last_number = storage_processes.into();
        let mut cluster =
            Cluster { storage, spare, page_servers, compute, compute_listen, proxies, proxy_listen, last_number, dir, _ports };
        self.allowed.iter().for_each(|text| cluster.allow_log(text));
        cluster.processes().for_each(|process| process.set_program(self.program.clone()));
        cluster.restart_all().await?;
        Ok(cluster)
    }
}

fn numbered(flags: &[String], node: u16) -> Vec<String> {
    flags.iter().map(|flag| flag.replace("{node}", &(node + 1).to_string())).collect()
}

pub(crate) fn arguments(command: &str, ours: impl IntoIterator<Item = (&'static str, String)>, given: &[String]) -> Vec<OsString> {
    let mut arguments = vec![command.to_string()];
    // A flag that the test gives replaces ours.
    for (name, value) in ours.into_iter().filter(|(n, _)| !given.iter().any(|f| f == n)) {
        arguments.extend([name.to_string(), value]);
    }
    arguments.extend(given.iter().cloned());
    arguments.into_iter().map(Into::into).collect()
}

impl Cluster {
    /// Returns a cluster configuration with the defaults: three storage nodes and two compute nodes.
    pub fn builder() -> ClusterBuilder {
        ClusterBuilder {
            storage_nodes: 3,
            spare_nodes: 0,
            page_servers: 0,
            compute_nodes: 2,
            proxies: 0,
            object_store: None,
            storage_flags: vec![],
            page_flags: vec![],
            compute_flags: vec![],
            proxy_flags: vec![],
            environment: vec![],
            compute_environment: vec![],
            allowed: vec![],
            program: None,
            link_bytes_per_second: None,
        }
    }

    /// Returns the TCP proxy through which the other storage nodes reach the node at this index; see [`ClusterBuilder::linked`].
    pub fn link(&self, node: usize) -> Result<&Link> {
        self.storage[node].link.as_ref().context("the storage nodes have no links")
    }

    /// Partitions the storage node at this index from the other storage nodes, until [`Cluster::mend`]. Clients still reach all nodes.
    pub fn isolate(&self, node: usize) -> Result<()> {
        let process = self.storage[node].process.id()?;
        for other in (0..self.storage.len()).filter(|other| *other != node) {
            self.link(other)?.cut_off(process)?;
            self.link(node)?.cut_off(self.storage[other].process.id()?)?;
        }
        Ok(())
    }

    /// Heals all network partitions between storage nodes.
    pub fn mend(&self) {
        self.storage.iter().filter_map(|node| node.link.as_ref()).for_each(Link::mend);
    }

    /// Forgets the storage node at this index after it was removed from the Raft group, and prepares a replacement with a new node id for
    /// [`Cluster::start_spare`]. The remaining nodes get the new list of members at their next start.
    pub fn retire(&mut self, node: usize) -> Result<()> {
        let mut new = self.storage.remove(node);
        self.last_number += 1;
        new.number = self.last_number;
        new.process.set_flag("--node-id", &new.number.to_string())?;
        new.process.set_flag("--data-dir", &self.dir.path().join(format!("storage-{}", new.number)).display().to_string())?;
        let members: Vec<String> = self.storage.iter().map(StorageProcess::member).collect();
        let addresses = self.storage_addresses().join(",");
        new.process.set_flag("--peers", &[&members[..], &[new.member()]].concat().join(","))?;
        self.spare.push_back(new);
        self.storage.iter_mut().try_for_each(|node| node.process.set_flag("--peers", &members.join(",")))?;
        self.compute.iter_mut().try_for_each(|node| node.set_flag("--storage", &addresses))
    }

    /// Starts a spare storage node on an empty directory, without adding it to the Raft group. Returns `N=host:port`, where N is its node
    /// id.
    pub async fn start_spare(&mut self) -> Result<String> {
        let mut node = self.spare.pop_front().context("there is no spare node left")?;
        node.process.start()?;
        node.process.answers().await?;
        let member = node.member();
        self.storage.push(node);
        Ok(member)
    }

    /// Formats the storage node at this index as `N=host:port`, for `quire admin members`.
    pub fn member(&self, node: usize) -> String {
        self.storage[node].member()
    }

    /// Returns the process of the storage node at this zero-based index.
    pub fn storage(&mut self, node: usize) -> &mut Process {
        &mut self.storage[node].process
    }

    /// Returns the process of the page server at this zero-based index.
    pub fn page_server(&mut self, server: usize) -> &mut Process {
        &mut self.page_servers[server]
    }

    /// Returns the process of the compute node at this zero-based index.
    pub fn compute(&mut self, node: usize) -> &mut Process {
        &mut self.compute[node]
    }

    /// Returns the process of the proxy at this zero-based index.
    pub fn proxy(&mut self, proxy: usize) -> &mut Process {
        &mut self.proxies[proxy]
    }

    /// Returns the `host:port` of the proxy at this zero-based index.
    pub fn proxy_address(&self, proxy: u16) -> String {
        ports::nth(self.proxy_listen, proxy).to_string()
    }

    /// Every compute node's `host:port`.
    pub fn addresses(&self) -> Vec<String> {
        (0..self.compute.len() as u16).map(|i| ports::nth(self.compute_listen, i).to_string()).collect()
    }

    /// Every storage node's `host:port`.
    pub fn storage_addresses(&self) -> Vec<String> {
        self.storage.iter().map(|node| node.listen.to_string()).collect()
    }

    /// Connects to the compute node at this zero-based index.
    pub async fn connect(&self, node: usize) -> Result<Client> {
        connect(self.addresses().get(node).context("there is no such compute node")?).await
    }

    /// Returns the cache directory of the compute node at this zero-based index.
    pub fn cache_dir(&self, node: usize) -> PathBuf {
        self.dir.path().join(format!("compute-{}", node + 1))
    }

    /// Returns the data directory of the storage node at this zero-based index.
    pub fn data_dir(&self, node: usize) -> PathBuf {
        self.dir.path().join(format!("storage-{}", self.storage[node].number))
    }

    /// Returns the directory that serves as the object store, unless the test has configured another store.
    pub fn object_dir(&self) -> PathBuf {
        self.dir.path().join("objects")
    }

    /// Allows warnings and errors that contain this text in the log of any process, which would otherwise fail the test.
    pub fn allow_log(&mut self, text: &str) {
        self.spare.iter_mut().for_each(|node| node.process.allow_log(text));
        self.processes().for_each(|p| p.allow_log(text));
    }

    /// Kills every running process of the cluster with SIGKILL.
    pub fn kill9_all(&mut self) -> Result<()> {
        self.processes().filter_map(|p| p.is_running().then(|| p.kill9())).collect()
    }

    /// Starts every process that does not run, on the same directories, and waits until all are ready.
    pub async fn restart_all(&mut self) -> Result<()> {
        for process in self.processes() {
            if !process.is_running() {
                process.start()?;
            }
        }
        for process in self.processes() {
            process.ready().await?;
        }
        Ok(())
    }

    /// Stops every running process with SIGTERM, storage nodes last. Fails unless each exits with 0 and has no unexpected warning or error
    /// in its log.
    pub async fn stop(&mut self) -> Result<()> {
        let stateless = self.proxies.iter_mut().chain(&mut self.compute).chain(&mut self.page_servers);
        for process in stateless.chain(self.storage.iter_mut().map(|node| &mut node.process)) {
            if process.is_running() {
                process.stop().await?;
            }
        }
        self.processes().try_for_each(|p| p.check_log())
    }

    fn processes(&mut self) -> impl Iterator<Item = &mut Process> {
        self.storage
            .iter_mut()
            .map(|node| &mut node.process)
            .chain(&mut self.page_servers)
            .chain(&mut self.compute)
            .chain(&mut self.proxies)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.processes().for_each(Process::finish);
    }
}
