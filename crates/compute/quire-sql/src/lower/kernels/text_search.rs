//! Gives the kernels of text search their configuration.

use datafusion::common::ScalarValue;
use quire_binder::Type;
use quire_binder::text_objects::{TextNames, builtin_name};
use quire_binder::tree::Constant;
use quire_syntax::identifiers::object_name_in;
use quire_types::TextObjectKind;

use crate::SqlError;
use crate::lower::{Lowering, Result, Value};

/// Lowers `get_current_ts_config` to a constant. A plan is reused only while the setting and the catalog stay the same.
pub(super) fn current_config(this: &mut Lowering<'_>, _: &str, _: Vec<Value>, ty: Type) -> Result<Value> {
    let planning = this.cell.settings().lock().in_force().planning.clone();
    let names = TextNames { catalog: &this.catalog, path: &planning.search_path };
    let oid = names.oid(TextObjectKind::Configuration, &object_name_in(&planning.text_search_config, &this.catalog)?)?;
    this.constant(&Constant::Integer(oid.into()), ty)
}

/// Refuses a `<@>` that the binder has not tied to an index. A missing kernel would also refuse the views that have the operator.
pub(super) fn unbound_score(_: &mut Lowering<'_>, _: &str, _: Vec<Value>, _: Type) -> Result<Value> {
    Err(SqlError::unsupported("operator <@> in this place"))
}

/// Lowers a text search function whose first argument is a configuration, which a call may give as a text or omit.
pub(super) fn configured(this: &mut Lowering<'_>, name: &str, mut args: Vec<Value>, ty: Type) -> Result<Value> {
    let has_config = match name {
        "ts_headline" => args[1].ty != Type::TSQUERY,
        "json_to_tsvector" | "jsonb_to_tsvector" => args.len() > 2,
        _ => args.len() > 1,
    };
    let config =
        if has_config { this.convert(args.remove(0), Type::REGCONFIG)? } else { current_config(this, name, vec![], Type::REGCONFIG)? };
    args.insert(0, config);
    // A built-in configuration needs no catalog. By its name it can go to the other nodes of a distributed query.
    if let Some(ScalarValue::Int64(Some(oid))) = args[0].as_literal()
        && let Some(name) = builtin_name(TextObjectKind::Configuration, *oid as u32)
    {
        args[0] = Value::text(name);
    }
    this.kernel(name, args, ty)
}
