//! Builds the queries over the changed rows of tables. They read no old snapshot.
//!
//! A table's old rows are its new rows minus its changes, and a join is linear in each table. So the change of a join is a sum with one
//! term for each non-empty set of changed tables: the join of their changes with the new rows of the other tables. A term of an even number
//! of tables is subtracted.
//!
//! An outer join is not linear in its nullable side, but it equals an inner join with one more row of NULL for each key that has no
//! partner. So the changes of such a table include that row wherever a key has gained its first partner or lost its last one.

use quire_binder::compose::{binary, from_item, new_columns, query_of, select, unnamed_column};
use quire_binder::tree::{Column, Expr, FromItem, JoinKind, Query, Relation, Source};
use quire_binder::{Binder, Result, Type};

use crate::building::{count_of, grouped, matching, new_grouping, staged_rows};
use crate::joins::{JoinedTable, nullable_side};
use crate::shape::{Method, Shape};

/// The most tables of a query that may have changed in one refresh. They give 31 terms, which is seldom faster than the whole query.
pub const CHANGED_TABLES_MAX: usize = 5;

/// Returns each non-empty subset of the places from 0 to `count`.
pub fn term_places(count: usize) -> Vec<Vec<usize>> {
    assert!(count <= CHANGED_TABLES_MAX, "the caller counts the changed tables");
    (1..1usize << count).map(|set| (0..count).filter(|place| (set >> place) & 1 == 1).collect()).collect()
}

/// Builds the term for the tables with the indexes `changed`, whose changes it reads under the numbers from `staged` on.
pub(crate) fn term(binder: &mut Binder<'_>, shape: &Shape, changed: &[usize], staged: u64) -> Result<Query> {
    let mut input = shape.select.clone();
    let mut sign = changed.len().is_multiple_of(2).then(|| Expr::integer(-1, Type::INT8));
    for (at, number) in changed.iter().zip(staged..) {
        let own = read_changes(binder, &mut input.from, &shape.tables[*at], number)?;
        sign = Some(match sign {
            Some(others) => binary(binder, others, "*", own)?,
            None => own,
        });
    }
    let sign = sign.expect("a term has a changed table");
    let grouping = shape.grouping();
    let mut keys: Vec<Expr> = grouping.keys.into_iter().map(|(_, key)| key).collect();
    let aggregates = match &shape.method {
        Method::Rows => {
            input.targets.push(sign);
            return Ok(query_of(binder, input));
        }
        Method::Groups(_) => vec![],
        Method::ShownSums(_) => grouping.aggregates.into_iter().map(|(_, aggregate)| aggregate).collect(),
        Method::KeptSums(sums) => {
            keys = sums.row_keys();
            sums.parts.clone()
        }
    };
    if !aggregates.is_empty() {
        keys.push(sign);
    }
    let grouping = new_grouping(binder, keys, aggregates);
    Ok(query_of(binder, grouped(input.from, input.filter, grouping)))
}

/// Makes a FROM clause read a table's changes in place of its rows, and returns their sign.
fn read_changes(binder: &mut Binder<'_>, from: &mut [FromItem], joined: &JoinedTable, number: u64) -> Result<Expr> {
    let keys = new_columns(binder, joined.partner_keys().iter().map(|key| key.ty));
    let mut conditions = vec![];
    if let Some(outer) = &joined.outer {
        conditions.clone_from(&outer.other);
        for (equality, key) in outer.equalities.iter().zip(&keys) {
            conditions.push(binary(binder, equality.other.clone(), "=", key.expr())?);
        }
    }
    let (changes, sign) = signed_rows(binder, joined, keys, number);
    let mut items: Vec<&mut FromItem> = from.iter_mut().collect();
    while let Some(item) = items.pop() {
        match item {
            FromItem::Relation(relation) => {
                if relation.id == changes.id {
                    **relation = changes.clone();
                }
            }
            FromItem::Join(join) => {
                let join = &mut **join;
                if matches!(nullable_side(join), Some(FromItem::Relation(relation)) if relation.id == changes.id) {
                    join.kind = JoinKind::Inner;
                    join.condition = Some(Expr::and(conditions.clone()));
                }
                items.push(&mut join.left);
                items.push(&mut join.right);
            }
        }
    }
    Ok(sign)
}

/// Creates the relation of a table's changes: the columns that the query reads, then `keys`, then the sign. Also returns the sign.
fn signed_rows(binder: &mut Binder<'_>, joined: &JoinedTable, keys: Vec<Column>, number: u64) -> (Relation, Expr) {
    let sign = unnamed_column(binder.new_id(), Type::INT8);
    let columns = joined.read_columns().into_iter().chain(keys).chain([sign.clone()]).collect();
    (Relation { columns, source: Source::Ephemeral(number), ..joined.relation.clone() }, sign.expr())
}

/// Builds the query that selects the partners among the changes of a nullable table, and adds their keys.
pub(crate) fn changed_partners(binder: &mut Binder<'_>, joined: &JoinedTable, staged: u64) -> Query {
    let (changes, sign) = signed_rows(binder, joined, vec![], staged);
    let targets = joined.read_columns().iter().map(Column::expr).chain(joined.partner_keys()).chain([sign]).collect();
    select(binder, targets, vec![changes], Some(Expr::and(joined.partner_conditions())))
}

/// Builds the query for the keys of a nullable table, each with its number of partners. With `staged`, it returns only the keys that it
/// reads under that number, which must be distinct.
pub(crate) fn partner_counts(binder: &mut Binder<'_>, joined: &JoinedTable, staged: Option<u64>) -> Result<Query> {
    let keys = joined.partner_keys();
    let mut from = vec![from_item(joined.relation.clone())];
    let mut conditions = joined.partner_conditions();
    if let Some(number) = staged {
        let wanted = staged_rows(binder, number, keys.iter().map(|key| key.ty).collect());
        conditions.extend_from_slice(matching(binder, keys.clone(), &wanted, &vec![false; keys.len()])?.conjuncts());
        from.insert(0, from_item(wanted));
    }
    let grouping = new_grouping(binder, keys, vec![count_of(None)]);
    Ok(query_of(binder, grouped(from, Some(Expr::and(conditions)), grouping)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_terms_add_up_to_the_change_of_a_product() {
        let new = [7i64, 11, 13];
        let changes = [2i64, -3, 5];
        let term = |places: Vec<usize>| {
            let product: i64 = (0..3).map(|at| if places.contains(&at) { changes[at] } else { new[at] }).product();
            if places.len().is_multiple_of(2) { -product } else { product }
        };
        assert_eq!(term_places(3).into_iter().map(term).sum::<i64>(), 7 * 11 * 13 - 5 * 14 * 8);
        assert!(term_places(0).is_empty());
    }
}
