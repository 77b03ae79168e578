//! The lenient conversions of arguments and operands that no overload accepts.

use super::Leniency;
use crate::tree::{CastContext, Expr, ExprKind};
use crate::{Binder, Result, Type};

/// The argument conversions that Quire allows and PostgreSQL does not, cheapest first. The overload that needs the cheapest conversions
/// wins.
const CONVERSIONS: [Leniency; 5] = {
    use Leniency::*;
    [TextParameter, NarrowedInteger, FloatAsNumeric, ValueAsText, ParsedText]
};

/// How a function overload uses its arguments, such as for equality or ordering. This decides which implicit conversions that PostgreSQL
/// lacks are safe for them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Usage {
    Equality,
    Order,
    Pattern,
    OtherOperator,
    BuiltinFunction,
    UserFunction,
}

impl Usage {
    /// Whether a function or operator with this usage and name compares its arguments, or their elements, with each other.
    pub(crate) fn compares(self, name: &str) -> bool {
        matches!(self, Usage::Equality | Usage::Order)
            || matches!(name, "@>" | "<@" | "&&" | "array_position" | "array_positions" | "array_remove" | "array_replace")
    }

    pub(crate) fn of_operator(symbol: &str) -> Usage {
        match symbol {
            "=" | "<>" => Usage::Equality,
            "<" | "<=" | ">" | ">=" => Usage::Order,
            "~~" | "!~~" | "~~*" | "!~~*" | "~" | "!~" | "~*" | "!~*" | "^@" => Usage::Pattern,
            _ => Usage::OtherOperator,
        }
    }
}

/// A function or operator overload with as many parameters as a call has arguments.
pub(crate) struct Overload<'t> {
    pub(crate) taken: &'t [Type],
    pub(crate) usage: Usage,
}

/// The arguments of a call that PostgreSQL's rules reject, paired with one overload to try lenient conversions for.
struct Attempt<'c> {
    values: &'c [Expr],
    overload: &'c Overload<'c>,
    overloads: &'c [Overload<'c>],
}

impl Binder<'_> {
    /// Returns the argument types after the cheapest extra conversions, which PostgreSQL lacks, with which its rules can choose an
    /// overload. A string that is to be parsed like a literal becomes `unknown`.
    pub(crate) fn lenient_types(&self, values: &[Expr], overloads: &[Overload<'_>]) -> Option<Vec<Type>> {
        let fit = |overload: &Overload<'_>| Some((self.fitted_types(&Attempt { values, overload, overloads })?, overload.usage));
        let fitting: Vec<((usize, Vec<Type>), Usage)> = overloads.iter().filter_map(fit).collect();
        let ((least, best), usage) = fitting.iter().min_by_key(|((cost, _), _)| *cost)?;
        // The overloads of a built-in name compute the same. Those of a user's function may not.
        let is_ambiguous = *usage == Usage::UserFunction && fitting.iter().any(|((cost, types), _)| cost == least && types != best);
        (!is_ambiguous).then(|| best.clone())
    }

    /// Casts arguments to the types that [`Self::lenient_types`] chose. `are_compared` says whether the call compares its arguments.
    pub(crate) fn convert_leniently(&mut self, values: &mut [Expr], types: &[Type], are_compared: bool) -> Result<()> {
        let given: Vec<Type> = values.iter().map(|value| value.ty).collect();
        for (value, ty) in values.iter_mut().zip(types).filter(|(value, ty)| value.ty != **ty) {
            *value = match *ty {
                Type::UNKNOWN => {
                    Expr { at: value.at, ty: Type::UNKNOWN, kind: ExprKind::Cast(Box::new(value.take()), CastContext::Explicit) }
                }
                // The direct cast would keep only 6 or 15 digits.
                Type::NUMERIC if self.is_float(value) && !self.options.is_stored => {
                    let digits = self.cast(value.take(), Type::TEXT)?;
                    self.cast(digits, Type::NUMERIC)?
                }
                other => self.cast(value.take(), other)?,
            };
        }
        if are_compared { self.respell_beside_uuid(values, &given) } else { Ok(()) }
    }

    /// Returns the total cost of the implicit conversions that one overload needs and that PostgreSQL does not allow, and the argument
    /// types after them. Returns `None` if the arguments cannot be converted.
    fn fitted_types(&self, attempt: &Attempt<'_>) -> Option<(usize, Vec<Type>)> {
        let (taken, priced) = (attempt.overload.taken, || CONVERSIONS.into_iter().zip(1_usize..));
        let (mut cost, mut types) = (0, attempt.values.iter().map(|value| value.ty).collect::<Vec<Type>>());
        for (place, wanted) in taken.iter().enumerate() {
            if wanted.is_polymorphic() || self.can_coerce(types[place], *wanted, CastContext::Implicit) {
                continue;
            }
            let fits =
                |ty: &Type| if *ty == Type::UNKNOWN { wanted.category(self.catalog) != b'P' } else { ty.is(wanted.base(self.catalog)) };
            let (price, ty) = priced().find_map(|(row, price)| Some((price, self.converted_type(row, attempt, place).filter(fits)?)))?;
            cost += price;
            types[place] = ty;
        }
        if self.substitution(&types, taken).is_some() {
            return Some((cost, types));
        }
        // Polymorphic arguments must agree with each other, so one conversion is applied to all of them.
        priced().find_map(|(row, price)| {
            let converted = |place: usize| self.converted_type(row, attempt, place).filter(|_| taken[place].is_polymorphic());
            let agreeing: Vec<Type> = types.iter().enumerate().map(|(place, ty)| converted(place).unwrap_or(*ty)).collect();
            self.substitution(&agreeing, taken).map(|_| (cost + price, agreeing))
        })
    }

    /// Returns the type that one conversion rule beyond PostgreSQL's gives the argument at `place`, or `None` if the rule does not apply.
    fn converted_type(&self, row: Leniency, attempt: &Attempt<'_>, place: usize) -> Option<Type> {
        let (value, wanted, usage) = (&attempt.values[place], attempt.overload.taken[place].base(self.catalog), attempt.overload.usage);
        let scalar = self.scalar_type(value.ty);
        let is_parsed = || match usage {
            Usage::Equality | Usage::Order => wanted == Type::ANYENUM || matches!(wanted.category(self.catalog), b'D' | b'T'),
            Usage::UserFunction => wanted == Type::UUID,
            _ => false,
        };
        let converted = match row {
            _ if !self.allows(row) => return None,
            Leniency::TextParameter if self.is_text_parameter(value) => return Some(Type::UNKNOWN),
            Leniency::ParsedText if value.ty.category(self.catalog) == b'S' && is_parsed() => return Some(Type::UNKNOWN),
            Leniency::NarrowedInteger if scalar == Type::INT8 => Type::INT4,
            Leniency::FloatAsNumeric if self.is_float(value) && usage != Usage::UserFunction => Type::NUMERIC,
            Leniency::ValueAsText if self.stands_for_text(attempt, place) => Type::TEXT,
            _ => return None,
        };
        if value.ty.element(self.catalog).is_some() { converted.array(self.catalog) } else { Some(converted) }
    }

    /// Whether the argument at `place`, which no overload accepts as it is, can only be meant as text and so may be cast to text. For
    /// example, `a_date = 1` must not compare two strings.
    fn stands_for_text(&self, attempt: &Attempt<'_>, place: usize) -> bool {
        let given = attempt.values[place].ty;
        let (scalar, category) = (self.scalar_type(given), given.category(self.catalog));
        let is_beside_text = match attempt.values {
            [left, right] => {
                let other = self.scalar_type(if place == 0 { right.ty } else { left.ty });
                other == Type::UNKNOWN || other.category(self.catalog) == b'S' || [other, scalar] == [Type::JSON; 2]
            }
            _ => false,
        };
        // In `substring(s, 2.5)` the number is no pattern.
        let has_no_rival = || attempt.overloads.iter().all(|overload| overload.taken[place].category(self.catalog) != category);
        match attempt.overload.usage {
            Usage::Equality => is_beside_text && (self.is_uuid_or_enum(scalar) || scalar == Type::JSON),
            Usage::Order => is_beside_text && matches!(scalar, Type::UUID | Type::JSON),
            Usage::OtherOperator => self.is_uuid_or_enum(scalar),
            Usage::Pattern | Usage::BuiltinFunction => {
                let is_document = matches!(scalar, Type::JSON | Type::JSONB);
                let has_text = is_document || matches!(category, b'B' | b'D' | b'I' | b'N' | b'T') && has_no_rival();
                // `nvl(an_integer, a_text)` could as well mean a number.
                self.is_uuid_or_enum(scalar) || has_text && !attempt.overload.taken[place].is_polymorphic()
            }
            Usage::UserFunction => false,
        }
    }
}
