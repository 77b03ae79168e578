//! Implements `pg_input_is_valid` and `pg_input_error_info`, which try a type's input function and its domain constraints on each text.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, BooleanArray, StringViewArray};
use quire_binder::{Environment, Result, SqlError, Type};
use quire_error::sqlstate;
use quire_syntax::expressions::parse_type;
use quire_syntax::tokens::own_database::OwnDatabase;
use quire_types::SqlType;
use quire_values::{TimeContext, parse_text};

use crate::lower::domain_checks::DomainChecks;
use crate::lower::environment::SessionEnvironment;
use crate::lower::row_kernels::with_state;
use crate::lower::value::sql_type_of;
use crate::lower::{Lowering, Value};
use crate::transaction::scope::ScopeCell;

/// What came of one row's text: `None` for NULL, otherwise whether the type accepts it.
type Verdict = Option<Result<()>>;

/// The columns of `pg_input_error_info`, each with the function that takes it from an error.
const COLUMNS: [(&str, fn(&SqlError) -> Option<&str>); 4] = [
    ("message", |error| Some(error.message.as_str())),
    ("detail", |error| error.detail.as_deref()),
    ("hint", |error| error.hint.as_deref()),
    ("sql_error_code", |error| Some(error.code)),
];

/// Lowers `pg_input_error_info` to one call of [`input_errors`] for each column.
pub(super) fn error_info(this: &mut Lowering<'_>, _: &str, args: Vec<Value>, ty: Type) -> Result<Value> {
    let text = this.shared(args[0].clone(), COLUMNS.len())?;
    let type_name = this.shared(args[1].clone(), COLUMNS.len())?;
    let mut fields = vec![];
    for (column, _) in COLUMNS {
        let args = vec![text.clone(), type_name.clone(), Value::text(column)];
        fields.push((column.to_string(), this.kernel("quire_input_errors", args, Type::TEXT)?));
    }
    this.row(fields, ty)
}

/// Implements `pg_input_is_valid(text, type name)`.
pub(crate) fn input_is_valid(cell: &ScopeCell, args: &[ArrayRef]) -> Result<ArrayRef> {
    Ok(Arc::new(verdicts(cell, args)?.iter().map(|verdict| verdict.as_ref().map(|verdict| verdict.is_ok())).collect::<BooleanArray>()))
}

/// Implements `quire_input_errors(text, type name, column)`: one column of `pg_input_error_info`.
pub(crate) fn input_errors(cell: &ScopeCell, args: &[ArrayRef]) -> Result<ArrayRef> {
    let (verdicts, columns) = (verdicts(cell, args)?, texts(args, 2)?);
    let parts = verdicts.iter().zip(columns.iter()).map(|(verdict, wanted)| {
        let (_, part) = COLUMNS.into_iter().find(|(column, _)| Some(*column) == wanted)?;
        part(verdict.as_ref()?.as_ref().err()?)
    });
    Ok(Arc::new(parts.collect::<StringViewArray>()))
}

/// Returns the type that a string names, with its modifier.
pub(crate) fn named_type(cell: &ScopeCell, name: &str) -> Result<Type> {
    let invalid = || SqlError::new(sqlstate::SYNTAX_ERROR, format!("invalid type name \"{name}\""));
    let env = SessionEnvironment::new(cell);
    let local = OwnDatabase::current(&env.catalog).leave_out_of(name);
    let written = parse_type(&local).ok_or_else(invalid)?;
    Type::named_by(env.role()?, &written, &env.catalog, env.search_path())
}

fn texts(args: &[ArrayRef], position: usize) -> Result<&StringViewArray> {
    args.get(position).and_then(|arg| arg.as_string_view_opt()).ok_or_else(|| SqlError::internal("a check of input takes texts"))
}

/// Tries each row's first argument as a value of the type that its second argument names.
fn verdicts(cell: &ScopeCell, args: &[ArrayRef]) -> Result<Vec<Verdict>> {
    let (values, names) = (texts(args, 0)?, texts(args, 1)?);
    with_state(cell, |state| {
        let lowering = Lowering::new(state, cell);
        let mut types: HashMap<&str, (SqlType, DomainChecks)> = HashMap::new();
        let mut verdicts = vec![];
        for row in values.iter().zip(names.iter()) {
            let (Some(text), Some(name)) = row else {
                verdicts.push(None);
                continue;
            };
            let (held, checks) = match types.entry(name) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(free) => {
                    let ty = named_type(cell, name)?;
                    let field = lowering.field_of(ty)?;
                    free.insert((sql_type_of(&field), DomainChecks::of(state, cell, ty)?))
                }
            };
            verdicts.push(Some(verdict(text, *held, checks, &lowering.time_context)?));
        }
        Ok(verdicts)
    })
}

/// Tries one text. The inner error says why it is no value of the type; the outer one is a failure of the attempt, such as a cancel.
fn verdict(text: &str, held: SqlType, checks: &DomainChecks, time_context: &TimeContext<'_>) -> Result<Result<()>> {
    let parsed = parse_text(held, text, time_context);
    quire_kit::cancel::check()?;
    match parsed.map(|value| checks.check(&value)) {
        Err(error) if error.code == sqlstate::INSUFFICIENT_PRIVILEGE => Err(error.into()),
        Err(error) => Ok(Err(error.into())),
        Ok(Err(error)) if error.code != sqlstate::CHECK_VIOLATION && error.code != sqlstate::NOT_NULL_VIOLATION => Err(error),
        Ok(checked) => Ok(checked),
    }
}
