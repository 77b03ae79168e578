//! Infix operators, and the forms that stand for them: BETWEEN, IN, ANY, ALL, LIKE and IS DISTINCT FROM.

use quire_error::sqlstate;
use quire_syntax::{marks, parse};
use sqlparser::ast::{self, BinaryOperator, FunctionArg, FunctionArgExpr};

use super::positions::of_operator;
use super::rows::{constructed_fields, is_row_constructor};
use super::{is_keyword, negated_if, only_word, start, syntax_error, tested, without_parentheses};
use crate::calls::QualifiedName;
use crate::tree::{CastContext, Constant, Expr, ExprKind, Position, Quantifier, Test};
use crate::{Binder, Result, Type};

impl Binder<'_> {
    /// Returns the symbol of a parsed operator. Users cannot define operators, so the schema in `OPERATOR(schema.+)` is only checked.
    pub(super) fn symbol(&self, op: &BinaryOperator) -> Result<String> {
        match op {
            BinaryOperator::PGCustomBinaryOperator(name) => {
                if let ([schema, _], false) = (&name[..], self.options.is_stored) {
                    let quoted = schema.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
                    let schema = Some(quoted.map_or_else(|| schema.to_lowercase(), String::from));
                    self.check_qualifier(&QualifiedName { schema, ..QualifiedName::default() })?;
                }
                Ok(name.last().cloned().unwrap_or_default())
            }
            BinaryOperator::Xor | BinaryOperator::Assignment => Err(syntax_error(op)),
            _ => Ok(op.to_string()),
        }
    }

    pub(super) fn infix_operation(&mut self, symbol: &str, left: &ast::Expr, right: &ast::Expr) -> Result<Expr> {
        if let (true, ast::Expr::Subquery(query)) = (is_row_constructor(left), without_parentheses(right)) {
            return self.compared_subquery(symbol, None, left, query);
        }
        let (pair, at) = ([self.expr(left)?, self.expr(right)?], of_operator(left, symbol, start(right)));
        match is_row_constructor(left) && is_row_constructor(right) {
            true => self.compare_rows(symbol, pair.map(constructed_fields), at),
            false => self.operator(symbol, pair.into(), at),
        }
    }

    /// Binds the comparison of two rows, field by field.
    pub(super) fn compare_rows(&mut self, symbol: &str, rows: [Vec<Expr>; 2], at: Position) -> Result<Expr> {
        let mut pairs = vec![];
        for mut pair in paired(rows, at)? {
            let (operator, ty) = self.resolve_operator(symbol, &mut pair, at)?;
            if ty != Type::BOOL {
                return Err(at.error(
                    sqlstate::DATATYPE_MISMATCH,
                    format!("row comparison operator must yield type boolean, not type {}", self.shown(ty)),
                ));
            }
            if pair.iter().any(|value| self.set_call_in(value).is_some()) {
                return Err(at.error(sqlstate::DATATYPE_MISMATCH, "row comparison operator must not return a set"));
            }
            pairs.push((operator, pair));
        }
        let connect = match (symbol, pairs.len()) {
            (_, 0) => return Err(at.error(sqlstate::FEATURE_NOT_SUPPORTED, "cannot compare rows of zero length")),
            ("=", _) | (_, 1) => Expr::and,
            ("<>", _) => Expr::or,
            ("<" | "<=" | ">" | ">=" | "~<~" | "~<=~" | "~>~" | "~>=~", _) => {
                return Ok(Expr::new(ExprKind::RowComparison(pairs), Type::BOOL).at(at));
            }
            _ => {
                let error = at.error(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    format!("could not determine interpretation of row comparison operator {symbol}"),
                );
                return Err(error.with_hint("Row comparison operators must be associated with btree operator families."));
            }
        };
        Ok(connect(pairs.into_iter().map(|(op, pair)| Expr::new(ExprKind::Operator(op, pair.into()), Type::BOOL).at(at)).collect()))
    }

    pub(super) fn distinct_from(&mut self, left: &ast::Expr, right: &ast::Expr, negated: bool) -> Result<Expr> {
        let (pair, at) = ([self.expr(left)?, self.expr(right)?], of_operator(left, "IS DISTINCT FROM", start(right)));
        let is_null = |value: &Expr| value.ty == Type::UNKNOWN && value.as_constant() == Some(&Constant::Null);
        let pairs = match pair {
            // This needs no equality of the type. IS NULL of a row would test its fields.
            [value, null] | [null, value] if is_null(&null) && !value.ty.is_row(self.catalog) => {
                return Ok(tested(self.resolve_unknown(value)?, if negated { Test::Null } else { Test::NotNull }));
            }
            rows if is_row_constructor(left) && is_row_constructor(right) => paired(rows.map(constructed_fields), at)?,
            pair => vec![pair],
        };
        let mut differences = vec![];
        for mut pair in pairs {
            let (equality, _) = self.resolve_operator("=", &mut pair, at)?;
            differences.push(Expr { at: pair[0].at, ty: Type::BOOL, kind: ExprKind::Distinct(equality, Box::new(pair)) });
        }
        Ok(negated_if(negated, Expr::or(differences)))
    }

    pub(super) fn between(&mut self, value: &ast::Expr, negated: bool, low: &ast::Expr, high: &ast::Expr) -> Result<Expr> {
        let [below, above] = if negated { ["<", ">"] } else { [">=", "<="] };
        let first = self.infix_operation(below, value, low)?;
        self.allow_copies(&first, 1)?;
        let both = vec![first, self.infix_operation(above, value, high)?];
        Ok(if negated { Expr::or(both) } else { Expr::and(both) })
    }

    /// Binds `value [NOT] IN (list)`. The items that read no column become one array if they have a common type, and each other item is
    /// compared separately.
    pub(super) fn in_list(&mut self, written: &ast::Expr, list: &[ast::Expr], negated: bool) -> Result<Expr> {
        let (symbol, quantifier) = if negated { ("<>", Quantifier::All) } else { ("=", Quantifier::Any) };
        let at = of_operator(written, "IN ", list.first().map(start).unwrap_or_default());
        let value = self.expr(written)?;
        let mut items = list.iter().map(|item| self.expr(item)).collect::<Result<Vec<_>>>()?;
        let is_fixed = |item: &Expr| item.as_constant().is_some() || !item.any(&mut |part| part.as_column().is_some());
        let types: Vec<Type> = [value.ty].into_iter().chain(items.iter().filter(|item| is_fixed(item)).map(|item| item.ty)).collect();
        let mut comparisons = vec![];
        if let Some(common) = self.find_common_type(&types).filter(|common| types.len() > 2 && *common != Type::RECORD)
            && let Some(array_type) = common.array(self.catalog).filter(|_| common.element(self.catalog).is_none())
        {
            let fixed = items.extract_if(.., |item| is_fixed(item)).map(|item| self.convert(item, common, CastContext::Implicit));
            let array = Expr::new(ExprKind::Array(fixed.collect::<Result<_>>()?), array_type);
            comparisons.push(self.quantified(symbol, quantifier, value.clone(), array, at)?);
        }
        self.allow_copies(&value, (comparisons.len() + items.len()).saturating_sub(1))?;
        for item in items {
            quire_kit::cancel::check()?;
            // Each copy of a subquery needs ids of its own.
            let value = if !comparisons.is_empty() && value.has_subquery() { self.expr(written)? } else { value.clone() };
            comparisons.push(match (&value.kind, &item.kind) {
                (ExprKind::Row(_), ExprKind::Row(_)) => self.compare_rows(symbol, [value, item].map(constructed_fields), at)?,
                _ => self.operator(symbol, vec![value, item], at)?,
            });
        }
        Ok(if negated { Expr::and(comparisons) } else { Expr::or(comparisons) })
    }

    pub(super) fn any_or_all(&mut self, symbol: &str, quantifier: Quantifier, left: &ast::Expr, right: &ast::Expr) -> Result<Expr> {
        if let ast::Expr::Subquery(query) = without_parentheses(right) {
            return self.compared_subquery(symbol, Some(quantifier), left, query);
        }
        // PostgreSQL refuses a set here. Quire takes `ANY (f())` for `ANY (SELECT f())`.
        if let ast::Expr::Function(call) = without_parentheses(right)
            && self.names_set_of_scalars(&QualifiedName::of(&call.name)?)
            && let Some(ast::Statement::Query(mut query)) = parse::parse("SELECT NULL")?.pop()
            && let ast::SetExpr::Select(select) = query.body.as_mut()
        {
            select.projection = vec![ast::SelectItem::UnnamedExpr(right.clone())];
            return self.compared_subquery(symbol, Some(quantifier), left, &query);
        }
        let (value, array) = (self.expr(left)?, self.expr(right)?);
        self.quantified(symbol, quantifier, value, array, of_operator(left, symbol, start(right).back("ANY (".len())))
    }

    pub(super) fn like(&mut self, symbol: &str, is_any: bool, value: &ast::Expr, pattern: &ast::Expr, escape: Escape<'_>) -> Result<Expr> {
        let (bare, marked) = marks::pattern_and_escape(pattern);
        match (if is_any { Some((Quantifier::Any, bare)) } else { quantified_patterns(bare) }, escape.is_some() || marked.is_some()) {
            (None, false) => self.infix_operation(symbol, value, pattern),
            (None, true) => self.escaped_match(symbol, "like_escape", value, pattern, escape),
            (Some((quantifier, patterns)), false) => self.any_or_all(symbol, quantifier, value, patterns),
            (Some(_), true) => Err(syntax_error(&"ESCAPE")),
        }
    }

    /// Binds LIKE … ESCAPE or SIMILAR TO, in which the built-in `function` translates the pattern for the operator `symbol`.
    pub(super) fn escaped_match(
        &mut self,
        symbol: &str,
        function: &str,
        value: &ast::Expr,
        pattern: &ast::Expr,
        escape: Escape<'_>,
    ) -> Result<Expr> {
        let (pattern, marked) = marks::pattern_and_escape(pattern);
        let at = of_operator(value, "LIKE", start(pattern));
        let (value, mut args) = (self.expr(value)?, vec![self.expr(pattern)?]);
        args.extend(escape.map(|escape| self.expr(escape)).transpose()?);
        args.extend(marked.map(|escape| self.expr(escape)).transpose()?);
        let pattern = self.call(function, args, at)?;
        self.operator(symbol, vec![value, pattern], at)
    }
}

/// The value after ESCAPE in a pattern match of a stored definition. In other texts the ESCAPE is a mark in the pattern.
type Escape<'s> = Option<&'s ast::Expr>;

fn paired([left, right]: [Vec<Expr>; 2], at: Position) -> Result<Vec<[Expr; 2]>> {
    if left.len() != right.len() {
        return Err(at.error(sqlstate::SYNTAX_ERROR, "unequal number of entries in row expressions"));
    }
    Ok(left.into_iter().zip(right).map(|(left, right)| [left, right]).collect())
}

/// Recognizes `ALL (…)` and `SOME (…)` after LIKE, which sqlparser parses as function calls. Returns the quantifier and the patterns.
fn quantified_patterns(pattern: &ast::Expr) -> Option<(Quantifier, &ast::Expr)> {
    let ast::Expr::Function(ast::Function { name, args: ast::FunctionArguments::List(list), .. }) = pattern else { return None };
    let [FunctionArg::Unnamed(FunctionArgExpr::Expr(patterns))] = &list.args[..] else { return None };
    let word = only_word(name)?;
    if is_keyword(word, "all") {
        Some((Quantifier::All, patterns))
    } else {
        is_keyword(word, "some").then_some((Quantifier::Any, patterns))
    }
}
