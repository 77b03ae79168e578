//! Macros for operators that pass every row of their one input on.

/// Implements `name`, `children` and `with_new_children` of `ExecutionPlan` for an operator with one field `input`. The operator's method
/// `over` rebuilds it for a new input.
#[macro_export]
macro_rules! has_one_input {
    ($name:literal) => {
        fn name(&self) -> &str {
            $name
        }

        fn children(&self) -> Vec<&std::sync::Arc<dyn datafusion::physical_plan::ExecutionPlan>> {
            vec![&self.input]
        }

        fn with_new_children(
            self: std::sync::Arc<Self>,
            mut children: Vec<std::sync::Arc<dyn datafusion::physical_plan::ExecutionPlan>>,
        ) -> datafusion::common::Result<std::sync::Arc<dyn datafusion::physical_plan::ExecutionPlan>> {
            let one = || datafusion::common::DataFusionError::Internal(concat!($name, " has one input").into());
            Ok(std::sync::Arc::new(self.over(children.pop().ok_or_else(one)?)?))
        }
    };
}

/// Implements the cardinality, statistics and partitioning methods of `ExecutionPlan` for an operator that returns all rows of its only
/// input, partition by partition.
#[macro_export]
macro_rules! gives_every_row {
    () => {
        $crate::gives_every_row!(|statistics| statistics);
    };
    ($told:expr) => {
        fn benefits_from_input_partitioning(&self) -> Vec<bool> {
            vec![false]
        }

        fn cardinality_effect(&self) -> datafusion::physical_plan::execution_plan::CardinalityEffect {
            datafusion::physical_plan::execution_plan::CardinalityEffect::Equal
        }

        fn child_stats_requests(&self, partition: Option<usize>) -> Vec<datafusion::physical_plan::statistics::ChildStats> {
            vec![datafusion::physical_plan::statistics::ChildStats::At(partition)]
        }

        fn statistics_from_inputs(
            &self,
            inputs: &[std::sync::Arc<datafusion::common::Statistics>],
            _: &datafusion::physical_plan::statistics::StatisticsArgs,
        ) -> datafusion::common::Result<std::sync::Arc<datafusion::common::Statistics>> {
            Ok($told(inputs[0].clone()))
        }
    };
}
