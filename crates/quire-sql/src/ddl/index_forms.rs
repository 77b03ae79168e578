//! Whether the expressions and the predicate of an index mean something for its table, and what types they have.

use arrow::datatypes::DataType;
use datafusion::sql::sqlparser::ast::{Expr, FunctionArguments};
use quire_types::{Catalog, ConstraintKind, IndexForm, IndexKey, IndexMethod, KeyPart, SqlType, TableDef};
use quire_walk::visit_expressions;

use crate::SqlError;
use crate::base::builtin::{BTREE_GIN, BTREE_GIST};
use crate::base::errors::datafusion_error;
use crate::base::result::WireType;
use crate::ddl::composite_types::check_key_type;
use crate::planner::immutability::is_immutable;
use crate::planner::statement_context::StatementContext;
use crate::planner::wire_type::wire_type;
use crate::postgres::operator_classes::{class_named, default_class, method_name, method_oid};
use crate::syntax::ast::has_subquery;
use crate::syntax::expressions::parse_sql_expression;
use crate::syntax::identifiers::fold;

/// Where an expression stands, in the words of errors.
struct Place {
    one: &'static str,
    many: &'static str,
}

const KEY: Place = Place { one: "index expression", many: "index expressions" };
const PARTITION: Place = Place { one: "partition key expression", many: "partition key expressions" };
const PREDICATE: Place = Place { one: "index predicate", many: "index predicates" };

impl StatementContext {
    /// Brings the types in a definition's indexes up to date, and refuses what none can be over.
    pub(crate) fn settle_indexes(&self, table: &mut TableDef) -> Result<(), SqlError> {
        let as_it_is = table.clone();
        let forms = as_it_is.constraints.iter().filter_map(|constraint| constraint.kind.index_form());
        for (form, key) in forms.flat_map(|form| form.keys.iter().map(move |key| (form, key))) {
            if matches!(key.part, KeyPart::Column(_)) {
                check_class(&as_it_is, key, form.method, &self.cell.catalog())?;
            }
        }
        for constraint in &mut table.constraints {
            if let ConstraintKind::Index { form: Some(form), unique, .. } = &mut constraint.kind {
                self.settle_form(&as_it_is, form)?;
                for key in form.keys.iter().filter(|_| *unique) {
                    check_key_type(&self.cell.catalog(), type_of(&as_it_is, key))?;
                }
            }
        }
        Ok(())
    }

    /// Likewise the types in what a table is partitioned by.
    pub(crate) fn settle_partition_key(&self, table: &mut TableDef) -> Result<(), SqlError> {
        let as_it_is = table.clone();
        for part in table.inheritance.key.iter_mut().flat_map(|key| &mut key.parts) {
            let KeyPart::Expression { sql, ty } = &mut part.part else { continue };
            *ty = match self.checked_type(&as_it_is, &parse_sql_expression(sql)?, &PARTITION)? {
                WireType::Scalar(ty) => ty,
                WireType::Name | WireType::Unknown => SqlType::Text,
                _ => return Err(SqlError::unsupported("partitioning by an expression of this type")),
            };
        }
        Ok(())
    }

    fn settle_form(&self, table: &TableDef, form: &mut IndexForm) -> Result<(), SqlError> {
        let method = form.method;
        for key in &mut form.keys {
            let KeyPart::Expression { sql, ty } = &mut key.part else { continue };
            *ty = match self.checked_type(table, &parse_sql_expression(sql)?, &KEY)? {
                WireType::Scalar(ty) => ty,
                WireType::Array(item) => item.array(),
                WireType::Name | WireType::Unknown => SqlType::Text,
                _ => return Err(SqlError::unsupported("an index over an expression of this type")),
            };
            check_class(table, key, method, &self.cell.catalog())?;
        }
        if let Some(sql) = &form.predicate {
            let ty = self.checked_type(table, &parse_sql_expression(sql)?, &PREDICATE)?;
            if ty != WireType::Scalar(SqlType::Bool) {
                let name = match ty {
                    WireType::Scalar(ty) => ty.name(),
                    _ => "text".to_string(),
                };
                return Err(SqlError::new("42804", format!("argument of WHERE must be type boolean, not type {name}")));
            }
        }
        Ok(())
    }

    fn checked_type(&self, table: &TableDef, expr: &Expr, place: &Place) -> Result<WireType, SqlError> {
        if has_subquery(expr) {
            return Err(SqlError::new("0A000", format!("cannot use subquery in {}", place.one)));
        }
        self.check_calls(expr, place)?;
        let ty = self.type_over(table, expr)?;
        let type_of = |part: &Expr| match self.type_over(table, part) {
            Ok(WireType::Scalar(ty)) => Some(ty),
            _ => None,
        };
        match is_immutable(expr, &type_of) {
            true => Ok(ty),
            false => Err(SqlError::new("42P17", format!("functions in {} must be marked IMMUTABLE", place.one))),
        }
    }

    /// An expression's type over a table's columns.
    fn type_over(&self, table: &TableDef, expr: &Expr) -> Result<WireType, SqlError> {
        let Some(physical) = self.over_table(table, std::slice::from_ref(expr))?.pop() else {
            return Err(SqlError::internal("an expression is gone"));
        };
        let field = physical.return_field(&table.arrow_schema_nullable()).map_err(datafusion_error)?;
        Ok(if *field.data_type() == DataType::Null { WireType::Unknown } else { wire_type(&field) })
    }

    /// Refuses calls of what is no function of one row.
    fn check_calls(&self, expr: &Expr, place: &Place) -> Result<(), SqlError> {
        let refused = |expr: &Expr| {
            let Expr::Function(function) = expr else { return None };
            let name = function.name.0.last().and_then(|part| part.as_ident()).map(fold).unwrap_or_default();
            if function.over.is_some() {
                return Some(("42P20", "window functions"));
            }
            let is_set = ["generate_series", "unnest", "regexp_split_to_table", "string_to_table"].contains(&name.as_str());
            if is_set && !matches!(function.args, FunctionArguments::None) {
                return Some(("0A000", "set-returning functions"));
            }
            let is_aggregate = self.context.state_ref().read().aggregate_functions().contains_key(&name);
            (is_aggregate || crate::syntax::aggregates::is_in_disguise(&name)).then_some(("42803", "aggregate functions"))
        };
        let found = visit_expressions(expr, |expr| match refused(expr) {
            Some(refused) => std::ops::ControlFlow::Break(refused),
            None => std::ops::ControlFlow::Continue(()),
        });
        match found {
            std::ops::ControlFlow::Continue(()) => Ok(()),
            std::ops::ControlFlow::Break((code, what)) => Err(SqlError::new(code, format!("{what} are not allowed in {}", place.many))),
        }
    }
}

pub(super) fn type_of(table: &TableDef, key: &IndexKey) -> SqlType {
    match &key.part {
        KeyPart::Column(id) => table.column(*id).map_or(SqlType::Text, |column| column.ty),
        KeyPart::Expression { ty, .. } => *ty,
    }
}

/// Whether a key's values can be compared as the index asks.
fn check_class(table: &TableDef, key: &IndexKey, method: IndexMethod, catalog: &Catalog) -> Result<(), SqlError> {
    let ty = type_of(table, key);
    match &key.class {
        Some(class) if class_named(method_oid(method), class, ty).is_some_and(|(_, accepts)| !accepts) => {
            Err(SqlError::new("42804", format!("operator class \"{class}\" does not accept data type {}", ty.name())))
        }
        None if !has_class(method, ty, catalog) => Err(no_class(&ty.name(), method_name(method))),
        _ => Ok(()),
    }
}

/// Whether a method can index a type without more said. `btree_gin` and `btree_gist` bring classes for what B-trees sort, `bloom` two of its own.
pub(crate) fn has_class(method: IndexMethod, ty: SqlType, catalog: &Catalog) -> bool {
    let has_default = |method| default_class(method_oid(method), ty).is_some();
    let is_there = |name: &str| catalog.extension(name).is_some();
    has_default(method)
        || match method {
            IndexMethod::Gin => is_there(BTREE_GIN) && has_default(IndexMethod::Btree),
            IndexMethod::Gist => is_there(BTREE_GIST) && has_default(IndexMethod::Btree),
            IndexMethod::Bloom => matches!(ty, SqlType::Int4 | SqlType::Text | SqlType::Varchar(_)),
            IndexMethod::Btree | IndexMethod::Hash | IndexMethod::Brin | IndexMethod::Spgist => false,
        }
}

/// 42704.
pub(crate) fn no_class(ty: &str, method: &str) -> SqlError {
    SqlError::new("42704", format!("data type {ty} has no default operator class for access method \"{method}\""))
        .with_hint("You must specify an operator class for the index or define a default operator class for the data type.")
}
