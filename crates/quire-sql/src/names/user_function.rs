//! A function that a user defined, as the planner knows it.
//!
//! It computes nothing by itself: it hands its arguments to whoever runs functions for the session. While a statement runs that may change
//! something, that is the session, which has the transaction and serves calls between the rows; otherwise a session apart that only reads.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, ListArray, UInt32Array, new_empty_array, new_null_array};
use arrow::buffer::{BooleanBuffer, NullBuffer, OffsetBuffer};
use arrow::compute::{concat, filter};
use arrow::datatypes::{DataType, Field, FieldRef, Fields};
use datafusion::common::{Result, ScalarValue};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature, Volatility,
};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quire_functions::functions::{home_of, range_constructor, sql_error};
use quire_kit::threads;
use quire_types::{
    ArgumentMode, ColumnDef, ColumnId, FIELD_SQL_TYPE, FunctionBody, FunctionDef, FunctionKind, FunctionType, FunctionVolatility, SchemaId,
    SqlType, UserFunctions,
};
use tokio::sync::{mpsc, oneshot};

use crate::names::function_calls::called_as;
use crate::names::functions::{Given, actual_type, choose, instantiated, value_type};
use crate::names::user_aggregate::Folding;
use crate::{SqlError, values};

/// Rows of arguments for a function.
pub(crate) struct FunctionCall {
    pub(crate) function: Arc<FunctionDef>,
    /// Of the types that the function declares.
    pub(crate) arguments: Vec<ArrayRef>,
    /// What it gives, a row for each.
    pub(crate) gives: FieldRef,
    pub(crate) rows: usize,
}

/// A call that waits for its answer.
pub(crate) struct Waiting {
    pub(crate) call: FunctionCall,
    pub(crate) answer: oneshot::Sender<Result<ArrayRef, SqlError>>,
}

/// Runs functions that change nothing, for whoever asks.
type Apart = Arc<dyn Fn(FunctionCall) -> BoxFuture<'static, Result<ArrayRef, SqlError>> + Send + Sync>;

/// Who runs functions for a session's expressions.
#[derive(Default)]
pub(crate) struct Calls {
    served: Mutex<Option<mpsc::UnboundedSender<Waiting>>>,
    apart: Mutex<Option<Apart>>,
}

impl Calls {
    /// Calls come in here from now on, until what this gives is dropped.
    pub(crate) fn serve(self: &Arc<Self>) -> Served {
        let (sender, calls) = mpsc::unbounded_channel();
        let before = self.served.lock().replace(sender);
        Served { calls, all: self.clone(), before }
    }

    /// Says who runs functions while nobody serves.
    pub(crate) fn run_apart(&self, apart: Apart) {
        *self.apart.lock() = Some(apart);
    }

    fn run(&self, call: FunctionCall) -> Result<ArrayRef, SqlError> {
        let served = self.served.lock().clone().filter(|_| call.function.volatility == FunctionVolatility::Volatile);
        if let Some(served) = served {
            let (answer, answered) = oneshot::channel();
            let gone = || SqlError::new("57014", "canceling statement due to user request");
            served.send(Waiting { call, answer }).map_err(|_| gone())?;
            return threads::wait(answered).unwrap_or_else(|_| Err(gone()));
        }
        let apart = self.apart.lock().clone().ok_or_else(|| SqlError::unsupported("a call of this function here"))?;
        threads::wait(apart(call))
    }
}

/// Calls that wait.
pub(crate) struct Served {
    pub(crate) calls: mpsc::UnboundedReceiver<Waiting>,
    all: Arc<Calls>,
    before: Option<mpsc::UnboundedSender<Waiting>>,
}

impl Drop for Served {
    fn drop(&mut self) {
        *self.all.served.lock() = self.before.take();
    }
}

/// The functions of a name that are called with its id.
pub(crate) struct UserFunction {
    name: String,
    /// Of the same schema and name: which one is meant, the types tell.
    candidates: Vec<Arc<FunctionDef>>,
    /// Of an aggregate.
    folding: Option<Folding>,
    calls: Arc<Calls>,
    signature: Signature,
}

impl UserFunction {
    /// Each function with a name that the planner asks for, but for those that it has of `known` just as they are.
    pub(crate) fn all(functions: &UserFunctions, known: &UserFunctions, calls: &Arc<Calls>) -> Vec<ScalarUDF> {
        let is_aggregate = |function: &FunctionDef| matches!(function.kind, FunctionKind::Aggregate(_));
        let changed: HashSet<_> = not_among(functions, known).chain(not_among(known, functions)).map(called_by).collect();
        // An aggregate is made of other functions.
        let is_due = |function: &&Arc<FunctionDef>| is_aggregate(function) || changed.contains(&called_by(function));
        let called: Vec<_> = functions.0.values().filter(|function| function.kind != FunctionKind::Procedure).filter(is_due).collect();
        let mut namesakes: HashMap<_, Vec<_>> = HashMap::new();
        called.iter().for_each(|function| namesakes.entry(called_by(function)).or_default().push(*function));
        let of = |function| {
            let same = namesakes[&called_by(function)].iter().copied().filter(|other| is_aggregate(other) == is_aggregate(function));
            let folding = Folding::of(function, functions);
            // The optimizer computes nothing of it beforehand, and nothing twice less often than it stands there.
            let runs = folding.as_ref().map_or(function, |folding| &folding.transition);
            let volatile = runs.volatility == FunctionVolatility::Volatile;
            let volatility = if volatile { Volatility::Volatile } else { Volatility::Stable };
            let any = vec![TypeSignature::Nullary, TypeSignature::VariadicAny];
            ScalarUDF::from(UserFunction {
                name: called_as(function),
                // The functions of an aggregate are those of one of them.
                candidates: std::iter::once(function)
                    .chain(same.filter(|other| folding.is_none() && other.id != function.id))
                    .cloned()
                    .collect(),
                folding,
                calls: calls.clone(),
                signature: Signature::one_of(any, volatility),
            })
        };
        called.into_iter().map(of).collect()
    }

    pub(crate) fn is_volatile(&self) -> bool {
        self.signature.volatility == Volatility::Volatile
    }

    /// The one that is meant with such arguments, or else with what they are `taken` for.
    fn meant(&self, given: &[Given], taken: Taken) -> Result<&Arc<FunctionDef>> {
        let found = match self.candidates.as_slice() {
            [only] if only.given().count() == 0 && given.is_empty() => Some(only),
            candidates => choose(candidates, given).map_err(sql_error)?,
        };
        let takes = |function: &&Arc<FunctionDef>| {
            let mut given = given.to_vec();
            given.iter_mut().zip(function.given()).for_each(|(given, parameter)| *given = taken(*given, value_type(parameter.ty)));
            matches!(choose(std::slice::from_ref(*function), &given), Ok(Some(_)))
        };
        found.or_else(|| self.candidates.iter().find(takes)).ok_or_else(|| {
            let types = given.iter().map(|given| given.ty.map_or_else(|| "unknown".to_string(), SqlType::unbounded_name));
            let message = format!("function {}({}) does not exist", self.candidates[0].name, types.collect::<Vec<_>>().join(", "));
            let hint = "No function matches the given name and argument types. You might need to add explicit type casts.";
            sql_error(SqlError::new("42883", message).with_hint(hint))
        })
    }

    /// 42883 unless one takes the arguments of a finished plan.
    pub(super) fn check(&self, args: &ReturnFieldArgs) -> Result<()> {
        self.meant(&self.given(args.arg_fields, args.scalar_arguments), as_finally).map(drop)
    }

    /// What a call gives; an aggregate has been given lists.
    fn given(&self, fields: &[FieldRef], constants: &[Option<&ScalarValue>]) -> Vec<Given> {
        let given = given(fields, constants);
        let item = |list: Given| Given { ty: list.ty.and_then(SqlType::element) };
        if self.folding.is_some() { given.into_iter().map(item).collect() } else { given }
    }

    /// An argument of the type that the function declares.
    fn argument(&self, given: &ArrayRef, field: &Field, ty: SqlType, function: &FunctionDef, home: &values::Home<'_>) -> Result<ArrayRef> {
        let column = ColumnDef::new(ColumnId(0), "argument", ty);
        values::coerce(given.clone(), field, &column, &function.name, home).map_err(|error| sql_error(SqlError::from(error)))
    }
}

/// A text may be what is kept as one and has lost its note: `max(mood)`, `coalesce(a_uuid, b_uuid)`. Enums and rows have theirs again when a plan is
/// finished, and the call is [checked](super::typed_arguments::check_arguments) then.
pub(super) fn as_later(given: Given, wanted: SqlType) -> Given {
    let text = if wanted.element().is_some() { SqlType::Text.array() } else { SqlType::Text };
    let is_kept_as_text = matches!(wanted.element().unwrap_or(wanted), SqlType::Uuid | SqlType::Enum(_) | SqlType::Composite(_));
    if given.ty == Some(text) && is_kept_as_text { Given { ty: Some(wanted) } } else { given }
}

/// The same, in a finished plan.
pub(super) fn as_finally(given: Given, wanted: SqlType) -> Given {
    if matches!(wanted, SqlType::Enum(_) | SqlType::Composite(_)) { given } else { as_later(given, wanted) }
}

/// What an argument is taken for, where a type is wanted.
pub(super) type Taken = fn(Given, SqlType) -> Given;

/// What functions have in common of which a call means one.
fn called_by(function: &Arc<FunctionDef>) -> (SchemaId, &str) {
    (function.schema, &function.name)
}

/// The functions that others do not have, or have otherwise.
fn not_among<'f>(functions: &'f UserFunctions, others: &'f UserFunctions) -> impl Iterator<Item = &'f Arc<FunctionDef>> {
    functions.0.values().filter(|function| others.0.get(&function.id).is_none_or(|other| !Arc::ptr_eq(other, function)))
}

/// The types of what a call gives, as far as they are known.
pub(super) fn given(fields: &[FieldRef], constants: &[Option<&ScalarValue>]) -> Vec<Given> {
    let of = |(field, constant): (&FieldRef, Option<&ScalarValue>)| {
        let noted = field.metadata().contains_key(FIELD_SQL_TYPE);
        let ty = match constant {
            Some(ScalarValue::Null) => None,
            Some(ScalarValue::Utf8(_) | ScalarValue::Utf8View(_)) if !noted => None,
            _ if *field.data_type() == DataType::Null => None,
            _ => SqlType::of_rows(field).or_else(|| SqlType::of_field(field)),
        };
        Given { ty }
    };
    fields.iter().zip(constants.iter().copied().chain(std::iter::repeat(None))).map(of).collect()
}

/// A row of a function with several results, or of one whose type is that of a relation's rows.
fn result_field(function: &FunctionDef, given: &[Given]) -> Field {
    let types: Vec<Option<SqlType>> = given.iter().map(|given| given.ty).collect();
    let results: Vec<_> = function.results().collect();
    if function.returns == FunctionType::RECORD && results.len() > 1 {
        let fields = results.iter().enumerate().map(|(at, result)| {
            let name = result.name.clone().unwrap_or_else(|| format!("column{}", at + 1));
            actual_type(result.ty, function, &types).field(&name, true)
        });
        let noted = [(FIELD_SQL_TYPE.to_string(), SqlType::Composite(quire_types::TypeId::RECORD).name())].into();
        return Field::new(&function.name, DataType::Struct(fields.collect::<Fields>()), true).with_metadata(noted);
    }
    let ty = match results.as_slice() {
        [only] if only.mode != ArgumentMode::InOut || !function.returns_set => actual_type(only.ty, function, &types),
        _ => actual_type(function.returns, function, &types),
    };
    ty.computed_field(&function.name)
}

/// The list of what a function gives that gives rows.
fn list_of(field: Field) -> Field {
    // Where there is an array type of it, the list is of that type.
    let ty = SqlType::of_field(&field).filter(|ty| ty.element().is_none() && ty.arrow() == *field.data_type());
    if let Some(ty) = ty {
        return ty.array().field("rows", true);
    }
    let noted = field.metadata().clone();
    let item = Arc::new(field.with_name(Field::LIST_FIELD_DEFAULT_NAME));
    let noted = noted.into_iter().map(|(key, ty)| (key, format!("{ty}[]"))).collect();
    Field::new("rows", DataType::List(item), true).with_metadata(noted)
}

impl fmt::Debug for UserFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl PartialEq for UserFunction {
    fn eq(&self, other: &Self) -> bool {
        self.candidates == other.candidates
    }
}

impl Eq for UserFunction {}

impl Hash for UserFunction {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for UserFunction {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Err(DataFusionError::Internal("a call is planned by its fields".into()))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let given = self.given(args.arg_fields, args.scalar_arguments);
        let function = self.meant(&given, as_later)?;
        let one = result_field(function, &given);
        Ok(Arc::new(if function.returns_set { list_of(one) } else { one }))
    }

    /// Settles which one is meant. Operators know less of their operands' types: nothing of what a subquery gives as a text.
    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        if self.candidates.len() == 1 {
            return Ok(ExprSimplifyResult::Original(args));
        }
        let fields = args.iter().map(|arg| Ok(arg.to_field(info.schema())?.1)).collect::<Result<Vec<_>>>()?;
        let meant = self.meant(&self.given(&fields, &args.iter().map(Expr::as_literal).collect::<Vec<_>>()), as_later)?;
        // An aggregate has no namesakes here.
        let (name, calls, signature) = (self.name.clone(), self.calls.clone(), self.signature.clone());
        let only = UserFunction { name, candidates: vec![meant.clone()], folding: None, calls, signature };
        Ok(ExprSimplifyResult::Simplified(ScalarUDF::from(only).call(args)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let constants: Vec<Option<&ScalarValue>> = args
            .args
            .iter()
            .map(|value| match value {
                ColumnarValue::Scalar(value) => Some(value),
                ColumnarValue::Array(_) => None,
            })
            .collect();
        let given = self.given(&args.arg_fields, &constants);
        let function = self.meant(&given, as_later)?.clone();
        let is_constant = function.volatility != FunctionVolatility::Volatile && constants.iter().all(Option::is_some);
        let rows = if is_constant { 1 } else { args.number_rows };
        let home = home_of(&args.config_options);
        let types: Vec<Option<SqlType>> = given.iter().map(|given| given.ty).collect();
        let parameters: Vec<_> = function.given().collect();
        let variadic = parameters.last().filter(|last| last.mode == ArgumentMode::Variadic);
        let is_spread = variadic.is_some()
            && !(given.len() == parameters.len() && given.last().is_some_and(|last| last.ty.is_some_and(|ty| ty.element().is_some())));
        let plain = if is_spread { parameters.len() - 1 } else { parameters.len() };
        let mut arguments = vec![];
        for (at, value) in args.args.iter().enumerate().take(plain) {
            let ty = actual_type(parameters[at].ty, &function, &types);
            let ty = if self.folding.is_some() { ty.array() } else { ty };
            arguments.push(self.argument(&value.to_array(rows)?, &args.arg_fields[at], ty, &function, &home)?);
        }
        if let (true, Some(last)) = (is_spread, variadic) {
            let item = value_type(last.ty).element().unwrap_or(SqlType::Text);
            let items = args.args.iter().enumerate().skip(plain);
            let items = items.map(|(at, value)| self.argument(&value.to_array(rows)?, &args.arg_fields[at], item, &function, &home));
            arguments.push(gathered(&items.collect::<Result<Vec<_>>>()?, item, rows)?);
        }
        let (gives, args_options) = (args.return_field.clone(), args.config_options.clone());
        if let (FunctionBody::Text(body), "internal", None) = (&function.body, function.language.as_str(), &self.folding)
            && let Some(constructor) = range_constructor(body)
        {
            let fields = arguments.iter().map(|array| Arc::new(Field::new("", array.data_type().clone(), true))).collect();
            let args = arguments.into_iter().map(ColumnarValue::Array).collect();
            let made =
                ScalarFunctionArgs { args, arg_fields: fields, number_rows: rows, return_field: gives, config_options: args_options };
            let made = constructor.invoke_with_args(made)?.to_array(rows)?;
            return if is_constant {
                Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&made, 0)?))
            } else {
                Ok(ColumnarValue::Array(made))
            };
        }
        let made = match &self.folding {
            Some(folding) => {
                folding.fold(&arguments, (actual_type(folding.state, &function, &types), &gives), rows, &home, |call| self.run(call))
            }
            None => {
                let function = instantiated(&function, &types).map_or(function, Arc::new);
                self.run(FunctionCall { function, arguments, gives: gives.clone(), rows })
            }
        };
        let made = made.map_err(sql_error)?;
        if made.data_type() != gives.data_type() {
            return Err(DataFusionError::Internal(format!("{} gave {} for {}", self.name, made.data_type(), gives.data_type())));
        }
        if is_constant { Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&made, 0)?)) } else { Ok(ColumnarValue::Array(made)) }
    }
}

impl UserFunction {
    /// A strict one is not called where an argument is NULL.
    fn run(&self, call: FunctionCall) -> Result<ArrayRef, SqlError> {
        let internal = |error: arrow::error::ArrowError| SqlError::internal(error.to_string());
        if call.rows == 0 {
            return Ok(new_empty_array(call.gives.data_type()));
        }
        let nulls = call
            .arguments
            .iter()
            .filter(|_| call.function.is_strict)
            .fold(None, |nulls: Option<NullBuffer>, array| NullBuffer::union(nulls.as_ref(), array.logical_nulls().as_ref()));
        let Some(nulls) = nulls.filter(|nulls| nulls.null_count() > 0) else { return self.calls.run(call) };
        let none = new_null_array(call.gives.data_type(), 1);
        if nulls.null_count() == call.rows {
            return Ok(new_null_array(call.gives.data_type(), call.rows));
        }
        let wanted = arrow::array::BooleanArray::new(BooleanBuffer::clone(nulls.inner()), None);
        let arguments = call.arguments.iter().map(|array| filter(array, &wanted)).collect::<std::result::Result<Vec<_>, _>>();
        let rows = call.rows - nulls.null_count();
        let made = self.calls.run(FunctionCall { arguments: arguments.map_err(internal)?, rows, ..call })?;
        // Each row takes the next that was made, or the NULL behind them.
        let mut made_before = 0..;
        let places = nulls.iter().map(|is_called| made_before.by_ref().take(usize::from(is_called)).next().unwrap_or(rows as u32));
        let places = UInt32Array::from(places.collect::<Vec<u32>>());
        let all = concat(&[made.as_ref(), none.as_ref()]).map_err(internal)?;
        arrow::compute::take(&all, &places, None).map_err(internal)
    }
}

/// Arrays as one array of lists, which has an item of each.
fn gathered(items: &[ArrayRef], item: SqlType, rows: usize) -> Result<ArrayRef> {
    let field = match item.array().arrow() {
        DataType::List(field) => field,
        _ => return Err(DataFusionError::Internal("an array is a list".into())),
    };
    let parts: Vec<ArrayRef> = (0..rows).flat_map(|row| items.iter().map(move |array| array.slice(row, 1))).collect();
    let parts: Vec<&dyn Array> = parts.iter().map(AsRef::as_ref).collect();
    let values = if parts.is_empty() { new_empty_array(field.data_type()) } else { concat(&parts)? };
    Ok(Arc::new(ListArray::try_new(field, OffsetBuffer::from_lengths(vec![items.len(); rows]), values, None)?))
}

#[cfg(test)]
mod tests {
    use quire_types::FunctionId;

    use super::*;

    #[test]
    fn only_those_of_a_name_that_has_changed_are_made_anew() {
        let function =
            |id, name| Arc::new(FunctionDef::new(FunctionId(id), SchemaId(1), name, FunctionType::VOID, FunctionBody::Text(String::new())));
        let (f, other_f, g) = (function(1, "f"), function(2, "f"), function(3, "g"));
        let set = |functions: &[&Arc<FunctionDef>]| UserFunctions(functions.iter().map(|&one| (one.id, one.clone())).collect());
        let made = |now: &[&Arc<FunctionDef>], known: &[&Arc<FunctionDef>]| -> Vec<String> {
            UserFunction::all(&set(now), &set(known), &Arc::default()).iter().map(|made| made.name().to_string()).collect()
        };
        assert_eq!(made(&[&f, &g], &[]), [called_as(&f), called_as(&g)]);
        assert!(made(&[&f, &g], &[&f, &g]).is_empty());
        assert_eq!(made(&[&f, &other_f, &g], &[&f, &g]), [called_as(&f), called_as(&other_f)], "a namesake comes");
        assert_eq!(made(&[&f, &g], &[&f, &other_f, &g]), [called_as(&f)], "and goes");
        assert_eq!(made(&[&f, &function(3, "g")], &[&f, &g]), [called_as(&g)], "one is replaced");
    }
}
