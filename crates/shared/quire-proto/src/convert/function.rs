//! Conversions of user-defined functions.

use std::sync::Arc;

use quire_types as t;

use super::{Malformed, Result, required, view_read, view_read_to_wire};
use crate::v1 as p;
use crate::v1::function_def::{Aggregate, Argument, Kind, Mode, Setting, Volatility};
use crate::v1::function_type::Of;

impl From<t::FunctionType> for p::FunctionType {
    fn from(ty: t::FunctionType) -> Self {
        match ty {
            t::FunctionType::Value(ty, domain) => {
                p::FunctionType { of: Some(Of::Value(ty.into())), domain: domain.map_or(0, |domain| domain.0) }
            }
            t::FunctionType::System(oid) => p::FunctionType { of: Some(Of::System(oid)), domain: 0 },
        }
    }
}

impl TryFrom<p::FunctionType> for t::FunctionType {
    type Error = Malformed;

    fn try_from(ty: p::FunctionType) -> Result<Self> {
        Ok(match required(ty.of, "function_type.of")? {
            Of::Value(value) => t::FunctionType::Value(value.try_into()?, (ty.domain != 0).then_some(t::TypeId(ty.domain))),
            Of::System(oid) => t::FunctionType::System(oid),
        })
    }
}

fn argument_to_wire(argument: &t::ArgumentDef) -> Argument {
    let mode = match argument.mode {
        t::ArgumentMode::In => Mode::In,
        t::ArgumentMode::Out => Mode::Out,
        t::ArgumentMode::InOut => Mode::InOut,
        t::ArgumentMode::Variadic => Mode::Variadic,
        t::ArgumentMode::Table => Mode::Table,
    };
    Argument { name: argument.name.clone(), mode: mode.into(), r#type: Some(argument.ty.into()), default_sql: argument.default.clone() }
}

fn argument_from_wire(argument: Argument) -> Result<t::ArgumentDef> {
    let mode = match Mode::try_from(argument.mode).map_err(|_| Malformed("argument.mode"))? {
        Mode::In => t::ArgumentMode::In,
        Mode::Out => t::ArgumentMode::Out,
        Mode::InOut => t::ArgumentMode::InOut,
        Mode::Variadic => t::ArgumentMode::Variadic,
        Mode::Table => t::ArgumentMode::Table,
    };
    let ty = required(argument.r#type, "argument.type")?.try_into()?;
    Ok(t::ArgumentDef { name: argument.name, mode, ty, default: argument.default_sql })
}

fn aggregate_from_wire(aggregate: Aggregate) -> Result<t::AggregateDef> {
    Ok(t::AggregateDef {
        transition: t::FunctionId(aggregate.transition),
        state: required(aggregate.state, "aggregate.state")?.try_into()?,
        finish: (aggregate.finish != 0).then_some(t::FunctionId(aggregate.finish)),
        initial: aggregate.initial,
    })
}

impl From<&t::FunctionDef> for p::FunctionDef {
    fn from(function: &t::FunctionDef) -> Self {
        let (kind, aggregate) = match &function.kind {
            t::FunctionKind::Function => (Kind::Function, None),
            t::FunctionKind::Procedure => (Kind::Procedure, None),
            t::FunctionKind::Aggregate(aggregate) => {
                let wire = Aggregate {
                    transition: aggregate.transition.0,
                    state: Some(aggregate.state.into()),
                    finish: aggregate.finish.map_or(0, |id| id.0),
                    initial: aggregate.initial.clone(),
                };
                (Kind::Aggregate, Some(wire))
            }
        };
        let volatility = match function.volatility {
            t::FunctionVolatility::Immutable => Volatility::Immutable,
            t::FunctionVolatility::Stable => Volatility::Stable,
            t::FunctionVolatility::Volatile => Volatility::Volatile,
        };
        let (body, reads) = match &function.body {
            t::FunctionBody::Text(text) => (text, None),
            t::FunctionBody::Parsed { sql, reads } => (sql, Some(reads)),
        };
        let setting = |(name, value): &(String, String)| Setting { name: name.clone(), value: value.clone() };
        p::FunctionDef {
            id: function.id.0,
            schema: function.schema.0,
            name: function.name.clone(),
            kind: kind.into(),
            aggregate,
            arguments: function.arguments.iter().map(argument_to_wire).collect(),
            returns: Some(function.returns.into()),
            returns_set: function.returns_set,
            language: function.language.clone(),
            body: body.clone(),
            parsed: reads.is_some(),
            reads: reads.into_iter().flatten().map(view_read_to_wire).collect(),
            volatility: volatility.into(),
            strict: function.is_strict,
            security_definer: function.security_definer,
            leakproof: function.is_leakproof,
            parallel: function.parallel.into(),
            cost: function.cost,
            rows: function.rows,
            settings: function.settings.iter().map(setting).collect(),
        }
    }
}

impl TryFrom<p::FunctionDef> for t::FunctionDef {
    type Error = Malformed;

    fn try_from(function: p::FunctionDef) -> Result<Self> {
        let kind = match Kind::try_from(function.kind).map_err(|_| Malformed("function.kind"))? {
            Kind::Function => t::FunctionKind::Function,
            Kind::Procedure => t::FunctionKind::Procedure,
            Kind::Aggregate => t::FunctionKind::Aggregate(aggregate_from_wire(required(function.aggregate, "function.aggregate")?)?),
        };
        let volatility = match Volatility::try_from(function.volatility).map_err(|_| Malformed("function.volatility"))? {
            Volatility::Immutable => t::FunctionVolatility::Immutable,
            Volatility::Stable => t::FunctionVolatility::Stable,
            Volatility::Volatile => t::FunctionVolatility::Volatile,
        };
        let body = match function.parsed {
            true => t::FunctionBody::Parsed { sql: function.body, reads: function.reads.into_iter().map(view_read).collect() },
            false => t::FunctionBody::Text(function.body),
        };
        Ok(t::FunctionDef {
            id: t::FunctionId(function.id),
            schema: t::SchemaId(function.schema),
            name: function.name,
            kind,
            arguments: function.arguments.into_iter().map(argument_from_wire).collect::<Result<_>>()?,
            returns: required(function.returns, "function.returns")?.try_into()?,
            returns_set: function.returns_set,
            language: function.language,
            body,
            volatility,
            is_strict: function.strict,
            security_definer: function.security_definer,
            is_leakproof: function.leakproof,
            parallel: function.parallel.chars().next().ok_or(Malformed("function.parallel"))?,
            cost: function.cost,
            rows: function.rows,
            settings: function.settings.into_iter().map(|setting| (setting.name, setting.value)).collect(),
            call_collation: None,
        })
    }
}

impl From<&t::FunctionChange> for p::FunctionChange {
    fn from(change: &t::FunctionChange) -> Self {
        p::FunctionChange { was: change.was.as_deref().map(Into::into), now: change.now.as_deref().map(Into::into) }
    }
}

impl TryFrom<p::FunctionChange> for t::FunctionChange {
    type Error = Malformed;

    fn try_from(change: p::FunctionChange) -> Result<Self> {
        let definition = |function: Option<p::FunctionDef>| function.map(|function| function.try_into().map(Arc::new)).transpose();
        let change = t::FunctionChange { was: definition(change.was)?, now: definition(change.now)? };
        let is_one = match (&change.was, &change.now) {
            (None, None) => false,
            (Some(was), Some(now)) => was.id == now.id,
            _ => true,
        };
        if is_one { Ok(change) } else { Err(Malformed("function_change")) }
    }
}
