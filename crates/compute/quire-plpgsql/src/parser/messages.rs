//! Parses RAISE, ASSERT and GET DIAGNOSTICS.

use quire_error::sqlstate;

use super::Parser;
use crate::error::{Error, Sqlstate};
use crate::host::Severity;
use crate::scanner::Kind;
use crate::tree::{Expression, Item, Place, Raise, RaiseOption, Step};

const SEVERITIES: [(&str, Severity); 6] = [
    ("exception", Severity::Exception),
    ("warning", Severity::Warning),
    ("notice", Severity::Notice),
    ("info", Severity::Info),
    ("log", Severity::Log),
    ("debug", Severity::Debug),
];

/// Counts the `%` placeholders in a RAISE message. `%%` is not a placeholder.
fn places_in(message: &str) -> usize {
    message.replace("%%", "").matches('%').count()
}

impl Parser<'_> {
    pub(super) fn raise(&mut self) -> Result<Step, Error> {
        self.at += 1;
        let mut raise = Raise { severity: Severity::Exception, condition: None, message: None, parameters: vec![], options: vec![] };
        if self.sign(";") {
            return Ok(Step::Raise(raise));
        }
        if let Some((_, severity)) = SEVERITIES.iter().find(|(word, _)| self.is_word(word)) {
            self.at += 1;
            raise.severity = *severity;
        }
        if self.is_end() {
            return Err(self.error("unexpected end of function definition"));
        }
        let mut end = if self.word("using") { "using" } else { "" };
        let text = if let Kind::Text(text) = &self.token().kind { Some(text.clone()) } else { None };
        if let Some(message) = text.filter(|_| end.is_empty()) {
            self.at += 1;
            end = self.message_end(&[",", ";", "using"])?;
            while end == "," {
                let (parameter, next) = self.expression_until(&[",", ";", "using"], ", or ; or USING")?;
                raise.parameters.push(parameter);
                end = next;
            }
            let places = places_in(&message);
            if places != raise.parameters.len() {
                let much = if places < raise.parameters.len() { "many" } else { "few" };
                return Err(Error::syntax(format!("too {much} parameters specified for RAISE")));
            }
            raise.message = Some(message);
        } else if end.is_empty() {
            raise.condition = Some(self.raised_condition()?);
            end = self.message_end(&[";", "using"])?;
        }
        if end == "using" {
            raise.options = self.raise_options()?;
        }
        Ok(Step::Raise(raise))
    }

    fn message_end(&mut self, ends: &[&'static str]) -> Result<&'static str, Error> {
        let found = ends.iter().find(|end| self.is_sign(end) || self.is_word(end)).ok_or_else(|| self.unexpected())?;
        self.at += 1;
        Ok(found)
    }

    /// Parses the condition of RAISE: a condition name, or SQLSTATE and a code.
    fn raised_condition(&mut self) -> Result<(String, Sqlstate), Error> {
        let at = self.start();
        if self.word("sqlstate") {
            let code = self.sqlstate()?;
            return Ok((code.as_str().to_string(), code));
        }
        let name = self.name()?;
        let code = crate::conditions::codes(&name).first().copied();
        let code =
            code.ok_or_else(|| Error::new(sqlstate::UNDEFINED_OBJECT, format!("unrecognized exception condition \"{name}\"")).at(at))?;
        Ok((name, code))
    }

    fn raise_options(&mut self) -> Result<Vec<(RaiseOption, Expression)>, Error> {
        let mut options = vec![];
        loop {
            let found = RaiseOption::ALL.iter().find(|(word, _)| self.is_word(word));
            let (_, option) = found.ok_or_else(|| self.error("unrecognized RAISE statement option"))?;
            self.at += 1;
            if !self.assigns() {
                return Err(self.error("syntax error, expected \"=\""));
            }
            let (value, end) = self.expression_until(&[",", ";"], ", or ;")?;
            options.push((*option, value));
            if end == ";" {
                return Ok(options);
            }
        }
    }

    pub(super) fn assertion(&mut self) -> Result<Step, Error> {
        self.at += 1;
        let (condition, end) = self.expression_until(&[",", ";"], ", or ;")?;
        let condition = condition.into_condition();
        let message = if end == "," { Some(self.expression_until(&[";"], ";")?.0) } else { None };
        Ok(Step::Assert { condition, message })
    }

    pub(super) fn diagnostics(&mut self) -> Result<Step, Error> {
        let at = self.start();
        self.at += 1;
        let is_stacked = self.word("stacked");
        if !is_stacked {
            self.word("current");
        }
        self.expect_word("diagnostics")?;
        let mut items = vec![];
        loop {
            let place = self.diagnostics_target()?;
            if !self.assigns() {
                return Err(self.unexpected());
            }
            let found = Item::ALL.iter().find(|(word, _)| self.is_word(word));
            let (word, item) = found.ok_or_else(|| self.error("unrecognized GET DIAGNOSTICS item"))?;
            self.at += 1;
            let is_allowed = match item {
                Item::Context => true,
                Item::RowCount => !is_stacked,
                _ => is_stacked,
            };
            if !is_allowed {
                let area = if is_stacked { "STACKED" } else { "CURRENT" };
                let message = format!("diagnostics item {} is not allowed in GET {area} DIAGNOSTICS", word.to_uppercase());
                return Err(Error::syntax(message).at(at));
            }
            items.push((place, *item));
            if !self.sign(",") {
                break;
            }
        }
        self.expect_sign(";")?;
        Ok(Step::Diagnostics { is_stacked, items })
    }

    fn diagnostics_target(&mut self) -> Result<Place, Error> {
        let (at, (names, _)) = (self.start(), self.names());
        let Some(found) = self.scope.find(&names).filter(|found| found.names == names.len()) else { return Err(self.no_variable()) };
        let shown = names.join(".");
        let is_row = found.field.is_none() && self.variables[found.variable.0].ty.is_row();
        self.at += 2 * found.names - 1;
        if is_row || self.is_sign("[") {
            return Err(Error::syntax(format!("\"{shown}\" is not a scalar variable")).at(at));
        }
        self.check_assignable(found.variable, at)?;
        Ok(Place { variable: found.variable, field: found.field })
    }
}
