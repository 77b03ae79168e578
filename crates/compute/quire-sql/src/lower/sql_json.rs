//! Converts what the kernels of SQL/JSON yield to the types that their constructs return.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::datatypes::DataType;
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use quire_binder::tree::{Call, CastContext};
use quire_binder::{Result, SqlError, Type};
use quire_functions::functions::{DomainCheck, TypedCall, json_paths_within_domains};
use quire_types::json::sql_json::{ENTRY_WIDTH, JsonFunction};

use crate::lower::domain_checks::DomainChecks;
use crate::lower::{Lowering, Value};

/// Lowers the conversion to the type after RETURNING. A constructor yields `json`, and a construct with a path yields input text.
pub(super) fn returned(this: &mut Lowering<'_>, _: &str, mut args: Vec<Value>, ty: Type) -> Result<Value> {
    let value = args.remove(0);
    let is_encoded = value.ty.is(Type::JSON) && ty.base(&this.catalog).is(Type::BYTEA);
    let text = this.cast(value, Type::TEXT, CastContext::Explicit)?;
    if is_encoded {
        return this.convert(this.kernel("convert_to", vec![text, Value::text("UTF8")], Type::BYTEA)?, ty);
    }
    this.read_as(text, ty)
}

impl Lowering<'_> {
    /// Hands the constraints of domains to the kernel of a construct with a path, which `value` calls. Any other call stays as it is.
    pub(super) fn with_json_domains(&self, call: &Call, value: Value) -> Result<Value> {
        let Some(function @ (JsonFunction::Value | JsonFunction::Query | JsonFunction::Table)) =
            JsonFunction::computed_by(call.function.name())
        else {
            return Ok(value);
        };
        // The document is followed by the entries, whose fourth argument has their type.
        let types: Vec<Type> = call.args.iter().skip(4).step_by(ENTRY_WIDTH).map(|typed| typed.ty).collect();
        let mut checks: Vec<Option<DomainCheck>> = vec![];
        for ty in &types {
            let domains = DomainChecks::of(self.state, self.cell, *ty)?;
            checks.push(if domains.is_empty() { None } else { Some(Box::new(move |values: &ArrayRef| domains.check(values))) });
        }
        if checks.iter().all(Option::is_none) {
            return Ok(value);
        }
        let unpinned = || SqlError::internal("a construct of SQL/JSON is lowered to a call of its kernel");
        let Expr::ScalarFunction(kernel) = &value.expr else { return Err(unpinned()) };
        let typed = TypedCall::of(&kernel.func).ok_or_else(unpinned)?;
        let oids: Vec<String> = types.iter().map(|ty| ty.oid.to_string()).collect();
        let checked = CheckedPaths {
            name: format!("{}_{}", kernel.name(), oids.join("_")),
            function,
            checks,
            returns: typed.result().data_type().clone(),
            signature: Signature::variadic_any(Volatility::Stable),
        };
        let checked = TypedCall::udf(Arc::new(ScalarUDF::from(checked)), typed.arguments().to_vec(), typed.result().clone());
        Ok(value.with_expr(checked.call(kernel.args.clone())))
    }

    /// Builds a row of JSON_TABLE from a JSON array with the input text of each column.
    pub(super) fn json_table_row(&self, call: &Call, element: Expr, ty: Type) -> Result<Value> {
        let (row, mut fields) = (self.value(element, Type::JSON)?, vec![]);
        for ((name, ty), place) in call.columns.iter().zip(0..) {
            let text = self.kernel("quire_json_get_text", vec![row.clone(), Value::int4(place)], Type::TEXT)?;
            // The kernel has checked the domain. The columns of a nested path without items are NULL even if their domains forbid that.
            fields.push((name.clone(), Value { ty: *ty, ..self.read_as(text, ty.base(&self.catalog))? }));
        }
        self.row(fields, ty)
    }

    /// Reads a text as a value of a type. A string that is too long is an error, where an explicit cast would cut it.
    fn read_as(&self, text: Value, ty: Type) -> Result<Value> {
        let is_string = matches!(ty.base(&self.catalog).plain(), Type::VARCHAR | Type::BPCHAR);
        self.cast(text, ty, if is_string { CastContext::Assignment } else { CastContext::Explicit })
    }
}

/// The kernel of a construct with a path, together with the domain constraints of each entry.
struct CheckedPaths {
    /// The name has the entries' types in it, because DataFusion takes calls with equal names and arguments for the same.
    name: String,
    function: JsonFunction,
    checks: Vec<Option<DomainCheck>>,
    returns: DataType,
    signature: Signature,
}

impl std::fmt::Debug for CheckedPaths {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)
    }
}

impl PartialEq for CheckedPaths {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for CheckedPaths {}

impl Hash for CheckedPaths {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for CheckedPaths {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> datafusion::common::Result<DataType> {
        Ok(self.returns.clone())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> datafusion::common::Result<ColumnarValue> {
        json_paths_within_domains(self.function, &args, &self.checks)
    }
}
