//! Functions in PL/pgSQL, as statements and triggers call them.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BooleanArray, ListArray, StringViewArray, StructArray, new_empty_array, new_null_array};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, Field, FieldRef};
use arrow::record_batch::RecordBatch;
use quire_binder::Type;
use quire_plpgsql::{Argument, Call, Datum, Kind, Mode, Returned, RowType, Signature, TriggerCall, Value};
use quire_types::{
    ArgumentMode, Catalog, ColumnDef, ColumnId, FIELD_SQL_TYPE, FunctionBody, FunctionDef, FunctionKind, FunctionType, SqlType, TableDef,
    TriggerTiming, TypeId, concatenated, is_range,
};

use crate::names::functions::{is_polymorphic, shown_type, signature, value_type};
use crate::planner::function_service::{FiredTrigger, Triggered};
use crate::planner::statement_context::StatementContext;
use crate::session::connection::Session;
use crate::session::procedural::errors::outer;
use crate::session::procedural::host::shown;
use crate::session::procedural::types::{KnownTo, described, row_type};
use crate::session::procedural::values::{from_array, to_array};
use crate::transaction::row_events::Operation;
use crate::values::{ColumnBuilder, TimeContext};
use crate::{SqlError, values};

/// Reads the body of a function in PL/pgSQL, with the checks that CREATE FUNCTION does.
pub(crate) fn read(statement: &StatementContext, function: &FunctionDef, checks: bool) -> Result<quire_plpgsql::Function, SqlError> {
    let FunctionBody::Text(body) = &function.body else { return Err(SqlError::internal("a function in PL/pgSQL has no text")) };
    let (catalog, path) = (statement.cell.catalog(), statement.search_path());
    let ty = |declared: FunctionType| match Type::of_function(declared) {
        Type::ANY => Err(SqlError::unsupported(format!("type {} in PL/pgSQL", shown_type(&catalog, &path, declared)))),
        // CREATE FUNCTION knows no call yet, and checks the body with `text` for the polymorphic types.
        _ if is_polymorphic(declared) => Ok(described(Type::of(value_type(declared)), &catalog, &path)),
        ty => Ok(described(ty, &catalog, &path)),
    };
    let argument = |argument: &quire_types::ArgumentDef| {
        let mode = match argument.mode {
            ArgumentMode::In => Mode::In,
            ArgumentMode::Out => Mode::Out,
            ArgumentMode::InOut => Mode::InOut,
            ArgumentMode::Variadic => Mode::Variadic,
            ArgumentMode::Table => Mode::Table,
        };
        Ok(Argument { name: argument.name.clone(), mode, ty: ty(argument.ty)? })
    };
    let kind = match function.kind {
        FunctionKind::Procedure => Kind::Procedure,
        _ if function.returns == FunctionType::TRIGGER => Kind::Trigger,
        _ if function.returns_set => Kind::SetOf,
        _ => Kind::Function,
    };
    let signature = Signature {
        name: signature(&catalog, &path, function),
        arguments: function.arguments.iter().map(argument).collect::<Result<_, SqlError>>()?,
        returns: ty(function.returns)?,
        kind,
    };
    quire_plpgsql::parse(body, &signature, &KnownTo { statement, checks }).map_err(outer)
}

/// Whether names of relations and types mean the same in two catalogs.
fn defines_same(then: &Arc<Catalog>, now: &Arc<Catalog>) -> bool {
    Arc::ptr_eq(then, now) || then.tables == now.tables && then.views == now.views && then.types == now.types && then.schemas == now.schemas
}

impl Session {
    fn read_function(&mut self, function: &Arc<FunctionDef>) -> Result<Arc<quire_plpgsql::Function>, SqlError> {
        let catalog = self.statement.cell.catalog();
        // Types that it names may have changed with any definition.
        let is_as_then = |(def, then, _): &(Arc<FunctionDef>, Arc<Catalog>, Arc<quire_plpgsql::Function>)| {
            (Arc::ptr_eq(def, function) || def == function) && defines_same(then, &catalog)
        };
        if let Some((_, _, known)) = self.procedural.read.get(&function.id).filter(|known| is_as_then(known)) {
            return Ok(known.clone());
        }
        let read = Arc::new(read(&self.statement, function, false)?);
        self.procedural.read.insert(function.id, (function.clone(), catalog, read.clone()));
        Ok(read)
    }

    /// Runs a function with a row of arguments.
    pub(crate) async fn run_plpgsql(
        &mut self,
        function: &Arc<FunctionDef>,
        arguments: &[ArrayRef],
        gives: &FieldRef,
    ) -> Result<ArrayRef, SqlError> {
        let read = self.read_function(function)?;
        let given = function.given().zip(arguments).map(|(argument, value)| match value_type(argument.ty) {
            // Rows come as their texts.
            ty @ SqlType::Composite(id) if id != TypeId::RECORD => {
                Ok(from_array(&values::parts(value, id, &self.statement.statement_home())?, 0, ty))
            }
            ty => Ok(from_array(value, 0, ty)),
        });
        let call = Call { arguments: given.collect::<Result<_, SqlError>>()?, trigger: None };
        match self.call_plpgsql(&read, call).await? {
            Returned::Value(_) if function.returns == FunctionType::VOID && !function.is_procedure() => {
                Ok(Arc::new(StringViewArray::from(vec![""])))
            }
            Returned::Value(value) => self.array_of(&value, gives),
            Returned::Rows(rows) => {
                let DataType::List(item) = gives.data_type() else { return Err(SqlError::internal("a set is a list")) };
                let rows = rows.iter().map(|row| self.array_of(row, item)).collect::<Result<Vec<_>, _>>()?;
                let all = if rows.is_empty() { new_empty_array(item.data_type()) } else { concatenated(&rows).map_err(internal)? };
                let list = ListArray::try_new(item.clone(), OffsetBuffer::from_lengths([all.len()]), all, None);
                Ok(Arc::new(list.map_err(internal)?))
            }
            Returned::Row(_) => Err(SqlError::new("0A000", "trigger functions can only be called as triggers")),
        }
    }

    /// A value as an array of one item, of a field's type.
    fn array_of(&self, value: &Value, field: &Field) -> Result<ArrayRef, SqlError> {
        if value.is_null() {
            return Ok(new_null_array(field.data_type(), 1));
        }
        if let (Datum::Row(row), DataType::Struct(fields)) = (&value.datum, field.data_type()) {
            if row.fields.len() != fields.len() {
                return Err(SqlError::new("42804", "returned record type does not match expected record type").with_detail(format!(
                    "Number of returned columns ({}) does not match expected column count ({}).",
                    row.fields.len(),
                    fields.len()
                )));
            }
            let parts = row.fields.iter().zip(fields).map(|((_, value), field)| self.array_of(value, field));
            let parts = StructArray::try_new(fields.clone(), parts.collect::<Result<_, _>>()?, None);
            return Ok(Arc::new(parts.map_err(internal)?));
        }
        // The only OUT argument of a procedure.
        if let (DataType::Struct(fields), false) = (field.data_type(), matches!(value.datum, Datum::Row(_)))
            && let [only] = &fields[..]
            && !is_range(field.data_type())
        {
            let parts = StructArray::try_new(fields.clone(), vec![self.array_of(value, only)?], None);
            return Ok(Arc::new(parts.map_err(internal)?));
        }
        let array: ArrayRef = match &value.datum {
            Datum::Row(_) => Arc::new(StringViewArray::from(vec![shown(value, &TimeContext::unknown())?])),
            _ => to_array(value)?,
        };
        if array.data_type() == field.data_type() {
            return Ok(array);
        }
        let wanted = SqlType::of_field(field).unwrap_or(SqlType::Text);
        let noted = [(FIELD_SQL_TYPE.to_string(), value.ty.name())].into();
        let from = Field::new(field.name(), array.data_type().clone(), true).with_metadata(noted);
        let to = ColumnDef::new(ColumnId(0), field.name(), wanted);
        Ok(values::coerce(array, &from, &to, "", &self.statement.statement_home())?)
    }

    /// Runs a trigger's function, for each row or for the statement.
    pub(crate) async fn run_fired(&mut self, fired: &FiredTrigger) -> Result<Triggered, SqlError> {
        let read = self.read_function(&fired.function)?;
        let (catalog, path) = (self.statement.cell.catalog(), self.statement.search_path());
        let ty =
            row_type(TypeId::of_rows(fired.table.id), &catalog, &path).ok_or_else(|| SqlError::internal("a table's rows have no type"))?;
        let rows = fired.old.as_ref().or(fired.new.as_ref()).map(RecordBatch::num_rows);
        let Some(rows) = rows else {
            let call = self.trigger_call(fired, &ty, None, None)?;
            self.call_plpgsql(&read, call).await?;
            return Ok(None);
        };
        let comes_before = fired.trigger.timing != TriggerTiming::After;
        let changes = comes_before && fired.operation != Operation::Delete;
        let (mut stays, mut made): (Vec<bool>, Vec<RecordBatch>) = (vec![], vec![]);
        for row in 0..rows {
            let own = |batch: &Option<RecordBatch>| batch.as_ref().map(|batch| row_value(batch, row, &fired.table, &ty));
            let as_it_is = || fired.new.as_ref().or(fired.old.as_ref()).map(|batch| batch.slice(row, 1));
            if fired.wanted.as_ref().is_some_and(|wanted| !wanted.value(row)) {
                stays.push(true);
                made.extend(as_it_is());
                continue;
            }
            let call = self.trigger_call(fired, &ty, own(&fired.old), own(&fired.new))?;
            match self.call_plpgsql(&read, call).await? {
                Returned::Row(Some(value)) if changes => {
                    stays.push(true);
                    made.push(self.table_row(&value, &fired.table)?);
                }
                returned => {
                    stays.push(matches!(returned, Returned::Row(Some(_))) || !comes_before);
                    made.extend(as_it_is());
                }
            }
        }
        if !comes_before {
            return Ok(None);
        }
        let all = arrow::compute::concat_batches(&fired.table.arrow_schema_nullable(), &made).map_err(internal)?;
        Ok(Some((BooleanArray::from(stays), all)))
    }

    /// A row that a trigger has returned, in the table's columns.
    fn table_row(&self, value: &Value, table: &Arc<TableDef>) -> Result<RecordBatch, SqlError> {
        let Datum::Row(row) = &value.datum else { return Err(SqlError::internal("a trigger returned no row")) };
        if row.fields.len() != table.columns.len() {
            return Err(SqlError::new("42804", "returned row structure does not match the structure of the triggering table"));
        }
        let schema = table.arrow_schema_nullable();
        let columns = row.fields.iter().zip(schema.fields()).map(|((_, value), field)| self.array_of(value, field));
        RecordBatch::try_new(schema.clone(), columns.collect::<Result<_, _>>()?).map_err(internal)
    }

    fn trigger_call(&self, fired: &FiredTrigger, rows: &Arc<RowType>, old: Option<Value>, new: Option<Value>) -> Result<Call, SqlError> {
        let trigger = &fired.trigger;
        let when = match trigger.timing {
            TriggerTiming::Before => "BEFORE",
            TriggerTiming::After => "AFTER",
            TriggerTiming::InsteadOf => "INSTEAD OF",
        };
        let texts = SqlType::Text.array();
        let mut arguments = ColumnBuilder::for_rows(texts, 1);
        let items: Vec<String> =
            trigger.arguments.iter().map(|item| format!("\"{}\"", item.replace('\\', "\\\\").replace('"', "\\\""))).collect();
        let text = match items.len() {
            0 => "{}".to_string(),
            count => format!("[0:{}]={{{}}}", count - 1, items.join(",")),
        };
        arguments.append_text(&text, &self.statement.statement_home())?;
        let call = TriggerCall {
            new,
            old,
            rows: rows.clone(),
            name: trigger.name.clone(),
            when: when.into(),
            level: if trigger.for_each_row { "ROW" } else { "STATEMENT" }.into(),
            operation: fired.operation.name().into(),
            relation: fired.table.id.0.into(),
            table: fired.table.name.clone(),
            schema: fired.schema.clone(),
            arguments: Value { ty: texts, datum: Datum::Other(arguments.finish()) },
            argument_count: trigger.arguments.len() as i32,
        };
        Ok(Call { arguments: vec![], trigger: Some(call) })
    }
}

fn row_value(batch: &RecordBatch, row: usize, table: &TableDef, ty: &Arc<RowType>) -> Value {
    let values = batch.columns().iter().zip(&table.columns).map(|(array, column)| from_array(array, row, column.ty));
    Value::row(ty, values.collect())
}

fn internal(error: arrow::error::ArrowError) -> SqlError {
    SqlError::internal(error.to_string())
}
