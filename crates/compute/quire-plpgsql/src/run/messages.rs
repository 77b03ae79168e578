//! Executes RAISE, ASSERT and GET DIAGNOSTICS.

use quire_error::sqlstate;

use super::{Flow, Frame};
use crate::conditions::codes;
use crate::error::{Error, Sqlstate};
use crate::host::{Notice, Severity};
use crate::tree::{Expression, Item, Place, Raise, RaiseOption};
use crate::value::Value;

/// Formats a RAISE message by replacing each `%` with the next parameter.
fn filled(message: &str, parameters: &[String]) -> String {
    let (mut out, mut parameters) = (String::new(), parameters.iter());
    let mut characters = message.chars().peekable();
    while let Some(c) = characters.next() {
        match c {
            '%' if characters.next_if_eq(&'%').is_some() => out.push('%'),
            '%' => out.push_str(parameters.next().map_or("", String::as_str)),
            c => out.push(c),
        }
    }
    out
}

/// Resolves the ERRCODE option of RAISE, which is a SQLSTATE or a condition name.
fn code_named(text: &str) -> Result<Sqlstate, Error> {
    let code = Sqlstate::parse(text).or_else(|| codes(text).first().copied());
    code.ok_or_else(|| Error::new(sqlstate::UNDEFINED_OBJECT, format!("unrecognized exception condition \"{text}\"")))
}

impl<'f> Frame<'f, '_> {
    pub(super) async fn raise(&mut self, raise: &'f Raise) -> Result<Flow, Error> {
        let says_nothing = raise.condition.is_none() && raise.message.is_none() && raise.options.is_empty();
        if says_nothing && raise.severity == Severity::Exception {
            let Some(error) = self.errors.last().cloned() else {
                return Err(Error::new(
                    sqlstate::STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER,
                    "RAISE without parameters cannot be used outside an exception handler",
                ));
            };
            // The re-raised error already has its context.
            self.is_located = true;
            return Err(error);
        }
        let mut code = raise.condition.as_ref().map(|(_, code)| *code);
        let mut parameters = vec![];
        for parameter in &raise.parameters {
            parameters.push(self.text(parameter).await?.unwrap_or_else(|| "<NULL>".into()));
        }
        let mut message = raise.message.as_ref().map(|message| filled(message, &parameters));
        let mut error = Error::new(sqlstate::RAISE_EXCEPTION, "");
        for (option, value) in &raise.options {
            let text = self.text(value).await?;
            let text = text.ok_or_else(|| Error::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "RAISE statement option cannot be null"))?;
            let name = RaiseOption::ALL.iter().find(|(_, other)| other == option).map_or("", |(name, _)| *name);
            let twice = || Error::syntax(format!("RAISE option already specified: {}", name.to_uppercase()));
            let field = match option {
                RaiseOption::Errcode if code.is_some() => return Err(twice()),
                RaiseOption::Errcode => {
                    code = Some(code_named(&text)?);
                    continue;
                }
                RaiseOption::Message => &mut message,
                RaiseOption::Detail => &mut error.detail,
                RaiseOption::Hint => &mut error.hint,
                RaiseOption::Column => &mut error.column,
                RaiseOption::Constraint => &mut error.constraint,
                RaiseOption::Datatype => &mut error.datatype,
                RaiseOption::Table => &mut error.table,
                RaiseOption::Schema => &mut error.schema,
            };
            if field.replace(text).is_some() {
                return Err(twice());
            }
        }
        let condition = raise.condition.as_ref().map(|(name, _)| name.clone());
        let none = if raise.severity == Severity::Exception { Sqlstate::of(sqlstate::RAISE_EXCEPTION) } else { Notice::no_code() };
        error.code = code.unwrap_or(none);
        error.message = message.or(condition).unwrap_or_else(|| error.code.as_str().to_string());
        if raise.severity == Severity::Exception {
            return Err(error);
        }
        self.host.notice(Notice { severity: raise.severity, error })?;
        Ok(Flow::Next)
    }

    pub(super) async fn assert(&mut self, condition: &'f Expression, message: Option<&'f Expression>) -> Result<Flow, Error> {
        if !self.host.checks_asserts() || self.is_true(condition).await? {
            return Ok(Flow::Next);
        }
        let message = match message {
            Some(message) => self.text(message).await?,
            None => None,
        };
        Err(Error::new(sqlstate::ASSERT_FAILURE, message.unwrap_or_else(|| "assertion failed".into())))
    }

    pub(super) fn diagnostics(&mut self, is_stacked: bool, items: &'f [(Place, Item)], line: usize) -> Result<Flow, Error> {
        let error = match (is_stacked, self.errors.last()) {
            (true, None) => {
                return Err(Error::new(
                    sqlstate::STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER,
                    "GET STACKED DIAGNOSTICS cannot be used outside an exception handler",
                ));
            }
            (_, error) => error.cloned(),
        };
        for (place, item) in items {
            let of_error = |part: fn(&Error) -> Option<&str>| Value::text(error.as_ref().and_then(part).unwrap_or_default());
            let value = match item {
                Item::RowCount => Value::int8(self.row_count as i64),
                Item::Context => {
                    let name = &self.function.name;
                    Value::text(&format!(
                        "PL/pgSQL function {name} line {line} at GET {}DIAGNOSTICS",
                        if is_stacked { "STACKED " } else { "" }
                    ))
                }
                Item::ErrorContext => of_error(|error| error.context.as_deref()),
                Item::Detail => of_error(|error| error.detail.as_deref()),
                Item::Hint => of_error(|error| error.hint.as_deref()),
                Item::Sqlstate => of_error(|error| Some(error.code.as_str())),
                Item::Column => of_error(|error| error.column.as_deref()),
                Item::Constraint => of_error(|error| error.constraint.as_deref()),
                Item::Datatype => of_error(|error| error.datatype.as_deref()),
                Item::Message => of_error(|error| Some(&error.message)),
                Item::Table => of_error(|error| error.table.as_deref()),
                Item::Schema => of_error(|error| error.schema.as_deref()),
            };
            self.store_at(place, value)?;
        }
        Ok(Flow::Next)
    }
}
