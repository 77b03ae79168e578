//! Injects network faults between storage nodes, with a TCP proxy on loopback in front of each node.

use std::collections::HashSet;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Result;

/// The most bytes that the test's TCP proxy forwards at once: a millisecond at 60 MB/s, so that small messages pass between the parts of
/// large ones.
const PIECE_BYTES: usize = 64 << 10;
/// The interval at which a blocked connection of the test's TCP proxy checks whether it may forward again.
const LOOK: Duration = Duration::from_millis(5);

/// A TCP proxy in front of one server, which limits bandwidth and injects network faults. It closes when dropped.
pub struct Link {
    address: SocketAddr,
    state: Arc<State>,
}

struct State {
    to: SocketAddr,
    bytes_per_second: u64,
    /// For each direction, the time at which the bytes queued so far will have been sent at the simulated bandwidth.
    free_at: [Mutex<Instant>; 2],
    open: Mutex<Open>,
    is_closed: AtomicBool,
}

#[derive(Default)]
struct Open {
    connections: Vec<Arc<Connection>>,
    /// The ids of the processes whose connections the TCP proxy blocks.
    cut_off: Vec<u32>,
    /// Whether the TCP proxy blocks all connections.
    holds_all: bool,
}

struct Connection {
    /// The client's port, which identifies the process that opened the connection.
    port: u16,
    /// Whether the connection discards all further data while it stays open.
    is_silent: AtomicBool,
    /// Whether the connection's data is held back until the simulated partition ends.
    is_held: AtomicBool,
}

impl Link {
    /// Starts a TCP proxy that accepts connections at `address` and forwards them to `to` with limited bandwidth.
    pub(crate) fn open(address: SocketAddr, to: SocketAddr, bytes_per_second: u64) -> Result<Link> {
        let listener = TcpListener::bind(address)?;
        let now = Instant::now();
        let free_at = [Mutex::new(now), Mutex::new(now)];
        let state = Arc::new(State { to, bytes_per_second, free_at, open: Mutex::default(), is_closed: AtomicBool::new(false) });
        let accepting = state.clone();
        std::thread::spawn(move || {
            for connection in listener.incoming() {
                if accepting.is_closed.load(Ordering::Relaxed) {
                    return;
                }
                if let Ok(connection) = connection {
                    accepting.pass_on(connection);
                }
            }
        });
        Ok(Link { address, state })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Makes the existing connections discard all data while they stay open. New connections work normally.
    pub fn fall_silent(&self) {
        for connection in self.state.open().connections.drain(..) {
            connection.is_silent.store(true, Ordering::Relaxed);
        }
    }

    /// Blocks or unblocks all traffic through the TCP proxy, including that of new connections.
    pub fn hold(&self, is_held: bool) {
        let mut open = self.state.open();
        open.holds_all = is_held;
        open.connections.iter().for_each(|connection| connection.is_held.store(is_held, Ordering::Relaxed));
    }

    /// Holds back all traffic between the proxied node and this process, as in a network partition. The data is delivered after
    /// [`Link::mend`].
    pub(crate) fn cut_off(&self, process: u32) -> Result<()> {
        let mut open = self.state.open();
        open.cut_off.push(process);
        let ports = ports_of(process)?;
        let held = open.connections.iter().filter(|connection| ports.contains(&connection.port));
        held.for_each(|connection| connection.is_held.store(true, Ordering::Relaxed));
        Ok(())
    }

    /// Ends the simulated network partition, and delivers the data that was held back.
    pub(crate) fn mend(&self) {
        let mut open = self.state.open();
        open.cut_off.clear();
        open.connections.iter().for_each(|connection| connection.is_held.store(false, Ordering::Relaxed));
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.state.is_closed.store(true, Ordering::Relaxed);
        // Wakes the thread that accepts; when that fails it is not there any more.
        let _woken = TcpStream::connect(self.address);
    }
}

/// Returns the local ports of a process's TCP sockets, read from /proc.
fn ports_of(process: u32) -> std::io::Result<HashSet<u16>> {
    let files = std::fs::read_dir(format!("/proc/{process}/fd"))?.filter_map(|file| std::fs::read_link(file.ok()?.path()).ok());
    let sockets: HashSet<String> =
        files.filter_map(|file| Some(file.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.to_string())).collect();
    let table = std::fs::read_to_string(format!("/proc/{process}/net/tcp"))?;
    // Its own address is the second column, as 0100007F:A5C3, and the socket's number the tenth.
    let port = |line: &str| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        sockets.contains(*columns.get(9)?).then(|| u16::from_str_radix(columns[1].split_once(':')?.1, 16).ok()).flatten()
    };
    Ok(table.lines().filter_map(port).collect())
}

impl State {
    fn open(&self) -> MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn pass_on(self: &Arc<State>, client: TcpStream) {
        // Dropping the client's end says that the node is not there.
        let Ok(server) = TcpStream::connect(self.to) else { return };
        let Ok(port) = client.peer_addr().map(|address| address.port()) else { return };
        let mut open = self.open();
        let is_held = open.holds_all || open.cut_off.iter().any(|process| ports_of(*process).is_ok_and(|ports| ports.contains(&port)));
        let is_held = AtomicBool::new(is_held);
        let connection = Arc::new(Connection { port, is_silent: AtomicBool::new(false), is_held });
        // Those of which nobody else knows have ended.
        open.connections.retain(|connection| Arc::strong_count(connection) > 1);
        open.connections.push(connection.clone());
        drop(open);
        let ends = [(client.try_clone(), server.try_clone()), (Ok(server), Ok(client))];
        for (direction, (from, to)) in ends.into_iter().enumerate() {
            let (Ok(from), Ok(to)) = (from, to) else { return };
            let (state, connection) = (self.clone(), connection.clone());
            std::thread::spawn(move || state.pump(direction, from, to, &connection));
        }
    }

    fn pump(&self, direction: usize, mut from: TcpStream, mut to: TcpStream, connection: &Connection) {
        // What is late already is not delayed further.
        let _small_packets = (from.set_nodelay(true), to.set_nodelay(true));
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            let read = from.read(&mut piece);
            // Nor does the end of a connection get through.
            while connection.is_held.load(Ordering::Relaxed) && !self.is_closed.load(Ordering::Relaxed) {
                std::thread::sleep(LOOK);
            }
            let Ok(length @ 1..) = read else { break };
            std::thread::sleep(self.line_time(direction, length));
            if !connection.is_silent.load(Ordering::Relaxed) && to.write_all(&piece[..length]).is_err() {
                break;
            }
        }
        if !connection.is_silent.load(Ordering::Relaxed) {
            let _closed = (to.shutdown(Shutdown::Write), from.shutdown(Shutdown::Read));
        }
    }

    /// Reserves bandwidth for `length` bytes behind those already queued, and returns the time until they are sent.
    fn line_time(&self, direction: usize, length: usize) -> Duration {
        let now = Instant::now();
        let mut free_at = self.free_at[direction].lock().unwrap_or_else(PoisonError::into_inner);
        *free_at = now.max(*free_at) + Duration::from_secs_f64(length as f64 / self.bytes_per_second as f64);
        *free_at - now
    }
}
