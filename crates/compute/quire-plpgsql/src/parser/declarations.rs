//! Declares variables: those of DECLARE sections, the function's arguments, and the implicit ones.

use std::sync::{Arc, OnceLock};

use quire_error::sqlstate;
use quire_types::SqlType;

use super::{Parser, Sql};
use crate::error::Error;
use crate::keywords::is_reserved;
use crate::scanner::Kind as TokenKind;
use crate::scope::{Binding, VariableId};
use crate::tree::{Cursor, Expression, Kind, TriggerVariable, Variable};
use crate::value::{CollationSource, Scalar, Type};

impl Parser<'_> {
    /// Declares a variable in the innermost block.
    pub(super) fn declare(&mut self, name: &str, ty: Type, line: usize) -> VariableId {
        let id = VariableId(self.variables.len());
        self.name_variable(name, id, ty.is_row());
        let name = Arc::from(name);
        self.variables.push(Variable { name, ty, is_constant: false, is_not_null: false, default: None, cursor: None, line });
        id
    }

    fn name_variable(&mut self, name: &str, id: VariableId, is_row: bool) {
        self.scope = self.scope.with(Some(name), if is_row { Binding::Row(id) } else { Binding::Scalar(id) });
    }

    /// Declares the implicit variables: the arguments, by name and by number, FOUND, and the trigger variables. Returns the input
    /// arguments, FOUND and the trigger variables.
    pub(super) fn arguments(&mut self) -> Result<(Vec<VariableId>, VariableId, Vec<(TriggerVariable, VariableId)>), Error> {
        let function =
            self.signature.name.split('(').next().map(|name| name.rsplit('.').next().unwrap_or(name).trim_matches('"').to_string());
        self.scope = self.scope.with(function.as_deref(), Binding::Block);
        let mut given = vec![];
        for (at, argument) in self.signature.arguments.iter().enumerate() {
            let number = format!("${}", at + 1);
            let id = self.declare(&number, argument.ty.clone(), 0);
            if let Some(name) = &argument.name {
                if self.scope.declares(name) {
                    return Err(Error::new(
                        sqlstate::INVALID_FUNCTION_DEFINITION,
                        format!("parameter name \"{name}\" used more than once"),
                    ));
                }
                self.variables[id.0].name = Arc::from(name.as_str());
                self.name_variable(name, id, argument.ty.is_row());
            }
            if argument.mode.is_input() {
                given.push(id);
            }
            if argument.mode.is_output() {
                self.returned.push(id);
            }
        }
        if self.signature.is_polymorphic && self.returned.is_empty() {
            self.declare("$0", self.signature.returns.clone(), 0);
        }
        let scalar = |ty: SqlType| Type::Scalar(Scalar::of(ty));
        let mut special = vec![];
        let told: &[(&str, TriggerVariable, Type)] = match self.signature.kind {
            Kind::Trigger => &[
                ("new", TriggerVariable::New, Type::Record),
                ("old", TriggerVariable::Old, Type::Record),
                ("tg_name", TriggerVariable::Name, scalar(SqlType::Text)),
                ("tg_when", TriggerVariable::When, scalar(SqlType::Text)),
                ("tg_level", TriggerVariable::Level, scalar(SqlType::Text)),
                ("tg_op", TriggerVariable::Operation, scalar(SqlType::Text)),
                ("tg_relid", TriggerVariable::RelationId, scalar(SqlType::Int8)),
                ("tg_relname", TriggerVariable::RelationName, scalar(SqlType::Text)),
                ("tg_table_name", TriggerVariable::TableName, scalar(SqlType::Text)),
                ("tg_table_schema", TriggerVariable::SchemaName, scalar(SqlType::Text)),
                ("tg_nargs", TriggerVariable::ArgumentCount, scalar(SqlType::Int4)),
                ("tg_argv", TriggerVariable::Arguments, scalar(SqlType::Text.array())),
            ],
            Kind::EventTrigger => {
                &[("tg_event", TriggerVariable::Event, scalar(SqlType::Text)), ("tg_tag", TriggerVariable::Tag, scalar(SqlType::Text))]
            }
            _ => &[],
        };
        for (name, what, ty) in told {
            if self.tokens.iter().any(|token| matches!(&token.kind, TokenKind::Word(word) | TokenKind::Quoted(word) if word == name)) {
                special.push((*what, self.declare(name, ty.clone(), 0)));
            }
        }
        let found = self.declare("found", scalar(SqlType::Bool), 0);
        Ok((given, found, special))
    }

    /// Parses the declarations between DECLARE and BEGIN. Returns the variables in initialization order.
    pub(super) fn declarations(&mut self) -> Result<Vec<VariableId>, Error> {
        let first = self.variables.len();
        while !self.is_word("begin") {
            if self.word("declare") {
                continue;
            }
            if self.is_sign("<<") {
                return Err(Error::syntax("block label must be placed before DECLARE, not after").at(self.start()));
            }
            self.declaration()?;
        }
        Ok((first..self.variables.len()).map(VariableId).collect())
    }

    fn new_name(&mut self) -> Result<String, Error> {
        let name = self.name()?;
        if self.scope.declares(&name) {
            self.at -= 1;
            return Err(self.error("duplicate declaration"));
        }
        Ok(name)
    }

    fn declaration(&mut self) -> Result<(), Error> {
        let line = self.line(self.start());
        let name = self.new_name()?;
        if self.is_word("alias") && matches!(&self.following().kind, TokenKind::Word(word) if word == "for") {
            self.at += 2;
            return self.alias(&name);
        }
        let scroll = match (self.is_word("no"), self.is_word("scroll")) {
            (true, _) if matches!(&self.following().kind, TokenKind::Word(word) if word == "scroll") => {
                self.at += 2;
                Some(false)
            }
            (_, true) => {
                self.at += 1;
                Some(true)
            }
            _ => None,
        };
        if self.word("cursor") {
            return self.cursor(&name, scroll, line);
        }
        if scroll.is_some() {
            return Err(self.unexpected());
        }
        let is_constant = self.word("constant");
        let mut ty = self.data_type()?;
        if let (Some(name), Type::Scalar(scalar)) = (self.word("collate").then(|| self.collation()).transpose()?, &mut ty) {
            scalar.collation = CollationSource::Written(name.into());
        }
        let not_null_at = self.start();
        let is_not_null = self.word("not");
        if is_not_null {
            self.expect_word("null")?;
        }
        let default = match self.word("default") || self.assigns() {
            true => Some(self.expression_until(&[";"], ";")?.0.assigned_to(&ty)),
            false => {
                self.expect_sign(";")?;
                None
            }
        };
        if is_not_null && default.is_none() {
            let message = format!("variable \"{name}\" must have a default value, since it's declared NOT NULL");
            return Err(Error::new(sqlstate::NULL_VALUE_NOT_ALLOWED, message).at(not_null_at));
        }
        let id = self.declare(&name, ty, line);
        let variable = &mut self.variables[id.0];
        (variable.is_constant, variable.is_not_null, variable.default) = (is_constant, is_not_null, default);
        Ok(())
    }

    /// Parses a collation name, and returns it as written.
    fn collation(&mut self) -> Result<String, Error> {
        let (start, (_, tokens)) = (self.start(), self.names());
        if tokens == 0 {
            return Err(self.unexpected());
        }
        self.at += tokens;
        Ok(self.text[start..self.tokens[self.at - 1].end].to_string())
    }

    /// Parses the target of `a ALIAS FOR b` or `a ALIAS FOR $1`, and declares the alias.
    fn alias(&mut self, name: &str) -> Result<(), Error> {
        let at = self.start();
        let (found, shown) = match self.token().kind {
            TokenKind::Parameter(number) => {
                let number = format!("${number}");
                self.at += 1;
                (self.scope.find(&[&number]), number)
            }
            _ => {
                let (names, tokens) = self.names();
                if names.is_empty() {
                    return Err(self.unexpected());
                }
                let (found, shown) = (self.scope.find(&names), names.join("."));
                self.at += tokens;
                (found, shown)
            }
        };
        let Some(found) = found.filter(|found| found.field.is_none()) else {
            return Err(Error::new(sqlstate::UNDEFINED_OBJECT, format!("variable \"{shown}\" does not exist")).at(at));
        };
        let is_row = self.variables[found.variable.0].ty.is_row();
        self.name_variable(name, found.variable, is_row);
        self.expect_sign(";")
    }

    /// Parses and resolves the type of a declared variable or of a cursor argument.
    fn data_type(&mut self) -> Result<Type, Error> {
        let at = self.start();
        // `x%TYPE` of a variable.
        let (names, tokens) = self.names();
        let percent = &self.tokens[(self.at + tokens).min(self.tokens.len() - 1)];
        if tokens > 0 && percent.kind == TokenKind::Sign && self.shown(percent) == "%" {
            let found = self.scope.find(&names).filter(|found| found.names == names.len());
            let is_type = matches!(&self.tokens[self.at + tokens + 1].kind, TokenKind::Word(word) if word == "type");
            if let (Some(found), true) = (found, is_type) {
                let ty = self.variables[found.variable.0].ty.clone();
                let ty = match (&ty, &found.field) {
                    (_, None) => Some(ty),
                    (Type::Row(row), Some(field)) => {
                        row.fields.iter().find(|(name, _)| name == field).map(|(_, scalar)| Type::Scalar(scalar.clone()))
                    }
                    _ => None,
                };
                if let Some(ty) = ty {
                    self.at += tokens + 2;
                    return Ok(ty);
                }
            }
        }
        let (mut depth, first) = (0usize, self.at);
        loop {
            let token = self.token();
            let shown = self.shown(token);
            match &token.kind {
                TokenKind::End if depth > 0 => return Err(self.error("mismatched parentheses")),
                TokenKind::End => return Err(self.error("incomplete data type declaration")),
                TokenKind::Word(word) if depth == 0 && matches!(word.as_str(), "collate" | "not" | "default") => break,
                TokenKind::Sign => match shown {
                    ";" | "=" | ":=" => break,
                    "," | ")" if depth == 0 => break,
                    "(" => depth += 1,
                    ")" => depth -= 1,
                    _ => {}
                },
                _ => {}
            }
            self.at += 1;
        }
        if self.at == first {
            return Err(self.error("missing data type declaration"));
        }
        let text = &self.text[at..self.tokens[self.at - 1].end];
        let ty = self.known.type_named(text).map_err(|error| Error { at: Some(at), ..error })?;
        match ty {
            Type::Void => Err(Error::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                format!("variable \"{}\" has pseudo-type void", self.shown(&self.tokens[first - 1])),
            )),
            ty => Ok(ty),
        }
    }

    /// Parses the rest of a cursor declaration: `c CURSOR (a integer) FOR query`.
    fn cursor(&mut self, name: &str, scroll: Option<bool>, line: usize) -> Result<(), Error> {
        self.scope = self.scope.with(Some(name), Binding::Block);
        let mut arguments = vec![];
        if self.sign("(") {
            loop {
                let line = self.line(self.start());
                let argument = self.new_name()?;
                let ty = self.data_type()?;
                arguments.push(self.declare(&argument, ty, line));
                if !self.sign(",") {
                    break;
                }
            }
            self.expect_sign(")")?;
        }
        if !self.word("is") && !self.word("for") {
            return Err(self.unexpected());
        }
        let query = Arc::new(self.statement_until_end()?);
        self.scope = self.scope.outer();
        let cursor = Scalar::cursor();
        let id = self.declare(name, Type::Scalar(cursor), line);
        let variable = &mut self.variables[id.0];
        variable.cursor = Some(Cursor { query, arguments, scroll });
        // By default, the cursor has the name of the variable.
        variable.default = Some(Expression {
            text: format!("'{}'", name.replace('\'', "''")),
            assignment: None,
            kind: Sql::Expression,
            scope: self.scope.clone(),
            prepared: OnceLock::new(),
        });
        Ok(())
    }

    /// Parses an SQL statement up to the next semicolon, and consumes the semicolon.
    pub(super) fn statement_until_end(&mut self) -> Result<Expression, Error> {
        let (start, end, _) = self.construct(&[";"], ";", Sql::Statement)?;
        self.sql(start, end, Sql::Statement)
    }

    /// Fails with 22005 if the variable is declared CONSTANT.
    pub(super) fn check_assignable(&self, variable: VariableId, at: usize) -> Result<(), Error> {
        let variable = &self.variables[variable.0];
        match variable.is_constant {
            true => Err(Error::new(sqlstate::ERROR_IN_ASSIGNMENT, format!("variable \"{}\" is declared CONSTANT", variable.name)).at(at)),
            false => Ok(()),
        }
    }

    /// Creates the error for an unknown variable at the current token, or a plain syntax error if the token is not a name.
    pub(super) fn no_variable(&self) -> Error {
        let (names, _) = self.names();
        match names.is_empty() || names.len() == 1 && is_reserved(names[0]) {
            true => self.unexpected(),
            false => Error::syntax(format!("\"{}\" is not a known variable", names.join("."))).at(self.start()),
        }
    }
}
