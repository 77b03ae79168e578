//! Finds free TCP ports on the loopback interface, for `quire dev` and `quire demo`.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use anyhow::Context;

/// The address of a port on the loopback interface.
pub(crate) fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

/// Whether this process could listen on a loopback port now. Another process may take the port at any time afterwards.
pub(crate) fn is_free(port: u16) -> bool {
    TcpListener::bind(loopback(port)).is_ok()
}

/// Checks that a server can listen on `address`. The error names the `flag` that sets the address.
pub(crate) fn check_free(address: SocketAddr, flag: &str) -> anyhow::Result<()> {
    TcpListener::bind(address).map(drop).with_context(|| format!("cannot listen on {address} ({flag})"))
}

/// Returns the first candidate port that begins `count` consecutive ports for which `is_free` holds.
pub(crate) fn first_free(mut candidates: impl Iterator<Item = u16>, count: u16, is_free: impl Fn(u16) -> bool) -> Option<u16> {
    candidates.find(|first| first.checked_add(count).is_some_and(|end| (*first..end).all(&is_free)))
}
