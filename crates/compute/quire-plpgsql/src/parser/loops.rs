//! Parses LOOP, WHILE, FOR and FOREACH.

use std::sync::Arc;

use quire_error::sqlstate;
use quire_types::SqlType;

use super::{Parser, Sql};
use crate::error::Error;
use crate::scanner::Kind;
use crate::scope::Binding;
use crate::tree::{ForInteger, Source, Statement, Step, Target};
use crate::value::{Scalar, Type};

/// The loop variables between FOR and IN: a new name for an integer loop, or existing variables for a loop over rows.
struct Loop {
    name: String,
    at: usize,
    line: usize,
    target: Option<Target>,
}

impl Parser<'_> {
    /// Parses a loop whose optional label has already been consumed.
    pub(super) fn loop_after(&mut self, label: Option<Arc<str>>) -> Result<Step, Error> {
        self.enter_nesting()?;
        self.scope = self.scope.with(label.as_deref(), Binding::Loop);
        let step = if self.word("loop") {
            Step::Loop { body: self.loop_body(label.as_deref())?, label }
        } else if self.word("while") {
            let condition = self.expression_until(&["loop"], "LOOP")?.0.into_condition();
            Step::While { condition, body: self.loop_body(label.as_deref())?, label }
        } else if self.word("for") {
            self.for_loop(label)?
        } else if self.word("foreach") {
            self.for_each(label)?
        } else {
            return Err(self.unexpected());
        };
        self.scope = self.scope.outer();
        self.depth -= 1;
        Ok(step)
    }

    fn loop_body(&mut self, label: Option<&str>) -> Result<Vec<Statement>, Error> {
        let body = self.statements(&["end"])?;
        self.expect_word("end")?;
        self.expect_word("loop")?;
        self.end_label(label)?;
        self.expect_sign(";")?;
        Ok(body)
    }

    fn loop_variables(&mut self) -> Result<Loop, Error> {
        let (at, line) = (self.start(), self.line(self.start()));
        let (names, tokens) = self.names();
        let Some(name) = names.last().map(|name| name.to_string()) else { return Err(self.unexpected()) };
        if self.scope.find(&names).is_some_and(|found| found.names == names.len()) {
            // A constant is an error only if the loop assigns to it. An integer loop declares its own variable.
            let before = self.at;
            let target = match self.target() {
                Ok(target) => Some(target),
                Err(error) if error.code.as_str() == sqlstate::ERROR_IN_ASSIGNMENT && tokens == 1 => {
                    self.at = before + tokens;
                    None
                }
                Err(error) => return Err(error),
            };
            return Ok(Loop { name, at, line, target });
        }
        if names.len() > 1 {
            return Err(self.no_variable());
        }
        self.at += 1;
        if self.is_sign(",") {
            self.at -= 1;
            return Err(self.no_variable());
        }
        Ok(Loop { name, at, line, target: None })
    }

    fn for_loop(&mut self, label: Option<Arc<str>>) -> Result<Step, Error> {
        let variables = self.loop_variables()?;
        self.expect_word("in")?;
        let is_list = matches!(&variables.target, Some(Target::List(places)) if places.len() > 1);
        if self.word("execute") {
            let (text, end) = self.expression_until(&["loop", "using"], "LOOP or USING")?;
            let using = if end == "using" { self.using_until("loop", ", or LOOP")? } else { vec![] };
            return self.over_rows(label, variables, Source::Text { text, using });
        }
        if let Some(cursor) = self.cursor_here() {
            if is_list {
                return Err(Error::syntax("cursor FOR loop must have only one target variable").at(variables.at));
            }
            if self.variables[cursor.0].cursor.is_none() {
                return Err(Error::syntax("cursor FOR loop must use a bound cursor variable").at(self.start()));
            }
            self.at += 1;
            let arguments = self.cursor_arguments(cursor, "loop")?;
            let target = Target::Row(self.declare(&variables.name, Type::Record, variables.line));
            let source = Source::Cursor { variable: cursor, arguments };
            return Ok(Step::ForRows { target, source, body: self.loop_body(label.as_deref())?, label });
        }
        let reverse_at = self.start();
        let is_reverse = self.word("reverse");
        let (start, stop, end) = self.construct(&["..", "loop"], "LOOP", Sql::Expression)?;
        if end == "loop" {
            if is_reverse {
                return Err(Error::syntax("cannot specify REVERSE in query FOR loop").at(reverse_at));
            }
            let query = self.sql(start, stop, Sql::Statement)?;
            return self.over_rows(label, variables, Source::Query(query));
        }
        let from = self.sql(start, stop, Sql::Expression)?;
        let (to, end) = self.expression_until(&["loop", "by"], "LOOP")?;
        let by = if end == "by" { Some(self.expression_until(&["loop"], "LOOP")?.0) } else { None };
        if is_list {
            return Err(Error::syntax("integer FOR loop must have only one target variable").at(variables.at));
        }
        let variable = self.declare(&variables.name, Type::Scalar(Scalar::of(SqlType::Int4)), variables.line);
        let body = self.loop_body(label.as_deref())?;
        Ok(Step::ForInteger(ForInteger { label, variable, is_reverse, from, to, by, body }))
    }

    fn over_rows(&mut self, label: Option<Arc<str>>, variables: Loop, source: Source) -> Result<Step, Error> {
        let Some(target) = variables.target else {
            if let Some(found) = self.scope.find(&[&variables.name]) {
                self.check_assignable(found.variable, variables.at)?;
            }
            let message = "loop variable of loop over rows must be a record variable or list of scalar variables";
            return Err(Error::syntax(message).at(variables.at));
        };
        Ok(Step::ForRows { target, source, body: self.loop_body(label.as_deref())?, label })
    }

    fn for_each(&mut self, label: Option<Arc<str>>) -> Result<Step, Error> {
        let variables = self.loop_variables()?;
        let mut slice = 0;
        if self.word("slice") {
            let token = self.token();
            slice = match token.kind {
                Kind::Integer => self.shown(token).parse().map_err(|_| self.unexpected())?,
                _ => return Err(self.unexpected()),
            };
            self.at += 1;
        }
        self.expect_word("in")?;
        self.expect_word("array")?;
        let array = self.expression_until(&["loop"], "LOOP")?.0;
        let Some(target) = variables.target else {
            let message = "loop variable of FOREACH must be a known variable or list of variables";
            return Err(Error::syntax(message).at(variables.at));
        };
        Ok(Step::ForEach { target, slice, array, body: self.loop_body(label.as_deref())?, label })
    }
}
