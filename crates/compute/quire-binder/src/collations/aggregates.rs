//! Applies collations to groups, aggregates and windows.

use super::derivation::{Derivation, needs_deterministic};
use super::keys::{KEY_FUNCTION, Purpose, arguments, is_repeatable};
use super::nested::NONDETERMINISTIC;
use crate::builtins::{self, FunctionKind};
use crate::tree::walk::NodeMut;
use crate::tree::{Aggregate, Call, Case, Constant, Expr, ExprKind, Function, Id, Select, SortKey, Test, Volatility, Window};
use crate::{Binder, Result, Type};

/// Returns the collation sort key by which a `min` or `max` of strings compares, or `None` for any other aggregate.
pub fn collated_key(aggregate: &Aggregate) -> Option<Expr> {
    let ("quire_min_by" | "quire_max_by", [value, rules @ ..]) = (aggregate.call.function.name(), &aggregate.call.args[..]) else {
        return None;
    };
    let is_of_texts = value.ty == Type::TEXT && rules.len() == 2 && matches!(aggregate.call.function, Function::Builtin(_));
    is_of_texts.then(|| super::keys::call(KEY_FUNCTION, [value].into_iter().chain(rules).cloned().collect()))
}

/// Whether an aggregate's DISTINCT must compare only its ORDER BY keys, because different strings may be equal under a nondeterministic
/// collation.
pub fn is_distinct_by_order(aggregate: &Aggregate) -> bool {
    let is_nondeterministic = |key: &Expr| match &key.kind {
        ExprKind::Call(call) if call.function.name() == KEY_FUNCTION => match call.args.last().and_then(Expr::as_constant) {
            Some(Constant::Text(list)) => list.contains(NONDETERMINISTIC),
            last => last == Some(&Constant::Boolean(false)),
        },
        _ => false,
    };
    aggregate.distinct && aggregate.order.iter().any(|order| is_nondeterministic(&order.key))
}

impl Binder<'_> {
    pub(super) fn collate_grouping(&mut self, select: &mut Select) -> Result<()> {
        let Some(grouping) = &mut select.grouping else { return Ok(()) };
        let (count, mut keys) = (grouping.keys.len(), vec![]);
        for (place, (id, value)) in grouping.keys.iter_mut().chain(&mut grouping.determined).enumerate() {
            let derivation = self.collate_expr(value)?;
            keys.extend(self.compared_key(value, &derivation, Purpose::Equality)?.filter(|_| place < count).map(|key| (place, key)));
            self.collations.columns.insert(*id, derivation);
        }
        for (id, aggregate) in &mut grouping.aggregates {
            if aggregate.distinct && aggregate.call.function.name() != "count" {
                self.order_distinct_values(aggregate)?;
            }
            self.collate_aggregate(*id, aggregate)?;
        }
        keys.into_iter().try_for_each(|(place, key)| self.group_by_key(select, place, key))
    }

    /// Replaces a GROUP BY key with its collation key. The first value of each group then represents the group.
    fn group_by_key(&mut self, select: &mut Select, place: usize, key: Expr) -> Result<()> {
        let Some(grouping) = &mut select.grouping else { return Ok(()) };
        let (key_id, key_type, has_sets) = (self.new_id(), key.ty, !grouping.sets.is_empty());
        let (id, value) = std::mem::replace(&mut grouping.keys[place], (key_id, key));
        if !is_repeatable(&value) {
            return Err(needs_deterministic("such a key of GROUP BY").with_hint("Select the key in a subquery."));
        }
        let (ty, call) = (value.ty, Call::new(Function::Foreign("first_value".into(), Volatility::Immutable), vec![value]));
        grouping.aggregates.push((id, Aggregate { call, ty, distinct: false, order: vec![], filter: None, ignores_nulls: false }));
        let rename = |ids: &mut Vec<Id>| ids.iter_mut().filter(|known| **known == id).for_each(|known| *known = key_id);
        grouping.sets.iter_mut().for_each(rename);
        select.walk_mut(&mut |node| {
            let NodeMut::Expr(expr) = node else { return true };
            match &mut expr.kind {
                ExprKind::Grouping(keys) => rename(keys),
                ExprKind::Column(read) if *read == id && has_sets => {
                    let is_grouped = Expr::new(ExprKind::Is(Box::new(Expr::column(key_id, key_type)), Test::NotNull), Type::BOOL);
                    expr.kind = ExprKind::Case(Box::new(Case {
                        operand: None,
                        branches: vec![[is_grouped, Expr::column(id, ty)]],
                        otherwise: Expr::null(ty),
                    }));
                }
                _ => return true,
            }
            false
        });
        Ok(())
    }

    /// Adds the arguments of a DISTINCT aggregate to its ORDER BY if a collation decides their order, since DISTINCT sorts the arguments.
    fn order_distinct_values(&mut self, aggregate: &mut Aggregate) -> Result<()> {
        let mut has_key = false;
        for mut value in aggregate.call.args.iter().filter(|value| value.as_constant().is_none()).cloned() {
            let derivation = self.collate_expr(&mut value)?;
            has_key |= self.compared_key(&value, &derivation, Purpose::Order)?.is_some();
        }
        for value in aggregate.call.args.iter().filter(|value| has_key && value.as_constant().is_none()) {
            if aggregate.order.iter().all(|order| order.key != *value) {
                aggregate.order.push(SortKey { key: value.clone(), descending: false, nulls_first: false });
            }
        }
        Ok(())
    }

    pub(super) fn collate_window(&mut self, window: &mut Window) -> Result<()> {
        window.partition.iter_mut().try_for_each(|key| self.collate_key(key, Purpose::Equality))?;
        window.order.iter_mut().try_for_each(|order| self.collate_key(&mut order.key, Purpose::Order))?;
        for bound in window.frame.iter_mut().flat_map(|frame| [&mut frame.start, &mut frame.end]) {
            self.collate_nodes(&mut |visit| bound.walk_mut(visit))?;
        }
        window.calls.iter_mut().try_for_each(|(id, call)| self.collate_aggregate(*id, call))
    }

    fn collate_aggregate(&mut self, id: Id, aggregate: &mut Aggregate) -> Result<()> {
        let Aggregate { call, ty, distinct, order, filter, .. } = aggregate;
        self.collate_all(&mut filter.iter_mut())?;
        let (name, kind) =
            if let Function::Builtin(signature) = call.function { (signature.name, signature.kind) } else { ("", FunctionKind::Aggregate) };
        let derivation = match kind {
            FunctionKind::Hypothetical => self.collate_hypothetical(&mut call.args, order).map(|()| Derivation::Default)?,
            // The last key of WITHIN GROUP is the aggregated value.
            FunctionKind::OrderedSet => {
                let derivation = self.collate_all(&mut call.args.iter_mut().chain(order.iter_mut().map(|order| &mut order.key)))?;
                if let Some(key) = self.compared_key(&order[0].key, &derivation, Purpose::Order)? {
                    order.insert(0, SortKey { key, descending: order[0].descending, nulls_first: order[0].nulls_first });
                }
                derivation
            }
            _ => {
                order.iter_mut().try_for_each(|order| self.collate_key(&mut order.key, Purpose::Order))?;
                self.collate_aggregated(name, &mut call.args)?
            }
        };
        let is_of_user = matches!(call.function, Function::User(_));
        match (name, &mut call.args[..]) {
            ("count", [value]) if *distinct => {
                *value = self.compared_key(value, &derivation, Purpose::Equality)?.unwrap_or_else(|| value.take())
            }
            ("min" | "max", _)
                if ty.is_collatable(self.catalog)
                    && let Some(rules) = self.rules_for(&derivation, "string comparison")? =>
            {
                choose_by(call, name, arguments(&rules).into());
            }
            ("min" | "max", _) if let Some(list) = self.listed_collations(*ty, &derivation, Purpose::Order) => {
                choose_by(call, name, vec![list]);
            }
            _ if is_of_user => call.collation = self.collation_for_function(call, &derivation),
            _ => {}
        }
        let is_of_other_row = is_of_user && matches!(derivation, Derivation::Fields(_));
        self.collations.columns.insert(id, if is_of_other_row { Derivation::Default } else { derivation });
        Ok(())
    }

    /// Applies collations to the arguments of a plain aggregate or window function, and returns the derivation of its result. An argument
    /// that is only compared becomes its collation key.
    fn collate_aggregated(&mut self, name: &str, args: &mut [Expr]) -> Result<Derivation> {
        match (name, args) {
            ("approx_count_distinct", [value]) => self.collate_key(value, Purpose::Equality).map(|()| Derivation::Default),
            ("arg_min" | "arg_max", [value, key]) => {
                self.collate_key(key, Purpose::Order)?;
                self.collate_expr(value)
            }
            (_, args) => self.collate_all(&mut args.iter_mut()),
        }
    }

    /// Replaces each direct argument of a hypothetical-set aggregate, and the sort key that it is compared with, by collation keys.
    fn collate_hypothetical(&mut self, values: &mut [Expr], order: &mut [SortKey<Expr>]) -> Result<()> {
        for (value, order) in values.iter_mut().zip(order) {
            let derivation = self.collate_all(&mut [&mut *value, &mut order.key].into_iter())?;
            for side in [value, &mut order.key] {
                *side = self.compared_key(side, &derivation, Purpose::Order)?.unwrap_or_else(|| side.take());
            }
        }
        Ok(())
    }
}

/// Turns a `min` or `max` call into the variant that compares under collations, which the extra arguments `rules` name.
fn choose_by(call: &mut Call, name: &str, rules: Vec<Expr>) {
    call.args.extend(rules);
    let signature = builtins::functions_named(&format!("quire_{name}_by")).iter().find(|own| own.arguments.len() == call.args.len());
    call.function = Function::Builtin(signature.expect("there is a signature for one collation, and one for a list"));
}
