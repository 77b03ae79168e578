//! Parses embedded SQL: finds where it ends, and which variables receive its rows.

use std::sync::{Arc, OnceLock};

use quire_error::sqlstate;

use super::{Parser, Sql};
use crate::error::Error;
use crate::scanner::Kind;
use crate::tree::{Expression, Into, Place, Step, Subscript, Target};
use crate::value::Type;

/// The maximum number of variables in one INTO clause, as in PostgreSQL.
const TARGETS_MAX: usize = 1024;

impl Parser<'_> {
    /// Consumes tokens up to and including one of the terminators `ends` outside brackets. Returns the start and end offsets of the SQL,
    /// and the terminator.
    pub(super) fn construct(&mut self, ends: &[&'static str], expected: &str, kind: Sql) -> Result<(usize, usize, &'static str), Error> {
        let (first, mut depth) = (self.at, 0usize);
        loop {
            let token = self.token();
            let shown = self.shown(token);
            let is = |end: &&&'static str| match &token.kind {
                Kind::Word(word) => word == **end,
                Kind::Sign => shown == **end,
                _ => false,
            };
            if let Some(end) = ends.iter().find(is).filter(|_| depth == 0) {
                if self.at == first {
                    return Err(self.error(if kind == Sql::Expression { "missing expression" } else { "missing SQL statement" }));
                }
                let (start, stop) = (self.tokens[first].start, self.tokens[self.at - 1].end);
                self.at += 1;
                return Ok((start, stop, end));
            }
            if token.kind == Kind::End || token.kind == Kind::Sign && shown == ";" {
                if depth > 0 {
                    return Err(self.error("mismatched parentheses"));
                }
                let what = if kind == Sql::Expression { "expression" } else { "statement" };
                return Err(Error::syntax(format!("missing \"{expected}\" at end of SQL {what}")).at(token.start));
            }
            match shown {
                "(" | "[" if token.kind == Kind::Sign => depth += 1,
                ")" | "]" if token.kind == Kind::Sign => {
                    depth = depth.checked_sub(1).ok_or_else(|| self.error("mismatched parentheses"))?;
                }
                _ => {}
            }
            self.at += 1;
        }
    }

    /// Parses an expression up to one of the terminators `ends`. Returns the expression and the terminator.
    pub(super) fn expression_until(&mut self, ends: &[&'static str], expected: &str) -> Result<(Expression, &'static str), Error> {
        let (start, stop, end) = self.construct(ends, expected, Sql::Expression)?;
        Ok((self.sql(start, stop, Sql::Expression)?, end))
    }

    /// Returns the embedded SQL between two byte offsets of the body, after checking its syntax.
    pub(super) fn sql(&self, start: usize, end: usize, kind: Sql) -> Result<Expression, Error> {
        let expression = self.unchecked(start, end, kind);
        self.check(&expression.text, kind, start)?;
        Ok(expression)
    }

    pub(super) fn unchecked(&self, start: usize, end: usize, kind: Sql) -> Expression {
        let text = self.text[start..end].to_string();
        Expression { text, assignment: None, kind, scope: self.scope.clone(), prepared: OnceLock::new() }
    }

    /// Checks the syntax of embedded SQL that begins at the offset `start`. An error gets its offset in the function body.
    pub(super) fn check(&self, text: &str, kind: Sql, start: usize) -> Result<(), Error> {
        self.known.check(text, kind).map_err(|error| Error { at: Some(start + error.at.unwrap_or(0)), ..error })
    }

    /// Parses `WHEN 1, 2 THEN` of a simple CASE into the condition `variable IN (1, 2)`.
    pub(super) fn items_until_then(&mut self, variable: &str) -> Result<Expression, Error> {
        let (start, end, _) = self.construct(&["then"], "THEN", Sql::Expression)?;
        let text = format!("\"{variable}\" IN ({})", &self.text[start..end]);
        self.check(&text, Sql::Expression, start)?;
        let (scope, prepared) = (self.scope.clone(), OnceLock::new());
        Ok(Expression { text, assignment: None, kind: Sql::Expression, scope, prepared })
    }

    /// If the statement is an assignment, consumes the target variable and returns it with its byte offset.
    pub(super) fn assigned(&mut self) -> Result<Option<(Place, usize)>, Error> {
        let (names, tokens) = self.names();
        if names.is_empty() {
            return Ok(None);
        }
        let after = &self.tokens[(self.at + tokens).min(self.tokens.len() - 1)];
        let follows = if after.kind == Kind::Sign { self.shown(after) } else { "" };
        if !matches!(follows, ":=" | "=" | "[") {
            return Ok(None);
        }
        let Some(found) = self.scope.find(&names) else { return Err(self.no_variable()) };
        self.check_assignable(found.variable, self.start())?;
        let start = self.start();
        self.at += 2 * found.names - 1;
        Ok(Some((Place { variable: found.variable, field: found.field }, start)))
    }

    /// Parses the rest of an assignment after the target variable, which begins at the offset `start`.
    pub(super) fn assignment(&mut self, (place, start): (Place, usize)) -> Result<Step, Error> {
        let mut parts = vec![];
        loop {
            if self.sign(".") {
                parts.push(Subscript::Field(Arc::from(self.name()?)));
            } else if self.sign("[") {
                parts.push(self.subscript()?);
            } else if self.assigns() {
                break;
            } else {
                return Err(self.unexpected());
            }
        }
        let (from, to, _) = self.construct(&[";"], ";", Sql::Expression)?;
        let mut value = self.sql(from, to, Sql::Expression)?;
        value = match (&self.variables[place.variable.0].ty, &place.field) {
            (Type::Row(row), Some(field)) => match row.fields.iter().find(|(name, _)| name == field) {
                Some((_, scalar)) => value.assigned_to(&Type::Scalar(scalar.clone())),
                None => value,
            },
            (ty, _) => value.assigned_to(ty),
        };
        value.assignment = Some((self.text[start..to].to_string(), from - start));
        Ok(Step::Assign { place, parts, value })
    }

    fn subscript(&mut self) -> Result<Subscript, Error> {
        let from = match self.sign(":") {
            true => None,
            false => {
                let (from, end) = self.expression_until(&[":", "]"], "]")?;
                if end == "]" {
                    return Ok(Subscript::Index(from));
                }
                Some(from)
            }
        };
        let to = if self.sign("]") { None } else { Some(self.expression_until(&["]"], "]")?.0) };
        Ok(Subscript::Slice(from, to))
    }

    /// Parses the target of INTO or FOR: one row variable, or a list of scalar variables.
    pub(super) fn target(&mut self) -> Result<Target, Error> {
        let mut places = vec![];
        loop {
            let (at, (names, _)) = (self.start(), self.names());
            let Some(found) = self.scope.find(&names).filter(|found| found.names == names.len()) else { return Err(self.no_variable()) };
            let shown = names.join(".");
            self.check_assignable(found.variable, at)?;
            self.at += 2 * found.names - 1;
            if found.field.is_none() && self.variables[found.variable.0].ty.is_row() {
                if !places.is_empty() {
                    return Err(Error::syntax(format!("\"{shown}\" is not a scalar variable")).at(at));
                }
                if self.is_sign(",") {
                    return Err(Error::syntax("record variable cannot be part of multiple-item INTO list").at(self.start()));
                }
                return Ok(Target::Row(found.variable));
            }
            places.push(Place { variable: found.variable, field: found.field });
            if places.len() > TARGETS_MAX {
                return Err(Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "too many INTO variables specified").at(at));
            }
            if !self.sign(",") {
                return Ok(Target::List(places));
            }
        }
    }

    pub(super) fn into(&mut self) -> Result<Into, Error> {
        let is_strict = self.word("strict");
        Ok(Into { is_strict, target: self.target()? })
    }

    /// Parses a plain SQL statement. An INTO clause at any position is removed from the SQL, and becomes the target of the result row.
    pub(super) fn sql_statement(&mut self) -> Result<Step, Error> {
        let (names, tokens) = self.names();
        let after = &self.tokens[(self.at + tokens).min(self.tokens.len() - 1)];
        if !names.is_empty() && after.kind == Kind::Sign && matches!(self.shown(after), ":=" | "=" | "[" | ".") {
            return Err(self.no_variable());
        }
        let first = self.at;
        let changes_rows = ["insert", "update", "delete", "merge"].iter().any(|word| self.is_word(word));
        let sets_found = changes_rows || self.is_word("with");
        let is_import = self.is_word("import");
        let defines_function = self.defines_function();
        let (mut into, mut hole) = (None, None);
        let (mut depth, mut blocks) = (0usize, 0usize);
        loop {
            self.at += 1;
            let shown = if self.token().kind == Kind::Sign { self.shown(self.token()) } else { "" };
            match shown {
                "(" => depth += 1,
                ")" => depth = depth.saturating_sub(1),
                ";" if depth == 0 && blocks == 0 => break,
                _ => {}
            }
            if self.is_end() {
                return Err(self.error("unexpected end of function definition"));
            }
            if defines_function && depth == 0 {
                if self.is_word("begin") || self.is_word("case") {
                    blocks += 1;
                } else if self.is_word("end") {
                    blocks = blocks.saturating_sub(1);
                }
            }
            let before = &self.tokens[self.at - 1].kind;
            let belongs = is_import || matches!(before, Kind::Word(word) if word == "insert" || word == "merge");
            if self.is_word("into") && !belongs {
                if into.is_some() {
                    return Err(self.error("INTO specified more than once"));
                }
                let start = self.start();
                self.at += 1;
                into = Some(self.into()?);
                hole = Some((start, self.start()));
                self.at -= 1;
            }
        }
        let (start, end) = (self.tokens[first].start, self.tokens[self.at - 1].end);
        self.at += 1;
        let mut statement = self.unchecked(start, end, Sql::Statement);
        if let Some((from, to)) = hole {
            // Blanks replace the INTO clause, so that error positions stay correct.
            let to = to.min(end);
            statement.text.replace_range(from - start..to - start, &" ".repeat(to - from));
            statement.text.truncate(statement.text.trim_end().len());
        }
        self.check(&statement.text, Sql::Statement, start)?;
        Ok(Step::Sql { statement, into, changes_rows, sets_found })
    }

    /// Whether the current statement is CREATE FUNCTION or CREATE PROCEDURE, whose body may contain semicolons.
    fn defines_function(&self) -> bool {
        let word = |at: usize| match self.tokens.get(self.at + at).map(|token| &token.kind) {
            Some(Kind::Word(word)) => word.as_str(),
            _ => "",
        };
        let at = if word(1) == "or" && word(2) == "replace" { 3 } else { 1 };
        word(0) == "create" && matches!(word(at), "function" | "procedure")
    }

    pub(super) fn perform(&mut self) -> Result<Step, Error> {
        let word = self.start();
        self.at += 1;
        if self.is_sign(";") {
            return Err(self.error("syntax error"));
        }
        let (start, end, _) = self.construct(&[";"], ";", Sql::Statement)?;
        let mut expression = self.unchecked(start, end, Sql::Statement);
        // SELECT is one letter shorter than PERFORM, so error positions shift by one.
        let between = &self.text[word + "perform".len()..start];
        expression.text = format!("SELECT{between}{}", expression.text);
        self.check(&expression.text, Sql::Statement, word + 1)?;
        Ok(Step::Perform(expression))
    }

    pub(super) fn call(&mut self, is_call: bool) -> Result<Step, Error> {
        Ok(Step::Call { statement: self.statement_until_end()?, is_call })
    }

    /// Parses EXECUTE, with INTO and USING in either order.
    pub(super) fn execute(&mut self) -> Result<Step, Error> {
        self.at += 1;
        let (text, mut end) = self.expression_until(&["into", "using", ";"], "INTO or USING or ;")?;
        let (mut into, mut using) = (None, vec![]);
        while end != ";" {
            if end == "into" {
                if into.is_some() {
                    return Err(self.unexpected());
                }
                into = Some(self.into()?);
                end = match (self.sign(";"), self.word("using")) {
                    (true, _) => ";",
                    (_, true) => "using",
                    _ => return Err(self.unexpected()),
                };
                continue;
            }
            if !using.is_empty() {
                return Err(self.unexpected());
            }
            end = ",";
            while end == "," {
                let (value, next) = self.expression_until(&[",", ";", "into"], ", or ; or INTO")?;
                using.push(value);
                end = next;
            }
        }
        Ok(Step::Execute { text, into, using })
    }

    /// Parses the expressions of a USING clause, and consumes the terminator `last`.
    pub(super) fn using_until(&mut self, last: &'static str, expected: &str) -> Result<Vec<Expression>, Error> {
        let mut using = vec![];
        loop {
            let (value, end) = self.expression_until(&[",", last], expected)?;
            using.push(value);
            if end == last {
                return Ok(using);
            }
        }
    }
}
