//! Functions that return sets or records. A set is a list, which the query unnests.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::catalog::TableProvider;
use datafusion::logical_expr::Expr;
use quire_binder::builtins::Signature;
use quire_binder::tree::{Call, CastContext, Function};
use quire_binder::{Result, SqlError, Type};
use quire_error::sqlstate;
use quire_functions::functions::series_table;
use quire_operators::errors::datafusion_error;
use quire_types::SqlType;
use quire_types::json::sql_json::JsonFunction;

use super::record::Builtin;
use super::registry::element_type;
use super::table::Kernel;
use crate::lower::value::pinned;
use crate::lower::{Lowering, Value};

/// Returns the list field that represents a set of rows with the field `row`.
pub(super) fn list_field(row: &Field) -> FieldRef {
    Arc::new(Field::new("", DataType::new_list(row.data_type().clone(), true), true))
}

impl Lowering<'_> {
    /// Returns a table provider for `generate_series` of constants, which generates its rows batch by batch and may be endless; `None` for
    /// other calls.
    pub(crate) fn table_function(&mut self, call: &Call) -> Result<Option<Arc<dyn TableProvider>>> {
        if !matches!(call.function, Function::Builtin(signature) if signature.name == "generate_series") {
            return Ok(None);
        }
        let Some(constants) = call.args.iter().map(|arg| self.evaluate(arg)).collect::<Result<Option<Vec<_>>>>()? else { return Ok(None) };
        series_table(&constants, self.time_context.zone()).map(Some).map_err(datafusion_error)
    }

    /// Builds a row of a set-returning function from an element of the list that [`Lowering::call`] has yielded.
    pub(crate) fn set_row(&mut self, call: &Call, element: Expr, list: &Value) -> Result<Value> {
        match call.function {
            Function::Builtin(signature) if matches!(Builtin::of(signature).kernel, Kernel::JsonRecords) => {
                let object = self.value(element, Type::JSON)?;
                let base = if call.args.len() > 1 { Some(self.expr(&call.args[0])?) } else { None };
                self.json_record(signature, base, object, &call.columns, list.ty)
            }
            Function::Builtin(signature) if signature.name == JsonFunction::Table.internal_name() => {
                self.json_table_row(call, element, list.ty)
            }
            _ => self.produced_value(element, element_type(list.data_type()), list.ty),
        }
    }

    /// Lowers a function that returns a set of records, by calling one list-valued kernel for each column.
    pub(super) fn record_set(&mut self, functions: &[&str], args: Vec<Value>, columns: &[(String, Type)], ty: Type) -> Result<Value> {
        let args = args.into_iter().map(|arg| self.plainest(arg).and_then(|arg| self.once(arg))).collect::<Result<Vec<_>>>()?;
        self.zipped(functions.iter().map(|name| self.unconverted(name, args.clone(), ty)).collect::<Result<_>>()?, columns, ty)
    }

    /// Zips one list for each column into a list of records.
    pub(super) fn zipped(&self, lists: Vec<Value>, columns: &[(String, Type)], ty: Type) -> Result<Value> {
        let record = self.record_field(columns, ty)?;
        Ok(pinned("quire_zip", lists, ty, list_field(&record)))
    }

    pub(super) fn record_field(&self, columns: &[(String, Type)], ty: Type) -> Result<FieldRef> {
        let nulls = columns.iter().map(|(name, ty)| Ok((name.clone(), Value::null(*ty, self.field_of(*ty)?)?)));
        Ok(self.row(nulls.collect::<Result<_>>()?, ty)?.field)
    }

    /// Lowers `json_to_record`, `json_populate_recordset` and the like. A set is a list of JSON objects, which [`Lowering::set_row`] turns
    /// into records.
    pub(super) fn json_records(
        &mut self,
        signature: &Signature,
        mut args: Vec<Value>,
        columns: &[(String, Type)],
        ty: Type,
    ) -> Result<Value> {
        if ty.is(Type::RECORD) && columns.is_empty() {
            let error =
                SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("could not determine row type for result of {}", signature.name));
            return Err(error.with_hint("Call the function in the FROM clause using a column definition list."));
        }
        // PostgreSQL ignores the third argument of `json_populate_record`.
        let (base, document) = ((args.len() > 1).then(|| args.remove(0)), args.remove(0));
        if !signature.returns_set {
            return self.json_record(signature, base, document, columns, ty);
        }
        self.unconverted(&format!("quire_rows_of_{}_array_elements", document.sql_type().name()), vec![document], ty)
    }

    /// Builds a record from a JSON object. `base` supplies the fields that the object lacks.
    fn json_record(
        &mut self,
        signature: &Signature,
        base: Option<Value>,
        object: Value,
        columns: &[(String, Type)],
        ty: Type,
    ) -> Result<Value> {
        if let Some(base) = base.filter(|base| !base.is_null() || !ty.is(Type::RECORD)) {
            return self.within_domains(self.kernel(&format!("{}_populate_record", object.sql_type().name()), vec![base, object], ty)?);
        }
        let object = self.kernel("quire_json_as_object", vec![object, Value::text(signature.name)], Type::JSON)?;
        let object = self.once(object)?;

        let field = |(name, ty): &(String, Type)| {
            let (member, null) = (vec![object.clone(), Value::text(name.as_str())], Value::null(*ty, self.field_of(*ty)?)?);
            let text = match null.sql_type() {
                // JSON writes values of these types otherwise than their input functions read them.
                SqlType::Json | SqlType::Jsonb | SqlType::Hstore | SqlType::Array(_) | SqlType::Composite(_) => {
                    self.kernel("quire_part_text", vec![self.kernel("quire_json_get", member, Type::JSON)?, null], Type::TEXT)?
                }
                _ => self.kernel("quire_json_get_text", member, Type::TEXT)?,
            };
            // An explicit cast would cut a string that is too long.
            let context = if matches!(ty.base(&self.catalog).plain(), Type::VARCHAR | Type::BPCHAR) {
                CastContext::Assignment
            } else {
                CastContext::Explicit
            };
            Ok((name.clone(), self.cast(text, *ty, context)?))
        };
        self.row(columns.iter().map(field).collect::<Result<_>>()?, ty)
    }
}
