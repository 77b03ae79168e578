//! The functions of `tablefunc` that run queries. A statement treats them as it treats a user's function: its session serves the call.

use std::sync::Arc;

use quire_types::{
    ArgumentDef, ArgumentMode, DEFAULT_SCHEMA, FunctionBody, FunctionDef, FunctionId, FunctionType, FunctionVolatility, SqlType,
};

use crate::Type;
use crate::tree::{Defined, Function};

/// The language of their definitions, which are in no catalog.
pub const TABLEFUNC: &str = "tablefunc";
/// Below the ids of users' functions.
const ID: FunctionId = FunctionId(14_098);

/// The definition that stands for such a function in a statement that runs.
pub(super) fn served(function: &Function) -> Option<Function> {
    let Function::Builtin(signature) = function else { return None };
    if signature.extension != Some(TABLEFUNC) || signature.result != Type::RECORD {
        return None;
    }
    let argument = |ty: &Type| {
        let ty = FunctionType::Value(if *ty == Type::INT4 { SqlType::Int4 } else { SqlType::Text }, None);
        ArgumentDef { name: None, mode: ArgumentMode::In, ty, default: None }
    };
    let def = FunctionDef {
        arguments: signature.arguments.iter().map(argument).collect(),
        returns_set: true,
        language: TABLEFUNC.into(),
        volatility: FunctionVolatility::Stable,
        is_strict: true,
        ..FunctionDef::new(ID, DEFAULT_SCHEMA.0, signature.name, FunctionType::RECORD, FunctionBody::Text(String::new()))
    };
    Some(Function::User(Defined(Arc::new(def))))
}
