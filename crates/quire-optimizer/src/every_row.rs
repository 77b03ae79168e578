//! Macros for operators that pass every row of their one input on.

/// An operator's name and its only input, `input`: a part of its `impl ExecutionPlan`. `over` makes it again for another input.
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

/// What an operator says of itself that gives the rows of its only input, all of them and partition by partition: a part of its
/// `impl ExecutionPlan`.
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
