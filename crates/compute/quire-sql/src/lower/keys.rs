//! Computes keys in plans, as [`SqlType::key_rule`] prescribes. Comparisons, joins, groups, DISTINCT, sorts, windows and set operations
//! use them.
//!
//! A key is left out where the value's Arrow representation already compares correctly.

use arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;
use quire_binder::{Result, Type};
use quire_functions::functions::{CANONICAL, FIELD_UNIFORM_SCALE, KEY, LSN_KEY, operator_call};
use quire_types::{KeyKind, KeyRule, SqlType};
use quire_values::keys::{has_equal_variants, has_equal_variants_in_items, has_unique_text, key_type};

use crate::lower::Lowering;
use crate::lower::numeric::{has_own_scale, without_scale};
use crate::lower::value::{Value, pinned, plain_field};

impl Lowering<'_> {
    /// Returns the key by which the values of one expression are compared with each other; `None` if the value is its own key.
    pub(crate) fn key(&self, value: &Value, kind: KeyKind) -> Result<Option<Expr>> {
        Ok(self.key_value(value, kind)?.map(|key| key.expr))
    }

    /// Returns a value's comparison key like [`Lowering::key`], but with the key's field.
    pub(crate) fn key_value(&self, value: &Value, kind: KeyKind) -> Result<Option<Value>> {
        if value.field.metadata().contains_key(FIELD_UNIFORM_SCALE) { Ok(None) } else { self.shared_key(value, kind) }
    }

    /// Returns a comparison key that is also comparable with the keys of other expressions in the same representation; `None` if the value
    /// is its own key.
    pub(super) fn shared_key(&self, value: &Value, kind: KeyKind) -> Result<Option<Value>> {
        let by = |name: &str, key: DataType| Some(pinned(name, vec![value.clone()], value.ty, plain_field(key)));
        let ty = value.sql_type();
        Ok(match ty.key_rule(kind) {
            // A `pg_lsn` is held as text, and so has no rule of its own.
            _ if value.ty.is(Type::PG_LSN) && ty == SqlType::Text => by(LSN_KEY, DataType::Int64),
            KeyRule::Elements(SqlType::Bpchar) if kind == KeyKind::Equality => Some(self.trimmed(value.clone())?),
            KeyRule::Elements(_) if kind == KeyKind::Equality && has_unique_text(ty) && !has_equal_variants_in_items(value.data_type()) => {
                None
            }
            KeyRule::Elements(_) | KeyRule::Fields(_) => by(KEY, DataType::BinaryView),
            KeyRule::Derived if ty == SqlType::Bpchar => Some(self.trimmed(value.clone())?),
            _ if has_own_scale(value) => Some(without_scale(value.clone())),
            // A stored float has only the NaN that Arrow sorts last.
            KeyRule::Number if kind == KeyKind::LastOrder && value.is_stored() => None,
            KeyRule::Number | KeyRule::Bounds => has_equal_variants(value.data_type())
                .then(|| self.folded(value.with_expr(operator_call(CANONICAL, vec![value.expr.clone()])))),
            KeyRule::Label(_) => by(KEY, DataType::Int32),
            KeyRule::Interval => by(KEY, DataType::Decimal128(38, 0)),
            // Scans know this name, and have such keys for the members of documents.
            KeyRule::Derived if ty == SqlType::Jsonb => by("quire_jsonb_key", DataType::BinaryView),
            KeyRule::Derived => by(KEY, key_type(ty)),
            KeyRule::Value | KeyRule::Incomparable => None,
        })
    }
}
