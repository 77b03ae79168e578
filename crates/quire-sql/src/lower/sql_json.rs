//! Converts what the kernels of SQL/JSON yield to the types that their constructs return.

use datafusion::logical_expr::Expr;
use quire_binder::tree::{Call, CastContext};
use quire_binder::{Result, Type};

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
    /// Builds a row of JSON_TABLE from a JSON array with the input text of each column.
    pub(super) fn json_table_row(&self, call: &Call, element: Expr, ty: Type) -> Result<Value> {
        let (row, mut fields) = (self.value(element, Type::JSON)?, vec![]);
        for ((name, ty), place) in call.columns.iter().zip(0..) {
            let text = self.kernel("quire_json_get_text", vec![row.clone(), Value::int4(place)], Type::TEXT)?;
            fields.push((name.clone(), self.read_as(text, *ty)?));
        }
        self.row(fields, ty)
    }

    /// Reads a text as a value of a type. A string that is too long is an error, where an explicit cast would cut it.
    fn read_as(&self, text: Value, ty: Type) -> Result<Value> {
        let is_string = matches!(ty.base(&self.catalog).plain(), Type::VARCHAR | Type::BPCHAR);
        self.cast(text, ty, if is_string { CastContext::Assignment } else { CastContext::Explicit })
    }
}
