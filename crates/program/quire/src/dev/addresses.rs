//! Chooses the addresses of `quire dev`. An address from a flag is used as it is; the others move to free ports if the usual ones are taken.

use std::net::SocketAddr;
use std::ops::Range;

use anyhow::Context;

use crate::ports;

const POSTGRES_PORT: u16 = 5433;
const HTTP_PORT: u16 = 8080;
/// The port of the first storage node, where `quire admin` looks by default.
pub(super) const STORAGE_PORT: u16 = 7101;
/// The step between the first storage ports of two `quire dev` clusters on one machine. It leaves room for nodes that join later.
const STORAGE_STEP: usize = 10;
/// The number of first ports that `quire dev` tries for each kind of listener. A machine has no memory for more clusters.
const CANDIDATES_MAX: usize = 100;

/// A request for consecutive ports.
#[derive(Clone, Copy)]
pub(super) struct PortRequest {
    /// The address of the first port, if a flag or the data directory dictates it.
    pub(super) fixed: Option<SocketAddr>,
    pub(super) count: u16,
}

/// The first Postgres, HTTP and storage address of `quire dev`. Further nodes take the ports that follow.
#[derive(Clone, Copy, Debug)]
pub(super) struct Addresses {
    pub(super) postgres: SocketAddr,
    pub(super) http: SocketAddr,
    pub(super) storage: SocketAddr,
}

/// Returns the fixed addresses, and chooses the others so that their ports are free and no two requests share a port.
pub(super) fn choose(
    postgres: PortRequest,
    http: PortRequest,
    storage: PortRequest,
    is_free: impl Fn(u16) -> bool,
) -> anyhow::Result<Addresses> {
    let range = |first: u16, count: u16| first..first.saturating_add(count);
    let fixed = [postgres, http, storage].into_iter().filter_map(|request| Some(range(request.fixed?.port(), request.count)));
    let mut taken: Vec<Range<u16>> = fixed.collect();
    let mut choose_one = |request: PortRequest, usual: u16, step: usize, flag: &str| -> anyhow::Result<SocketAddr> {
        if let Some(address) = request.fixed {
            return Ok(address);
        }
        let candidates = (usual..u16::MAX).step_by(step).take(CANDIDATES_MAX);
        let first = ports::first_free(candidates, request.count, |port| !taken.iter().any(|range| range.contains(&port)) && is_free(port));
        let first = first.with_context(|| format!("no port near {usual} is free: give an address with {flag}"))?;
        taken.push(range(first, request.count));
        Ok(ports::loopback(first))
    };
    Ok(Addresses {
        postgres: choose_one(postgres, POSTGRES_PORT, 1, "--listen")?,
        http: choose_one(http, HTTP_PORT, 1, "--http")?,
        storage: choose_one(storage, STORAGE_PORT, STORAGE_STEP, "--storage-listen")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first ports that are chosen for two compute nodes, the HTTP port and three storage nodes.
    fn chosen(fixed: [Option<u16>; 3], is_free: fn(u16) -> bool) -> Result<[u16; 3], String> {
        let request = |kind: usize, count| PortRequest { fixed: fixed[kind].map(ports::loopback), count };
        let addresses = choose(request(0, 2), request(1, 1), request(2, 3), is_free).map_err(|error| error.to_string())?;
        Ok([addresses.postgres, addresses.http, addresses.storage].map(|address| address.port()))
    }

    #[test]
    fn usual_ports_come_first_and_taken_ones_are_skipped() {
        assert_eq!(chosen([None; 3], |_| true), Ok([5433, 8080, 7101]));
        assert_eq!(chosen([None; 3], |port| ![5434, 8080, 7103].contains(&port)), Ok([5435, 8081, 7111]));
    }

    #[test]
    fn a_fixed_address_never_moves_and_the_others_avoid_it() {
        assert_eq!(chosen([Some(1), Some(2), Some(3)], |_| false), Ok([1, 2, 3]));
        assert_eq!(chosen([Some(8080), None, None], |_| true), Ok([8080, 8082, 7101]));
        assert_eq!(chosen([None, None, Some(5432)], |_| true), Ok([5435, 8080, 5432]));
    }

    #[test]
    fn without_a_free_port_the_error_names_the_flag() {
        assert_eq!(chosen([None; 3], |port| port < 8080), Err("no port near 8080 is free: give an address with --http".into()));
    }
}
