//! The 22 queries with the specification's validation parameters (clause 2.4), as one statement each.

/// The direction of a sort key: ascending or descending.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Ascending,
    Descending,
}
use Direction::{Ascending, Descending};

/// A TPC-H query, with what is needed to check its answer.
#[derive(Debug)]
pub(crate) struct Query {
    pub(crate) number: u8,
    template: &'static str,
    /// The indexes of result columns that are averages or ratios. They are compared with a tolerance, since servers divide to different
    /// precision.
    pub(crate) approximate: &'static [usize],
    /// The query's ORDER BY, as indexes of result columns with their directions.
    pub(crate) sort: &'static [(usize, Direction)],
}

impl Query {
    /// Returns the query's SQL at this scale. Only query 11 depends on it: its fraction is 0.0001 / scale (clause 2.4.11.3).
    pub(crate) fn sql(&self, scale: f64) -> String {
        let fraction = format!("{:.14}", 0.0001 / scale);
        self.template.replace("{fraction}", fraction.trim_end_matches('0'))
    }
}

macro_rules! query {
    ($number:literal, $file:literal, $approximate:expr, $sort:expr) => {
        Query { number: $number, template: include_str!(concat!("../queries/", $file)), approximate: &$approximate, sort: &$sort }
    };
}

/// The 22 TPC-H queries, in order.
pub(crate) static QUERIES: [Query; 22] = [
    query!(1, "q01.sql", [6, 7, 8], [(0, Ascending), (1, Ascending)]),
    query!(2, "q02.sql", [], [(0, Descending), (2, Ascending), (1, Ascending), (3, Ascending)]),
    query!(3, "q03.sql", [], [(1, Descending), (2, Ascending)]),
    query!(4, "q04.sql", [], [(0, Ascending)]),
    query!(5, "q05.sql", [], [(1, Descending)]),
    query!(6, "q06.sql", [], []),
    query!(7, "q07.sql", [], [(0, Ascending), (1, Ascending), (2, Ascending)]),
    query!(8, "q08.sql", [1], [(0, Ascending)]),
    query!(9, "q09.sql", [], [(0, Ascending), (1, Descending)]),
    query!(10, "q10.sql", [], [(2, Descending)]),
    query!(11, "q11.sql", [], [(1, Descending)]),
    query!(12, "q12.sql", [], [(0, Ascending)]),
    query!(13, "q13.sql", [], [(1, Descending), (0, Descending)]),
    query!(14, "q14.sql", [0], []),
    query!(15, "q15.sql", [], [(0, Ascending)]),
    query!(16, "q16.sql", [], [(3, Descending), (0, Ascending), (1, Ascending), (2, Ascending)]),
    query!(17, "q17.sql", [0], []),
    query!(18, "q18.sql", [], [(4, Descending), (3, Ascending)]),
    query!(19, "q19.sql", [], []),
    query!(20, "q20.sql", [], [(0, Ascending)]),
    query!(21, "q21.sql", [], [(1, Descending), (0, Ascending)]),
    query!(22, "q22.sql", [], [(0, Ascending)]),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_query_is_one_statement_without_a_placeholder() {
        for (index, query) in QUERIES.iter().enumerate() {
            assert_eq!(usize::from(query.number), index + 1);
            let sql = query.sql(30.0);
            assert!(!sql.contains([';', '{', ':']), "query {}", query.number);
        }
        assert!(QUERIES[10].sql(30.0).contains("* 0.00000333333333\n"));
        assert!(QUERIES[10].sql(1.0).contains("* 0.0001\n"));
    }
}
