//! Definitions of sequences.

use crate::{ColumnId, SchemaId, SqlType, TableId};

/// The definition of a sequence. Each value is allocated once, in no guaranteed order across compute nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SequenceDef {
    pub id: TableId,
    pub schema: SchemaId,
    /// The sequence's name, unique among the relations of the schema.
    pub name: String,
    /// The sequence's data type: smallint, integer or bigint.
    pub ty: SqlType,
    /// The sequence's START value, to which RESTART returns.
    pub start: i64,
    /// The step between the sequence's values; never 0.
    pub increment: i64,
    /// The sequence's MINVALUE.
    pub min: i64,
    /// The sequence's MAXVALUE.
    pub max: i64,
    /// The minimum number of sequence values that a compute node reserves at a time.
    pub cache: i64,
    /// Whether the sequence wraps around at its limit instead of failing.
    pub cycle: bool,
    /// The OWNED BY column. Dropping that column drops the sequence.
    pub owner: Option<(TableId, ColumnId)>,
    /// The sequence's current position. Values up to this position have been allocated to compute nodes.
    pub position: SequencePosition,
    /// A counter of definition changes and `setval` calls. Values that a compute node reserved in an earlier epoch are void. The upper half
    /// may be chosen at random at creation, to distinguish the sequence from a dropped one with the same id.
    pub epoch: u64,
}

/// The position of a sequence, like PostgreSQL's `last_value` and `is_called`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SequencePosition {
    /// The sequence's last allocated value, or its first value if none has been allocated.
    pub last: i64,
    /// Whether the sequence value `last` has been allocated.
    pub called: bool,
}

impl SequenceDef {
    /// Computes the next block of at most `count` sequence values. Returns the first value, the number of values and the new position;
    /// `None` if the sequence is exhausted.
    pub fn take(&self, count: u64) -> Option<(i64, u64, SequencePosition)> {
        let step = i128::from(self.increment);
        let first = match self.position.called {
            false => i128::from(self.position.last),
            true => i128::from(self.position.last) + step,
        };
        let (min, max) = (i128::from(self.min), i128::from(self.max));
        let inside = first >= min && first <= max;
        let first = match (inside, self.cycle) {
            (true, _) => first,
            (false, true) => {
                if step > 0 {
                    min
                } else {
                    max
                }
            }
            (false, false) => return None,
        };
        let room = if step > 0 { (max - first) / step } else { (min - first) / step };
        let taken = i128::from(count.max(1)).min(room + 1);
        let last = first + step * (taken - 1);
        let fits = "a value between the sequence's bounds is a bigint";
        let position = SequencePosition { last: i64::try_from(last).expect(fits), called: true };
        Some((i64::try_from(first).expect(fits), u64::try_from(taken).expect("at most count"), position))
    }
}

/// The sequences that a DEFAULT takes values from.
pub fn sequences_of(default: &str) -> Vec<TableId> {
    default.split("nextval(").skip(1).filter_map(|rest| rest.split_once(')')?.0.parse().ok().map(TableId)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sequence(min: i64, max: i64, increment: i64, position: (i64, bool), cycle: bool) -> SequenceDef {
        SequenceDef {
            id: TableId(1),
            schema: SchemaId(1),
            name: "s".into(),
            ty: SqlType::Int8,
            start: min,
            increment,
            min,
            max,
            cache: 1,
            cycle,
            owner: None,
            position: SequencePosition { last: position.0, called: position.1 },
            epoch: 0,
        }
    }

    #[test]
    fn values_are_taken_up_to_the_end() {
        let check = |s: SequenceDef, count, expected: Option<(i64, u64, i64)>| {
            assert_eq!(s.take(count).map(|(first, n, at)| (first, n, at.last)), expected, "{s:?}");
        };
        check(sequence(1, i64::MAX, 1, (1, false), false), 32, Some((1, 32, 32)));
        check(sequence(1, i64::MAX, 1, (32, true), false), 32, Some((33, 32, 64)));
        check(sequence(1, 10, 3, (1, true), false), 32, Some((4, 3, 10)));
        check(sequence(1, 10, 3, (10, true), false), 1, None);
        check(sequence(1, 10, 3, (10, true), true), 2, Some((1, 2, 4)));
        check(sequence(-5, -1, -2, (-1, false), false), 9, Some((-1, 3, -5)));
        check(sequence(-5, -1, -2, (-5, true), true), 1, Some((-1, 1, -1)));
        check(sequence(1, i64::MAX, 1, (i64::MAX, true), false), 1, None);
        check(sequence(i64::MIN, i64::MAX, i64::MAX, (i64::MIN, true), false), 9, Some((-1, 2, i64::MAX - 1)));
    }
}
