//! Parses OPEN, FETCH, MOVE and CLOSE.

use quire_error::sqlstate;

use super::{Parser, Sql};
use crate::error::Error;
use crate::host::Direction;
use crate::scanner::Kind;
use crate::scope::VariableId;
use crate::tree::{Expression, Source, Step};
use crate::value::Type;

impl Parser<'_> {
    /// Returns the cursor variable that the current token names, if any. Consumes nothing.
    pub(super) fn cursor_here(&self) -> Option<VariableId> {
        let (names, _) = self.names();
        let found = self.scope.find(&names).filter(|found| names.len() == 1 && found.field.is_none())?;
        let Type::Scalar(scalar) = &self.variables[found.variable.0].ty else { return None };
        scalar.is_cursor().then_some(found.variable)
    }

    fn cursor_variable(&mut self) -> Result<VariableId, Error> {
        let (names, tokens) = self.names();
        let Some(found) = self.scope.find(&names) else { return Err(self.no_variable()) };
        let variable = &self.variables[found.variable.0];
        let after = &self.tokens[(self.at + tokens).min(self.tokens.len() - 1)];
        let Type::Scalar(scalar) = &variable.ty else {
            return Err(Error::new(sqlstate::DATATYPE_MISMATCH, "cursor variable must be a simple variable").at(self.start()));
        };
        if after.kind == Kind::Sign && self.shown(after) == "[" {
            return Err(Error::new(sqlstate::DATATYPE_MISMATCH, "cursor variable must be a simple variable").at(self.start()));
        }
        if !scalar.is_cursor() {
            let message = format!("variable \"{}\" must be of type cursor or refcursor", variable.name);
            return Err(Error::new(sqlstate::DATATYPE_MISMATCH, message).at(self.start()));
        }
        self.at += tokens;
        Ok(found.variable)
    }

    pub(super) fn open(&mut self) -> Result<Step, Error> {
        self.at += 1;
        let cursor = self.cursor_variable()?;
        if let Some(bound) = &self.variables[cursor.0].cursor {
            let scroll = bound.scroll;
            let arguments = self.cursor_arguments(cursor, ";")?;
            return Ok(Step::Open { cursor, scroll, source: Source::Cursor { variable: cursor, arguments } });
        }
        let scroll = if self.word("no") {
            self.expect_word("scroll")?;
            Some(false)
        } else {
            self.word("scroll").then_some(true)
        };
        if !self.word("for") {
            return Err(self.error("syntax error, expected \"FOR\""));
        }
        if !self.word("execute") {
            return Ok(Step::Open { cursor, scroll, source: Source::Query(self.statement_until_end()?) });
        }
        let (text, end) = self.expression_until(&["using", ";"], "USING or ;")?;
        let using = if end == "using" { self.using_until(";", ", or ;")? } else { vec![] };
        Ok(Step::Open { cursor, scroll, source: Source::Text { text, using } })
    }

    /// Parses a cursor's arguments, such as `(1, b := 2)`, and then the token `end`. Returns the arguments in declaration order.
    pub(super) fn cursor_arguments(&mut self, cursor: VariableId, end: &'static str) -> Result<Vec<Expression>, Error> {
        let bound = self.variables[cursor.0].cursor.as_ref().map(|cursor| cursor.arguments.clone()).unwrap_or_default();
        let names: Vec<_> = bound.iter().map(|id| self.variables[id.0].name.clone()).collect();
        let name = self.variables[cursor.0].name.clone();
        if bound.is_empty() {
            if self.is_sign("(") {
                return Err(Error::syntax(format!("cursor \"{name}\" has no arguments")).at(self.start()));
            }
        } else if !self.sign("(") {
            return Err(Error::syntax(format!("cursor \"{name}\" has arguments")).at(self.start()));
        }
        let mut given: Vec<Option<Expression>> = names.iter().map(|_| None).collect();
        for number in 0..names.len() {
            let (at, following) = (self.start(), self.following());
            let mut place = number;
            if following.kind == Kind::Sign && matches!(self.shown(following), ":=" | "=>") {
                let argument = self.name()?;
                let found = names.iter().position(|name| **name == *argument);
                place = found.ok_or_else(|| Error::syntax(format!("cursor \"{name}\" has no argument named \"{argument}\"")).at(at))?;
                self.at += 1;
            }
            if given[place].is_some() {
                let message = format!("value for parameter \"{}\" of cursor \"{name}\" specified more than once", names[place]);
                return Err(Error::syntax(message).at(at));
            }
            let (value, last) = self.expression_until(&[",", ")"], ",\" or \")")?;
            given[place] = Some(value);
            let is_last = number + 1 == names.len();
            if (last == ")") != is_last {
                let what = if is_last { "too many" } else { "not enough" };
                return Err(Error::syntax(format!("{what} arguments for cursor \"{name}\"")).at(self.tokens[self.at - 1].start));
            }
        }
        if !self.sign(end) && !self.word(end) {
            return Err(self.unexpected());
        }
        Ok(given.into_iter().flatten().collect())
    }

    pub(super) fn fetch(&mut self, is_move: bool) -> Result<Step, Error> {
        let at = self.start();
        self.at += 1;
        if self.is_end() {
            return Err(self.error("unexpected end of function definition"));
        }
        let (direction, count, gives_many) = self.direction()?;
        let cursor = self.cursor_variable()?;
        let into = match is_move {
            true => None,
            false => {
                self.expect_word("into")?;
                Some(self.target()?)
            }
        };
        self.expect_sign(";")?;
        if gives_many && !is_move {
            return Err(Error::new(sqlstate::FEATURE_NOT_SUPPORTED, "FETCH statement cannot return multiple rows").at(at));
        }
        Ok(Step::Fetch { cursor, direction, count, into })
    }

    /// Parses the direction clause of FETCH or MOVE. Returns the direction, the optional count, and whether several rows may result.
    fn direction(&mut self) -> Result<(Direction, Option<Expression>, bool), Error> {
        const PLAIN: [(&str, Direction, bool); 5] = [
            ("next", Direction::Forward(1), false),
            ("prior", Direction::Backward(1), false),
            ("first", Direction::Absolute(1), false),
            ("last", Direction::Absolute(-1), false),
            ("all", Direction::ForwardAll, true),
        ];
        if self.word("from") || self.word("in") || self.cursor_here().is_some() {
            return Ok((Direction::Forward(1), None, false));
        }
        if let Some((_, direction, many)) = PLAIN.iter().find(|(word, _, _)| self.is_word(word)) {
            self.at += 1;
            self.direction_end()?;
            return Ok((*direction, None, *many));
        }
        for (word, direction) in [("absolute", Direction::Absolute(1)), ("relative", Direction::Relative(1))] {
            if self.word(word) {
                return Ok((direction, Some(self.count()?), false));
            }
        }
        for (word, one, all) in
            [("forward", Direction::Forward(1), Direction::ForwardAll), ("backward", Direction::Backward(1), Direction::BackwardAll)]
        {
            if !self.word(word) {
                continue;
            }
            if self.word("from") || self.word("in") {
                return Ok((one, None, false));
            }
            if self.word("all") {
                self.direction_end()?;
                return Ok((all, None, true));
            }
            return Ok((one, Some(self.count()?), true));
        }
        if self.scope.find(&self.names().0).is_some() {
            // The variable is neither a direction nor a cursor. The caller reports that error.
            return Ok((Direction::Forward(1), None, false));
        }
        Ok((Direction::Forward(1), Some(self.count()?), true))
    }

    fn count(&mut self) -> Result<Expression, Error> {
        let (start, end, _) = self.construct(&["from", "in"], "FROM or IN", Sql::Expression)?;
        self.sql(start, end, Sql::Expression)
    }

    fn direction_end(&mut self) -> Result<(), Error> {
        match self.word("from") || self.word("in") {
            true => Ok(()),
            false => Err(self.error("expected FROM or IN")),
        }
    }

    pub(super) fn close(&mut self) -> Result<Step, Error> {
        self.at += 1;
        let cursor = self.cursor_variable()?;
        self.expect_sign(";")?;
        Ok(Step::Close(cursor))
    }
}
