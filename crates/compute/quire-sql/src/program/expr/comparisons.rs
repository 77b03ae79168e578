//! Compiles the expressions that compare values. Values are compared by their keys.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::Arc;

use foldhash::HashSet;
use parking_lot::Mutex;
use quire_binder::builtins::Operator;
use quire_binder::tree::{Expr, ExprKind, Quantifier};
use quire_binder::{Result, Type};
use quire_functions::functions::lsn_key;
use quire_functions::scalar::Comparison;
use quire_types::{Catalog, KeyKind, SqlType};

use crate::base::row_value::RowValue;
use crate::planner::parameters::is_anonymous;
use crate::program::expr::compiler::Compiler;
use crate::program::expr::kernel::Extent;
use crate::program::expr::node::{Node, Traits, truth};
use crate::transaction::scope::ScopeCell;

/// The maximum length of a constant list that is searched linearly instead of hashed.
const SEARCHED_MAX: usize = 8;

/// Computes comparison keys for a type whose values cannot be compared directly.
#[derive(Clone, Copy)]
pub(crate) struct ValueKey {
    ty: SqlType,
    /// Whether the value is a `pg_lsn`, which is held as text and compared as a number.
    is_lsn: bool,
}

impl ValueKey {
    pub(crate) fn of(ty: Type, kind: KeyKind, catalog: &Catalog) -> Option<ValueKey> {
        let held = ty.sql_type(catalog)?;
        let is_lsn = ty.is(Type::PG_LSN);
        (is_lsn || !RowValue::is_own_key(held, kind)).then_some(ValueKey { ty: held, is_lsn })
    }

    pub(crate) fn of_value(&self, value: &RowValue, cell: &ScopeCell) -> Result<RowValue> {
        self.in_catalog(value, &cell.catalog())
    }

    fn in_catalog(&self, value: &RowValue, catalog: &Arc<Catalog>) -> Result<RowValue> {
        if self.is_lsn
            && let Some(text) = value.as_str()
        {
            return lsn_key(text).map(RowValue::Int);
        }
        value.key(self.ty, catalog)
    }
}

fn key_of<'v>(key: Option<ValueKey>, value: &'v RowValue, cell: &ScopeCell) -> Result<Cow<'v, RowValue>> {
    Ok(if let Some(key) = key { Cow::Owned(key.of_value(value, cell)?) } else { Cow::Borrowed(value) })
}

fn kind_of(comparison: Comparison) -> KeyKind {
    if matches!(comparison, Comparison::EQUAL | Comparison::NOT_EQUAL) { KeyKind::Equality } else { KeyKind::Order }
}

impl Compiler<'_> {
    /// Returns the key comparison that an operator performs on these operand types, if it is one.
    pub(super) fn comparison(&self, operator: &Operator, left: Type, right: Type) -> Option<Comparison> {
        let comparison = Comparison::named(operator.name)?;
        let family = |ty: Type| match ty.base(&self.catalog).plain() {
            Type::INT2 | Type::INT4 => Type::INT8,
            Type::FLOAT4 => Type::FLOAT8,
            Type::NAME | Type::VARCHAR => Type::TEXT,
            other => other,
        };
        let has_keys = !is_anonymous(left) && !matches!(left.sql_type(&self.catalog)?, SqlType::Figure(_));
        (has_keys && family(left) == family(right)).then_some(comparison)
    }

    #[recursive::recursive]
    pub(crate) fn key(&mut self, expr: &Expr, kind: KeyKind) -> Result<Node> {
        let Some(key) = ValueKey::of(expr.ty, kind, &self.catalog) else { return self.node(expr) };
        match &expr.kind {
            ExprKind::Cast(value, _) if expr.ty == Type::BPCHAR && value.ty.is(Type::BPCHAR) => return self.key(value, kind),
            ExprKind::Row(fields) if self.has_own_fields(fields, expr.ty) => {
                return fields.iter().map(|(_, field)| self.key(field, KeyKind::Order)).collect::<Result<_>>().map(Node::list);
            }
            _ => {}
        }
        let (node, catalog) = (self.node(expr)?, self.catalog.clone());
        Ok(match node.as_constant().map(|constant| key.of_value(constant, self.cell)) {
            Some(Ok(constant)) => Node::constant(constant),
            _ => Node::direct(vec![node], move |values, _| key.in_catalog(values[0], &catalog)),
        })
    }

    pub(super) fn keys(&mut self, operands: &[Expr], comparison: Comparison) -> Result<Vec<Node>> {
        operands.iter().map(|operand| self.key(operand, kind_of(comparison))).collect()
    }

    /// Compiles IS DISTINCT FROM, `nullif`, ANY, ALL and row comparisons.
    pub(super) fn comparing(&mut self, expr: &Expr) -> Result<Node> {
        let of_pair = |operator: &Operator, [left, right]: &[Expr; 2]| self.comparison(operator, left.ty, right.ty);
        match &expr.kind {
            ExprKind::Distinct(equals, pair) if of_pair(equals, pair).is_some() => {
                Ok(Node::direct(self.keys(&pair[..], Comparison::EQUAL)?, |keys, _| Ok(RowValue::Bool(keys[0] != keys[1]))))
            }
            ExprKind::NullIf(equals, pair) if of_pair(equals, pair).is_some() => self.null_if(pair, expr.ty),
            ExprKind::RowComparison(pairs) if pairs.iter().all(|(operator, pair)| of_pair(operator, pair).is_some()) => {
                self.row_comparison(pairs)
            }
            ExprKind::Quantified(operator, quantifier, pair) => {
                let element = pair[1].ty.element(&self.catalog).filter(|element| element.element(&self.catalog).is_none());
                match element.and_then(|element| Some((element, self.comparison(operator, pair[0].ty, element)?))) {
                    Some((element, comparison)) => self.quantified(comparison, *quantifier, pair, element),
                    None => self.kernel(expr, Extent::Node),
                }
            }
            _ => self.kernel(expr, Extent::Node),
        }
    }

    fn null_if(&mut self, [value, other]: &[Expr; 2], ty: Type) -> Result<Node> {
        let key = ValueKey::of(ty, KeyKind::Equality, &self.catalog);
        Ok(Node::direct(vec![self.node_as(value, ty)?, self.key(other, KeyKind::Equality)?], move |values, cell| {
            Ok(if *key_of(key, values[0], cell)? == *values[1] { RowValue::Null } else { values[0].clone() })
        }))
    }

    /// Compiles a row comparison, which the first unequal pair of fields decides.
    fn row_comparison(&mut self, pairs: &[(&'static Operator, [Expr; 2])]) -> Result<Node> {
        let comparison = pairs.last().and_then(|(operator, _)| Comparison::named(operator.name)).expect("compared rows have a field");
        let keys = pairs.iter().flat_map(|(_, pair)| pair).map(|operand| self.key(operand, KeyKind::Order)).collect::<Result<_>>()?;
        Ok(Node::direct(keys, move |keys, _| {
            let deciding = keys.chunks(2).find(|pair| pair[0].is_null() || pair[0] != pair[1]);
            Ok(truth(deciding.map_or(Some(comparison.holds(Ordering::Equal)), |pair| comparison.test(pair[0], pair[1]))))
        }))
    }

    /// Compiles `greatest` or `least`. Among equal values, the first is the result.
    pub(super) fn extreme(&mut self, is_greatest: bool, values: &[Expr], ty: Type) -> Result<Node> {
        let (key, better) = (ValueKey::of(ty, KeyKind::Order, &self.catalog), if is_greatest { Ordering::Greater } else { Ordering::Less });
        Ok(Node::direct(self.nodes_as(values, ty)?, move |values, cell| {
            let mut best: Option<(Cow<'_, RowValue>, &RowValue)> = None;
            for value in values.iter().filter(|value| !value.is_null()) {
                let own = key_of(key, value, cell)?;
                if best.as_ref().is_none_or(|(best, _)| own.cmp(best) == better) {
                    best = Some((own, *value));
                }
            }
            Ok(best.map_or(RowValue::Null, |(_, value)| value.clone()))
        }))
    }

    fn quantified(&mut self, comparison: Comparison, quantifier: Quantifier, [value, array]: &[Expr; 2], element: Type) -> Result<Node> {
        let (value, array, decisive) = (self.key(value, kind_of(comparison))?, self.node(array)?, quantifier == Quantifier::Any);
        let is_membership = comparison == if decisive { Comparison::EQUAL } else { Comparison::NOT_EQUAL };
        let test = QuantifiedComparison {
            comparison,
            decisive,
            element: self.held(element)?,
            key: ValueKey::of(element, kind_of(comparison), &self.catalog),
            is_constant: array.as_constant().is_some(),
            members: (is_membership && !array.traits.has(Traits::VARIES)).then(Mutex::default),
        };
        Ok(Node::direct(vec![value, array], move |values, cell| test.truth(values[0], values[1], cell).map(truth)))
    }
}

/// The evaluator of `x op ANY (array)` or `x op ALL (array)`.
struct QuantifiedComparison {
    comparison: Comparison,
    /// The result for a single element that decides the whole comparison: true for ANY, false for ALL.
    decisive: bool,
    element: SqlType,
    key: Option<ValueKey>,
    is_constant: bool,
    /// A cache for IN and NOT IN with the same array for all rows: the last array, and the keys of its elements.
    members: Option<Mutex<(RowValue, HashSet<RowValue>)>>,
}

impl QuantifiedComparison {
    fn truth(&self, key: &RowValue, array: &RowValue, cell: &ScopeCell) -> Result<Option<bool>> {
        match (array, &self.members) {
            (RowValue::Null, _) => Ok(None),
            (RowValue::List(elements), _) if !self.is_constant || elements.len() <= SEARCHED_MAX => self.search(key, elements, cell),
            (_, Some(members)) if !key.is_null() => {
                let (last, keys) = &mut *members.lock();
                if !last.is_identical(array) {
                    let elements = array.elements(self.element);
                    *keys = elements.iter().map(|element| key_of(self.key, element, cell).map(Cow::into_owned)).collect::<Result<_>>()?;
                }
                // The next row then recognizes the array by its address.
                last.clone_from(array);
                Ok(if keys.contains(key) { Some(self.decisive) } else { (!keys.contains(&RowValue::Null)).then_some(!self.decisive) })
            }
            _ => self.search(key, &array.elements(self.element), cell),
        }
    }

    fn search(&self, key: &RowValue, elements: &[RowValue], cell: &ScopeCell) -> Result<Option<bool>> {
        let mut result = Some(!self.decisive);
        for element in elements {
            match self.comparison.test(key, &*key_of(self.key, element, cell)?) {
                Some(truth) if truth == self.decisive => return Ok(Some(truth)),
                Some(_) => {}
                None => result = None,
            }
        }
        Ok(result)
    }
}
