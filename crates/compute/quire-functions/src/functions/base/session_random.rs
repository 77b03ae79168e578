//! The random numbers of a session, which are PostgreSQL's after `setseed`. They are not fit for secrets.

use std::f64::consts::TAU;
use std::sync::Arc;

use datafusion::prelude::SessionContext;
use parking_lot::Mutex;

use super::session_config::in_configuration;

/// The random bits of a fraction, as in PostgreSQL.
const FRACTION_BITS: u32 = 52;

/// A session's generator, once `setseed` has made one. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct SessionRandom(Arc<Mutex<Option<Generator>>>);

in_configuration!(SessionRandom, "quire_random");

impl SessionRandom {
    /// Lets the kernels of a session use this generator.
    pub fn register(&self, context: &SessionContext) {
        context.state_ref().write().config_mut().options_mut().extensions.insert(self.clone());
    }

    /// Returns the next value of `random()`.
    pub fn fraction(&self) -> f64 {
        self.draw(Generator::fraction)
    }

    /// Undoes `setseed`, so that the next numbers cannot be foretold.
    pub fn forget_seed(&self) {
        *self.0.lock() = None;
    }

    /// Calls `draw` with the session's generator. Without a seed, each call has a new one, so that a query's threads do not wait.
    pub(crate) fn draw<T>(&self, draw: impl FnOnce(&mut Generator) -> T) -> T {
        let mut seeded = self.0.lock();
        if let Some(generator) = seeded.as_mut() {
            return draw(generator);
        }
        drop(seeded);
        draw(&mut Generator::unseeded())
    }

    /// Starts the sequence of a seed from -1 to 1.
    pub(crate) fn set_seed(&self, seed: f64) {
        let whole = (((1u64 << FRACTION_BITS) - 1) as f64 * seed) as i64;
        *self.0.lock() = Some(Generator::seeded(whole as u64));
    }
}

/// The generator xoroshiro128** of Blackman and Vigna.
#[derive(Debug)]
pub(crate) struct Generator([u64; 2]);

impl Generator {
    pub(crate) fn unseeded() -> Generator {
        Generator::seeded(quire_kit::random::u64())
    }

    /// Fills the state with the first two values of SplitMix64, of which at most one is zero.
    fn seeded(seed: u64) -> Generator {
        Generator([1u64, 2].map(|step| {
            let value = seed.wrapping_add(step.wrapping_mul(0x9e37_79b9_7f4a_7c15));
            let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            value ^ (value >> 31)
        }))
    }

    pub(crate) fn word(&mut self) -> u64 {
        let [first, second] = self.0;
        let mixed = first ^ second;
        self.0 = [first.rotate_left(24) ^ mixed ^ (mixed << 16), mixed.rotate_left(37)];
        first.wrapping_mul(5).rotate_left(7).wrapping_mul(9)
    }

    /// Returns a number from 0 up to, and without, 1.
    pub(crate) fn fraction(&mut self) -> f64 {
        (self.word() >> (u64::BITS - FRACTION_BITS)) as f64 / (1u64 << FRACTION_BITS) as f64
    }

    /// Returns a number from 0 to `max`. Each attempt succeeds with a chance above one half.
    pub(crate) fn up_to(&mut self, max: u64) -> u64 {
        if max == 0 {
            return 0;
        }
        loop {
            let drawn = self.word() >> max.leading_zeros();
            if drawn <= max {
                return drawn;
            }
        }
    }

    /// Returns a standard normal number, by the Box-Muller transform of two uniform numbers in (0, 1].
    pub(crate) fn standard_normal(&mut self) -> f64 {
        let radius = (-2.0 * (1.0 - self.fraction()).ln()).sqrt();
        radius * (TAU * (1.0 - self.fraction())).sin()
    }
}

#[cfg(test)]
mod tests {
    use super::SessionRandom;

    #[test]
    fn a_seed_gives_the_sequence_of_postgres() {
        let random = SessionRandom::default();
        random.set_seed(0.5);
        assert_eq!([random.fraction(), random.fraction()], [0.9851677175347999, 0.825301858027981]);
        random.set_seed(-1.0);
        assert_eq!(random.fraction(), 0.725656831544149);
        random.set_seed(-1.0);
        random.forget_seed();
        assert_ne!(random.fraction(), 0.725656831544149);
    }
}
