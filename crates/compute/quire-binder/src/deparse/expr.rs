//! Prints expressions, with the parentheses that they need.

use quire_types::SqlType;

use super::{Printer, Referent, Style, when};
use crate::builtins::{self, Operator};
use crate::text_objects::{builtin_name, kind_of};
use crate::tree::{Case, CastContext, Choice, Constant, DEFAULT, Expr, ExprKind, Id, Quantifier, Query, Step, SubqueryKind, Test};
use crate::{SqlError, Type};

impl<'a> Printer<'a> {
    /// Prints an expression without its outermost implicit casts.
    pub(crate) fn without_implicit_casts(&mut self, expr: &'a Expr) -> String {
        self.expr(expr, false)
    }

    /// Prints an expression, with its outermost implicit casts if the text is for users.
    pub(super) fn with_implicit_casts(&mut self, expr: &'a Expr) -> String {
        self.expr(expr, !self.is_stored())
    }

    /// Prints an item of a list in which `t.*` would expand to columns, so a whole-row reference gets a cast.
    pub(super) fn item(&mut self, expr: &'a Expr, shows_casts: bool) -> String {
        let text = self.expr(expr, shows_casts && !self.is_stored());
        if text.ends_with(".*") && self.is_whole_row(expr) { self.with_type(text, expr.ty) } else { text }
    }

    #[recursive::recursive]
    pub(super) fn expr(&mut self, expr: &'a Expr, shows_casts: bool) -> String {
        if let Some((name, _)) = self.merged.iter().find(|(_, value)| value == expr) {
            return self.name(name);
        }
        if let Some(text) = self.legacy_expr(expr) {
            return text;
        }
        let text = match &expr.kind {
            ExprKind::Operator(operator, operands) => match operands.as_slice() {
                [left, right] => self.infix([left, right], &self.operator(operator), expr),
                _ => format!("{} {}", self.operator(operator), self.operand(&operands[0], true, expr)),
            },
            ExprKind::And(all) => self.list(all, " AND ", |printer, one| printer.operand(one, false, expr)),
            ExprKind::Or(all) => self.list(all, " OR ", |printer, one| printer.operand(one, false, expr)),
            ExprKind::Not(value) => format!("NOT {}", self.operand(value, false, expr)),
            ExprKind::Is(value, test) => format!("{} IS {}", self.operand(value, value.ty != Type::BOOL, expr), test_name(*test)),
            ExprKind::Distinct(_, pair) => self.infix([&pair[0], &pair[1]], "IS DISTINCT FROM", expr),
            ExprKind::Quantified(operator, quantifier, pair) => {
                let (value, array) = (self.operand(&pair[0], true, expr), self.operand(&pair[1], true, expr));
                // Without the cast the subquery's rows would be compared.
                let is_subquery = matches!(self.visible(&pair[1]).kind, ExprKind::Subquery(_, SubqueryKind::Scalar));
                let array = if is_subquery { self.with_type(array, pair[1].ty) } else { array };
                format!("{value} {} {} ({array})", self.operator(operator), quantifier_name(*quantifier))
            }
            ExprKind::Collate(value, collation) => {
                format!("{} COLLATE {}", self.operand(value, shows_casts, expr), self.collation_name(collation))
            }
            _ => return self.primary(expr, shows_casts),
        };
        self.enclosed(text)
    }

    /// Prints an expression whose outermost node is not an operator.
    fn primary(&mut self, expr: &'a Expr, shows_casts: bool) -> String {
        match &expr.kind {
            ExprKind::Constant(constant) => self.constant(constant, expr.ty, false),
            ExprKind::Parameter(place) => self.parameter(*place),
            // sqlparser takes an item that begins with `t.*` for a list of columns.
            ExprKind::Column(id) if let (Style::Stored, Some(Referent::Row(relation))) = (self.style, self.referents.get(id)) => {
                format!("CAST({relation}.* AS {})", self.type_name(expr.ty))
            }
            ExprKind::Column(id) => self.column(*id, shows_casts),
            ExprKind::Call(call) => self.call(call, expr),
            ExprKind::Cast(value, context) if shows_casts || *context == CastContext::Explicit => self.cast(value, expr),
            ExprKind::Cast(value, _) if self.is_stored() || expr.ty.is_domain(self.catalog) => self.without_implicit_casts(value),
            ExprKind::Cast(value, _) => self.operand(value, false, expr),
            ExprKind::NullIf(_, pair) => format!("NULLIF({})", self.list(pair.iter(), ", ", Self::with_implicit_casts)),
            ExprKind::RowComparison(pairs) => {
                let [left, right] = [0, 1].map(|side| self.list(pairs, ", ", |printer, (_, pair)| printer.item(&pair[side], true)));
                format!("(ROW({left}) {} ROW({right}))", self.operator(pairs[0].0))
            }
            ExprKind::Case(case) => self.case(case),
            ExprKind::Choice(choice, values) => format!("{}({})", choice_name(*choice), self.list(values, ", ", Self::with_implicit_casts)),
            ExprKind::Array(items) if items.is_empty() => self.with_type("ARRAY[]".into(), expr.ty),
            // The items of an IN list have a type that they alone would not get.
            ExprKind::Array(items) => format!("ARRAY[{}]", self.list(items, ", ", |printer, item| printer.expr(item, true))),
            ExprKind::Row(fields) => self.row(fields, expr.ty),
            ExprKind::Part(value, step) => {
                let is_bare = match (&self.visible(value).kind, step) {
                    (ExprKind::Part(_, Step::Field(..)), _) | (ExprKind::Part(..), Step::Field(..)) => true,
                    (ExprKind::Column(_), Step::Subscripts(_) | Step::Slices(_)) => self.column_name(self.visible(value)).is_some(),
                    _ => false,
                };
                let text = self.expr(value, shows_casts);
                (if is_bare { text } else { format!("({text})") }) + &self.step(step)
            }
            ExprKind::Subquery(query, kind) => self.subquery(query, kind),
            ExprKind::Grouping(keys) => format!("GROUPING({})", self.list(keys, ", ", |printer, key| printer.column(*key, false))),
            _ => self.fail(SqlError::internal("an assignment stands where a value is printed")),
        }
    }

    pub(super) fn constant(&mut self, constant: &Constant, ty: Type, needs_type: bool) -> String {
        let (text, is_typed) = self.bare_constant(constant, ty);
        if is_typed && !needs_type { text } else { self.with_type(text, ty) }
    }

    /// Prints a constant as a literal without a cast, and returns whether the literal alone has the constant's type.
    fn bare_constant(&mut self, constant: &Constant, ty: Type) -> (String, bool) {
        let text = match constant {
            Constant::Null => return ("NULL".into(), ty == Type::UNKNOWN && self.is_stored()),
            Constant::Boolean(value) => return (value.to_string(), true),
            Constant::Integer(value) if ty.is_integer() || ty == Type::OID => value.to_string(),
            Constant::Integer(oid)
                if self.is_stored()
                    && let Some(name) = kind_of(ty).and_then(|kind| builtin_name(kind, *oid as u32)) =>
            {
                name
            }
            Constant::Integer(oid) if self.is_stored() => return (oid.to_string(), false),
            Constant::Text(text) if self.is_stored() && !self.has_dropped_attribute(ty) || ty == Type::UNKNOWN => text.to_string(),
            _ => self.env.show_constant(constant, ty).unwrap_or_else(|error| self.fail(error)),
        };
        let is_number = text.starts_with(|first: char| first.is_ascii_digit());
        match ty.plain() {
            Type::INT4 if is_number => (text, true),
            Type::NUMERIC if is_number && text.contains(['.', 'e', 'E']) => (text, ty.modifier < 0),
            _ => (self.literal(&text), ty == Type::UNKNOWN),
        }
    }

    /// Whether a composite type has a dropped attribute at any depth. A constant's internal text has a slot for that attribute, which a
    /// literal must not have.
    fn has_dropped_attribute(&self, ty: Type) -> bool {
        let def = ty.element(self.catalog).unwrap_or(ty).definition(self.catalog);
        def.is_some_and(|def| def.attributes().iter().any(|part| part.is_dropped || self.has_dropped_attribute(Type::of(part.ty))))
    }

    fn cast(&mut self, value: &'a Expr, cast: &'a Expr) -> String {
        if let (ExprKind::Call(clock), Some(digits)) = (&value.kind, cast.ty.second_digits())
            && clock.form.has_keywords
            && clock.args.is_empty()
            && value.ty.is(cast.ty)
            && matches!(cast.kind, ExprKind::Cast(_, CastContext::Explicit))
        {
            return format!("{}({digits})", self.without_implicit_casts(value));
        }
        let text = match value.as_constant() {
            // Stored text has the oid for the name of an object.
            Some(oid @ Constant::Integer(0..)) if matches!(cast.ty.sql_type(self.catalog), Some(SqlType::Reg(_))) => {
                self.bare_constant(oid, cast.ty).0
            }
            Some(constant) if value.ty == cast.ty.plain() => self.bare_constant(constant, value.ty).0,
            _ => {
                let text = self.operand(value, false, cast);
                self.enclosed(text)
            }
        };
        self.with_type(text, cast.ty)
    }

    pub(super) fn with_type(&self, text: String, ty: Type) -> String {
        format!("{text}::{}", self.type_name(ty))
    }

    fn parameter(&self, place: usize) -> String {
        match self.function.and_then(|function| Some((&function.name, function.given().nth(place)?.name.as_ref()?))) {
            Some((_, name)) if self.taken.is_empty() => self.name(name),
            Some((function, name)) => format!("{}.{}", self.name(function), self.name(name)),
            None => format!("${}", place + 1),
        }
    }

    pub(super) fn column(&mut self, id: Id, shows_casts: bool) -> String {
        match self.referents.get(&id).cloned() {
            Some(Referent::Column(relation, name)) if self.qualifies => format!("{relation}.{name}"),
            Some(Referent::Column(_, text) | Referent::Text(text)) => text,
            Some(Referent::Row(relation)) => format!("{relation}.*"),
            Some(Referent::Value(value)) => self.expr(value, shows_casts),
            Some(Referent::Aggregate(aggregate, window)) => self.aggregate(aggregate, window),
            None if id == DEFAULT => "DEFAULT".into(),
            None => self.fail(SqlError::internal("a printed expression reads an unknown column")),
        }
    }

    /// Returns the expression that is actually printed for `expr`: the definition of a grouping key, and in stored text the expression
    /// below implicit casts.
    pub(super) fn visible(&self, expr: &'a Expr) -> &'a Expr {
        let expr = if self.is_stored() { expr.without_implicit_casts() } else { expr };
        match expr.as_column().and_then(|id| self.referents.get(&id)) {
            Some(Referent::Value(value)) => self.visible(value),
            _ => expr,
        }
    }

    /// Returns the printed name of an expression that is a plain column.
    pub(super) fn column_name(&self, expr: &'a Expr) -> Option<String> {
        let expr = self.visible(expr);
        match expr.as_column().and_then(|id| self.referents.get(&id)) {
            Some(Referent::Column(_, name)) => Some(name.clone()),
            Some(Referent::Text(name)) if !self.is_stored() => Some(name.clone()),
            _ => self.merged.iter().find(|(_, value)| value == expr).map(|(name, _)| self.name(name)),
        }
    }

    pub(super) fn is_whole_row(&self, expr: &'a Expr) -> bool {
        matches!(self.visible(expr.without_implicit_casts()).as_column().and_then(|id| self.referents.get(&id)), Some(Referent::Row(_)))
    }

    fn operator(&self, operator: &Operator) -> String {
        match self.hidden_schema(operator.function.extension) {
            Some(schema) => format!("OPERATOR({schema}.{})", operator.name),
            None => operator.name.into(),
        }
    }

    pub(super) fn infix(&mut self, [left, right]: [&'a Expr; 2], operator: &str, parent: &'a Expr) -> String {
        format!("{} {operator} {}", self.operand(left, true, parent), self.operand(right, true, parent))
    }

    /// Prints an operand, in parentheses if precedence requires them.
    pub(super) fn operand(&mut self, operand: &'a Expr, shows_casts: bool, parent: &'a Expr) -> String {
        let text = self.expr(operand, shows_casts && !self.is_stored());
        if self.style == Style::Plain || self.stands_alone(operand, parent) { text } else { format!("({text})") }
    }

    fn stands_alone(&self, operand: &'a Expr, parent: &'a Expr) -> bool {
        use ExprKind::*;
        let shown = self.visible(operand);
        match (&shown.kind, &parent.kind) {
            (Cast(value, _), _) => self.is_stored() || calls_function(value.ty, shown.ty) || self.stands_alone(value, shown),
            (Operator(inner, own), Operator(outer, operands)) => {
                let is_first = std::ptr::eq(operand, &operands[0]);
                match (precedence(inner), precedence(outer)) {
                    (Some(inner), Some(outer)) => inner > outer || inner == outer && is_first,
                    // A long chain would be nested too deeply for the parser.
                    _ => self.is_stored() && is_first && own.len() == 2 && [inner.name, outer.name] == ["||"; 2],
                }
            }
            (Subquery(..), _) if self.is_stored() => true,
            (Operator(..) | Subquery(..) | Is(..) | Distinct(..), parent) => matches!(parent, And(_) | Or(_) | Not(_)),
            (And(_), And(_)) | (Or(_), Or(_)) => !self.is_stored(),
            (And(_) | Not(_), parent) => matches!(parent, And(_) | Or(_)),
            (Or(_) | Quantified(..) | Collate(..) | RowComparison(_), _) => false,
            _ => true,
        }
    }

    fn case(&mut self, case: &'a Case) -> String {
        let mut text = self.line(0, 0) + "CASE";
        self.indent += 4;
        if let Some((id, operand)) = &case.operand {
            self.referents.insert(*id, Referent::Value(operand));
            text += &format!(" {}", self.with_implicit_casts(operand));
        }
        for [condition, result] in &case.branches {
            let condition = match &condition.kind {
                ExprKind::Operator(_, operands) if case.operand.is_some() => &operands[1],
                _ => condition,
            };
            text +=
                &format!("{}WHEN {} THEN {}", self.line(0, 0), self.without_implicit_casts(condition), self.with_implicit_casts(result));
        }
        text += &format!("{}ELSE {}", self.line(0, 0), self.with_implicit_casts(&case.otherwise));
        self.indent -= 4;
        text + &self.line(0, 0) + "END"
    }

    fn row(&mut self, fields: &'a [(String, Expr)], ty: Type) -> String {
        if ty.is(Type::RECORD) && fields.iter().zip(1..).any(|((name, _), number)| *name != format!("f{number}")) {
            // Only the row of a relation has names for its fields.
            let named =
                self.list(fields, ", ", |printer, (name, value)| format!("{} AS {}", printer.item(value, true), printer.name(name)));
            return format!("(SELECT CAST(fields.* AS record) FROM (SELECT {named}) AS fields)");
        }
        // A whole row of an earlier release lacks the columns that its table got later.
        let later = ty.attributes(self.catalog).map_or(0, |all| all.len().saturating_sub(fields.len()));
        let nulls = ", NULL".repeat(later);
        let text = format!("ROW({}{nulls})", self.list(fields, ", ", |printer, (_, value)| printer.item(value, true)));
        if ty.is(Type::RECORD) { text } else { self.with_type(text, ty) }
    }

    pub(super) fn step(&mut self, step: &'a Step) -> String {
        let bound = |printer: &mut Self, bound: &'a Option<Expr>| printer.list(bound, "", Self::without_implicit_casts);
        match step {
            Step::Field(_, name) => format!(".{}", self.name(name)),
            Step::Subscripts(subscripts) => format!("[{}]", self.list(subscripts, "][", Self::without_implicit_casts)),
            Step::Slices(slices) => format!("[{}]", self.list(slices, "][", |printer, slice| printer.list(slice, ":", bound))),
        }
    }

    fn subquery(&mut self, query: &'a Query, kind: &'a SubqueryKind) -> String {
        let text = self.query(query, &[], false);
        let (quantifier, comparison) = match kind {
            SubqueryKind::Exists => return format!("(EXISTS ({text}))"),
            SubqueryKind::Array => return format!("ARRAY({text})"),
            SubqueryKind::Scalar | SubqueryKind::Row => return format!("({text})"),
            SubqueryKind::Compared(quantifier, comparison) => (quantifier, comparison.as_ref()),
        };
        let left_of =
            |pair: &'a Expr| if let ExprKind::Operator(operator, operands) = &pair.kind { Some((*operator, &operands[0])) } else { None };
        let compared: Vec<(&Operator, &Expr)> = match &comparison.kind {
            ExprKind::And(pairs) | ExprKind::Or(pairs) => pairs.iter().filter_map(left_of).collect(),
            ExprKind::RowComparison(pairs) => pairs.iter().map(|(operator, pair)| (*operator, &pair[0])).collect(),
            _ => left_of(comparison).into_iter().collect(),
        };
        let (operator, left) = match compared.as_slice() {
            [] => return self.fail(SqlError::internal("a subquery is compared with nothing")),
            [(operator, value)] if self.is_stored() => (operator, self.operand(value, true, comparison)),
            [(operator, value)] => (operator, self.with_implicit_casts(value)),
            [(operator, _), ..] => {
                (operator, format!("({})", self.list(&compared, ", ", |printer, (_, value)| printer.with_implicit_casts(value))))
            }
        };
        match (self.operator(operator), quantifier) {
            (name, Some(Quantifier::Any)) if name == "=" => format!("({left} IN ({text}))"),
            (name, _) => format!("({left} {name} {}{}({text}))", quantifier.map_or("", quantifier_name), when(quantifier.is_some(), " ")),
        }
    }
}

/// Whether PostgreSQL performs this cast by calling a function, in which case it prints no parentheses.
fn calls_function(source: Type, target: Type) -> bool {
    target.modifier >= 0 || builtins::cast(source, target).is_some_and(|cast| !cast.is_binary)
}

/// Returns the precedence of a binary arithmetic operator, or `None` for other operators.
fn precedence(operator: &Operator) -> Option<u8> {
    match (operator.name, operator.operands.len()) {
        ("+" | "-", 2) => Some(1),
        ("*" | "/" | "%", 2) => Some(2),
        _ => None,
    }
}

fn test_name(test: Test) -> &'static str {
    ["NULL", "NOT NULL", "TRUE", "NOT TRUE", "FALSE", "NOT FALSE", "UNKNOWN", "NOT UNKNOWN"][test as usize]
}

fn quantifier_name(quantifier: Quantifier) -> &'static str {
    if quantifier == Quantifier::Any { "ANY" } else { "ALL" }
}

fn choice_name(choice: Choice) -> &'static str {
    match choice {
        Choice::Coalesce => "COALESCE",
        Choice::Greatest => "GREATEST",
        Choice::Least => "LEAST",
    }
}
