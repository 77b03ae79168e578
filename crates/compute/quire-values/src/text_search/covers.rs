//! `ts_rank_cd`, the cover density ranking: a document ranks higher the closer together it has all the words of a query.

use super::lexemes::{Lexeme, Place, Vector};
use super::matching::matches;
use super::query::{Query, Word};

/// A position in a document at which some of a text search query's words occur.
struct Hit<'a> {
    place: Place,
    words: Vec<&'a str>,
}

/// A cover: a shortest span of a document that matches a text search query, given by the indexes of its first and last matching position.
struct Cover {
    first: usize,
    last: usize,
}

/// Computes `ts_rank_cd`. `worth` has the factor for each weight, and `method` is the bit mask of length normalizations.
pub fn rank_by_covers(worth: &[f32; 4], vector: &Vector, query: &Query, method: i32) -> f32 {
    let spots = spots(vector, query);
    let (mut rank, mut covers, mut nearness, mut before) = (0.0, 0, 0.0, 0.0);
    let mut from = 0;
    while let Some(Cover { first, last }) = cover(&spots, query, from) {
        let at = |spot: usize| f64::from(spots[spot].place.at);
        let cost: f64 = spots[first..=last].iter().map(|spot| 1.0 / f64::from(worth[usize::from(spot.place.weight)])).sum();
        let others = at(last) - at(first) - (last - first) as f64;
        // Words beyond the greatest position all share it, which can make the count negative.
        let others = if others < 0.0 { ((last - first) / 2) as f64 } else { others };
        rank += (last - first + 1) as f64 / cost / (1.0 + others);
        let middle = (at(first) + at(last)) / 2.0;
        if covers > 0 && middle > before {
            nearness += 1.0 / (middle - before);
        }
        before = middle;
        covers += 1;
        from = first + 1;
    }
    by_length(rank, vector, method, f64::from(covers), nearness) as f32
}

fn by_length(mut rank: f64, vector: &Vector, method: i32, covers: f64, nearness: f64) -> f64 {
    let lexemes = vector.0.len() as f64;
    let places = vector.0.iter().map(|lexeme| lexeme.places.len().max(1)).sum::<usize>() as f64;
    let has = |bit: i32| method & bit != 0 && lexemes > 0.0;
    if has(1) {
        rank /= (places + 1.0).ln();
    }
    if has(2) {
        rank /= places;
    }
    if has(4) && nearness > 0.0 {
        rank /= covers / nearness;
    }
    if has(8) {
        rank /= lexemes;
    }
    if has(16) {
        rank /= (lexemes + 1.0).ln() / 2f64.ln();
    }
    if method & 32 != 0 { rank / (rank + 1.0) } else { rank }
}

fn spots<'a>(vector: &'a Vector, query: &Query) -> Vec<Hit<'a>> {
    let mut words: Vec<&Word> = vec![];
    query.0.iter().for_each(|node| node.words(&mut words));
    let is_it = |lexeme: &Lexeme, word: &Word| if word.is_prefix { lexeme.word.starts_with(&word.text) } else { lexeme.word == word.text };
    let mut found: Vec<(Place, &str)> = vec![];
    for lexeme in vector.0.iter().inspect(|_| quire_kit::cancel::checkpoint()).filter(|lexeme| words.iter().any(|word| is_it(lexeme, word)))
    {
        found.extend(lexeme.places.iter().map(|place| (*place, lexeme.word.as_str())));
    }
    found.sort_by_key(|(place, _)| (place.at, place.weight));
    let mut spots: Vec<Hit<'a>> = vec![];
    for (place, word) in found {
        match spots.last_mut().filter(|spot| spot.place == place) {
            Some(spot) => spot.words.push(word),
            None => spots.push(Hit { place, words: vec![word] }),
        }
    }
    spots
}

/// Finds the next cover, a shortest span of a document that matches a text search query, that begins at or after the index `from`.
fn cover(spots: &[Hit<'_>], query: &Query, from: usize) -> Option<Cover> {
    let last = (from..spots.len()).find(|last| is_match(&spots[from..=*last], query))?;
    let first = (from..=last).rev().find(|first| is_match(&spots[*first..=last], query))?;
    Some(Cover { first, last })
}

fn is_match(spots: &[Hit<'_>], query: &Query) -> bool {
    let lexeme = |spot: &Hit<'_>, word: &&str| Lexeme { word: (*word).to_string(), places: vec![spot.place] };
    let lexemes = spots.iter().flat_map(|spot| spot.words.iter().map(move |word| lexeme(spot, word)));
    Vector::of(lexemes.collect()).is_ok_and(|vector| matches(&vector, query))
}
