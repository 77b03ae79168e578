//! `ts_rank`: the relevance of a document to a query. The results equal PostgreSQL's to the last digit.

use super::lexemes::{Lexeme, PLACE_MAX, Place, Vector};
use super::query::{Node, Query, Word};

/// The default ranking factors of the weights D, C, B and A.
pub const DEFAULT_WEIGHTS: [f32; 4] = [0.1, 0.2, 0.4, 1.0];

/// The position that ranking assumes for a lexeme without positions.
const NOWHERE: [Place; 1] = [Place { at: PLACE_MAX - 1, weight: 0 }];
/// The sum of 1/n² for all n, which is π²/6. `ts_rank` divides each word's score by it.
const SQUARES: f64 = 1.644_934_066_85;

/// Computes `ts_rank`. `worth` has the factor for each weight, and `method` is the bit mask of length normalizations.
pub fn rank(worth: &[f32; 4], vector: &Vector, query: &Query, method: i32) -> f32 {
    let Some(root) = query.0.as_ref().filter(|_| !vector.0.is_empty()) else { return 0.0 };
    let mut words = vec![];
    root.words(&mut words);
    // For duplicate words, the last one is kept.
    words.reverse();
    words.sort_by(|one, other| one.text.cmp(&other.text));
    words.dedup_by(|one, other| one.text == other.text);
    let are_all_wanted = matches!(root, Node::And(_) | Node::Phrase(..)) && words.len() > 1;
    let rank = if are_all_wanted { of_near(worth, vector, &words) } else { of_each(worth, vector, &words) };
    by_length(if rank < 0.0 { 1e-20 } else { rank }, vector, method)
}

fn by_length(mut rank: f32, vector: &Vector, method: i32) -> f32 {
    let lexemes = vector.0.len();
    let places: usize = vector.0.iter().map(|lexeme| lexeme.places.len().max(1)).sum();
    let logarithm = |count: usize| ((count + 1) as f64).ln() / 2f64.ln();
    let has = |bit: i32| method & bit != 0;
    if has(1) {
        rank = (f64::from(rank) / logarithm(places)) as f32;
    }
    if has(2) {
        rank /= places as f32;
    }
    if has(8) {
        rank /= lexemes as f32;
    }
    if has(16) {
        rank = (f64::from(rank) / logarithm(lexemes)) as f32;
    }
    if has(32) { rank / (rank + 1.0) } else { rank }
}

fn found<'a>(vector: &'a Vector, word: &'a Word) -> Vec<&'a Lexeme> {
    quire_kit::cancel::checkpoint();
    if word.is_prefix { vector.beginning_with(&word.text).collect() } else { vector.find(&word.text).into_iter().collect() }
}

fn places(lexeme: &Lexeme) -> &[Place] {
    if lexeme.places.is_empty() { &NOWHERE } else { &lexeme.places }
}

/// Ranks each query word on its own: its best position counts fully, and further positions count less and less.
fn of_each(worth: &[f32; 4], vector: &Vector, words: &[&Word]) -> f32 {
    let mut rank = 0f32;
    for lexeme in words.iter().flat_map(|word| found(vector, word)) {
        let (mut sum, mut best, mut best_at) = (0f32, -1f32, 1);
        for (number, place) in (1..).zip(places(lexeme)) {
            let worth = worth[usize::from(place.weight)];
            sum += worth / (number * number) as f32;
            if worth > best {
                (best, best_at) = (worth, number);
            }
        }
        rank = (f64::from(rank) + f64::from(best + sum - best / (best_at * best_at) as f32) / SQUARES) as f32;
    }
    rank / words.len() as f32
}

/// Ranks a query whose words must all occur: each pair of words counts more the closer together they are.
fn of_near(worth: &[f32; 4], vector: &Vector, words: &[&Word]) -> f32 {
    let mut rank = -1f32;
    let mut before: Vec<&[Place]> = vec![];
    for word in words {
        let lexemes = found(vector, word);
        for here in lexemes.iter().map(|lexeme| places(lexeme)) {
            for there in &before {
                quire_kit::cancel::checkpoint();
                for (one, other) in here.iter().flat_map(|one| there.iter().map(move |other| (one, other))) {
                    let is_anywhere = [here, *there].iter().any(|places| std::ptr::eq(*places, &NOWHERE));
                    let distance = match one.at.abs_diff(other.at) {
                        0 if is_anywhere => PLACE_MAX,
                        0 => continue,
                        distance => distance,
                    };
                    let near = (worth[usize::from(one.weight)] * worth[usize::from(other.weight)] * nearness(distance)).sqrt();
                    rank = if rank < 0.0 { near } else { (1.0 - (1.0 - f64::from(rank)) * (1.0 - f64::from(near))) as f32 };
                }
            }
        }
        before.extend(lexemes.last().map(|lexeme| places(lexeme)));
    }
    rank
}

fn nearness(distance: u16) -> f32 {
    if distance > 100 { 1e-30 } else { (1.0 / (1.005 + 0.05 * (f64::from(f32::from(distance)) / 1.5 - 2.0).exp())) as f32 }
}
