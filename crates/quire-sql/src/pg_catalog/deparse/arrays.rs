//! `ARRAY['a'::text]`, `x = ANY (a)`, `a[1]`, `(c).zip`.

use datafusion::sql::sqlparser::ast::{AccessExpr, BinaryOperator, Expr, Subscript};
use quire_functions::quoted;
use quire_types::SqlType;

use super::types::{Ty, common, spelled};
use super::{Node, Printed, Printer, operator_name, simple, untyped};
use crate::syntax::identifiers::fold;

impl Printer<'_> {
    /// The items have the type that all of them become.
    pub(super) fn array(&self, items: &[Expr]) -> Option<Printed> {
        let items = items.iter().map(|item| self.print(item)).collect::<Option<Vec<_>>>()?;
        let ty = common(items.iter().map(|item| item.ty))?;
        let texts: Vec<String> = items.iter().map(|item| self.coerced(item, ty).text).collect();
        Some(simple(format!("ARRAY[{}]", texts.join(", ")), Ty::Of(ty.array())))
    }

    /// With ANY or ALL.
    pub(super) fn quantified(&self, value: &Expr, op: &BinaryOperator, array: &Expr, word: &str) -> Option<Printed> {
        let (mut value, mut array) = (self.print(value)?, self.print(array)?);
        match (value.ty, array.ty) {
            (Ty::Literal, Ty::Of(ty)) => value = self.coerced(&value, ty.element()?),
            (Ty::Of(ty), Ty::Literal) => array = self.coerced(&array, ty.array()),
            _ => (value, array) = (untyped(value), untyped(array)),
        }
        let item = if let Ty::Of(ty) = array.ty { ty.element().map_or(Ty::Other, Ty::Of) } else { Ty::Other };
        let operator = spelled(&operator_name(op)?, value.ty, item);
        let text = format!("{} {operator} {word} ({})", self.inside(&value, Node::Operator, true), array.text);
        Some(self.finished(text, Ty::Of(SqlType::Bool), Node::Operator))
    }

    pub(super) fn part(&self, array: &Expr, access: &[AccessExpr]) -> Option<Printed> {
        if let [steps @ .., AccessExpr::Dot(Expr::Identifier(name))] = access {
            let row = if steps.is_empty() { self.print(array)? } else { self.part(array, steps)? };
            return Some(simple(format!("({}).{}", row.text, quoted(&fold(name))), Ty::Other));
        }
        let subscript = |access: &AccessExpr| if let AccessExpr::Subscript(subscript) = access { Some(subscript.clone()) } else { None };
        let subscripts = access.iter().map(subscript).collect::<Option<Vec<Subscript>>>()?;
        let root = self.print(array)?;
        let Ty::Of(ty @ SqlType::Array(item)) = root.ty else { return None };
        let is_column = matches!(array, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
        let mut text = if is_column { root.text } else { format!("({})", root.text) };
        let has_slices = subscripts.iter().any(|subscript| matches!(subscript, Subscript::Slice { .. }));
        let place = |place: &Option<Expr>| place.as_ref().map_or(Some(String::new()), |place| self.print(place).map(|place| place.text));
        for subscript in &subscripts {
            text += &match subscript {
                Subscript::Index { index } if has_slices => format!("[1:{}]", self.print(index)?.text),
                Subscript::Index { index } => format!("[{}]", self.print(index)?.text),
                Subscript::Slice { lower_bound, upper_bound, stride: None } => format!("[{}:{}]", place(lower_bound)?, place(upper_bound)?),
                Subscript::Slice { .. } => return None,
            };
        }
        Some(simple(text, Ty::Of(if has_slices { ty } else { item.ty() })))
    }
}
