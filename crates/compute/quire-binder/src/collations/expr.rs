//! Derives the collations of expressions, and applies them to comparisons and to calls.

use quire_types::{BuiltinLocale, Collation, TextObjectKind};

use super::derivation::{Derivation, needs_deterministic};
use super::keys::{KEY_FUNCTION, Purpose, arguments, call, cast, is_repeatable};
use super::nested::{nested_choice, nested_key};
use crate::builtins::{self, Operator};
use crate::tree::walk::{NodeMut, VisitMut};
use crate::tree::{Case, Choice, Expr, ExprKind, Function, Step, SubqueryKind};
use crate::{Binder, Result, Type};

const COMPARISON: &str = "string comparison";

impl Binder<'_> {
    /// Applies collations to the outermost nodes that `walk` visits, and returns the collation derivations of the expressions among them.
    pub(super) fn collate_nodes(&mut self, walk: &mut dyn FnMut(&mut VisitMut<'_>)) -> Result<Vec<Derivation>> {
        let (mut derivations, mut outcome) = (vec![], Ok(()));
        walk(&mut |node| {
            if outcome.is_ok() {
                outcome = match node {
                    NodeMut::Expr(expr) => self.collate_expr(expr).map(|derivation| derivations.push(derivation)),
                    NodeMut::Query(query) => self.collate_query(query).map(drop),
                    NodeMut::Relation(relation) => self.collate_relation(relation),
                    NodeMut::Aggregate(_) => return true,
                };
            }
            false
        });
        outcome.map(|()| derivations)
    }

    #[recursive::recursive]
    pub(super) fn collate_expr(&mut self, expr: &mut Expr) -> Result<Derivation> {
        quire_kit::cancel::check()?;
        let ty = expr.ty;
        let derivation = match &mut expr.kind {
            ExprKind::Column(id) if let Some(known) = self.collations.columns.get(id) => known.clone(),
            ExprKind::Parameter(place) if let Some(known) = self.collations.parameters.get(place) => known.clone(),
            ExprKind::Column(_) | ExprKind::Constant(_) | ExprKind::Parameter(_) => self.derivation_of_type(ty),
            ExprKind::Collate(value, collation) => self.collate_expr(value).map(|_| Derivation::Explicit(collation.clone()))?,
            ExprKind::Cast(value, _) if ty.domain_collation(self.catalog).is_some() => {
                self.collate_expr(value).map(|_| self.derivation_of_type(ty))?
            }
            ExprKind::Part(row, Step::Field(place, _)) => {
                let of_row = self.collate_expr(row)?;
                self.derivation_of_field((row.ty, &of_row), *place, ty)
            }
            ExprKind::Row(fields) => {
                let fields = fields.iter_mut().map(|(_, field)| self.collate_expr(field)).collect::<Result<Vec<_>>>()?;
                if ty.is(Type::RECORD) { Derivation::of_fields(&fields) } else { Derivation::Default }
            }
            ExprKind::RowComparison(pairs) => {
                for (operator, pair) in pairs {
                    let derivation = self.collate_all(&mut pair.iter_mut())?;
                    self.collate_operator(operator, pair, &derivation)?;
                }
                Derivation::Default
            }
            ExprKind::Case(case) => {
                if let Some((id, operand)) = &mut case.operand {
                    let derivation = self.collate_expr(operand)?.exported();
                    self.collations.columns.insert(*id, derivation);
                }
                self.collate_all(&mut case.branches.iter_mut().flatten().chain([&mut case.otherwise]))?
            }
            ExprKind::Subquery(query, kind) => {
                let first = self.collate_query(query)?.into_iter().next().unwrap_or_default().exported();
                if let SubqueryKind::Compared(_, comparison) = kind { self.collate_expr(comparison)? } else { first }
            }
            _ => self.collate_operation(expr)?,
        };
        let fits_type = match derivation {
            // The whole row of a view has a type with a name, which does not know the collations.
            Derivation::Fields(_) => matches!(ty.plain(), Type::RECORD | Type::RECORD_ARRAY) || expr.as_column().is_some(),
            _ => ty.is_collatable(self.catalog),
        };
        Ok(if fits_type { derivation } else { Derivation::Default })
    }

    /// Applies collations to several expressions, and returns their combined collation derivation.
    pub(super) fn collate_all(&mut self, values: &mut dyn Iterator<Item = &mut Expr>) -> Result<Derivation> {
        let mut common = Derivation::Default;
        for value in values {
            let own = self.collate_expr(value)?;
            common = self.merge_derivations(common, own, value.at)?;
        }
        Ok(common)
    }

    /// Applies collations to an operator, call or other expression whose inputs share one collation, and returns its derivation.
    fn collate_operation(&mut self, expr: &mut Expr) -> Result<Derivation> {
        let (ty, at, mut is_root) = (expr.ty, expr.at, true);
        let inputs = self.collate_nodes(&mut |visit| expr.walk_mut(&mut |node| std::mem::take(&mut is_root) || visit(node)))?;
        let derivation = inputs.into_iter().try_fold(Derivation::Default, |common, own| self.merge_derivations(common, own, at))?;
        match &mut expr.kind {
            ExprKind::Operator(operator, operands) => self.collate_operator(operator, operands, &derivation)?,
            ExprKind::Distinct(operator, pair) | ExprKind::Quantified(operator, _, pair) => {
                self.collate_operator(operator, &mut pair[..], &derivation)?
            }
            ExprKind::NullIf(_, pair) if derivation.forbids_bytewise_matching() && !is_repeatable(&pair[0]) => {
                return Err(needs_deterministic("such an argument of NULLIF").with_hint("Select the argument in a subquery."));
            }
            ExprKind::NullIf(equals, pair) if self.has_nondeterministic_collation(ty, &derivation) && is_repeatable(&pair[0]) => {
                let (mut equals, mut operands) = (*equals, pair.to_vec());
                self.collate_operator(&mut equals, &mut operands, &derivation)?;
                let branches = vec![[Expr::new(ExprKind::Operator(equals, operands), Type::BOOL), Expr::null(ty)]];
                expr.kind = ExprKind::Case(Box::new(Case { operand: None, branches, otherwise: pair[0].take() }));
            }
            ExprKind::Choice(choice @ (Choice::Greatest | Choice::Least), values) if ty.category(self.catalog) == b'S' => {
                if let Some(rules) = self.rules_for(&derivation, COMPARISON)? {
                    let texts =
                        Expr::new(ExprKind::Array(values.drain(..).map(|value| cast(value, Type::TEXT)).collect()), Type::TEXT_ARRAY);
                    let args = [texts].into_iter().chain(arguments(&rules)).chain([Expr::boolean(*choice == Choice::Greatest)]);
                    *expr = cast(call("quire_collated_choice", args.collect()), ty);
                }
            }
            ExprKind::Choice(choice @ (Choice::Greatest | Choice::Least), values) => {
                if let Some(list) = self.listed_collations(ty, &derivation, Purpose::Order) {
                    *expr = nested_choice(*choice, std::mem::take(values), list, ty);
                }
            }
            ExprKind::Call(call) if matches!(call.function, Function::User(_)) => {
                self.collate_user_call(expr, &derivation)?;
                // The fields of the result have nothing to do with those of an argument.
                if matches!(derivation, Derivation::Fields(_)) {
                    return Ok(self.derivation_of_type(ty));
                }
            }
            _ => self.collate_call(expr, &derivation)?,
        }
        Ok(if matches!(derivation, Derivation::Default) { self.derivation_of_type(ty) } else { derivation })
    }

    pub(super) fn collate_operator(&self, operator: &mut &'static Operator, operands: &mut [Expr], derivation: &Derivation) -> Result<()> {
        if !operands.iter().all(|operand| operand.ty.is_collatable(self.catalog)) {
            self.collate_nested_operator(operator, operands, derivation);
            return Ok(());
        }
        let purpose = match operator.name.trim_start_matches('!') {
            "<" | "<=" | ">" | ">=" => Purpose::Order,
            "=" | "<>" | "@>" | "<@" | "&&" => Purpose::Equality,
            "~~" => return self.require_deterministic(derivation, "LIKE"),
            "~~*" => {
                self.lower_dotted_letters(operator, operands, derivation);
                return self.require_deterministic(derivation, "ILIKE");
            }
            "~" | "~*" => return self.require_deterministic(derivation, "regular expressions"),
            "^@" => return self.require_deterministic(derivation, "substring searches"),
            _ => return Ok(()),
        };
        let Some(rules) = self.rules_for(derivation, COMPARISON)?.filter(|rules| purpose.needs_key(rules)) else { return Ok(()) };
        operands.iter_mut().for_each(|operand| *operand = self.collation_key(operand.take(), &rules));
        if operator.operands[0] != Type::ANYARRAY {
            *operator = builtins::operator(operator.name, &[Type::BYTEA; 2]).expect("bytea has each comparison of texts");
        }
        Ok(())
    }

    /// Lowercases both operands of ILIKE under a Turkish or Azerbaijani collation, where the lower case of `I` is `ı`.
    fn lower_dotted_letters(&self, operator: &Operator, operands: &mut [Expr], derivation: &Derivation) {
        let is_turkic = |rules: &Collation| matches!(rules.locale.split('-').next(), Some("tr" | "az"));
        let rules = self.catalog.linguistic(derivation.collation().as_ref()).filter(is_turkic);
        let Some(rules) = rules.filter(|_| operator.operands[0] == Type::TEXT) else { return };
        for operand in operands {
            // The patterns of ANY and ALL pass through the text of their array.
            let ty = if operand.ty.element(self.catalog).is_some() { Type::TEXT_ARRAY } else { Type::TEXT };
            let args = vec![cast(operand.take(), Type::TEXT), Expr::text(&rules.locale, Type::TEXT)];
            *operand = cast(call("quire_collated_lower", args), ty);
        }
    }

    fn collate_call(&self, expr: &mut Expr, derivation: &Derivation) -> Result<()> {
        let ExprKind::Call(called) = &mut expr.kind else { return Ok(()) };
        let (Function::Builtin(signature), args) = (&called.function, &mut called.args) else { return Ok(()) };
        if args.first().is_none_or(|first| !first.ty.is_collatable(self.catalog)) {
            return Ok(());
        }
        let casing =
            self.catalog.builtin_casing(derivation.collation().as_ref()).filter(|_| !matches!(derivation, Derivation::Conflict(_)));
        match signature.name {
            KEY_FUNCTION if args.len() > 2 => args[0] = self.bare_text(args[0].take()),
            name @ ("lower" | "upper" | "casefold") if casing == Some(BuiltinLocale::UnicodeFast) => {
                *expr = call(&format!("quire_collated_{name}"), vec![args[0].take(), Expr::text("und", Type::TEXT)]);
            }
            "casefold" if casing == Some(BuiltinLocale::Utf8) => *expr = call("quire_simple_casefold", vec![args[0].take()]),
            name @ ("lower" | "upper") => {
                // Among the locales of libc, only those with a dotless i have letters of their own.
                let rules = self.rules_for(derivation, &format!("{name}() function"))?;
                if let Some(rules) = rules.filter(|rules| rules.is_icu || rules.locale.starts_with("tr-")) {
                    *expr = call(&format!("quire_collated_{name}"), vec![args[0].take(), Expr::text(&rules.locale, Type::TEXT)]);
                }
            }
            "casefold" => {
                let rules = self.rules_for(derivation, "lower() function")?;
                if let Some(rules) = rules.filter(|rules| rules.is_icu || rules.locale.starts_with("tr-")) {
                    let name = if rules.is_icu { "quire_collated_casefold" } else { "quire_collated_lower" };
                    *expr = call(name, vec![args[0].take(), Expr::text(&rules.locale, Type::TEXT)]);
                }
            }
            "array_sort" => {
                if let Some(rules) = self.rules_for(derivation, COMPARISON)? {
                    let ty = args[0].ty.plain();
                    args[0] = self.bare_text(args[0].take());
                    *expr = cast(call("quire_collated_sort", arguments(&rules).into_iter().chain(std::mem::take(args)).collect()), ty);
                }
            }
            "array_position" | "array_positions" => {
                if let Some(rules) = self.rules_for(derivation, COMPARISON)?.filter(|rules| !rules.is_deterministic) {
                    args[..2].iter_mut().for_each(|arg| *arg = self.collation_key(arg.take(), &rules));
                }
            }
            "pg_collation_for" => match (derivation, derivation.collation()) {
                (Derivation::Conflict(_), _) => *expr = Expr::null(Type::TEXT),
                (_, Some(own)) => *expr = Expr::text(&self.text_names().shown(TextObjectKind::Collation, own.oid), Type::TEXT),
                (_, None) => {}
            },
            "position" | "strpos" | "replace" | "split_part" | "starts_with" | "string_to_array" | "string_to_table" => {
                self.require_deterministic(derivation, "substring searches")?
            }
            name @ ("array_remove" | "array_replace") if args[1].as_constant() != Some(&crate::tree::Constant::Null) => {
                self.require_deterministic(derivation, name)?
            }
            name if name.starts_with("regexp_") => self.require_deterministic(derivation, "regular expressions")?,
            _ => {}
        }
        Ok(())
    }

    fn require_deterministic(&self, derivation: &Derivation, operation: &str) -> Result<()> {
        if derivation.forbids_bytewise_matching() { Err(needs_deterministic(operation)) } else { Ok(()) }
    }

    /// Whether values of a type can be equal despite different bytes, because the type or a part of it has a nondeterministic collation.
    pub(super) fn has_nondeterministic_collation(&self, ty: Type, derivation: &Derivation) -> bool {
        self.listed_collations(ty, derivation, Purpose::Equality).is_some()
    }

    /// Returns the collation key that a sort or grouping compares in place of an already collated value, or `None` if it compares the value
    /// itself.
    #[recursive::recursive]
    pub(super) fn compared_key(&mut self, value: &Expr, derivation: &Derivation, purpose: Purpose) -> Result<Option<Expr>> {
        if let ExprKind::Row(fields) = &value.kind {
            let mut keys = fields.clone();
            for (place, (_, field)) in keys.iter_mut().enumerate() {
                let own = self.derivation_of_field((value.ty, derivation), place, field.ty);
                *field = self.compared_key(field, &own, purpose)?.unwrap_or_else(|| field.take());
            }
            return Ok((keys != *fields).then(|| self.row(keys)));
        }
        if !value.ty.is_collatable(self.catalog) {
            return Ok(self.listed_collations(value.ty, derivation, purpose).map(|list| nested_key(value.clone(), &list)));
        }
        let rules = self.rules_for_key(derivation, value.at)?.filter(|rules| purpose.needs_key(rules));
        Ok(rules.map(|rules| self.collation_key(value.clone(), &rules)))
    }

    /// Applies collations to a value that is only compared, and replaces the value with its collation key.
    pub(super) fn collate_key(&mut self, value: &mut Expr, purpose: Purpose) -> Result<()> {
        let derivation = self.collate_expr(value)?;
        if let Some(key) = self.compared_key(value, &derivation, purpose)? {
            *value = key;
        }
        Ok(())
    }
}
