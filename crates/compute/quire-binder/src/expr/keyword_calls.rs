//! Calls that SQL writes with keywords, and constructs that look like calls.

use quire_error::sqlstate;
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr, TrimWhereField};

use super::rows::{constructed_fields, is_row_constructor};
use super::{is_keyword, negated_if, only_word, start, syntax_error, words};
use crate::calls::QualifiedName;
use crate::tree::{Choice, Constant, Expr, ExprKind, Position};
use crate::{Binder, Result, Type};

/// The keywords that are values, such as CURRENT_DATE, each with the function that computes it.
const VALUE_KEYWORDS: [(&str, &str); 11] = [
    ("current_date", "current_date"),
    ("current_time", "current_time"),
    ("current_timestamp", "current_timestamp"),
    ("localtime", "localtime"),
    ("localtimestamp", "localtimestamp"),
    ("current_user", "current_user"),
    ("current_role", "current_user"),
    ("user", "current_user"),
    ("session_user", "session_user"),
    ("current_catalog", "current_database"),
    ("current_schema", "current_schema"),
];

/// Returns the function that an expression in keyword syntax, such as EXTRACT or TRIM, stands for.
pub(super) fn function_of(written: &ast::Expr) -> Option<&'static str> {
    use ast::Expr as E;
    Some(match written {
        E::Extract { .. } => "extract",
        E::AtTimeZone { .. } => "timezone",
        E::Position { .. } => "position",
        E::Overlay { .. } => "overlay",
        E::Substring { shorthand: true, .. } => "substr",
        E::Substring { .. } => "substring",
        E::Trim { trim_where: Some(TrimWhereField::Leading), .. } => "ltrim",
        E::Trim { trim_where: Some(TrimWhereField::Trailing), .. } => "rtrim",
        E::Trim { .. } => "btrim",
        E::Ceil { .. } => "ceil",
        E::Floor { .. } => "floor",
        E::IsNormalized { .. } => "is_normalized",
        _ => return None,
    })
}

impl Binder<'_> {
    /// Binds a single identifier: a keyword such as CURRENT_USER, or a column.
    pub(super) fn word(&mut self, word: &ast::Ident) -> Result<Expr> {
        let at = Position::from(word.span);
        match VALUE_KEYWORDS.iter().find(|(keyword, _)| is_keyword(word, keyword)) {
            Some((_, function)) => self.keyword_call(function, vec![], at),
            None if is_keyword(word, "default") => Err(at.error(sqlstate::SYNTAX_ERROR, "DEFAULT is not allowed in this context")),
            None => self.column_reference(std::slice::from_ref(word)),
        }
    }

    pub(super) fn keyword_call(&mut self, function: &str, args: Vec<Expr>, at: Position) -> Result<Expr> {
        let mut value = self.call(function, args, at)?;
        if let ExprKind::Call(call) = &mut value.kind {
            call.form.has_keywords = true;
        }
        Ok(value)
    }

    /// Binds an expression in keyword syntax, such as EXTRACT or TRIM, as a function call. Any other expression is a syntax error.
    pub(super) fn keyword_syntax(&mut self, written: &ast::Expr) -> Result<Expr> {
        use ast::Expr as E;
        let (function, at) = (function_of(written).ok_or_else(|| syntax_error(written))?, start(written));
        let mut args = vec![];
        let operands: Vec<&ast::Expr> = match written {
            E::Extract { field, expr, .. } => {
                let unit = if let ast::DateTimeField::Custom(name) = field { name.value.clone() } else { field.to_string() };
                args.push(Expr::text(&unit.to_lowercase(), Type::UNKNOWN));
                vec![expr]
            }
            E::AtTimeZone { timestamp, time_zone } => vec![time_zone, timestamp],
            E::Position { expr, r#in } => vec![r#in, expr],
            E::Overlay { expr, overlay_what, overlay_from, overlay_for } => {
                [expr, overlay_what, overlay_from].into_iter().chain(overlay_for).map(Box::as_ref).collect()
            }
            E::Substring { expr, substring_from, substring_for, .. } => {
                [expr].into_iter().chain(substring_from).chain(substring_for).map(Box::as_ref).collect()
            }
            E::Trim { expr, trim_what, trim_characters, .. } => {
                [&**expr].into_iter().chain(trim_what.as_deref()).chain(trim_characters.iter().flatten()).collect()
            }
            E::Ceil { expr, .. } | E::Floor { expr, .. } | E::IsNormalized { expr, .. } => vec![expr],
            _ => vec![],
        };
        for operand in operands {
            args.push(self.expr(operand)?);
        }
        match written {
            E::Substring { substring_from: None, substring_for: Some(_), .. } => {
                let length = std::mem::replace(&mut args[1], Expr::integer(1, Type::INT4));
                args.push(self.cast(length, Type::INT4)?);
            }
            // These are ordinary calls, which only the parser sets apart.
            E::Ceil { .. } | E::Floor { .. } | E::Substring { special: true, .. } | E::Substring { shorthand: true, .. } => {
                return self.plain_call(&QualifiedName { schema: None, name: function.into(), at }, args.into());
            }
            E::IsNormalized { form: Some(form), .. } => args.push(Expr::text(&form.to_string(), Type::UNKNOWN)),
            _ => {}
        }
        Ok(negated_if(matches!(written, E::IsNormalized { negated: true, .. }), self.keyword_call(function, args, at)?))
    }

    pub(super) fn overlaps(&mut self, left: &ast::Expr, right: &ast::Expr) -> Result<Expr> {
        let mut args = vec![];
        for (period, side) in [(left, "left"), (right, "right")] {
            if !is_row_constructor(period) {
                return Err(syntax_error(&"OVERLAPS"));
            }
            let ends = constructed_fields(self.expr(period)?);
            if ends.len() != 2 {
                return Err(start(period)
                    .error(sqlstate::SYNTAX_ERROR, format!("wrong number of parameters on {side} side of OVERLAPS expression")));
            }
            args.extend(ends);
        }
        self.keyword_call("overlaps", args, start(right).back("OVERLAPS ".len()))
    }

    /// Whether a call by an unqualified name, which PostgreSQL 18 has as a keyword, may mean a function that a user has defined.
    pub(crate) fn may_be_user_function(&self, name: &str) -> bool {
        let has_function = |schema| self.catalog.functions.0.values_of(schema).any(|def| def.name == name);
        self.options.is_stored || self.schemas(None).into_iter().any(has_function)
    }

    /// Binds a keyword construct that looks like a call, such as COALESCE or ROW. Returns `None` if the name is an ordinary function's.
    pub(crate) fn keyword_function(&mut self, name: &ast::ObjectName, args: &[FunctionArg]) -> Result<Option<Expr>> {
        let Some(word) = only_word(name).filter(|word| word.quote_style.is_none()) else { return Ok(None) };
        let (keyword, at) = (word.value.to_ascii_uppercase(), Position::from(word.span));
        let value = match (keyword.as_str(), args) {
            ("COALESCE", _) => self.listed(args, false).and_then(|values| self.choice(Choice::Coalesce, values, &keyword)),
            ("GREATEST", _) => self.listed(args, false).and_then(|values| self.choice(Choice::Greatest, values, &keyword)),
            ("LEAST", _) => self.listed(args, false).and_then(|values| self.choice(Choice::Least, values, &keyword)),
            ("NULLIF", _) => self.listed(args, false).and_then(|values| self.null_if(values, at)),
            ("ROW", _) => self.listed(args, true).and_then(|values| self.row_constructor(values, at)),
            ("MERGE_ACTION", []) => return self.merge_action_call(at),
            ("JSON_TABLE", _) if !self.may_be_user_function("json_table") => {
                Err(at.error(sqlstate::SYNTAX_ERROR, "syntax error at or near \"(\""))
            }
            ("GROUPING", _) => self.listed(args, false).and_then(|values| self.grouping(values, at)),
            ("CURRENT_TIME" | "CURRENT_TIMESTAMP" | "LOCALTIME" | "LOCALTIMESTAMP", [digits]) => {
                let Some(&Constant::Integer(count)) = self.listed(args, false)?[0].as_constant() else { return Err(syntax_error(digits)) };
                let now = self.word(word)?;
                let ty = now.ty.modified(&keyword, &[count])?;
                self.cast(now, ty)
            }
            ("NORMALIZE", [_, FunctionArg::Unnamed(FunctionArgExpr::Expr(ast::Expr::Identifier(form)))]) => {
                let known = ["NFC", "NFD", "NFKC", "NFKD"].into_iter().find(|known| is_keyword(form, known));
                let mut values = self.listed(&args[..1], false)?;
                values.push(Expr::text(known.ok_or_else(|| syntax_error(form))?, Type::UNKNOWN));
                self.keyword_call("normalize", values, at)
            }
            _ => return Ok(None),
        };
        Ok(Some(value?.at(at)))
    }

    /// Binds a list of positional arguments. `expands` says whether `t.*` stands for the columns of `t` or for its whole row.
    fn listed(&mut self, args: &[FunctionArg], expands: bool) -> Result<Vec<Expr>> {
        let mut values = Vec::with_capacity(args.len());
        for argument in args {
            match argument {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(item)) if expands => values.extend(self.expr_list(std::slice::from_ref(item))?),
                FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(relation)) if expands => {
                    values.extend(self.relation_columns(&words(relation))?.into_iter().map(|(_, column)| column));
                }
                FunctionArg::Unnamed(item) => values.push(self.call_argument(item)?),
                FunctionArg::Named { operator, .. } | FunctionArg::ExprNamed { operator, .. } => return Err(syntax_error(operator)),
            }
        }
        Ok(values)
    }
}
