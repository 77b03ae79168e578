//! Finds the clusters of a segment's vectors, and decides whether lists would make searches cheaper.
//!
//! A vector joins the first *leader* within a fixed reach, and otherwise becomes a leader itself. Unlike k-means, that needs no number of
//! clusters, and never puts two separate clusters into one list, whose radius would then exclude nothing.

use super::sum_of;
use crate::distances::MARGIN;

/// The number of rotated dimensions by which vectors are grouped. They keep each squared distance within about an eighth.
const SKETCH_DIMENSIONS: usize = 128;
/// The most vectors from which the reach is chosen: several for each of two thousand clusters.
pub(super) const SAMPLE_ROWS: usize = 8192;
/// The number of sampled vectors that stand for the targets of searches.
const PROBES: usize = 128;
/// The least squared reach, in squared distances of neighbours. It covers the pairs of one cluster.
const NEIGHBOURS_REACH: f32 = 2.2;
/// The factor between the squared reaches that are tried.
const REACH_STEP: f32 = 1.5;
/// The number of reaches that are tried at most. Each takes up to a tenth of a second.
const TRIALS_MAX: i32 = 8;
/// The times that a search takes for a row of a list, a center and an exact score, in times for a code of one bit a dimension.
const LISTED_COST: f32 = 5.0;
const CENTER_COST: f32 = 5.0;
const EXACT_COST: f32 = 30.0;
/// The standard deviation of a one-bit code's error in a squared distance, for vectors of length 1 in one dimension.
const CODE_DEVIATION: f32 = 1.5;

/// The first rotated elements of a vector.
pub(super) type Sketch = [f32; SKETCH_DIMENSIONS];

pub(super) fn sketch_of(rotated: &[f32]) -> Sketch {
    std::array::from_fn(|at| rotated.get(at).copied().unwrap_or(0.0))
}

#[inline(always)]
fn squared_distance(one: &Sketch, other: &Sketch) -> f32 {
    sum_of(one, other, |one, other| (one - other) * (one - other))
}

fn squared_distances(one: &Sketch, others: &[Sketch]) -> Vec<f32> {
    let mut distances = vec![0.0; others.len()];
    crate::vectorized(
        #[inline(always)]
        || {
            for (distance, other) in distances.iter_mut().zip(others) {
                *distance = squared_distance(one, other);
            }
        },
    );
    distances
}

/// The sum and the number of some sketches.
#[derive(Clone)]
struct Members {
    sum: Sketch,
    count: f32,
}

impl Members {
    const NONE: Members = Members { sum: [0.0; SKETCH_DIMENSIONS], count: 0.0 };

    fn add(&mut self, sketch: &Sketch) {
        self.sum.iter_mut().zip(sketch).for_each(|(sum, value)| *sum += value);
        self.count += 1.0;
    }

    fn mean(&self) -> Sketch {
        self.sum.map(|sum| sum / self.count)
    }
}

pub(super) struct Leaders {
    squared_reach: f32,
    sketches: Vec<Sketch>,
    count_max: usize,
}

impl Leaders {
    /// Finds leaders in a sample of so many `rows` of so many `dimensions`. Returns `None` if lists would not pay.
    pub(super) fn choose(sample: &[Sketch], rows: usize, dimensions: usize, count_max: usize) -> Option<Leaders> {
        let trial = Trial::of(sample, dimensions)?;
        let mut neighbours: Vec<f32> = trial.probes.iter().map(|probe| probe.squared_nearest).collect();
        let median = *neighbours.select_nth_unstable_by(trial.probes.len() / 2, f32::total_cmp).1;
        // A reach beyond the spread would join different clusters.
        let least = (NEIGHBOURS_REACH * median).max(trial.squared_spread / REACH_STEP.powi(TRIALS_MAX - 1));
        let reaches = (0..TRIALS_MAX).map(|step| least * REACH_STEP.powi(step)).take_while(|reach| *reach <= 1.2 * trial.squared_spread);
        reaches.into_iter().find_map(|squared_reach| {
            let mut leaders = Leaders { squared_reach, sketches: vec![], count_max: count_max.min(trial.members.len() / 3) };
            let cost = trial.share_of_rows(&mut leaders)? * LISTED_COST + leaders.sketches.len() as f32 / rows as f32 * CENTER_COST;
            (cost < trial.plain_cost).then_some(Leaders { count_max, ..leaders })
        })
    }

    fn first_in_reach(&self, sketch: &Sketch) -> Option<usize> {
        crate::vectorized(
            #[inline(always)]
            || {
                let mut place = 0;
                while squared_distance(sketch, self.sketches.get(place)?) > self.squared_reach {
                    place += 1;
                }
                Some(place)
            },
        )
    }

    /// Returns the number of a vector's leader, which may be the vector itself. Returns `None` if it has none, and no room is left.
    pub(super) fn join(&mut self, sketch: &Sketch) -> Option<usize> {
        self.first_in_reach(sketch).or_else(|| {
            (self.sketches.len() < self.count_max).then(|| {
                self.sketches.push(*sketch);
                self.sketches.len() - 1
            })
        })
    }
}

/// A vector that is held out of the sample, with the squared distance of its nearest neighbour there.
struct Probe {
    sketch: Sketch,
    squared_nearest: f32,
}

/// Searches in a sample, from which the cost of searches in the segment is estimated.
struct Trial {
    members: Vec<Sketch>,
    probes: Vec<Probe>,
    /// The mean squared distance of the members from their mean.
    squared_spread: f32,
    /// The cost of a search without lists, for each row.
    plain_cost: f32,
}

impl Trial {
    /// Returns `None` if the vectors are too few, or all alike.
    fn of(sample: &[Sketch], dimensions: usize) -> Option<Trial> {
        let step = Some(sample.len() / PROBES).filter(|step| *step >= 4)?;
        let members: Vec<Sketch> = sample.chunks(step).flat_map(|chunk| &chunk[1..]).copied().collect();
        let mut all = Members::NONE;
        members.iter().for_each(|sketch| all.add(sketch));
        let mean = all.mean();
        let squared_spread =
            Some(squared_distances(&mean, &members).iter().sum::<f32>() / all.count).filter(|spread| spread.is_normal())?;
        let mut probes = vec![];
        let mut uncertain = 0;
        for sketch in sample.iter().step_by(step) {
            let distances = squared_distances(sketch, &members);
            let squared_nearest = distances.iter().copied().fold(f32::INFINITY, f32::min);
            let deviation = CODE_DEVIATION * squared_distance(sketch, &mean).sqrt() * (squared_spread / dimensions as f32).sqrt();
            uncertain += distances.iter().filter(|distance| **distance <= squared_nearest + MARGIN * deviation).count();
            probes.push(Probe { sketch: *sketch, squared_nearest });
        }
        let plain_cost = 1.0 + EXACT_COST * uncertain as f32 / probes.len() as f32 / all.count;
        Some(Trial { members, probes, squared_spread, plain_cost })
    }

    /// Groups the members, and returns the share of them that a search reads. Returns `None` if they need too many leaders.
    fn share_of_rows(&self, leaders: &mut Leaders) -> Option<f32> {
        let mut lists: Vec<Members> = vec![];
        for sketch in &self.members {
            let leader = leaders.join(sketch)?;
            lists.resize(leaders.sketches.len(), Members::NONE);
            lists[leader].add(sketch);
        }
        let centers: Vec<Sketch> = lists.iter().map(Members::mean).collect();
        // The members lie too near to the mean that they have formed, so the probes tell the radius.
        let mut squared_radius: f32 = 0.0;
        let mut strays = 0;
        for Probe { sketch, .. } in &self.probes {
            match leaders.first_in_reach(sketch) {
                Some(own) => squared_radius = squared_radius.max(squared_distance(sketch, &centers[own]) / (1.0 + 1.0 / lists[own].count)),
                None => strays += 1,
            }
        }
        let mut read = 0.0;
        for probe in &self.probes {
            let needed = (squared_radius.sqrt() + probe.squared_nearest.sqrt()).powi(2);
            let distances = squared_distances(&probe.sketch, &centers);
            read += distances.iter().zip(&lists).filter(|(distance, _)| **distance <= needed).map(|(_, list)| list.count).sum::<f32>();
        }
        Some((strays as f32 + read / self.members.len() as f32) / self.probes.len() as f32)
    }
}
