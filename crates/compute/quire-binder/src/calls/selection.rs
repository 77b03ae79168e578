//! Chooses among the overloads of a function or operator, by sections 10.2 and 10.3 of PostgreSQL's manual.

use crate::tree::CastContext;
use crate::{Binder, Type};

/// The reason why overload resolution failed: no candidate matches, or several do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mismatch {
    None,
    Ambiguous,
}

/// A candidate overload: its index in the caller's list, and its parameter types.
type Entry<'t> = (usize, &'t [Type]);

impl Binder<'_> {
    /// Returns the index of the overload that best matches the given argument types. Each candidate has as many parameters as there are
    /// arguments.
    pub(super) fn best_candidate(&self, given: &[Type], candidates: &[&[Type]]) -> Result<usize, Mismatch> {
        let mut left: Vec<Entry<'_>> = candidates.iter().copied().enumerate().filter(|(_, taken)| self.accepts(taken, given)).collect();
        if left.is_empty() {
            return Err(Mismatch::None);
        }
        let given: Vec<Type> = given.iter().map(|ty| ty.base(self.catalog).plain()).collect();
        retain_best_matches(&mut left, &given, &|given, taken| given == taken);
        retain_best_matches(&mut left, &given, &|given, taken| {
            given == taken || taken.is_preferred() && taken.category(self.catalog) == given.category(self.catalog)
        });
        if left.len() > 1 && given.contains(&Type::UNKNOWN) {
            left = self.by_categories_of_unknowns(&left, &given).unwrap_or(left);
            // As a last resort the unknown arguments get the one type that all others have.
            let mut known = given.iter().filter(|ty| **ty != Type::UNKNOWN);
            if let Some(only) = known.next().filter(|first| left.len() > 1 && known.all(|other| other == *first)) {
                left.retain(|(_, taken)| self.accepts(taken, &vec![*only; given.len()]));
            }
        }
        if let [(place, _)] = left[..] { Ok(place) } else { Err(Mismatch::Ambiguous) }
    }

    fn accepts(&self, taken: &[Type], given: &[Type]) -> bool {
        given.iter().zip(taken).all(|(given, taken)| taken.is_polymorphic() || self.can_coerce(*given, *taken, CastContext::Implicit))
            && self.substitution(given, taken).is_some()
    }

    /// Narrows the candidates by the type category at each `unknown` argument: string if any candidate takes a string there, or else the
    /// category that all take. Preferred types win. Returns `None` if this decides nothing.
    fn by_categories_of_unknowns<'t>(&self, all: &[Entry<'t>], given: &[Type]) -> Option<Vec<Entry<'t>>> {
        let mut left = all.to_vec();
        for place in (0..given.len()).filter(|place| given[*place] == Type::UNKNOWN) {
            let category_of = |(_, taken): &Entry<'_>| taken[place].category(self.catalog);
            let first = category_of(all.first()?);
            let category = match all.iter().any(|entry| category_of(entry) == b'S') {
                true => b'S',
                false => all.iter().all(|entry| category_of(entry) == first).then_some(first)?,
            };
            let has_preferred = all.iter().any(|entry| category_of(entry) == category && entry.1[place].is_preferred());
            left.retain(|entry| category_of(entry) == category && entry.1[place].is_preferred() == has_preferred);
        }
        Some(left).filter(|left| !left.is_empty())
    }
}

/// Retains the candidates for which the largest number of typed arguments pass `test`.
fn retain_best_matches(left: &mut Vec<Entry<'_>>, given: &[Type], test: &dyn Fn(Type, Type) -> bool) {
    let count =
        |taken: &[Type]| given.iter().zip(taken).filter(|(given, taken)| **given != Type::UNKNOWN && test(**given, **taken)).count();
    let most = left.iter().map(|(_, taken)| count(taken)).max();
    left.retain(|(_, taken)| Some(count(taken)) == most);
}
