//! Whole rows in text stored by releases without a binder: `quire_typed_row(type, is_there, 'a', t.a, …)`.
//!
//! Such a row has the columns that its relation had at the time. A column added later must not appear in a definition whose readers never
//! saw it.

use quire_types::{Catalog, SqlType, TypeId, ViewRead};
use sqlparser::ast;

use crate::tree::{Case, Expr, ExprKind};
use crate::{Binder, Dependency, Result, SqlError, Type};

pub(super) const TYPED_ROW: &str = "quire_typed_row";

/// Returns, as dependencies, the columns that an older release listed for each whole-row reference in a stored definition.
pub(super) fn listed_columns(sql: &str, reads: &[ViewRead]) -> Vec<Dependency> {
    let has_row = |read: &&ViewRead| sql.contains(&format!("{TYPED_ROW}('{}'", SqlType::Composite(TypeId::of_rows(read.id)).name()));
    reads.iter().filter(has_row).flat_map(|read| read.columns.iter().map(move |(column, _)| Dependency::Column(read.id, *column))).collect()
}

/// Whether the columns that an older release listed in these arguments for a whole-row reference differ from the relation's current
/// columns.
pub(super) fn is_outdated(args: &[&ast::Expr], catalog: &Catalog) -> bool {
    let Some(attributes) = row_type(args).and_then(|ty| ty.attributes(catalog)) else { return false };
    !args.iter().skip(2).step_by(2).map(|name| string(name)).eq(attributes.iter().map(|(name, _)| Some(name.as_str())))
}

fn row_type(args: &[&ast::Expr]) -> Option<Type> {
    SqlType::parse_name(string(args.first()?)?).map(Type::of).filter(|ty| !ty.is(Type::RECORD))
}

/// Returns the arguments of a parsed call if all are positional expressions.
pub(super) fn values(args: &[ast::FunctionArg]) -> Option<Vec<&ast::Expr>> {
    args.iter().map(|arg| if let ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(value)) = arg { Some(value) } else { None }).collect()
}

pub(super) fn string(expr: &ast::Expr) -> Option<&str> {
    let ast::Expr::Value(value) = expr else { return None };
    if let ast::Value::SingleQuotedString(text) | ast::Value::EscapedStringLiteral(text) = &value.value { Some(text) } else { None }
}

impl Binder<'_> {
    pub(crate) fn is_legacy_row(&self, call: &ast::Function) -> bool {
        self.options.is_stored && call.name.0.first().and_then(|part| part.as_ident()).is_some_and(|name| name.value == TYPED_ROW)
    }

    /// Binds a whole-row reference that an older release stored as a list of columns, and whose relation has changed since. Its fields are
    /// the first ones of its type; without a type name it is a `record`.
    pub(crate) fn legacy_row(&mut self, call: &ast::Function) -> Result<Expr> {
        let args = if let ast::FunctionArguments::List(list) = &call.args { values(&list.args).unwrap_or_default() } else { vec![] };
        let [_, is_there, pairs @ ..] = args.as_slice() else { return Err(SqlError::internal("a stored row has no type")) };
        let mut fields = vec![];
        for pair in pairs.as_chunks::<2>().0 {
            fields.push((string(pair[0]).unwrap_or_default().to_string(), self.expr(pair[1])?));
        }
        let row = match row_type(&args) {
            Some(ty) => Expr::new(ExprKind::Row(fields), ty),
            None => self.row(fields),
        };
        let (is_there, ty) = (self.expr(is_there)?, row.ty);
        if is_there == Expr::boolean(true) {
            return Ok(row);
        }
        Ok(Expr::new(ExprKind::Case(Box::new(Case { operand: None, branches: vec![[is_there, row]], otherwise: Expr::null(ty) })), ty))
    }
}
