//! Row constructors, the fields of rows, and `.*`.

use quire_error::sqlstate;
use quire_syntax::marks;
use sqlparser::ast::{self, AccessExpr};

use super::{is_keyword, only_word, without_parentheses, words};
use crate::tree::{Expr, ExprKind, Position, Step};
use crate::{Binder, Result, Type};

/// The maximum number of fields in a row constructor, as in PostgreSQL.
const FIELDS_MAX: usize = 1664;

/// Whether an expression is a row constructor: `(a, b)` or `ROW(…)`.
pub(super) fn is_row_constructor(written: &ast::Expr) -> bool {
    match without_parentheses(written) {
        ast::Expr::Tuple(_) => true,
        ast::Expr::Function(call) => only_word(&call.name).is_some_and(|word| is_keyword(word, "row")),
        _ => false,
    }
}

/// Returns the fields of a row constructor. Any other value counts as a row of one field.
pub(super) fn constructed_fields(value: Expr) -> Vec<Expr> {
    if let ExprKind::Row(fields) = value.kind { fields.into_iter().map(|(_, field)| field).collect() } else { vec![value] }
}

fn field_at(row: Expr, place: usize, (name, ty): (String, Type)) -> Expr {
    Expr { at: row.at, ty, kind: ExprKind::Part(Box::new(row), Step::Field(place, name)) }
}

impl Binder<'_> {
    /// Returns the anonymous `record` type with these fields. Equal field lists give equal types.
    pub fn record_type(&mut self, fields: Vec<(String, Type)>) -> Type {
        let place = self.records.iter().position(|known| *known == fields).unwrap_or_else(|| {
            self.records.push(fields);
            self.records.len() - 1
        });
        Type::RECORD.with_modifier(place as i32)
    }

    /// Returns the fields of a row type, or `None` for other types and for a `record` whose fields are not known.
    pub fn fields(&self, ty: Type) -> Option<Vec<(String, Type)>> {
        if ty.is(Type::RECORD) { self.records.get(usize::try_from(ty.modifier).ok()?).cloned() } else { ty.attributes(self.catalog) }
    }

    pub(crate) fn has_field(&self, ty: Type, name: &str) -> bool {
        self.fields(ty).is_some_and(|fields| fields.iter().any(|(known, _)| known == name))
    }

    /// Builds an anonymous row from named values. A value of type `unknown` keeps that type for a later cast of the row, and otherwise
    /// counts as `text`.
    pub fn row(&mut self, fields: Vec<(String, Expr)>) -> Expr {
        let types = fields.iter().map(|(name, value)| (name.clone(), if value.ty == Type::UNKNOWN { Type::TEXT } else { value.ty }));
        let ty = self.record_type(types.collect());
        Expr::new(ExprKind::Row(fields), ty)
    }

    pub(super) fn row_constructor(&mut self, values: Vec<Expr>, at: Position) -> Result<Expr> {
        if values.len() > FIELDS_MAX {
            return Err(at.error(sqlstate::TOO_MANY_COLUMNS, format!("ROW expressions can have at most {FIELDS_MAX} entries")));
        }
        Ok(self.row(values.into_iter().enumerate().map(|(place, value)| (format!("f{}", place + 1), value)).collect()).at(at))
    }

    /// Binds the field selection `(row).name`, or the call `name(row)` if there is no such field.
    pub fn field(&mut self, row: Expr, name: &str, at: Position) -> Result<Expr> {
        if let Some((place, field)) = self.fields(row.ty).into_iter().flatten().enumerate().find(|(_, (known, _))| known == name) {
            [row.ty, field.1].into_iter().for_each(|ty| self.note_collation_of(ty));
            return Ok(field_at(self.as_base(row), place, field));
        }
        self.field_or_call(&row, name, at)?.ok_or_else(|| match self.shown(row.ty) {
            _ if row.ty.is(Type::RECORD) => {
                at.error(sqlstate::UNDEFINED_COLUMN, format!("could not identify column \"{name}\" in record data type"))
            }
            ty if row.ty.is_row(self.catalog) => {
                at.error(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" not found in data type {ty}"))
            }
            ty => at
                .error(sqlstate::WRONG_OBJECT_TYPE, format!("column notation .{name} applied to type {ty}, which is not a composite type")),
        })
    }

    /// Binds a list of expressions, expanding `t.*` and `(row).*` into their columns or fields.
    pub fn expr_list(&mut self, written: &[ast::Expr]) -> Result<Vec<Expr>> {
        let mut values = Vec::with_capacity(written.len());
        for item in written {
            match self.expand(item)? {
                Some(fields) => values.extend(fields.into_iter().map(|(_, value)| value)),
                None => values.push(self.expr(item)?),
            }
        }
        Ok(values)
    }

    /// Expands `t.*` or `(row).*` into named values. Returns `None` for any other expression.
    pub fn expand(&mut self, written: &ast::Expr) -> Result<Option<Vec<(String, Expr)>>> {
        let (root, steps) = match without_parentheses(written) {
            ast::Expr::QualifiedWildcard(relation, _) => return self.relation_columns(&words(relation)).map(Some),
            ast::Expr::CompoundFieldAccess { root, access_chain } => match &access_chain[..] {
                [steps @ .., AccessExpr::Dot(ast::Expr::Identifier(last))] if marks::is_all_fields(last) => (root, steps),
                _ => return Ok(None),
            },
            _ => return Ok(None),
        };
        let row = self.parts(root, steps)?;
        let has_subquery = row.has_subquery();
        let mut fields = self.expand_row(row)?;
        // Each copy of a subquery needs ids of its own.
        for (place, (name, field)) in fields.iter_mut().enumerate().skip(1).filter(|_| has_subquery) {
            let row = self.parts(root, steps)?;
            *field = field_at(self.as_base(row), place, (name.clone(), field.ty));
        }
        Ok(Some(fields))
    }

    /// Returns one expression for each field of a row. Each of them evaluates the row again.
    pub fn expand_row(&mut self, row: Expr) -> Result<Vec<(String, Expr)>> {
        let fields = self.fields(row.ty).ok_or_else(|| match row.ty.is(Type::RECORD) {
            true => crate::SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "record type has not been registered"),
            false => crate::SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("type {} is not composite", self.shown(row.ty))),
        })?;
        self.allow_copies(&row, fields.len().saturating_sub(1))?;
        let row = self.as_base(row);
        Ok(fields.into_iter().enumerate().map(|(place, field)| (field.0.clone(), field_at(row.clone(), place, field))).collect())
    }
}
