//! Searches for the cheapest join order.

use super::cluster::{Mask, Tree};
use super::graph::{Graph, bits, is_subset};

/// The most relations and semi joins for which all join orders are enumerated. A clique of 10 has 28 501 pairs of sets, which takes a few
/// milliseconds.
const EXHAUSTIVE_MAX: u32 = 10;

/// Finds the best join order: first within each connected component, then the cross joins of components that a predicate ties together,
/// then the remaining cross joins.
pub(super) fn best(graph: &Graph) -> Tree {
    let cluster = &graph.cluster;
    let ties = (cluster.predicates.iter().map(|predicate| predicate.needs))
        .chain(cluster.pairs.iter().map(|pair| pair.left_needs | pair.right_needs))
        .chain(cluster.semis.iter().map(|semi| semi.needs));
    let mut groups: Vec<Vec<(Mask, Tree)>> = components(graph).into_iter().map(|part| vec![connected(graph, part)]).collect();
    for tie in ties {
        let tied: Vec<_> = groups.extract_if(.., |group| group.iter().any(|(set, _)| set & tie != 0)).flatten().collect();
        groups.push(tied);
    }
    let parts = groups.into_iter().filter_map(|group| product(graph, group)).collect();
    product(graph, parts).map_or_else(|| cluster.original.clone(), |(_, tree)| tree)
}

/// Orders the cross joins of parts that no key connects: the smallest first, then always the part that leaves the fewest rows.
fn product(graph: &Graph, mut parts: Vec<(Mask, Tree)>) -> Option<(Mask, Tree)> {
    parts.sort_by(|(a, _), (b, _)| graph.rows(*a, true).total_cmp(&graph.rows(*b, true)).then(a.cmp(b)));
    let (mut set, mut tree) = (!parts.is_empty()).then(|| parts.remove(0))?;
    while let Some((next, _)) = parts.iter().map(|(other, _)| graph.rows(set | other, true)).enumerate().min_by(|a, b| a.1.total_cmp(&b.1))
    {
        let (other, part) = parts.remove(next);
        set |= other;
        tree = Tree::Join(Box::new(tree), Box::new(part));
        for (semi, of) in graph.cluster.semis.iter().enumerate() {
            if !is_subset(graph.semi_bit(semi), set) && is_subset(of.needs, set) {
                set |= graph.semi_bit(semi);
                tree = Tree::Semi(Box::new(tree), semi);
            }
        }
    }
    Some((set, tree))
}

/// Returns the connected components of the join graph, each with the semi joins that read only its relations.
fn components(graph: &Graph) -> Vec<Mask> {
    let leaves: Mask = (1 << graph.cluster.leaves.len()) - 1;
    let mut left = leaves;
    let mut components = vec![];
    while left != 0 {
        let mut component = left.isolate_lowest_one();
        loop {
            let grown = bits(component).fold(component, |all, leaf| all | (graph.neighbors[leaf] & leaves));
            if grown == component {
                break;
            }
            component = grown;
        }
        left &= !component;
        for (semi, of) in graph.cluster.semis.iter().enumerate() {
            if is_subset(of.needs, component & leaves) {
                component |= graph.semi_bit(semi);
            }
        }
        components.push(component);
    }
    components
}

fn connected(graph: &Graph, part: Mask) -> (Mask, Tree) {
    let tree = match part.count_ones() <= EXHAUSTIVE_MAX {
        true => Exhaustive::new(graph, part).best(),
        false => None,
    };
    (part, tree.unwrap_or_else(|| greedy(graph, part)))
}

/// One of the join subtrees that the [`greedy`] join order search still has to combine.
struct Part {
    set: Mask,
    rows: f64,
    tree: Tree,
}

impl Part {
    fn new(graph: &Graph, set: Mask, tree: Tree) -> Part {
        Part { set, rows: graph.rows(set, true), tree }
    }
}

/// A candidate step of the [`greedy`] join order search: a join of two subtrees, or a semi join on one, by their indexes.
enum GreedyStep {
    Join(usize, usize),
    Semi(usize, usize),
}

/// Greedy operator ordering (Fegaras 1998): always the cheapest join next.
fn greedy(graph: &Graph, whole: Mask) -> Tree {
    let count = graph.cluster.leaves.len();
    let leaves = bits(whole).filter(|bit| *bit < count);
    let mut parts: Vec<Part> = leaves.map(|leaf| Part::new(graph, 1 << leaf, Tree::Leaf(leaf))).collect();
    let mut semis: Vec<usize> = bits(whole).filter(|bit| *bit >= count).map(|bit| bit - count).collect();
    while let Some(next) = cheapest(graph, &parts, &semis) {
        match next {
            GreedyStep::Join(left, right) => {
                // The later one first: removing it moves none before it.
                let right = parts.remove(right);
                let left = parts.remove(left);
                let tree = Tree::Join(Box::new(left.tree), Box::new(right.tree));
                parts.push(Part::new(graph, left.set | right.set, tree));
            }
            GreedyStep::Semi(input, semi) => {
                let semi = semis.remove(semi);
                let input = parts.remove(input);
                parts.push(Part::new(graph, input.set | graph.semi_bit(semi), Tree::Semi(Box::new(input.tree), semi)));
            }
        }
    }
    // All parts that keys connect have been merged into one tree.
    let trees = parts.into_iter().map(|part| part.tree);
    trees.reduce(|all, tree| Tree::Join(Box::new(all), Box::new(tree))).expect("there is at least one leaf")
}

fn cheapest(graph: &Graph, parts: &[Part], semis: &[usize]) -> Option<GreedyStep> {
    let mut cheapest: Option<(f64, GreedyStep)> = None;
    let mut offer = |cost: f64, next: GreedyStep| {
        if cheapest.as_ref().is_none_or(|(least, _)| cost < *least) {
            cheapest = Some((cost, next));
        }
    };
    for (left, l) in parts.iter().enumerate() {
        for (right, r) in parts.iter().enumerate().skip(left + 1) {
            if graph.is_keyed(l.set, r.set) {
                offer(Graph::join_cost(l.rows, r.rows, graph.rows(l.set | r.set, true)), GreedyStep::Join(left, right));
            }
        }
        for (index, semi) in semis.iter().enumerate() {
            if is_subset(graph.cluster.semis[*semi].needs, l.set) || graph.semi_places(*semi) & l.set != 0 {
                let rows = graph.rows(l.set | graph.semi_bit(*semi), true);
                offer(Graph::join_cost(l.rows, graph.semi_rows(*semi), rows), GreedyStep::Semi(left, index));
            }
        }
    }
    cheapest.map(|(_, next)| next)
}

/// Enumerates all bushy join orders without cross joins, by dynamic programming over connected sets and their connected complements (DPccp,
/// Moerkotte and Neumann, "Analysis of Two Existing and One New Dynamic Programming Algorithm", VLDB 2006).
///
/// A semi join is a node too, connected to the leaves that it reads, and joining a set with it applies it. So its position is also decided
/// by cost.
struct Exhaustive<'a> {
    graph: &'a Graph,
    /// The join graph's bit index of each node in the connected component being ordered. The bit sets of the join order search are over
    /// positions in this list.
    nodes: Vec<usize>,
    neighbors: Vec<u32>,
    /// For each node of the join graph that is a semi join: its index, the nodes that it reads, and the alternative nodes of which any one
    /// suffices.
    semis: Vec<Option<(usize, u32, u32)>>,
    /// The cheapest join plan found for each set of relations, indexed by the set's bit mask.
    plans: Vec<Option<Plan>>,
}

#[derive(Clone, Copy)]
struct Plan {
    rows: f64,
    cost: f64,
    step: Step,
}

#[derive(Clone, Copy)]
enum Step {
    Leaf,
    Join(u32, u32),
    /// A join plan whose last step applies a semi join. Holds the set of relations that it filters, and the semi join's node in the join
    /// graph.
    Semi(u32, usize),
}

impl<'a> Exhaustive<'a> {
    fn new(graph: &'a Graph, part: Mask) -> Exhaustive<'a> {
        let nodes: Vec<usize> = bits(part).collect();
        let count = graph.cluster.leaves.len();
        let local = |mask: Mask| -> u32 {
            nodes.iter().enumerate().filter(|(_, bit)| mask & (1 << **bit) != 0).fold(0, |all, (position, _)| all | (1 << position))
        };
        let neighbors = nodes.iter().map(|bit| local(graph.neighbors[*bit])).collect();
        let semi =
            |bit: &usize| bit.checked_sub(count).map(|semi| (semi, local(graph.cluster.semis[semi].needs), local(graph.semi_places(semi))));
        let semis = nodes.iter().map(semi).collect();
        let plans = vec![None; 1 << nodes.len()];
        Exhaustive { graph, neighbors, semis, plans, nodes }
    }

    fn best(mut self) -> Option<Tree> {
        for node in 0..self.nodes.len() {
            if self.semis[node].is_none() {
                let rows = self.rows(1 << node);
                self.plans[1 << node] = Some(Plan { rows, cost: 0.0, step: Step::Leaf });
            }
        }
        let mut pairs = self.connected_pairs();
        // Smaller sets first: what a pair is made of is then planned before it.
        pairs.sort_by_key(|(left, right)| (left | right).count_ones());
        for (left, right) in pairs {
            self.offer(left, right);
        }
        self.tree((1 << self.nodes.len()) - 1)
    }

    /// Costs the join of the sets `left` and `right`, and records it if it is the cheapest plan for their union so far.
    fn offer(&mut self, left: u32, right: u32) {
        let (input, with, step) = match (self.semi_node(left), self.semi_node(right)) {
            (None, None) => {
                let (Some(l), Some(r)) = (self.plans[left as usize], self.plans[right as usize]) else { return };
                (l, r, Step::Join(left, right))
            }
            (Some(node), None) => match self.semi_step(right, node) {
                Some(step) => step,
                None => return,
            },
            (None, Some(node)) => match self.semi_step(left, node) {
                Some(step) => step,
                None => return,
            },
            (Some(_), Some(_)) => return,
        };
        let set = left | right;
        let known = self.plans[set as usize];
        let rows = known.map_or_else(|| self.rows(set), |plan| plan.rows);
        let cost = input.cost + with.cost + Graph::join_cost(input.rows, with.rows, rows);
        if known.is_none_or(|plan| cost < plan.cost) {
            self.plans[set as usize] = Some(Plan { rows, cost, step });
        }
    }

    /// Returns the plan of `input`, the plan of the semi join's right side and the step that applies it, if the semi join can be applied to
    /// `input`.
    fn semi_step(&self, input: u32, node: usize) -> Option<(Plan, Plan, Step)> {
        let (semi, needs, places) = self.semis[node]?;
        if needs & !input != 0 && places & input == 0 {
            return None;
        }
        let right = Plan { rows: self.graph.semi_rows(semi), cost: 0.0, step: Step::Leaf };
        Some((self.plans[input as usize]?, right, Step::Semi(input, node)))
    }

    /// Returns the node's index if `set` consists of exactly one semi join.
    fn semi_node(&self, set: u32) -> Option<usize> {
        let node = set.trailing_zeros() as usize;
        (set.count_ones() == 1 && self.semis[node].is_some()).then_some(node)
    }

    fn rows(&self, set: u32) -> f64 {
        let global = bits(Mask::from(set)).fold(0, |all: Mask, node| all | (1 << self.nodes[node]));
        self.graph.rows(global, true)
    }

    fn tree(&self, set: u32) -> Option<Tree> {
        Some(match self.plans[set as usize]?.step {
            Step::Leaf => Tree::Leaf(self.nodes[set.trailing_zeros() as usize]),
            Step::Join(left, right) => Tree::Join(Box::new(self.tree(left)?), Box::new(self.tree(right)?)),
            Step::Semi(input, node) => Tree::Semi(Box::new(self.tree(input)?), self.semis[node]?.0),
        })
    }

    /// Enumerates, once each, the pairs of disjoint connected subgraphs of the join graph that are adjacent to each other.
    fn connected_pairs(&self) -> Vec<(u32, u32)> {
        let mut sets = vec![];
        for node in (0..self.nodes.len()).rev() {
            sets.push(1 << node);
            self.grow(1 << node, up_to(node), &mut sets);
        }
        let mut pairs = vec![];
        let mut complements = vec![];
        for set in sets {
            // Complements start at nodes after the set's first, so a pair is not found from its other half as well.
            let excluded = set | up_to(set.trailing_zeros() as usize);
            let starts = self.around(set) & !excluded;
            for node in bits(Mask::from(starts)).collect::<Vec<_>>().into_iter().rev() {
                complements.clear();
                complements.push(1 << node);
                self.grow(1 << node, excluded | (up_to(node) & starts), &mut complements);
                pairs.extend(complements.iter().map(|complement| (set, *complement)));
            }
        }
        pairs
    }

    /// Appends to `found` all strict supersets of `set` that are connected in the join graph and contain no `excluded` node.
    fn grow(&self, set: u32, excluded: u32, found: &mut Vec<u32>) {
        let around = self.around(set) & !excluded & !set;
        for more in subsets(around) {
            found.push(set | more);
        }
        for more in subsets(around) {
            self.grow(set | more, excluded | around, found);
        }
    }

    fn around(&self, set: u32) -> u32 {
        bits(Mask::from(set)).fold(0, |all, node| all | self.neighbors[node])
    }
}

/// Returns the mask of all nodes up to and including `node`.
fn up_to(node: usize) -> u32 {
    (2 << node) - 1
}

/// Iterates over the non-empty subsets of a bit set, in ascending numeric order.
fn subsets(set: u32) -> impl Iterator<Item = u32> {
    let mut subset = 0u32;
    std::iter::from_fn(move || {
        subset = subset.wrapping_sub(set) & set;
        (subset != 0).then_some(subset)
    })
}
