//! The scalar form of LIKE agrees with Arrow. `tests/slt` compares all forms with their kernels.
#![allow(clippy::unwrap_used)]

use arrow::array::StringArray;
use arrow::compute::kernels::comparison::{ilike, like};
use proptest::prelude::*;
use quire_types::SqlType;
use quire_values::{RowValue, TimeContext};

use super::ScalarForm;

proptest! {
    #[test]
    fn like_agrees_with_arrow(text in "[abAä%\n]{0,6}", pattern in r"([abä%_]|\\%){0,5}") {
        let (texts, patterns) = (StringArray::from(vec![text.as_str()]), StringArray::from(vec![pattern.as_str()]));
        for (name, expected) in [("~~", like(&texts, &patterns)), ("~~*", ilike(&texts, &patterns))] {
            let form = ScalarForm::of_operator(name, &[SqlType::Text; 2], SqlType::Bool, &TimeContext::unknown).unwrap();
            if let Some(found) = form.apply(&[&RowValue::text(&text), &RowValue::text(&pattern)]) {
                prop_assert_eq!(found.is_true(), expected.unwrap().value(0));
            }
        }
    }
}
