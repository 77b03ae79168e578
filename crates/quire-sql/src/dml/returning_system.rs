//! System columns in RETURNING: `tableoid`, and `xmax`, by which `RETURNING xmax = 0` tells the rows that an upsert has inserted from those
//! that it has changed. Where a row will be is known only when it is committed, so there is no `ctid` or `xmin`.

use std::ops::ControlFlow;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array};
use arrow::datatypes::{Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::sql::sqlparser::ast::{Expr, Ident, SelectItem};
use quire_types::{SqlType, TableDef};
use quire_walk::visit_expressions_mut;

use crate::SqlError;
use crate::dml::returning::Replaced;
use crate::syntax::ast::has_subquery;
use crate::syntax::column_names::{item_name, parts};
use crate::syntax::expressions::column_of;
use crate::syntax::identifiers::fold;
use crate::table::unique_key::arrow_error;

/// What the two are called beside the table's columns.
const TABLE_OID: &str = "quire:tableoid";
const REPLACED: &str = "quire:xmax";

/// The items with these two names, if they name a system column.
pub(super) fn renamed(items: &[SelectItem], table: &TableDef, alias: &Ident) -> Result<Option<Vec<SelectItem>>, SqlError> {
    let (mut renamed, mut is_named) = (vec![], false);
    for item in items {
        let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else {
            // A wildcard shows none of them.
            renamed.extend(table.columns.iter().map(|column| SelectItem::UnnamedExpr(column_of(alias, &column.name))));
            continue;
        };
        // Within a subquery a name by itself may be another table's.
        let (mut expr, needs_table) = (expr.clone(), has_subquery(expr));
        let refused = visit_expressions_mut(&mut expr, |expr: &mut Expr| {
            let name = match parts(expr).as_slice() {
                [name] if !needs_table => name.clone(),
                [relation, name] if *relation == fold(alias) => name.clone(),
                _ => return ControlFlow::Continue(()),
            };
            let own = match name.as_str() {
                _ if table.column_index(&name).is_some() => return ControlFlow::Continue(()),
                "tableoid" | "xmax" if table.is_partitioned() || !table.inheritance.children.is_empty() => return ControlFlow::Break(()),
                "ctid" | "xmin" | "cmin" | "cmax" => return ControlFlow::Break(()),
                "tableoid" => TABLE_OID,
                "xmax" => REPLACED,
                _ => return ControlFlow::Continue(()),
            };
            (*expr, is_named) = (column_of(alias, own), true);
            ControlFlow::Continue(())
        });
        if refused.is_break() {
            return Err(SqlError::new("0A000", "cannot retrieve a system column in this context"));
        }
        renamed.push(SelectItem::ExprWithAlias { expr, alias: Ident::with_quote('"', item_name(item).unwrap_or_default()) });
    }
    Ok(is_named.then_some(renamed))
}

/// The table's rows with the two columns behind their own.
pub(super) fn beside(table: &TableDef, rows: Vec<RecordBatch>, replaced: &Replaced) -> Result<(SchemaRef, Vec<RecordBatch>), SqlError> {
    let system = [SqlType::Oid.field(TABLE_OID, false), SqlType::Int8.field(REPLACED, false)].map(Arc::new);
    let schema = Arc::new(Schema::new(table.arrow_schema_nullable().fields().iter().cloned().chain(system).collect::<Vec<_>>()));
    let mut first = 0;
    let with_them = |batch: RecordBatch| {
        let numbers = first..first + batch.num_rows();
        first = numbers.end;
        let oids = Int64Array::from_value(table.id.0.into(), numbers.len());
        let flags = match replaced {
            Replaced::All(all) => Int64Array::from_value(i64::from(*all), numbers.len()),
            Replaced::Each(each) => Int64Array::from_iter_values(each[numbers].iter().copied().map(i64::from)),
        };
        let columns = batch.columns().iter().cloned().chain([Arc::new(oids) as ArrayRef, Arc::new(flags)]);
        RecordBatch::try_new(schema.clone(), columns.collect()).map_err(arrow_error)
    };
    let rows = rows.into_iter().map(with_them).collect::<Result<_, _>>()?;
    Ok((schema, rows))
}
