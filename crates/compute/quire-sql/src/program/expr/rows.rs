//! Compiles the constructors of rows and arrays, and their fields and elements.

use quire_binder::tree::{Expr, ExprKind, Step};
use quire_binder::{Result, Type};
use quire_error::sqlstate;
use quire_functions::scalar::ScalarForm;
use quire_types::SqlType;

use crate::SqlError;
use crate::base::row_value::RowValue;
use crate::program::expr::compiler::{Compiler, not_compiled};
use crate::program::expr::kernel::Extent;
use crate::program::expr::node::{Node, Traits};

impl Compiler<'_> {
    /// Whether `ty` is a composite type whose attributes have the same storage types as a row constructor's `fields`.
    pub(super) fn has_own_fields(&self, fields: &[(String, Expr)], ty: Type) -> bool {
        let held = |ty: Type| ty.sql_type(&self.catalog);
        let attributes = ty.attributes(&self.catalog);
        attributes.is_some_and(|all| all.iter().map(|(_, ty)| held(*ty)).eq(fields.iter().map(|(_, field)| held(field.ty))))
    }

    fn field_nodes(&mut self, fields: &[(String, Expr)]) -> Result<Vec<Node>> {
        fields.iter().map(|(_, field)| self.node(field)).collect()
    }

    pub(super) fn row(&mut self, fields: &[(String, Expr)], expr: &Expr) -> Result<Node> {
        match (self.held(expr.ty)?, self.catalog.clone()) {
            (SqlType::Composite(id), catalog) if self.has_own_fields(fields, expr.ty) => {
                Ok(Node::direct(self.field_nodes(fields)?, move |values, _| RowValue::composite(values, id, &catalog)))
            }
            // A whole row that an earlier release stored lacks the later columns, and a value of its type would show them.
            (_, catalog) if expr.ty.attributes(&catalog).is_some_and(|all| all.len() > fields.len()) => {
                Err(not_compiled("an outdated row"))
            }
            _ => self.kernel(expr, Extent::Node),
        }
    }

    pub(super) fn field(&mut self, row: &Expr, place: usize, ty: Type) -> Result<Node> {
        if let ExprKind::Row(fields) = &row.kind
            && let Some((_, field)) = fields.get(place).filter(|_| !row.is_volatile())
        {
            return self.node_as(field, ty.base(&self.catalog));
        }
        let (held, catalog) = (self.held(row.ty)?, self.catalog.clone());
        Ok(Node::direct(vec![self.node(row)?], move |values, _| match values[0].fields(held, &catalog)?.into_iter().nth(place) {
            None if !values[0].is_null() => Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, "a row has too few fields")),
            field => Ok(field.unwrap_or_default()),
        }))
    }

    /// Compiles IS NULL or IS NOT NULL for a row value. The test must hold for every field.
    pub(super) fn row_test(&mut self, row: &Expr, wants_null: bool) -> Result<Node> {
        let (held, catalog, holds) = (self.held(row.ty)?, self.catalog.clone(), move |value: &RowValue| value.is_null() == wants_null);
        Ok(match &row.kind {
            ExprKind::Row(fields) => Node::direct(self.field_nodes(fields)?, move |values, _| Ok(values.iter().copied().all(holds).into())),
            _ => Node::direct(vec![self.node(row)?], move |values, _| {
                Ok(RowValue::Bool(if values[0].is_null() { wants_null } else { values[0].fields(held, &catalog)?.iter().all(holds) }))
            }),
        })
    }

    pub(super) fn array(&mut self, elements: &[Expr], expr: &Expr) -> Result<Node> {
        let is_flat = elements.iter().all(|element| element.ty.element(&self.catalog).is_none());
        match expr.ty.element(&self.catalog) {
            Some(ty) if is_flat => Ok(Node::list(self.nodes_as(elements, ty)?)),
            _ => self.kernel(expr, Extent::Node),
        }
    }

    pub(super) fn element(&mut self, array: &Expr, subscripts: &[Expr], expr: &Expr) -> Result<Node> {
        let element = self.plain(array.ty).and_then(SqlType::element).filter(|element| self.plain(expr.ty) == Some(*element));
        let Some(form) = element.and_then(ScalarForm::of_subscripts) else { return self.kernel(expr, Extent::Node) };
        let shell = |mut inputs: Vec<Expr>| Expr::new(ExprKind::Part(Box::new(inputs.remove(0)), Step::Subscripts(inputs)), expr.ty);
        self.form(form, &[std::slice::from_ref(array), subscripts].concat(), &shell, Traits::NONE)
    }
}
