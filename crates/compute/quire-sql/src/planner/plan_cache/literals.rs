//! Takes the literals out of a query's conditions, so that queries which differ only in them share a plan.
//!
//! A literal's type and class stay in the key, since lowering depends on both. A literal that occurs twice counts as one where the optimizer
//! makes use of that: in equalities and IN lists, and as a bound of the same expression.

use std::hash::{DefaultHasher, Hash, Hasher};

use quire_binder::Type;
use quire_binder::tree::walk::{NodeMut, replacing};
use quire_binder::tree::{Body, Constant, Expr, ExprKind, FromItem, Query};
use quire_types::SqlType;

/// The maximum number of dummy literals with which a generic plan is built. Dummy dates come from one year, with 28 days in each month.
const STAND_INS_MAX: usize = 12 * 28;

/// The first integer that is used as a dummy literal when a generic plan is built. It fits a `smallint`.
const FIRST_NUMBER: usize = 20_011;

/// The usage tag of a literal that occurs in an equality or an IN list.
const ITEM: u64 = 0;

/// A constant that a condition compares with.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Literal {
    pub(super) value: Constant,
    pub(super) ty: Type,
    pub(super) class: Class,
}

/// A class of literal values. Literals of the same type and class get the same plan.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Class {
    /// A literal that is a whole number above 0.
    Whole,
    /// A positive number with a decimal point. Holds its digit pattern: the leading zeros, then a nine for each other digit.
    Fraction(String),
    Date,
    Midnight,
    Moment,
    Uuid,
    Text,
    /// A text with LIKE wildcards. `is_open` means that it ends in `%` after a plain character, so that the padding of a `char(n)` does not
    /// matter.
    Pattern {
        is_open: bool,
    },
}

impl Class {
    fn of(value: &Constant, ty: Type) -> Option<Class> {
        let text = match value {
            Constant::Integer(1..) if ty.is_integer() => return Some(Class::Whole),
            Constant::Text(text) => text.as_ref(),
            _ => return None,
        };
        let is_common_era = text.as_bytes().get(4) == Some(&b'-') && !text.ends_with("BC");
        match ty {
            Type::NUMERIC | Type::FLOAT8 => Class::of_number(text),
            Type::DATE if is_common_era => Some(Class::Date),
            Type::TIMESTAMP if is_common_era && text.ends_with(" 00:00:00") => Some(Class::Midnight),
            Type::TIMESTAMP | Type::TIMESTAMPTZ if is_common_era => Some(Class::Moment),
            Type::UUID => Some(Class::Uuid),
            Type::TEXT | Type::VARCHAR | Type::BPCHAR if !text.is_empty() && !text.ends_with(' ') && !text.contains('\\') => {
                let is_open = text.strip_suffix('%').is_some_and(|rest| rest.ends_with(|last| !matches!(last, ' ' | '_' | '%')));
                Some(if text.contains(['%', '_']) { Class::Pattern { is_open } } else { Class::Text })
            }
            _ => None,
        }
    }

    fn of_number(text: &str) -> Option<Class> {
        let significant = text.trim_start_matches(['0', '.']);
        if text.len() > 10 || significant.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
            return None;
        }
        let nines = significant.chars().map(|c| if c == '.' { '.' } else { '9' });
        let zeros = text[..text.len() - significant.len()].chars();
        Some(if text.contains('.') { Class::Fraction(zeros.chain(nines).collect()) } else { Class::Whole })
    }
}

impl Literal {
    fn of(value: Constant, ty: Type) -> Option<Literal> {
        Some(Literal { class: Class::of(&value, ty)?, value, ty })
    }

    /// Returns a dummy literal that gets the same plan as this literal, a different one for each `number`. Dummy literals are unlikely to
    /// occur in real statements.
    fn stand_in(&self, number: usize) -> Option<Literal> {
        let date = format!("1971-{:02}-{:02}", 1 + number / 28, 1 + number % 28);
        let text = match &self.class {
            _ if number >= STAND_INS_MAX => return None,
            Class::Whole if self.ty.is_integer() => return Literal::of(Constant::Integer((FIRST_NUMBER + number) as i64), self.ty),
            Class::Whole => (FIRST_NUMBER + number).to_string(),
            Class::Fraction(nines) => {
                let (point, digits) = (nines.find('.')?, nines.replace('.', ""));
                let less = digits.parse::<usize>().ok()?.checked_sub(1 + number)?;
                let digits = format!("{less:0width$}", width = digits.len());
                format!("{}.{}", &digits[..point], &digits[point..])
            }
            Class::Date => date,
            Class::Midnight => date + " 00:00:00",
            Class::Moment if self.ty == Type::TIMESTAMPTZ => date + " 01:02:03+00",
            Class::Moment => date + " 01:02:03",
            Class::Uuid => format!("6b8f7c1e-5d0a-4c3b-9e2f-{number:012}"),
            Class::Text => format!("quire literal {number}"),
            Class::Pattern { is_open } => format!("quire%literal {number}{}", if *is_open { "%" } else { "" }),
        };
        Literal::of(Constant::Text(text.into()), self.ty).filter(|other| other.class == self.class)
    }
}

/// A callback that evaluates a constant expression. It returns `None` if evaluation fails.
pub(super) type Compute<'a> = &'a mut dyn FnMut(&Expr) -> Option<Constant>;

/// Replaces the literals in a query's conditions with parameters, and returns the literals.
pub(super) fn take(query: &mut Query, compute: Compute<'_>) -> Vec<Literal> {
    let mut taken = LiteralExtractor { literals: vec![], uses: vec![], compute };
    query.walk_mut(&mut |node| {
        if let NodeMut::Query(Query { body: Body::Select(select), .. }) = node {
            select.filter.iter_mut().chain(&mut select.having).for_each(|condition| taken.condition(condition));
            select.from.iter_mut().for_each(|item| taken.joins(item));
        }
        true
    });
    taken.literals
}

/// Returns a copy of a parameterized query with `literals` in place of its parameters.
pub(super) fn put(shape: &Query, literals: &[Literal]) -> Query {
    let mut query = shape.clone();
    query.walk_mut(&mut replacing(|expr| {
        let ExprKind::Parameter(number) = expr.kind else { return None };
        Some(Expr::new(ExprKind::Constant(literals.get(number)?.value.clone()), expr.ty).at(expr.at))
    }));
    query
}

/// Returns for each literal a distinct dummy literal that gets the same plan, or `None` if any literal has none.
pub(super) fn stand_ins(literals: &[Literal]) -> Option<Vec<Literal>> {
    let mut used: Vec<Constant> = literals.iter().map(|literal| literal.value.clone()).collect();
    let other = |(number, literal): (usize, &Literal)| {
        // Short fractions are few, and no other class reads as one.
        let from = if matches!(literal.class, Class::Fraction(_)) { 0 } else { number };
        let found = (from..).map_while(|number| literal.stand_in(number)).find(|other| !used.contains(&other.value))?;
        used.push(found.value.clone());
        Some(found)
    };
    literals.iter().enumerate().map(other).collect()
}

struct LiteralExtractor<'a> {
    literals: Vec<Literal>,
    /// How each literal extracted from a query is used: [`ITEM`] in an equality or IN list, or else a hash of the expression that the
    /// literal is a bound of.
    uses: Vec<u64>,
    compute: Compute<'a>,
}

impl LiteralExtractor<'_> {
    fn joins(&mut self, item: &mut FromItem) {
        if let FromItem::Join(join) = item {
            self.joins(&mut join.left);
            self.joins(&mut join.right);
            join.condition.iter_mut().for_each(|condition| self.condition(condition));
        }
    }

    /// Replaces the literals of a condition with parameters. Function arguments stay, since a function may be planned by their values, and
    /// so do comparisons of constants such as `1 = 1`.
    fn condition(&mut self, condition: &mut Expr) {
        match &mut condition.kind {
            ExprKind::Not(inner) => self.condition(inner),
            ExprKind::And(parts) | ExprKind::Or(parts) => parts.iter_mut().for_each(|part| self.condition(part)),
            ExprKind::Operator(operator, operands) if !operands.iter().all(is_arithmetic) => match (operator.name, operands.as_mut_slice())
            {
                ("=" | "<>", operands) => operands.iter_mut().for_each(|operand| self.operand(operand, ITEM)),
                ("<" | "<=" | ">" | ">=", [bound, other]) if is_arithmetic(bound) => self.operand(bound, hash(other)),
                ("<" | "<=" | ">" | ">=" | "~~" | "!~~" | "~~*" | "!~~*", [other, bound]) => self.operand(bound, hash(other)),
                _ => {}
            },
            ExprKind::Quantified(operator, _, pair) if matches!(operator.name, "=" | "<>") => self.list(&mut pair[1]),
            _ => {}
        }
    }

    fn list(&mut self, list: &mut Expr) {
        match &mut list.kind {
            ExprKind::Array(items) => items.iter_mut().for_each(|item| self.operand(item, ITEM)),
            ExprKind::Cast(inner, _) if list.ty == Type::TEXT_ARRAY && inner.ty.is(Type::of(SqlType::Varchar(None).array())) => {
                self.list(inner)
            }
            _ => {}
        }
    }

    fn operand(&mut self, operand: &mut Expr, used: u64) {
        let value = operand.as_constant().cloned().or_else(|| if is_arithmetic(operand) { (self.compute)(operand) } else { None });
        let Some(literal) = value.and_then(|value| Literal::of(value, operand.ty)) else { return };
        let known = self.literals.iter().zip(&self.uses).position(|(other, other_use)| *other == literal && *other_use == used);
        operand.kind = ExprKind::Parameter(known.unwrap_or(self.literals.len()));
        if known.is_none() {
            self.literals.push(literal);
            self.uses.push(used);
        }
    }
}

/// Whether an expression is made of constants, casts, `+` and `-`: `date '1994-01-01' + interval '1 year'`.
fn is_arithmetic(expr: &Expr) -> bool {
    match &expr.kind {
        ExprKind::Constant(_) => true,
        ExprKind::Cast(value, _) => is_arithmetic(value),
        ExprKind::Operator(operator, operands) => matches!(operator.name, "+" | "-") && operands.iter().all(is_arithmetic),
        _ => false,
    }
}

fn hash(value: &Expr) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use quire_binder::builtins;
    use quire_binder::tree::{Id, Select};

    use super::*;

    /// Returns the shape of a query that compares numbered columns with integers.
    fn shape(comparisons: [(u32, &str, i64); 2]) -> Query {
        let conditions = comparisons.map(|(column, name, value)| {
            let operator = builtins::operator(name, &[Type::INT4; 2]).expect("a comparison");
            Expr::new(
                ExprKind::Operator(operator, vec![Expr::column(Id(column), Type::INT4), Expr::integer(value, Type::INT4)]),
                Type::BOOL,
            )
        });
        let query = Query::new(Body::Select(Box::new(Select { filter: Some(Expr::or(conditions.into())), ..Select::default() })), vec![]);
        let mut shape = query.clone();
        let literals = take(&mut shape, &mut |_| None);
        assert_eq!(put(&shape, &literals), query);
        shape
    }

    #[test]
    fn statements_are_the_same_but_for_what_they_compare_with() {
        assert_eq!(shape([(1, "=", 5), (2, "=", 6)]), shape([(1, "=", 6), (2, "=", 5)]));
        assert_ne!(shape([(1, "=", 5), (2, "=", 6)]), shape([(1, "=", 5), (2, "=", 5)]));
        assert_ne!(shape([(1, "=", 5), (2, "=", 6)]), shape([(1, "=", 5), (2, "=", 0)]));
        assert_ne!(shape([(1, ">", 5), (1, "<", 6)]), shape([(1, ">", 5), (1, "<", 5)]));
        assert_eq!(shape([(1, ">", 5), (2, "<", 6)]), shape([(1, ">", 5), (2, "<", 5)]));
    }

    #[test]
    fn each_literal_has_a_stand_in_of_its_own() {
        let of = |ty, texts: &str| texts.split('|').map(|text| Literal::of(Constant::Text(text.into()), ty)).collect::<Vec<_>>();
        let all = [
            of(Type::NUMERIC, "5|0.06|0.08|12.5|0.9"),
            of(Type::DATE, "1994-01-01"),
            of(Type::TIMESTAMP, "1994-01-01 00:00:00|1994-01-01 00:00:00.25"),
            of(Type::TEXT, "13|BUILDING|%BRASS|PROMO%"),
            of(Type::UUID, "0d7f4b2c-9d7f-4f7e-8a64-0f2b6f1f7a11"),
        ];
        let mut literals = all.concat().into_iter().collect::<Option<Vec<_>>>().expect("each has a class");
        literals.extend(stand_ins(&literals).expect("each has a stand-in"));
        assert_eq!(literals.iter().collect::<std::collections::HashSet<_>>().len(), literals.len());
        let special = [of(Type::TEXT, "|a |a\\b"), of(Type::FLOAT8, "0|NaN|-1|1e+30"), of(Type::DATE, "infinity|0044-03-15 BC")];
        assert!(special.iter().flatten().all(Option::is_none), "{special:?}");
    }
}
