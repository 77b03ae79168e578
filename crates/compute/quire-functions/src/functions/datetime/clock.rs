//! The current time: the fixed start times of the transaction and the statement, and the running clock.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{ArrayRef, StringViewArray, TimestampMicrosecondArray};
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature, Volatility};
use datafusion::prelude::SessionContext;
use quire_types::{SqlType, TIMETZ_BYTES};
use quire_values::datetime::abbreviation_at;
use quire_values::timetz::ZonedTime;

use super::calendar::{DAY, SECOND, to_local};
use crate::functions::base::native::sql_error;
use crate::functions::base::overloads::{Function, Kind, ResultType, form};
use crate::functions::base::result_limits::count_memory_in;
use crate::functions::base::session::{SessionTypes, StartTimes, now};

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    vec![
        Function::of(
            "clock_timestamp",
            Volatility::Volatile,
            vec![form(&[], ResultType::Is(Kind::Timestamptz), |call| {
                let now = TimestampMicrosecondArray::from_iter_values((0..call.rows).map(|_| now()));
                Ok(Arc::new(now.with_data_type(SqlType::Timestamptz.arrow())) as ArrayRef)
            })],
        ),
        Function::of(
            "timeofday",
            Volatility::Volatile,
            vec![form(&[], ResultType::Is(Kind::Text), |call| {
                let now = now();
                let local = chrono::DateTime::from_timestamp_micros(to_local(now, call.zone).map_err(sql_error)?).unwrap_or_default();
                let shown = format!("{} {}", local.format("%a %b %d %H:%M:%S%.6f %Y"), abbreviation_at(call.zone, now));
                Ok(Arc::new(StringViewArray::from_iter_values(vec![shown; call.rows])) as ArrayRef)
            })],
        ),
    ]
}

/// Whether a function returns the start time of the transaction or of the statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StartOf {
    Transaction,
    Statement,
}

/// Registers the functions that return the start time of the session's transaction or statement. Also stores these times, the user-defined
/// types and the memory pool in the session's configuration, where kernels read them.
pub fn register_time_functions(context: &SessionContext, moments: &StartTimes, types: &SessionTypes) {
    let functions: [(&'static str, &[&str], SqlType, StartOf); 7] = [
        ("now", &["current_timestamp"], SqlType::Timestamptz, StartOf::Transaction),
        ("transaction_timestamp", &[], SqlType::Timestamptz, StartOf::Transaction),
        ("statement_timestamp", &[], SqlType::Timestamptz, StartOf::Statement),
        ("localtimestamp", &[], SqlType::Timestamp, StartOf::Transaction),
        ("localtime", &[], SqlType::Time, StartOf::Transaction),
        ("current_time", &[], SqlType::Timetz, StartOf::Transaction),
        ("current_date", &[], SqlType::Date, StartOf::Transaction),
    ];
    let memory = context.runtime_env().memory_pool.clone();
    let state = context.state_ref();
    let mut state = state.write();
    let options = state.config_mut().options_mut();
    options.extensions.insert(moments.clone());
    options.extensions.insert(types.clone());
    count_memory_in(options, memory);
    drop(state);
    for (name, aliases, ty, since) in functions {
        let signature = match name {
            "now" | "current_date" => Signature::nullary(Volatility::Stable),
            _ => Signature::one_of(vec![TypeSignature::Nullary, TypeSignature::Any(1)], Volatility::Stable),
        };
        let aliases = aliases.iter().map(|alias| alias.to_string()).collect();
        context.register_udf(ScalarUDF::from(Moment { name, aliases, ty, since, moments: moments.clone(), signature }));
    }
}

/// A function such as `now` or `current_date`, which returns the start time of the transaction or statement as one type. A precision
/// argument is ignored.
struct Moment {
    name: &'static str,
    aliases: Vec<String>,
    ty: SqlType,
    since: StartOf,
    moments: StartTimes,
    signature: Signature,
}

impl Moment {
    fn value(&self, config: &ConfigOptions) -> Result<ScalarValue> {
        let micros = match self.since {
            StartOf::Transaction => self.moments.transaction(),
            StartOf::Statement => self.moments.statement(),
        };
        let local = to_local(micros, config.execution.time_zone.as_deref().unwrap_or("UTC")).map_err(sql_error)?;
        Ok(match self.ty {
            SqlType::Timestamptz => ScalarValue::TimestampMicrosecond(Some(micros), Some("UTC".into())),
            SqlType::Timestamp => ScalarValue::TimestampMicrosecond(Some(local), None),
            // Days since 1970 fit for as long as there are clocks.
            SqlType::Date => ScalarValue::Date32(Some(local.div_euclid(DAY) as i32)),
            SqlType::Timetz => {
                let time = ZonedTime { time: local.rem_euclid(DAY), west: ((micros - local) / SECOND) as i32 };
                ScalarValue::FixedSizeBinary(TIMETZ_BYTES, Some(time.to_bytes().to_vec()))
            }
            _ => ScalarValue::Time64Microsecond(Some(local.rem_euclid(DAY))),
        })
    }
}

impl fmt::Debug for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl PartialEq for Moment {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Moment {}

impl Hash for Moment {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for Moment {
    fn name(&self) -> &str {
        self.name
    }

    fn aliases(&self) -> &[String] {
        &self.aliases
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.ty.arrow())
    }

    /// Replaces the call with a constant at planning time, because the plan may still produce rows after another statement has begun.
    fn simplify(&self, _: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        Ok(ExprSimplifyResult::Simplified(Expr::Literal(self.value(info.config_options())?, None)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(ColumnarValue::Scalar(self.value(&args.config_options)?))
    }
}
