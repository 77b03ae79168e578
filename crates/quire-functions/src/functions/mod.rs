//! Functions of our own: those of Postgres that the planner lacks and that depend on nothing but their arguments.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, OnceLock};

use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::bool_and_or::bool_and_udaf;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{AggregateUDF, ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use datafusion::prelude::SessionContext;

mod call_name;

mod missing;
pub use missing::missing;

mod native;
mod network;
pub use native::{shown_type, sql_error};

mod cast;
pub use cast::{CAST, cast_scalar, udf as cast_udf, written_scale};

mod canonical;
pub use canonical::{CANONICAL, as_compared, canonical, canonical_array, has_twin_items, has_twin_parts, has_twins, shows_digits};

mod arithmetic;
pub use arithmetic::{common, quotient_of_literals};

mod exact;
pub use exact::{equal_to, exact, exact_array, exact_key, is_exact};
mod checked_sums;
pub use checked_sums::sum_overflow;
mod exact_sum;
pub use exact_sum::sum;

mod unary_signs;

mod intervals;
pub use intervals::interval_length;
mod interval_sums;
pub use interval_sums::{INTERVAL_ADDEND, INTERVAL_AVERAGE, INTERVAL_SUM};

mod characters;
mod column_builders;
mod distinct_texts;
mod overloads;
mod prepared;
mod result_limits;
pub use result_limits::count_memory_in;

mod calendar;
mod clock;
mod session_config;
pub use clock::{InStyle, InTypes, Moments, home_of, register_moments};
mod date_arithmetic;
mod datetime;
mod enum_aggregates;
mod enums;
pub use enum_aggregates::{enum_distinct, enum_extreme};
pub use enums::{ENUM_PLACES, ENUM_RANGE, enum_choice, enum_place, enum_value};
mod extract;
pub use extract::{COMPARED_PART, EXACT_PART, FLOAT_PART, part_by};
mod series;
mod to_char;
mod zoned_times;
pub use date_arithmetic::{EARLIER_DAY, LATER_DAY, moved_timestamps};
pub use datetime::{MOMENT_MINUS, MOMENT_PLUS, SUBTRACT};

mod math;
mod money;
mod precise;
mod trigonometry;

mod bytes;
mod hashes;
pub use hashes::{IN_SAMPLE, hash as hash_bytes};
mod parse_ident;
mod passwords;
mod patterns;
pub use patterns::{LIKE_PATTERN, SIMILAR_PATTERN, like_pattern, similar_pattern};
mod regexp;
pub(crate) use regexp::path_pattern;
pub use regexp::{REGEX_IMATCH, REGEX_MATCH};
mod long_constant;
pub use long_constant::{is_long, shared_constant};
mod strings;
pub use strings::concatenation;
mod text;
pub use text::with_blanks;
mod trigrams;
pub use trigrams::{DISTANCE, SIMILAR, word_operator};
mod unicode;
mod uuids;

mod constant_sets;
pub use constant_sets::with_in_lists;
mod array_agg;
pub use array_agg::{array_agg_once, array_agg_unordered};

mod first_value;
pub use first_value::first_value;
mod array_assignment;
mod array_joining;
mod array_making;
pub use array_making::{ELEMENTS, ITEMS, LISTED, STACKED};
mod array_measures;
mod array_order;
mod array_pairs;
mod array_search;
mod array_text;
mod arrays;
mod values_list;
pub use values_list::GIVEN_ROWS;
mod subscripts;
pub use subscripts::{SLICES, SUBSCRIPTS, Subscripts};
mod citext;
pub use citext::{citext_extreme, citext_key, udfs as citext_functions};
mod compared_keys;
pub use compared_keys::{compared_key, compared_keys, equal_by, has_equal_keys, is_spelled_once, key_type, one_spelling};
mod term_conditions;
pub use term_conditions::{Indexed, has_terms, postings};
mod document_parts;
pub use document_parts::{MemberOfDocument, member_of_document, members_contained, part_of_document};
mod hstore;
mod json;
pub use json::{JSON_GATHERED, JSON_MEMBER, as_json};
mod json_parts;
mod json_path;
mod path_conditions;
pub use path_conditions::path_by_members;
mod json_vectors;
mod jsonb;
pub use jsonb::{AS_JSON, AS_JSONB, as_document, jsonb_key};

mod ranges;
pub use ranges::{
    MULTIRANGE_CONSTRUCTORS, RANGE_ADJACENT, RANGE_BEFORE, RANGE_COMMON, RANGE_CONSTRUCTORS, RANGE_CONTAINS, RANGE_DIFFERENCE,
    RANGE_NOT_LEFT, RANGE_NOT_RIGHT, RANGE_OVERLAPS, RANGE_UNION, RANGES_OF, range_constructor, range_key, range_of_value,
};
mod records;
pub use records::{PART_TEXT, SET_ATTRIBUTE, attribute, input_text, is_null_row, is_whole_row, missing_relation, row_key};
mod rows;
pub use rows::{PART, ROW, TYPED_ROW, first_row, only_value, present};
mod term;
pub use term::{DOMAIN, FIRST_TERM, NEXT_TERM, TERM, term, with_all_digits};

mod extremes_by_key;
pub use extremes_by_key::extreme_by_key;
mod float_extremes;
pub use float_extremes::float_extreme;
mod padded_extremes;
pub use padded_extremes::padded_extreme;

mod aggregates;
pub use aggregates::OF_REALS;
mod bits;
mod coalesce;
mod fold;
mod gathered_in_order;
mod geometry;
mod macaddr;
mod string_agg;
mod text_search;
pub use coalesce::document_among;
mod kindred;
pub use kindred::kindred;
mod moving_frames;
pub use moving_frames::over_frames;
mod ordered_set_aggregates;
mod selection;
mod variadic;
pub use variadic::VARIADIC;
mod distinct_rows;
pub use distinct_rows::{of_distinct, of_distinct_intervals};
mod regression;
mod variance;
pub use regression::is_regression;

/// The release of Postgres that Quire is like, as `server_version` tells it.
pub const SERVER_VERSION: &str = "15.0";

/// What `version()` says.
pub fn version() -> String {
    format!("PostgreSQL {SERVER_VERSION} (Quire {})", env!("CARGO_PKG_VERSION"))
}

/// All of them. Those with a name that the planner knows take its place.
pub struct Functions {
    scalar: Vec<ScalarUDF>,
    aggregate: Vec<AggregateUDF>,
}

impl Default for Functions {
    fn default() -> Functions {
        let version = ScalarUDF::from(Constant::new("version", version()));
        let every = bool_and_udaf().as_ref().clone().with_aliases(["every"]);
        Functions {
            scalar: operators().into_iter().chain(named()).chain([version]).collect(),
            aggregate: variance::udafs()
                .into_iter()
                .chain(regression::udafs())
                .chain(bits::aggregates())
                .chain([every, array_agg::array_agg(), string_agg::string_agg(), sum().as_ref().clone(), first_value().as_ref().clone()])
                .collect(),
        }
    }
}

impl Functions {
    /// The scalar functions.
    pub fn scalar(&self) -> &[ScalarUDF] {
        &self.scalar
    }

    /// The aggregates.
    pub fn aggregate(&self) -> &[AggregateUDF] {
        &self.aggregate
    }

    /// Adds them to a state. For every state anew: one that is made from another has its functions in no order, and a function of the
    /// planner that has one of our names for an alias may have come back under it.
    pub fn register(&self, context: &SessionContext) {
        // What gives rows is called by another name where it gives an array.
        for name in ["generate_series", "range"] {
            context.deregister_udf(name);
        }
        for function in &self.scalar {
            context.register_udf(function.clone());
        }
        for function in &self.aggregate {
            context.register_udaf(function.clone());
        }
        context.register_udtf("generate_series", Arc::new(series::SeriesFunction));
        context.register_udtf(GIVEN_ROWS, Arc::new(values_list::GivenRowsFunction));
    }
}

/// Functions that are called by name.
fn named() -> Vec<ScalarUDF> {
    let subjects = [
        clock::udfs(),
        datetime::udfs(),
        extract::udfs(),
        to_char::udfs(),
        math::udfs(),
        precise::udfs(),
        trigonometry::udfs(),
        bytes::udfs(),
        passwords::udfs(),
        hashes::udfs(),
        regexp::udfs(),
        patterns::udfs(),
        text::udfs(),
        trigrams::udfs(),
        unicode::udfs(),
        uuids::udfs(),
        strings::udfs(),
        arrays::udfs(),
        json::udfs(),
        enums::udfs(),
        citext::udfs(),
        json_parts::udfs(),
        jsonb::udfs(),
        json_path::udfs(),
        ordered_set_aggregates::udfs(),
        records::udfs(),
        rows::udfs(),
        array_assignment::udfs(),
        network::udfs(),
        ranges::udfs(),
        macaddr::udfs(),
        geometry::udfs(),
        text_search::udfs(),
        json_vectors::udfs(),
        bits::udfs(),
        term::udfs(),
        vec![series::udf(), variadic::udf(), parse_ident::udf()],
    ];
    subjects.into_iter().flatten().collect()
}

/// True for a function whose integer literals are integers: one that is written here.
pub fn is_ours(name: &str) -> bool {
    static NAMES: OnceLock<HashSet<String>> = OnceLock::new();
    NAMES.get_or_init(|| named().iter().map(|f| f.name().to_string()).collect()).contains(name)
}

/// A call of one of the functions that operators are planned as. They are made once: that takes as long as planning a small query.
pub fn operator_call(name: &str, args: Vec<Expr>) -> Expr {
    static ALL: OnceLock<HashMap<String, Arc<ScalarUDF>>> = OnceLock::new();
    let all = ALL.get_or_init(|| operators().into_iter().rev().map(|f| (f.name().to_string(), Arc::new(f))).collect());
    let function = all.get(name).unwrap_or_else(|| unreachable!("{name} is one of our functions"));
    Expr::ScalarFunction(ScalarFunction::new_udf(function.clone(), args))
}

/// What operators, casts and aggregates are planned as.
fn operators() -> Vec<ScalarUDF> {
    [cast::udf(), aggregates::addend(), aggregates::of_reals(), canonical::udf()]
        .into_iter()
        .chain(coalesce::udfs())
        .chain(datetime::operators())
        .chain(date_arithmetic::operators())
        .chain(arrays::operators())
        .chain(network::operators())
        .chain(regexp::operators())
        .chain(ranges::operators())
        .chain(subscripts::udfs())
        .chain(json_parts::operators())
        .chain(jsonb::operators())
        .chain(json_path::operators())
        .chain(arithmetic::udfs())
        .chain(exact::operators())
        .chain(unary_signs::udfs())
        .chain(math::operators())
        .chain(intervals::udfs())
        .chain(interval_sums::udfs())
        .chain(ordered_set_aggregates::of_unsorted())
        .chain(extract::operators())
        .chain([enums::place(), citext::key_function()])
        .chain(hstore::udfs())
        // Its operators are functions that are called by name, too.
        .chain(text_search::udfs())
        .chain(geometry::udfs())
        .chain(bits::operators())
        .chain(money::operators())
        .chain([zoned_times::plus()])
        .chain(trigrams::operators())
        .collect()
}

/// A function without arguments that always gives the same text.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Constant {
    name: &'static str,
    value: String,
    signature: Signature,
}

impl Constant {
    fn new(name: &'static str, value: String) -> Constant {
        Constant { name, value, signature: Signature::nullary(Volatility::Immutable) }
    }
}

impl ScalarUDFImpl for Constant {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Utf8)
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(ColumnarValue::Scalar(ScalarValue::Utf8(Some(self.value.clone()))))
    }
}
