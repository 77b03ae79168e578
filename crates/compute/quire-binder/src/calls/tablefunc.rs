//! The functions of the `tablefunc` extension that run queries. The session executes their calls, like those of user-defined functions.

use std::sync::Arc;

use quire_types::{
    ArgumentDef, ArgumentMode, DEFAULT_SCHEMA, FunctionBody, FunctionDef, FunctionId, FunctionType, FunctionVolatility, SqlType,
};

use crate::Type;
use crate::tree::{DefinitionRef, Function};

/// The language name in the synthetic definitions of the `tablefunc` functions, which are in no catalog.
pub const TABLEFUNC: &str = "tablefunc";
/// The id of the synthetic `tablefunc` definitions, below the ids of user-defined functions.
const ID: FunctionId = FunctionId(14_098);

/// Returns a synthetic user-defined function that replaces a query-running `tablefunc` function at execution, or `None` for any other
/// function.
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
    Some(Function::User(DefinitionRef(Arc::new(def))))
}
