//! The switches of the optimizer's rules.

use std::hash::{Hash, Hasher};

use datafusion::common::extensions_options;
use datafusion::config::ConfigExtension;

extensions_options! {
    /// Switches for optimizer rules and other optimizations. Each is the session parameter `quire.…` of the same name.
    pub struct OptimizerOptions {
        /// Whether joins are reordered by estimated cost.
        pub join_reordering: bool, default = true
        /// Whether the choice of a join's build side counts the rows that runtime filters drop.
        pub filtered_builds: bool, default = true
        /// Whether IN and EXISTS filter the relation that has the key before it is joined with others.
        pub semi_join_pushdown: bool, default = true
        /// Whether a grouped subquery is computed only for the keys that the outer query needs.
        pub magic_sets: bool, default = true
        /// Whether a subplan that occurs twice in a query is computed once.
        pub shared_subplans: bool, default = true
        /// Whether counts and sums without groups over the same filtered scan are computed together, and a total over a join is
        /// computed from that join's groups.
        pub merged_aggregates: bool, default = true
        /// Whether numerics whose values fit into 64 bits use 64-bit arithmetic.
        pub narrow_decimals: bool, default = true
        /// Whether scans cache the results of join predicates in lookup tables.
        pub tabulated_conditions: bool, default = true
        /// Whether scans are filtered by the keys of a join's build side.
        pub join_keys: bool, default = true
        /// Whether rows are grouped in a streaming way if the table is sorted by a group key.
        pub ordered_grouping: bool, default = true
        /// Whether consecutive groups, and groups of dictionary codes or dense integers, are identified without a hash table.
        pub direct_grouping: bool, default = true
        /// Whether rows are grouped below joins, DISTINCT aggregates are computed in two steps, and texts that a primary key determines
        /// are fetched after grouping.
        pub eager_aggregation: bool, default = true
        /// Whether rows are grouped by Quire's own hash aggregation.
        pub hash_grouping: bool, default = true
        /// Whether windows, the top rows of each group and sorts use Quire's own operators.
        pub direct_windows: bool, default = true
        /// Whether hash joins on integer keys use Quire's own operator.
        pub direct_joins: bool, default = true
        /// Whether outer joins become inner or anti joins, and inner joins become semi joins, where possible.
        pub join_reduction: bool, default = true
        /// Whether columns that no sort key reads are computed after ORDER BY and LIMIT.
        pub late_columns: bool, default = true
        /// Whether joins without an equality sort one side and search it, where their condition allows.
        pub searching_joins: bool, default = true
    }
}

impl ConfigExtension for OptimizerOptions {
    const PREFIX: &'static str = "quire";
}

impl OptimizerOptions {
    fn all(&self) -> [bool; 18] {
        let OptimizerOptions {
            join_reordering,
            filtered_builds,
            semi_join_pushdown,
            magic_sets,
            shared_subplans,
            merged_aggregates,
            narrow_decimals,
            tabulated_conditions,
            join_keys,
            ordered_grouping,
            direct_grouping,
            eager_aggregation,
            hash_grouping,
            direct_windows,
            direct_joins,
            join_reduction,
            late_columns,
            searching_joins,
        } = *self;
        [
            join_reordering,
            filtered_builds,
            semi_join_pushdown,
            magic_sets,
            shared_subplans,
            merged_aggregates,
            narrow_decimals,
            tabulated_conditions,
            join_keys,
            ordered_grouping,
            direct_grouping,
            eager_aggregation,
            hash_grouping,
            direct_windows,
            direct_joins,
            join_reduction,
            late_columns,
            searching_joins,
        ]
    }
}

impl PartialEq for OptimizerOptions {
    fn eq(&self, other: &Self) -> bool {
        self.all() == other.all()
    }
}

impl Eq for OptimizerOptions {}

impl Hash for OptimizerOptions {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.all().hash(state);
    }
}
