//! The name of a result column that has no alias.

use quire_syntax::identifiers::fold;
use quire_syntax::marks;
use quire_types::json::sql_json::JsonFunction;
use sqlparser::ast::{self, Expr as E, SelectItem, SetExpr};

use super::keyword_calls::function_of;
use super::parts::field_word;
use crate::Binder;
use crate::types::TypeName;

impl Binder<'_> {
    pub fn column_name(&self, written: &ast::Expr) -> String {
        self.proper_name(written).or_else(|| self.fallback_name(written)).unwrap_or_else(|| "?column?".into())
    }

    /// Derives a result column's name from the column, field or function that produces its value.
    #[recursive::recursive]
    fn proper_name(&self, written: &ast::Expr) -> Option<String> {
        match written {
            E::Identifier(word) => Some(fold(word)),
            E::CompoundIdentifier(words) => words.last().map(fold),
            E::Function(call) if marks::json_function(&call.name) == Some(JsonFunction::Is) => None,
            E::Function(ast::Function { name, .. }) | E::QualifiedWildcard(name, _) => name.0.last()?.as_ident().map(fold),
            E::CompoundFieldAccess { root, access_chain } => {
                access_chain.iter().rev().find_map(field_word).map(fold).or_else(|| self.proper_name(root))
            }
            E::Nested(expr) | E::Cast { expr, .. } | E::Collate { expr, .. } | E::Case { else_result: Some(expr), .. } => {
                self.proper_name(expr)
            }
            E::Subquery(query) => self.first_column_name(&query.body),
            E::Exists { negated: false, .. } => Some("exists".into()),
            E::BinaryOp { op: ast::BinaryOperator::Overlaps, .. } => Some("overlaps".into()),
            E::Array(_) => Some("array".into()),
            E::Tuple(_) => Some("row".into()),
            E::IsNormalized { negated: true, .. } => None,
            other => function_of(other).map(String::from),
        }
    }

    /// Derives a result column's name from its outermost cast's type, or `case`, when no column or function names it.
    #[recursive::recursive]
    fn fallback_name(&self, written: &ast::Expr) -> Option<String> {
        match written {
            E::Nested(expr) | E::Collate { expr, .. } | E::CompoundFieldAccess { root: expr, .. } => self.fallback_name(expr),
            E::Cast { data_type, .. } | E::TypedString(ast::TypedString { data_type, .. }) => {
                let written = TypeName::of(data_type).ok()?;
                // A stored definition has the id of a user's type in the place of its name.
                let defined = written.find(self.catalog, &[]).and_then(|ty| ty.schema_and_name(self.catalog));
                Some(defined.map_or(written.name.name, |(_, name)| name.into()))
            }
            E::Interval(_) => Some("interval".into()),
            E::Case { .. } => Some("case".into()),
            _ => None,
        }
    }

    fn first_column_name(&self, mut body: &SetExpr) -> Option<String> {
        loop {
            body = match body {
                SetExpr::Query(query) => &query.body,
                SetExpr::SetOperation { left, .. } => left,
                SetExpr::Values(_) => return Some("column1".into()),
                SetExpr::Select(select) => match select.projection.first()? {
                    SelectItem::UnnamedExpr(expr) => return Some(self.column_name(expr)),
                    SelectItem::ExprWithAlias { alias, .. } => return Some(fold(alias)),
                    _ => return None,
                },
                _ => return None,
            };
        }
    }
}
