//! Builds and checks the definition of a sequence from the options of CREATE SEQUENCE, ALTER SEQUENCE or an identity column.

use quire_binder::Type;
use quire_error::sqlstate;
use quire_syntax::statements::sequence_options::{SequenceOptions, SequenceType};
use quire_types::{SchemaId, SequenceDef, SequencePosition, SqlType, TableId};

use crate::SqlError;
use crate::base::oids::new_oid;

/// Builds the definition of a new sequence. `ty` is its type unless the options have AS.
pub(crate) fn create(options: &SequenceOptions, schema: SchemaId, name: String, ty: SqlType) -> Result<SequenceDef, SqlError> {
    let fresh = SequenceDef {
        id: TableId(new_oid()),
        schema,
        name,
        ty: declared_type(options)?.unwrap_or(ty),
        start: 0,
        increment: options.increment.unwrap_or(1),
        min: 0,
        max: 0,
        cache: 1,
        cycle: false,
        owner: None,
        position: SequencePosition { last: 0, called: false },
        epoch: quire_kit::random::below(1 << 31) << u32::BITS,
    };
    let bounds = SequenceOptions { min: options.min.or(Some(None)), max: options.max.or(Some(None)), ..options.clone() };
    let mut sequence = bounded(&bounds, fresh)?;
    sequence.start = options.start.unwrap_or(if sequence.increment > 0 { sequence.min } else { sequence.max });
    check_inside("START", sequence.start, &sequence)?;
    sequence.position.last = match options.restart {
        Some(Some(at)) => at,
        _ => sequence.start,
    };
    check_inside("RESTART", sequence.position.last, &sequence)?;
    Ok(sequence)
}

/// Returns a sequence's definition with the options of ALTER SEQUENCE applied, and its epoch incremented.
pub(crate) fn alter(given: &SequenceOptions, old: &SequenceDef) -> Result<SequenceDef, SqlError> {
    let mut options = given.clone();
    let mut sequence = old.clone();
    if let Some(ty) = declared_type(given)? {
        // Bounds that were the old type's limits become the new type's limits.
        let (low, high) = type_bounds(old.ty)?;
        sequence.ty = ty;
        if old.max == high {
            options.max = options.max.or(Some(None));
        }
        if old.min == low {
            options.min = options.min.or(Some(None));
        }
    }
    sequence.increment = given.increment.unwrap_or(old.increment);
    let mut sequence = bounded(&options, sequence)?;
    sequence.start = given.start.unwrap_or(old.start);
    check_inside("START", sequence.start, &sequence)?;
    if let Some(restart) = given.restart {
        sequence.position = SequencePosition { last: restart.unwrap_or(sequence.start), called: false };
    }
    check_inside("RESTART", sequence.position.last, &sequence)?;
    sequence.epoch = old.epoch + 1;
    Ok(sequence)
}

/// Resolves the data type that a sequence's options request with AS, if any.
fn declared_type(options: &SequenceOptions) -> Result<Option<SqlType>, SqlError> {
    match &options.ty {
        None => Ok(None),
        Some(SequenceType::Written(name)) => Type::storage_type_of(name).map(Some),
        Some(SequenceType::OfColumn(ty)) => Ok(Some(*ty)),
    }
}

/// Applies and validates a sequence's bounds, cache and cycle options, and validates its increment.
fn bounded(options: &SequenceOptions, mut sequence: SequenceDef) -> Result<SequenceDef, SqlError> {
    let refuse = |message: String| Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
    let (low, high) = type_bounds(sequence.ty)?;
    if sequence.increment == 0 {
        return refuse("INCREMENT must not be zero".into());
    }
    let up = sequence.increment > 0;
    match options.max {
        Some(Some(max)) => sequence.max = max,
        Some(None) => sequence.max = if up { high } else { -1 },
        None => {}
    }
    match options.min {
        Some(Some(min)) => sequence.min = min,
        Some(None) => sequence.min = if up { 1 } else { low },
        None => {}
    }
    for (value, word) in [(sequence.max, "MAXVALUE"), (sequence.min, "MINVALUE")] {
        if value < low || value > high {
            return refuse(format!("{word} ({value}) is out of range for sequence data type {}", sequence.ty.name()));
        }
    }
    if sequence.min >= sequence.max {
        return refuse(format!("MINVALUE ({}) must be less than MAXVALUE ({})", sequence.min, sequence.max));
    }
    sequence.cache = options.cache.unwrap_or(sequence.cache);
    if sequence.cache <= 0 {
        return refuse(format!("CACHE ({}) must be greater than zero", sequence.cache));
    }
    sequence.cycle = options.cycle.unwrap_or(sequence.cycle);
    Ok(sequence)
}

/// The smallest and largest value of a sequence's type.
fn type_bounds(ty: SqlType) -> Result<(i64, i64), SqlError> {
    match ty {
        SqlType::Int2 => Ok((i16::MIN.into(), i16::MAX.into())),
        SqlType::Int4 => Ok((i32::MIN.into(), i32::MAX.into())),
        SqlType::Int8 => Ok((i64::MIN, i64::MAX)),
        _ => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "sequence type must be smallint, integer, or bigint")),
    }
}

fn check_inside(word: &str, value: i64, sequence: &SequenceDef) -> Result<(), SqlError> {
    if value < sequence.min {
        return Err(SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            format!("{word} value ({value}) cannot be less than MINVALUE ({})", sequence.min),
        ));
    }
    if value > sequence.max {
        return Err(SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            format!("{word} value ({value}) cannot be greater than MAXVALUE ({})", sequence.max),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quire_syntax::dialect::DIALECT;
    use quire_syntax::statements::sequence_options;
    use quire_syntax::statements::sequence_options::SequenceStatement;
    use sqlparser::parser::Parser;

    use super::*;

    fn parse(text: &str) -> Result<SequenceStatement, SqlError> {
        sequence_options::parse(Parser::new(&DIALECT).try_with_sql(text).expect("it has tokens"))
    }

    #[test]
    fn options_may_stand_in_any_order() {
        let parsed =
            parse("IF NOT EXISTS a.s START WITH 5 INCREMENT BY -2 NO MINVALUE MAXVALUE 10 NO CYCLE CACHE 3 OWNED BY t.c AS integer");
        let parsed = parsed.expect("it parses");
        let sequence = super::create(&parsed.options, SchemaId(1), "s".into(), SqlType::Int8).expect("it fits");
        assert!(parsed.lenient && parsed.options.owned_by.is_some());
        assert_eq!((sequence.start, sequence.increment, sequence.min, sequence.max), (5, -2, i32::MIN.into(), 10));
        assert_eq!((sequence.cache, sequence.cycle, sequence.ty), (3, false, SqlType::Int4));
    }

    #[test]
    fn bounds_follow_a_changed_type() {
        let create =
            |text: &str| parse(text).and_then(|p| super::create(&p.options, SchemaId(1), "s".into(), SqlType::Int8)).expect("it fits");
        let alter = |old: &SequenceDef, text: &str| parse(text).and_then(|p| super::alter(&p.options, old));
        let narrow = alter(&create("s"), "s AS smallint").expect("it fits");
        assert_eq!((narrow.min, narrow.max, narrow.epoch as u32), (1, i16::MAX.into(), 1));
        let restarted = alter(&create("s START 3 MINVALUE 2"), "s RESTART").expect("it fits");
        assert_eq!(restarted.position, SequencePosition { last: 3, called: false });
        assert_eq!(alter(&create("s"), "s RESTART 0").expect_err("below the minimum").code, "22023");
        assert_eq!(alter(&create("s"), "s INCREMENT 0").expect_err("it stands still").code, "22023");
    }

    #[test]
    fn what_is_said_twice_or_wrong_is_refused() {
        for text in ["s CACHE 1 CACHE 2", "s FOO", "s MINVALUE", "s RENAME TO t x"] {
            assert_eq!(parse(text).expect_err(text).code, "42601");
        }
    }
}
