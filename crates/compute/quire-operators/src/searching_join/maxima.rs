//! Finds the large numbers of a list without reading the others.

/// The number of children of a node. They fill one cache line.
const FANOUT: usize = 16;

/// A list of numbers, and levels above it in which each number is the greatest of [`FANOUT`] numbers of the level below.
pub(super) struct Maxima(Vec<Vec<u32>>);

impl Maxima {
    pub(super) fn new(numbers: Vec<u32>) -> Maxima {
        let mut levels = vec![numbers];
        while let Some(below) = levels.last().filter(|level| level.len() > FANOUT) {
            let level: Vec<u32> = below.chunks(FANOUT).map(|children| children.iter().copied().fold(0, u32::max)).collect();
            levels.push(level);
        }
        Maxima(levels)
    }

    /// Calls `found` with each position before `end` whose number is above `floor`, in ascending order, until it returns false.
    pub(super) fn each_above(&self, floor: u32, end: usize, found: &mut dyn FnMut(usize) -> bool) {
        self.visit(self.0.len() - 1, 0, (floor, end), found);
    }

    /// Searches below the siblings that begin at position `first` of a level. Returns whether the search goes on.
    fn visit(&self, level: usize, first: usize, (floor, end): (u32, usize), found: &mut dyn FnMut(usize) -> bool) -> bool {
        let (numbers, last) = (&self.0[level], (first + FANOUT).min(end.div_ceil(FANOUT.pow(level as u32))));
        let mut above = (first..last).filter(|node| numbers[*node] > floor);
        above.all(|node| if level == 0 { found(node) } else { self.visit(level - 1, node * FANOUT, (floor, end), &mut *found) })
    }
}
