//! Reserves ports for the processes of a test, so that many tests can run at once.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use anyhow::{Result, bail};

/// The number of consecutive ports that a test reserves at once. A `quire dev` of 3 storage and 8 compute nodes fits.
const BLOCK: u16 = 16;
/// The lowest port that tests use. Their range lies below the ephemeral ports, so that outgoing connections do not occupy it.
const FIRST: u16 = 20_000;
const BLOCKS: u16 = (32_000 - FIRST) / BLOCK;
/// The ports that the logs of the data directories in `golden/released` record for their storage nodes. No other test may use them.
const RELEASED: std::ops::RangeInclusive<u16> = 27_101..=27_103;

/// A block of consecutive ports, reserved for one test until dropped.
pub(crate) struct Ports {
    /// A listener on the block's first port, which reserves the block of ports against other test processes.
    _claim: TcpListener,
    first: u16,
    taken: u16,
}

impl Ports {
    pub(crate) fn claim() -> Result<Ports> {
        // Tests that start together look in different places first.
        let start = (std::process::id() % u32::from(BLOCKS)) as u16;
        for i in 0..BLOCKS {
            let first = FIRST + (start + i) % BLOCKS * BLOCK;
            if first <= *RELEASED.end() && *RELEASED.start() < first + BLOCK {
                continue;
            }
            let Ok(claim) = TcpListener::bind((Ipv4Addr::LOCALHOST, first)) else { continue };
            if (first + 1..first + BLOCK).all(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()) {
                return Ok(Ports { _claim: claim, first, taken: 1 });
            }
        }
        bail!("no free block of {BLOCK} ports from {FIRST}")
    }

    /// Takes `count` consecutive ports from the reserved block, and returns the loopback address of the first.
    pub(crate) fn take(&mut self, count: u16) -> Result<SocketAddr> {
        if self.taken + count > BLOCK {
            bail!("a test has {} ports, this one wants more", BLOCK - 1);
        }
        let port = self.first + self.taken;
        self.taken += count;
        Ok(SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
    }
}

/// Returns the address whose port is `i` above that of `first`.
pub(crate) fn nth(first: SocketAddr, i: u16) -> SocketAddr {
    SocketAddr::new(first.ip(), first.port() + i)
}
