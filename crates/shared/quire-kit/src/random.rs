//! Random numbers from one generator, or from that of a simulation.

use std::sync::LazyLock;

use parking_lot::Mutex;
use rand::{Rng, RngExt, rngs::StdRng};

use crate::simulation;

static GENERATOR: LazyLock<Mutex<StdRng>> = LazyLock::new(|| Mutex::new(rand::make_rng()));

fn draw<T>(draw: impl Fn(&mut StdRng) -> T) -> T {
    simulation::random(&draw).unwrap_or_else(|| draw(&mut GENERATOR.lock()))
}

pub fn u64() -> u64 {
    draw(Rng::next_u64)
}

/// Returns a random `u128`.
pub fn u128() -> u128 {
    draw(RngExt::random)
}

/// Returns a random number below `bound`, which must not be 0.
pub fn below(bound: u64) -> u64 {
    assert!(bound > 0, "nothing is below 0");
    draw(|random| random.random_range(0..bound))
}

/// Fills a buffer with random bytes, for cancel keys and salts.
pub fn fill(bytes: &mut [u8]) {
    let filled = simulation::random(|random| random.fill_bytes(bytes));
    if filled.is_none() {
        GENERATOR.lock().fill_bytes(bytes);
    }
}
