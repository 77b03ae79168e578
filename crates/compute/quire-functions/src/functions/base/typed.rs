//! A function whose argument fields and result field are fixed when the call is planned.
//!
//! Many SQL types share an Arrow type and differ only in a field's metadata, which DataFusion's expressions and rules drop.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature};

use super::call_name::call_name;

/// A wrapper that fixes the argument and result fields of one function call. It has the inner function's name and volatility, and asks
/// DataFusion for no cast.
#[derive(Debug)]
pub struct TypedCall {
    inner: Arc<ScalarUDF>,
    arguments: Vec<FieldRef>,
    result: FieldRef,
    signature: Signature,
}

impl TypedCall {
    /// Wraps a function so that it always sees these argument and result fields. A value of another Arrow type is cast to its field's type.
    pub fn udf(inner: Arc<ScalarUDF>, arguments: Vec<FieldRef>, result: FieldRef) -> ScalarUDF {
        // Kernels read their own name from the result's field.
        let result = if result.name() == inner.name() { result } else { Arc::new(Arc::unwrap_or_clone(result).with_name(inner.name())) };
        let signature = Signature::user_defined(inner.signature().volatility);
        ScalarUDF::from(TypedCall { inner, arguments, result, signature })
    }

    /// Downcasts a scalar function to `TypedCall`; `None` if it is another function.
    pub fn of(function: &ScalarUDF) -> Option<&TypedCall> {
        function.inner().downcast_ref()
    }

    /// Returns the wrapped function.
    pub fn inner(&self) -> &Arc<ScalarUDF> {
        &self.inner
    }

    /// Returns the Arrow fields of the arguments, which were fixed when the call was planned.
    pub fn arguments(&self) -> &[FieldRef] {
        &self.arguments
    }

    /// Returns the fixed field of the result.
    pub fn result(&self) -> &FieldRef {
        &self.result
    }

    fn types(&self) -> impl Iterator<Item = impl PartialEq> {
        self.arguments.iter().chain([&self.result]).map(|field| (field.data_type(), field.metadata()))
    }
}

impl PartialEq for TypedCall {
    fn eq(&self, other: &TypedCall) -> bool {
        self.inner == other.inner && self.types().eq(other.types())
    }
}

impl Eq for TypedCall {}

impl Hash for TypedCall {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.inner.name().hash(state);
        // DataFusion takes calls of one name and hash for a common subexpression, and does not compare the functions.
        for field in self.arguments.iter().chain([&self.result]) {
            (field.data_type(), field.metadata().iter().collect::<BTreeMap<_, _>>()).hash(state);
        }
    }
}

impl ScalarUDFImpl for TypedCall {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        call_name(self.inner.name(), args)
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        Ok(given.to_vec())
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.result.data_type().clone())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs) -> Result<FieldRef> {
        Ok(self.result.clone())
    }

    fn is_strict(&self) -> bool {
        self.inner.is_strict()
    }

    fn short_circuits(&self) -> bool {
        self.inner.short_circuits()
    }

    fn conditional_arguments<'a>(&self, args: &'a [Expr]) -> Option<(Vec<&'a Expr>, Vec<&'a Expr>)> {
        self.inner.conditional_arguments(args)
    }

    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        self.inner.simplify(args, info)
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        for (value, field) in args.args.iter_mut().zip(&self.arguments) {
            conform(value, field)?;
        }
        args.arg_fields.clone_from(&self.arguments);
        args.return_field = self.result.clone();
        let mut value = self.inner.inner().invoke_with_args(args)?;
        conform(&mut value, &self.result)?;
        Ok(value)
    }
}

/// Casts a value to its field's type if the two differ. DataFusion's simplifier can change an Arrow type: it replaces the product of a
/// decimal and zero by the zero.
fn conform(value: &mut ColumnarValue, field: &FieldRef) -> Result<()> {
    if value.data_type() != *field.data_type() {
        *value = value.cast_to(field.data_type(), None)?;
    }
    Ok(())
}
