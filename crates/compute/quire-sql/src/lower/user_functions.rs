//! Lowers calls of user-defined functions and aggregates. Such a call computes nothing itself: it hands its arguments to the session's
//! [`Calls`].

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result as DfResult, ScalarValue, internal_err};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{
    self as df, ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature, Volatility,
};
use quire_binder::tree::{Aggregate, Call, Expr, ExprKind, Function};
use quire_binder::{Type, builtins};
use quire_functions::functions::{range_constructor, sql_error, time_context_of};
use quire_optimizer::USER_FUNCTION;
use quire_types::{Catalog, FunctionBody, FunctionDef, FunctionVolatility};

use crate::SqlError;
use crate::base::wire_values::as_stored;
use crate::lower::Lowering;
use crate::lower::environment::SessionEnvironment;
use crate::lower::value::Value;
use crate::names::functions::{instantiated, result_field, value_type};
use crate::names::user_aggregate::Fold;
use crate::names::user_function::{Calls, FunctionCall};

/// A user-defined function, instantiated with the types of one call.
#[derive(Clone, Debug)]
pub(crate) struct UserCall {
    pub(crate) function: Arc<FunctionDef>,
    /// The field of the function's result. A set is a list of its rows.
    pub(crate) gives: FieldRef,
}

impl UserCall {
    /// Instantiates the user-defined function of a call; `None` for built-in functions and range constructors, which have kernels.
    pub(crate) fn of(call: &Call, ty: Type, catalog: &Catalog) -> Option<UserCall> {
        let Function::User(def) = &call.function else { return None };
        let args: Vec<Type> = call.args.iter().map(|arg| arg.ty).collect();
        let (function, gives) = with_types(&def.0, call, &args, ty, catalog);
        (def.language != "internal").then(|| UserCall { function, gives: Arc::new(gives) })
    }
}

/// Instantiates a user-defined function for these argument and result types. Also returns the field of the result.
fn with_types(def: &Arc<FunctionDef>, call: &Call, args: &[Type], ty: Type, catalog: &Catalog) -> (Arc<FunctionDef>, Field) {
    let results: Vec<Type> = call.columns.iter().map(|(_, ty)| *ty).collect();
    let row = result_field(ty, &call.columns, catalog);
    (
        instantiated(def, (args, call.collation.as_ref()), (ty, &results), catalog),
        if def.returns_set { Field::new_list("rows", row, true) } else { row },
    )
}

impl Lowering<'_> {
    /// Lowers a call of a user-defined function. A set is a list of its rows.
    pub(crate) fn user_call(&mut self, call: &Call, args: Vec<Value>, ty: Type) -> Result<Value, SqlError> {
        let Function::User(def) = &call.function else { return Err(SqlError::internal("a built-in function is called as a user's")) };
        let (function, field) = with_types(&def.0, call, &args.iter().map(|arg| arg.ty).collect::<Vec<_>>(), ty, &self.catalog);
        let mut exprs = vec![];
        for arg in args {
            // Within a function a `char(n)` has no length, and so needs its blanks.
            let plain = arg.ty.plain();
            exprs.push(if matches!(plain, Type::BPCHAR | Type::BPCHAR_ARRAY) { self.convert(arg, plain)?.expr } else { arg.expr });
        }

        Ok(self.served_call(function, None, exprs, (ty, field)))
    }

    /// Lowers a user-defined aggregate: `array_agg` collects the arguments, and the aggregate's functions fold each group's list.
    pub(crate) fn user_aggregate(
        &mut self,
        aggregate: &Aggregate,
        emit: &mut dyn FnMut(AggregateFunction, FieldRef) -> Result<df::Expr, SqlError>,
    ) -> Result<Value, SqlError> {
        let (call, catalog) = (&aggregate.call, self.catalog.clone());
        let Function::User(def) = &call.function else { return Err(SqlError::internal("a built-in aggregate is called as a user's")) };
        let gathers_rows = !matches!(&call.args[..], [only] if only.ty.element(&catalog).is_none() && only.ty.array(&catalog).is_some());
        let fields = || call.args.iter().cloned().chain([Expr::boolean(true)]).enumerate().map(|(at, arg)| (format!("f{}", at + 1), arg));
        let item = if gathers_rows { Expr::new(ExprKind::Row(fields().collect()), Type::RECORD) } else { call.args[0].clone() };
        let array_agg = builtins::function("array_agg", &[Type::ANYNONARRAY]).expect("PostgreSQL has array_agg");
        let ty = item.ty.array(&catalog).unwrap_or(Type::RECORD_ARRAY);
        let lists =
            self.aggregate(&Aggregate { call: Call::new(Function::Builtin(array_agg), vec![item]), ty, ..aggregate.clone() }, emit)?;
        let types: Vec<Type> = call.args.iter().map(|arg| arg.ty).collect();
        let fold = Fold::of(def, (&types, call.collation.as_ref()), aggregate.ty, gathers_rows, &SessionEnvironment::new(self.cell));
        let fold = fold.ok_or_else(|| SqlError::unsupported(format!("aggregate \"{}\" with these functions and types", def.name)))?;
        Ok(self.served_call(def.0.clone(), Some(fold), vec![lists.expr], (aggregate.ty, result_field(aggregate.ty, &[], &catalog))))
    }

    fn served_call(&self, function: Arc<FunctionDef>, fold: Option<Fold>, args: Vec<df::Expr>, (ty, field): (Type, Field)) -> Value {
        let is_volatile = fold.as_ref().map_or(&function, |fold| &fold.transition).volatility == FunctionVolatility::Volatile;
        let volatility = if is_volatile { Volatility::Volatile } else { Volatility::Stable };
        let signature = Signature::one_of(vec![TypeSignature::Nullary, TypeSignature::VariadicAny], volatility);
        let (name, field) = (format!("{USER_FUNCTION}{}", function.id.0), Arc::new(field));
        let udf = UserFunction { name, function, fold, result: field.clone(), calls: self.cell.calls.clone(), signature };
        Value { expr: ScalarUDF::from(udf).call(args), ty, field }
    }
}

/// The DataFusion scalar function that runs a user-defined function or aggregate, with the types of one call.
pub(crate) struct UserFunction {
    name: String,
    function: Arc<FunctionDef>,
    /// The functions of a user-defined aggregate; `None` for a plain function.
    fold: Option<Fold>,
    result: FieldRef,
    calls: Arc<Calls>,
    signature: Signature,
}

impl UserFunction {
    pub(crate) fn is_volatile(&self) -> bool {
        self.signature.volatility == Volatility::Volatile
    }

    fn evaluate(&self, args: ScalarFunctionArgs, rows: usize) -> DfResult<ArrayRef> {
        let (time_context, function) = (time_context_of(&args.config_options), &self.function);
        let given = args.args.iter().map(|value| value.to_array(rows)).collect::<DfResult<Vec<_>>>()?;
        if let Some(fold) = &self.fold {
            return fold.run(&given[0], &self.result, &time_context, &self.calls).map_err(sql_error);
        }
        let arguments =
            given.iter().zip(function.given()).map(|(value, declared)| as_stored(value, value_type(declared.ty), &time_context));
        let arguments = arguments.collect::<Result<Vec<_>, _>>().map_err(sql_error)?;
        if let (FunctionBody::Text(body), "internal") = (&function.body, function.language.as_str())
            && let Some(constructor) = range_constructor(body)
        {
            let arg_fields = arguments.iter().map(|array| Arc::new(Field::new("", array.data_type().clone(), true))).collect();
            let (return_field, config_options) = (self.result.clone(), args.config_options.clone());
            let args = arguments.into_iter().map(ColumnarValue::Array).collect();
            return constructor
                .invoke_with_args(ScalarFunctionArgs { args, arg_fields, number_rows: rows, return_field, config_options })?
                .to_array(rows);
        }
        self.calls.run(FunctionCall { function: function.clone(), arguments, gives: self.result.clone(), rows }).map_err(sql_error)
    }
}

impl fmt::Debug for UserFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl PartialEq for UserFunction {
    fn eq(&self, other: &Self) -> bool {
        let transitions = [self, other].map(|own| own.fold.as_ref().map(|fold| &fold.transition));
        self.function == other.function && self.result == other.result && transitions[0] == transitions[1]
    }
}

impl Eq for UserFunction {}

impl Hash for UserFunction {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.name, &self.result).hash(state);
    }
}

impl ScalarUDFImpl for UserFunction {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(self.result.data_type().clone())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs) -> DfResult<FieldRef> {
        Ok(self.result.clone())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let is_constant = !self.is_volatile() && args.args.iter().all(|value| matches!(value, ColumnarValue::Scalar(_)));
        let rows = if is_constant { 1 } else { args.number_rows };
        let made = self.evaluate(args, rows)?;
        if made.data_type() != self.result.data_type() {
            return internal_err!("{} gave {} for {}", self.name, made.data_type(), self.result.data_type());
        }
        Ok(if is_constant { ColumnarValue::Scalar(ScalarValue::try_from_array(&made, 0)?) } else { ColumnarValue::Array(made) })
    }
}
