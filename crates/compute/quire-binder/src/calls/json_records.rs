//! Passes the `record` that a PL/pgSQL function returns to a function that builds JSON.
//!
//! Only the running function knows the fields of such a record, and its result is otherwise just the record's text. So the call gets the
//! type `json`, which asks the function for the record as `to_json` writes it.

use quire_types::FunctionType;

use crate::Type;
use crate::builtins;
use crate::tree::{Call, Expr, ExprKind, Function};

const BUILDERS: [&str; 7] =
    ["to_json", "to_jsonb", "row_to_json", "json_build_array", "jsonb_build_array", "json_build_object", "jsonb_build_object"];

/// Gives the type `json` to the arguments that are such records, if the call builds JSON from them.
pub(super) fn ask_for_json(call: &mut Call) {
    let Function::Builtin(signature) = call.function else { return };
    if !call.args.iter().any(has_unknown_fields) || !BUILDERS.contains(&signature.name) {
        return;
    }
    if signature.name == "row_to_json" {
        // With a second argument it puts each field on a line, and so needs the fields.
        if call.args.len() > 1 {
            return;
        }
        call.function = Function::Builtin(builtins::function("to_json", &[Type::ANYELEMENT]).expect("PostgreSQL has to_json"));
    }
    // The keys of an object are not JSON.
    let is_object = signature.name.ends_with("_object");
    for (place, argument) in call.args.iter_mut().enumerate() {
        if has_unknown_fields(argument) && (!is_object || place % 2 == 1) {
            argument.ty = Type::JSON;
        }
    }
}

fn has_unknown_fields(value: &Expr) -> bool {
    let ExprKind::Call(call) = &value.kind else { return false };
    let Function::User(def) = &call.function else { return false };
    def.returns == FunctionType::RECORD && !def.returns_set && def.language == "plpgsql" && call.columns.is_empty()
}
