//! What a plan is kept by: a statement, and the tables that it names.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{self, Statement, Value};
use quire_types::{Catalog, SchemaDef, TableDef};
use quire_walk::{visit_expressions, visit_relations};

use crate::base::settings::Planning;
use crate::planner::plan_cache::literals;
use crate::syntax::identifiers::split;
use crate::transaction::scope::Scope;

pub(super) const COLUMN_BYTES: usize = 256;

/// A statement of more is not kept: so much for each expression, and the bytes of its literals.
pub(super) const STATEMENT_BYTES_MAX: usize = 128 << 10;

pub(super) const EXPRESSION_BYTES: usize = 256;

/// A statement whose names are resolved, and apart from it the literals that it compares with.
pub(super) struct Asked {
    pub(super) shape: Statement,
    pub(super) literals: Vec<Value>,
    pub(super) bytes: usize,
    pub(super) planning: Arc<Planning>,
    /// Hashes of the shape and the settings, and of the literals with them.
    pub(super) shape_key: u64,
    pub(super) own_key: u64,
}

impl Asked {
    /// The statement as it came.
    pub(super) fn statement(&self) -> Statement {
        let mut statement = self.shape.clone();
        literals::put(&mut statement, &self.literals);
        statement
    }
}

/// A table that a statement names, whether or not the optimizer left it in the plan.
pub(super) struct Named {
    pub(super) table: Arc<TableDef>,
    pub(super) schema: Arc<SchemaDef>,
}

impl Named {
    pub(super) fn is_in(&self, catalog: &Catalog) -> bool {
        catalog.tables.get(&self.table.id).is_some_and(|table| Arc::ptr_eq(table, &self.table))
            && catalog.schemas.get(&self.schema.id).is_some_and(|schema| Arc::ptr_eq(schema, &self.schema))
    }
}

/// The tables that a statement names; `None` if one of its names is something else, or means a table in this transaction or session only.
///
/// A name without a schema is that of a WITH query or a function by now. A view leaves no trace in the plan, so it has to be asked for here.
pub(super) fn named(statement: &Statement, scope: &Scope) -> Option<Vec<Named>> {
    let mut tables = vec![];
    let are_tables = visit_relations(statement, |name| {
        let table = match split(name) {
            Ok((None, _)) => return ControlFlow::Continue(()),
            Ok((Some(schema), name)) => scope.catalog.schema_by_name(&schema).and_then(|schema| {
                let table = scope.catalog.table_by_name(schema.id, &name)?.clone();
                Some(Named { table, schema: schema.clone() })
            }),
            Err(_) => None,
        };
        match table.filter(|named| named.is_in(&scope.view.catalog)) {
            Some(table) => {
                // What it shows of others is in the plan, too.
                let below = scope.catalog.descendants(&table.table).into_iter().skip(1);
                let below = below.filter_map(|table| Some(Named { schema: scope.catalog.schemas.get(&table.schema)?.clone(), table }));
                let below: Vec<Named> = below.collect();
                if !below.iter().all(|named| named.is_in(&scope.view.catalog)) {
                    return ControlFlow::Break(());
                }
                tables.push(table);
                tables.extend(below);
                ControlFlow::Continue(())
            }
            None => ControlFlow::Break(()),
        }
    });
    are_tables.is_continue().then_some(tables)
}

/// An estimate of a statement's size; `None` if it is too much to keep.
pub(super) fn bytes_of(statement: &Statement) -> Option<usize> {
    let mut bytes = 0;
    let literal = |value: &Value| match value {
        Value::Number(text, _) | Value::SingleQuotedString(text) | Value::HexStringLiteral(text) => text.len(),
        other => other.clone().into_string().map_or(0, |text| text.len()),
    };
    let is_small = visit_expressions(statement, |expr| {
        bytes += EXPRESSION_BYTES;
        bytes += match expr {
            ast::Expr::Value(value) => literal(&value.value),
            ast::Expr::TypedString(typed) => literal(&typed.value.value),
            _ => 0,
        };
        if bytes <= STATEMENT_BYTES_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })
    .is_continue();
    is_small.then_some(bytes)
}
