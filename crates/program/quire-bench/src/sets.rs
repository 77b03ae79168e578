//! Refresh sets: the rows that RF1 inserts and RF2 deletes (clauses 2.6 and 2.7). A scale and a set's number always give the same rows.
//!
//! The sets are made as `dbgen -U` makes them. `tpchgen` has no generator for them, but it can generate parts beyond the end of a table,
//! with the same distributions and correct totals. Set n takes its new orders from the n-th thousandth after the base (the initial data),
//! and deletes the n-th thousandth of the base by key.
//!
//! The base uses the first 8 of every 32 keys (clause 4.2.3). A new order's key is that of an order which its set deletes, plus 8. So no
//! new key collides with the base or another set, and new rows lie among the old ones rather than at the end.

use std::iter::Peekable;
use std::ops::RangeInclusive;

use tpchgen::generators::{LineItem, LineItemGenerator, LineItemGeneratorIterator, Order, OrderGenerator, OrderGeneratorIterator};

/// The number of refresh sets. After the last one, no order of the initial data is left to delete.
pub(crate) const SETS_MAX: u16 = 1000;
/// The smallest scale factor: below it a refresh set would have no orders.
pub(crate) const SCALE_MIN: f64 = 0.001;
/// How many of every 32 TPC-H order keys the initial data uses. The others are free for new orders.
pub(crate) const BASE_KEYS: i64 = 8;
/// TPC-H's order keys are sparse: their pattern of used and free values repeats after this many keys.
pub(crate) const KEY_PERIOD: i64 = 32;

/// An inclusive range of the numbers of TPC-H refresh sets: the rows that RF1 inserts and RF2 deletes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sets {
    first: u16,
    last: u16,
}

impl Sets {
    pub(crate) fn numbers(self) -> RangeInclusive<u16> {
        self.first..=self.last
    }
}

/// Parses a range of refresh sets from the command line: `7`, or `1-20`.
pub(crate) fn parse_sets(text: &str) -> Result<Sets, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse::<u16>(), last.parse::<u16>()) {
        (Ok(first), Ok(last)) if (1..=last).contains(&first) && last <= SETS_MAX => Ok(Sets { first, last }),
        _ => Err(format!("sets are one number from 1 to {SETS_MAX} or two, the smaller one first: 7 or 1-20")),
    }
}

/// One refresh set, identified by its number and the scale factor.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RefreshSet {
    scale: f64,
    number: u16,
}

/// An order that RF1 inserts, with its line items.
pub(crate) type NewOrder = (Order<'static>, Vec<LineItem<'static>>);

impl RefreshSet {
    pub(crate) fn new(scale: f64, number: u16) -> RefreshSet {
        assert!(scale >= SCALE_MIN, "the command line has been checked");
        assert!((1..=SETS_MAX).contains(&number), "the command line has been checked");
        RefreshSet { scale, number }
    }

    /// Returns the number of orders that the refresh set inserts, and also deletes: a thousandth of the initial orders.
    pub(crate) fn orders(self) -> i64 {
        self.base() / i64::from(SETS_MAX)
    }

    fn base(self) -> i64 {
        OrderGenerator::calculate_row_count(self.scale, 1, 1)
    }

    /// Returns the positions of the orders that the refresh set deletes, counted from 1 in the initial data.
    fn places(self) -> RangeInclusive<i64> {
        let first = self.orders() * i64::from(self.number - 1) + 1;
        first..=first + self.orders() - 1
    }

    /// Returns the keys of the orders that RF2 deletes, in ascending order.
    pub(crate) fn old_keys(self) -> Vec<i64> {
        self.places().map(OrderGenerator::make_order_key).collect()
    }

    /// Returns the orders that RF1 inserts, with their lines, in the order of their keys.
    pub(crate) fn new_orders(self) -> NewOrders {
        let parts_of_base = (self.base() + self.orders() - 1) / self.orders();
        let part = i32::try_from(parts_of_base).expect("at the smallest scale they are at most 2000") + i32::from(self.number);
        let parts = i32::from(SETS_MAX);
        NewOrders {
            places: self.places(),
            orders: OrderGenerator::new(self.scale, part, parts).iter(),
            lines: LineItemGenerator::new(self.scale, part, parts).iter().peekable(),
        }
    }
}

/// An iterator over the orders that a refresh set inserts, with their lines.
#[derive(Debug)]
pub(crate) struct NewOrders {
    places: RangeInclusive<i64>,
    orders: OrderGeneratorIterator<'static>,
    lines: Peekable<LineItemGeneratorIterator<'static>>,
}

impl Iterator for NewOrders {
    type Item = NewOrder;

    fn next(&mut self) -> Option<NewOrder> {
        let mut order = self.orders.next()?;
        let place = self.places.next().expect("a part has a thousandth of the base's rows, as the set has");
        let key = OrderGenerator::make_order_key(place) + BASE_KEYS;
        let mut lines = vec![];
        while let Some(mut line) = self.lines.next_if(|line| line.l_orderkey == order.o_orderkey) {
            line.l_orderkey = key;
            lines.push(line);
        }
        order.o_orderkey = key;
        Some((order, lines))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_two_sets_share_a_key_and_none_takes_one_of_the_base() {
        // the second scale's orders are not a multiple of a thousand
        for scale in [0.001, 0.0015] {
            let base: BTreeSet<i64> = OrderGenerator::new(scale, 1, 1).iter().map(|order| order.o_orderkey).collect();
            let (mut new, mut old) = (BTreeSet::new(), BTreeSet::new());
            for number in 1..=SETS_MAX {
                let set = RefreshSet::new(scale, number);
                let keys: Vec<i64> = set.new_orders().map(|(order, _)| order.o_orderkey).collect();
                assert_eq!(keys.len() as i64, set.orders());
                assert!(keys.iter().all(|key| new.insert(*key) && !base.contains(key)), "set {number}");
                let keys = set.old_keys();
                assert_eq!(keys.len() as i64, set.orders());
                assert!(keys.iter().all(|key| old.insert(*key) && base.contains(key) && key % KEY_PERIOD < BASE_KEYS), "set {number}");
            }
            assert!(new.iter().all(|key| key % KEY_PERIOD >= BASE_KEYS));
        }
    }

    #[test]
    fn a_new_order_has_its_lines_and_costs_what_they_do() {
        let content = |order: &Order<'static>| (order.o_totalprice.into_inner(), order.o_comment);
        let base: BTreeSet<(i64, &str)> = OrderGenerator::new(0.01, 1, 1).iter().map(|order| content(&order)).collect();
        for number in [1, 2, SETS_MAX] {
            let set = RefreshSet::new(0.01, number);
            assert_eq!(set.orders(), 15);
            let again: Vec<NewOrder> = set.new_orders().collect();
            assert_eq!(again, set.new_orders().collect::<Vec<_>>());
            for (order, lines) in again {
                assert!((1..=7).contains(&lines.len()));
                let mut total = 0;
                for (index, line) in lines.iter().enumerate() {
                    assert_eq!((line.l_orderkey, line.l_linenumber), (order.o_orderkey, index as i32 + 1));
                    let cents = [line.l_extendedprice, line.l_discount, line.l_tax].map(|amount| amount.into_inner());
                    total += cents[0] * (100 - cents[1]) / 100 * (100 + cents[2]) / 100;
                    assert!(line.l_shipdate > order.o_orderdate);
                }
                assert_eq!(total, order.o_totalprice.into_inner());
                assert!(!base.contains(&content(&order)), "the rows are new, not copies");
            }
        }
    }

    #[test]
    fn sets_are_one_number_or_two() {
        assert_eq!(parse_sets("7"), Ok(Sets { first: 7, last: 7 }));
        assert_eq!(parse_sets("1-1000").unwrap().numbers(), 1..=1000);
        for wrong in ["", "0", "0-3", "3-1", "1-1001", "1..3", "-", "1-"] {
            assert!(parse_sets(wrong).is_err(), "{wrong}");
        }
    }
}
