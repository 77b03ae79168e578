//! Matches restrictions and a wanted order with one index.

use quire_binder::Type;
use quire_binder::tree::{Constant, Expr, ExprKind, Id, SortKey};
use quire_settings::extension_parameters::TrigramThresholds;
use quire_table::cursor::Direction;

use super::indexes::{Index, StoredTable};
use super::query::UNKNOWN_ROWS;
use super::restrictions::{KeyTest, Restriction, is_key};
use super::{DEFAULT_SELECTIVITY, Planner};
use crate::program::conditions::{is_text, rejects_null};
use crate::program::plan::{Search, TermTest};

/// The default estimate of how many rows have the same value in a column without statistics.
const ROWS_PER_VALUE: f64 = 10.0;
/// The estimated fraction of a table's rows that are in a partial index, or that have a NULL.
const SUBSET_SELECTIVITY: f64 = 0.2;
/// The cap on the estimated rows of a closed range or an inverted index search. For an open range the cap is three times as high.
const RANGE_ROWS_MAX: f64 = 100.0;
/// The threshold above which the row estimate for an index key's value grows only slowly, since applications look for the rare values of a
/// column.
const KEY_ROWS_TRUSTED: f64 = 1_000.0;

/// A candidate way to read a table: an index and a search in it, or a full scan.
pub(super) struct IndexMatch<'i> {
    pub(super) index: Option<&'i Index>,
    pub(super) search: Search,
    /// The IN lists of an index search. Each element is looked up separately.
    pub(super) lists: Vec<KeyList>,
    /// The positions of the conditions that an index search uses, each with whether the search makes it redundant.
    pub(super) used: Vec<(usize, bool)>,
    pub(super) direction: Direction,
    pub(super) sorted: usize,
    /// The estimated number of rows that one index search returns.
    pub(super) rows: f64,
    pub(super) is_unique: bool,
}

pub(super) struct KeyList {
    /// The position of the index key that an IN list is matched with.
    place: usize,
    pub(super) id: Id,
    pub(super) array: Expr,
    pub(super) descending: bool,
}

impl KeyList {
    pub(super) fn expected_length(&self) -> f64 {
        length_of(&self.array)
    }
}

pub(super) fn length_of(array: &Expr) -> f64 {
    if let ExprKind::Array(elements) = &array.without_implicit_casts().kind { elements.len() as f64 } else { UNKNOWN_ROWS }
}

impl<'i> IndexMatch<'i> {
    pub(super) fn all_rows(index: Option<&'i Index>, rows: f64) -> IndexMatch<'i> {
        let (search, direction) = (Search::default(), Direction::Unordered);
        IndexMatch { index, search, lists: vec![], used: vec![], direction, sorted: 0, rows, is_unique: false }
    }

    /// Whether the scan reads only a part of the table.
    pub(super) fn narrows(&self) -> bool {
        !self.used.is_empty() || self.index.is_some_and(|index| index.predicate.is_some())
    }

    fn note(&mut self, restriction: &Restriction<'_>) {
        self.used.push((restriction.condition, restriction.is_exact));
    }
}

impl Planner<'_> {
    /// Estimates the fraction of a table's rows that pass a restriction.
    pub(super) fn selectivity(&self, table: &StoredTable, restriction: &Restriction<'_>) -> f64 {
        let of_value =
            || 1.0 / table.distinct(restriction.key, self.scope).unwrap_or((table.rows / ROWS_PER_VALUE).clamp(2.0, KEY_ROWS_TRUSTED));
        match &restriction.test {
            KeyTest::Equal(_) if restriction.key.ty != Type::BOOL => of_value(),
            KeyTest::Among(array) => (of_value() * length_of(array)).min(1.0),
            KeyTest::Other { .. } => SUBSET_SELECTIVITY,
            KeyTest::Equal(_) | KeyTest::Null | KeyTest::Bound { .. } => DEFAULT_SELECTIVITY,
        }
    }

    pub(super) fn match_index<'i>(&mut self, table: &StoredTable, index: &'i Index, restrictions: &[Restriction<'_>]) -> IndexMatch<'i> {
        let mut found = IndexMatch::all_rows(Some(index), table.rows * if index.predicate.is_some() { SUBSET_SELECTIVITY } else { 1.0 });
        if index.scheme.is_some() {
            match_terms(&mut found, index, restrictions, self.context.in_force().planning.trigram_thresholds);
        } else {
            self.match_equalities(&mut found, table, index, restrictions);
            match_range(&mut found, index, restrictions);
        }
        if found.narrows() && found.rows > KEY_ROWS_TRUSTED {
            found.rows = KEY_ROWS_TRUSTED * (found.rows / KEY_ROWS_TRUSTED).powf(0.2);
        }
        found.is_unique = index.path.is_unique && found.search.equal.iter().flatten().count() == index.keys.len();
        // Of two indexes that promise the same, the one that meets more conditions is the safer.
        found.rows = if found.is_unique { 1.0 } else { found.rows.max(1.0) + 1.0 / (1 + found.used.len()) as f64 };
        found
    }

    fn match_equalities(&mut self, found: &mut IndexMatch<'_>, table: &StoredTable, index: &Index, restrictions: &[Restriction<'_>]) {
        for (place, key) in index.keys.iter().enumerate() {
            let fixing = restrictions.iter().filter(|own| matches!(own.test, KeyTest::Equal(_) | KeyTest::Null | KeyTest::Among(_)));
            let fixing = fixing.filter(|own| is_key(own.key, key)).min_by_key(|own| matches!(own.test, KeyTest::Among(_)));
            let Some(restriction) = fixing else { return };
            found.note(restriction);
            found.rows *= self.selectivity(table, restriction);
            found.search.equal.push(match &restriction.test {
                KeyTest::Equal(value) => Some(Expr::clone(value)),
                KeyTest::Among(array) => {
                    let id = self.new_id();
                    found.rows /= length_of(array).max(1.0);
                    found.lists.push(KeyList { place, id, array: Expr::clone(array), descending: false });
                    array.ty.element(self.catalog).map(|element| Expr::column(id, element))
                }
                _ => None,
            });
        }
    }

    /// Chooses an index search's direction so that it yields rows sorted by as many keys of `order` as the index allows.
    pub(super) fn match_order(&self, found: &mut IndexMatch<'_>, order: &[SortKey<Expr>], table: &StoredTable, conditions: &[Expr]) {
        let Some(index) = found.index.filter(|index| index.scheme.is_none()) else { return };
        let (fixed, mut lists_done, mut is_useful) = (found.search.equal.len(), 0, false);
        let mut next = fixed;
        for wanted in order {
            let Some(place) = index.keys.iter().position(|key| is_key(&wanted.key, key)) else { break };
            match found.lists.iter().position(|list| list.place == place) {
                Some(list) if list == lists_done && index.path.keys[place].is_ordered => {
                    (found.lists[list].descending, lists_done, is_useful) = (wanted.descending, lists_done + 1, true);
                }
                None if place < fixed => {}
                None if place == next && lists_done == found.lists.len() && index.path.keys[place].is_ordered => {
                    let options = index.path.keys[place].options;
                    let is_backward = wanted.descending != options.descending;
                    let excludes_nulls = |condition| rejects_null(condition, self.catalog, &|operand| is_key(operand, &wanted.key));
                    let nulls_fit = (wanted.nulls_first != options.nulls_first) == is_backward
                        || index.path.keys[place].column.is_some_and(|position| !table.access.def.columns[position].nullable)
                        || conditions.iter().any(excludes_nulls);
                    if !nulls_fit || next > fixed && is_backward != matches!(found.direction, Direction::Backward) {
                        break;
                    }
                    (found.direction, next, is_useful) =
                        (if is_backward { Direction::Backward } else { Direction::Forward }, next + 1, true);
                }
                _ => break,
            }
            found.sorted += 1;
        }
        if !is_useful && found.sorted < order.len() {
            found.sorted = 0;
        }
    }
}

fn match_range(found: &mut IndexMatch<'_>, index: &Index, restrictions: &[Restriction<'_>]) {
    let place = found.search.equal.len();
    let ordered = index.path.keys[place..].iter().take_while(|key| key.is_ordered).count();
    let keys @ [key, ..] = &index.keys[place..place + ordered] else { return };
    let own = || restrictions.iter().filter(|restriction| is_key(restriction.key, key));
    for restriction in own() {
        if let KeyTest::Bound { pairs, is_upper, is_inclusive } = &restriction.test
            && let bound @ None = &mut found.search.bounds[usize::from(*is_upper)]
        {
            let values = pairs.iter().zip(keys).take_while(|((own, _), key)| is_key(own, key)).map(|((_, value), _)| Expr::clone(value));
            *bound = Some((values.collect(), *is_inclusive));
            found.note(restriction);
        }
    }
    let mut ends = found.search.bounds.iter().flatten().count();
    for restriction in own().filter(|_| is_text(key.ty)) {
        if let KeyTest::Other { operator: "~~", is_key_left: true, value } = restriction.test
            && ends == 0
            && !begins_with_wildcard(value)
        {
            (found.search.pattern, ends) = (Some(value.clone()), 2);
            found.note(restriction);
        }
    }
    match ends {
        0 => {}
        1 => found.rows = (found.rows * DEFAULT_SELECTIVITY).min(3.0 * RANGE_ROWS_MAX),
        _ => found.rows = (found.rows * SUBSET_SELECTIVITY).min(RANGE_ROWS_MAX),
    }
}

fn begins_with_wildcard(mut pattern: &Expr) -> bool {
    while let ExprKind::Operator(_, operands) = &pattern.kind {
        pattern = &operands[0];
    }
    matches!(pattern.as_constant(), Some(Constant::Text(text)) if text.starts_with(['%', '_']))
}

fn match_terms(found: &mut IndexMatch<'_>, index: &Index, restrictions: &[Restriction<'_>], thresholds: TrigramThresholds) {
    for restriction in restrictions.iter().filter(|restriction| is_key(restriction.key, &index.keys[0])) {
        let (operator, is_key_left, value) = match &restriction.test {
            KeyTest::Other { operator, is_key_left, value } => (*operator, *is_key_left, *value),
            KeyTest::Equal(value) => ("=", true, &**value),
            _ => continue,
        };
        // At a threshold of 0 the index would find every row.
        let threshold = thresholds.of_operator(operator);
        if let Some(scheme) = index.scheme.filter(|scheme| scheme.answers(operator, is_key_left) && threshold != Some(0.0)) {
            found.search.terms.push((TermTest { scheme, operator, is_key_left, threshold }, value.clone()));
            found.used.push((restriction.condition, false));
            // A B-tree is better for an equality, and worse for a pattern that may have no prefix.
            found.rows = if operator == "=" {
                found.rows * DEFAULT_SELECTIVITY
            } else {
                (found.rows * SUBSET_SELECTIVITY).min(RANGE_ROWS_MAX) / 2.0
            };
        }
    }
}
