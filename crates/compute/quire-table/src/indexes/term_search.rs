//! Finds the rows that have the wanted terms in a run of an inverted index. The caller reads the leaves, and checks the rows again.

use std::ops::Range;

use quire_segment::{Block, Run, key_successor};
use quire_values::terms::RequiredTerms;

/// Among terms that are all required, a term is not read if it has this many times the rows of the rarest: rechecking the rows is faster.
const COMMON_FACTOR: usize = 16;

pub(crate) struct TermSearch {
    root: Node,
    leaves: Vec<usize>,
}

enum Node {
    /// The terms of a GIN index from `low` up to `high`, which have at most `rows` rows.
    Terms { low: Vec<u8>, high: Vec<u8>, leaves: Range<usize>, rows: usize },
    /// The rows that at least `count` of the sub-searches `parts` find in a GIN index.
    AtLeast { count: usize, parts: Vec<Node>, rows: usize },
}

impl TermSearch {
    /// Plans the search for the wanted terms in a segment's GIN index. Returns `None` if any row may match.
    pub(crate) fn new(run: &Run, wanted: &RequiredTerms) -> Option<TermSearch> {
        let (root, mut leaves) = (Node::of(run, wanted)?, vec![]);
        root.add_leaves(&mut leaves);
        leaves.sort_unstable();
        leaves.dedup();
        Some(TermSearch { root, leaves })
    }

    /// Returns the ascending numbers of the GIN index's leaf blocks that a term search needs.
    pub(crate) fn leaves(&self) -> &[usize] {
        &self.leaves
    }

    /// Returns the ascending positions of the matching rows. `blocks` are the leaves that [`TermSearch::leaves`] lists.
    pub(crate) fn positions(&self, blocks: &[Block]) -> Vec<u32> {
        self.found(&self.root, blocks)
    }

    #[recursive::recursive]
    fn found(&self, node: &Node, blocks: &[Block]) -> Vec<u32> {
        let mut found = vec![];
        match node {
            Node::Terms { low, high, leaves, .. } => {
                for block in &blocks[self.leaves.partition_point(|leaf| *leaf < leaves.start)..][..leaves.len()] {
                    block.range(low, high).for_each(|at| block.write_positions(at, &mut found));
                }
            }
            Node::AtLeast { count, parts, .. } => {
                let lists = parts.iter().map(|part| self.found(part, blocks));
                found = if *count == parts.len() { lists.reduce(intersection).unwrap_or_default() } else { in_several(lists, *count) };
            }
        }
        found.sort_unstable();
        found.dedup();
        found
    }
}

impl Node {
    #[recursive::recursive]
    fn of(run: &Run, wanted: &RequiredTerms) -> Option<Node> {
        let terms = |low: &[u8], high: Vec<u8>| {
            let leaves = run.leaves(low, &high);
            Node::Terms { low: low.to_vec(), high, rows: run.entries(leaves.clone()), leaves }
        };
        let one = |term: &Vec<u8>| terms(term, [term.as_slice(), &[0]].concat());
        let several = |count: usize, parts: Vec<Node>| Node::AtLeast { count, rows: parts.iter().map(Node::rows).sum(), parts };
        Some(match wanted {
            RequiredTerms::Term(term) => one(term),
            RequiredTerms::Prefix(prefix) => {
                let mut high = prefix.clone();
                key_successor(&mut high);
                terms(prefix, high)
            }
            RequiredTerms::Any(parts) => several(1, parts.iter().map(|part| Node::of(run, part)).collect::<Option<_>>()?),
            RequiredTerms::AtLeast(count, terms) => several(*count, terms.iter().map(one).collect()),
            RequiredTerms::All(parts) => {
                let mut parts: Vec<Node> = parts.iter().filter_map(|part| Node::of(run, part)).collect();
                let rows = parts.iter().map(Node::rows).min()?;
                // A root counts rows by leaves, so it cannot tell that a term within one or two of them is common.
                let is_short = |part: &Node| matches!(part, Node::Terms { leaves, .. } if leaves.len() <= 2);
                parts.retain(|part| is_short(part) || part.rows() <= rows * COMMON_FACTOR);
                Node::AtLeast { count: parts.len(), parts, rows }
            }
        })
    }

    fn rows(&self) -> usize {
        let (Node::Terms { rows, .. } | Node::AtLeast { rows, .. }) = self;
        *rows
    }

    #[recursive::recursive]
    fn add_leaves(&self, all: &mut Vec<usize>) {
        match self {
            Node::Terms { leaves, .. } => all.extend(leaves.clone()),
            Node::AtLeast { parts, .. } => parts.iter().for_each(|part| part.add_leaves(all)),
        }
    }
}

fn intersection(mut one: Vec<u32>, other: Vec<u32>) -> Vec<u32> {
    let mut at = 0;
    one.retain(|position| {
        at += other[at..].iter().take_while(|other| *other < position).count();
        other.get(at) == Some(position)
    });
    one
}

/// Returns the positions that occur in at least `count` of the ascending lists, in no order. A count above 255 is treated as 255.
fn in_several(lists: impl Iterator<Item = Vec<u32>>, count: usize) -> Vec<u32> {
    let (count, mut seen, mut found) = (u8::try_from(count).unwrap_or(u8::MAX), Vec::<u8>::new(), vec![]);
    for list in lists {
        seen.resize(seen.len().max(list.last().map_or(0, |last| *last as usize + 1)), 0);
        for position in list {
            let times = &mut seen[position as usize];
            if *times < count {
                *times += 1;
                found.extend((*times == count).then_some(position));
            }
        }
    }
    found
}
