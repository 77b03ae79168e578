//! Parses a function body into a tree. The parser only finds where embedded SQL ends, and a [`ParseContext`] checks the syntax of that SQL.

mod cursors;
mod declarations;
mod loops;
mod messages;
mod returns;
mod sql;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use quire_error::sqlstate;

use crate::error::{Error, Sqlstate};
use crate::keywords::is_reserved;
use crate::scanner::{Kind, Token, tokens};
use crate::scope::{Binding, Scope, VariableId};
use crate::tree::{Block, Case, Condition, Conflict, Function, Handler, Handlers, Signature, Statement, Step, Variable};
use crate::value::{CollationSource, Scalar, Type};

/// The maximum nesting depth of blocks and statements. Each level uses stack space at run time.
const DEPTH_MAX: usize = 100;

/// Whether a piece of embedded SQL is an expression or a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sql {
    /// An SQL expression, which yields one value.
    Expression,
    /// An SQL expression whose value is cast to `boolean`: a condition, or the value of a Boolean variable or result.
    Condition,
    /// A complete SQL statement.
    Statement,
}

/// The session's services for the PL/pgSQL parser: type lookup, SQL syntax checks and settings.
pub trait ParseContext {
    /// Resolves a type name such as `integer`, `t.a%TYPE`, `t%ROWTYPE` or `record`. Fails with 42704, 42P01 or the like if the type does
    /// not exist.
    fn type_named(&self, name: &str) -> Result<Type, Error>;
    /// Returns the collation for variables that are declared without COLLATE.
    fn call_collation(&self) -> CollationSource {
        CollationSource::Type
    }
    /// Checks the syntax of embedded SQL. Fails with 42601 and the error's offset in `sql`.
    fn check(&self, sql: &str, kind: Sql) -> Result<(), Error>;
    /// Returns the settings `plpgsql.variable_conflict` and `plpgsql.print_strict_params`. Options in a function body override them.
    fn options(&self) -> (Conflict, bool) {
        (Conflict::Error, false)
    }
}

/// Parses a PL/pgSQL function body. Errors carry a byte offset into the body.
pub fn parse(body: &str, signature: &Signature, known: &dyn ParseContext) -> Result<Function, Error> {
    let mut parser = Parser {
        text: body,
        line_ends: body.match_indices('\n').map(|(at, _)| at).collect(),
        tokens: tokens(body)?,
        at: 0,
        known,
        signature,
        scope: Scope::default(),
        variables: vec![],
        returned: vec![],
        depth: 0,
    };
    let (given, found, special) = parser.arguments()?;
    let (conflict, prints_strict_parameters) = parser.options()?;
    let mut body = parser.block()?;
    parser.sign(";");
    if !parser.is_end() {
        return Err(parser.unexpected());
    }
    if parser.signature.returns == Type::Void || !parser.returned.is_empty() || parser.signature.kind == crate::tree::Kind::SetOf {
        // Such a function needs no RETURN, so one is appended.
        let line = parser.line(parser.text.len());
        body = Block { label: None, variables: vec![], body: vec![Statement { line, step: Step::Block(body) }], handlers: None };
        body.body.push(Statement { line: 0, step: Step::Return(None) });
    }
    Ok(Function {
        name: signature.name.clone(),
        kind: signature.kind,
        returns: signature.returns.clone(),
        variables: parser.variables,
        given,
        returned: parser.returned,
        found,
        special,
        conflict,
        prints_strict_parameters,
        body,
    })
}

struct Parser<'a> {
    text: &'a str,
    /// The byte offsets of the text's line feeds.
    line_ends: Vec<usize>,
    tokens: Vec<Token>,
    at: usize,
    known: &'a dyn ParseContext,
    signature: &'a Signature,
    scope: Scope,
    variables: Vec<Variable>,
    returned: Vec<VariableId>,
    depth: usize,
}

/// The parser's methods for reading single tokens.
impl<'a> Parser<'a> {
    fn token(&self) -> &Token {
        &self.tokens[self.at.min(self.tokens.len() - 1)]
    }

    fn following(&self) -> &Token {
        &self.tokens[(self.at + 1).min(self.tokens.len() - 1)]
    }

    fn shown(&self, token: &Token) -> &'a str {
        &self.text[token.start..token.end]
    }

    fn is_end(&self) -> bool {
        self.token().kind == Kind::End
    }

    fn start(&self) -> usize {
        self.token().start
    }

    /// Returns the line number, from 1, of a byte offset in the function body.
    fn line(&self, at: usize) -> usize {
        1 + self.line_ends.partition_point(|end| *end < at)
    }

    fn is_word(&self, word: &str) -> bool {
        matches!(&self.token().kind, Kind::Word(found) if found == word)
    }

    fn is_sign(&self, sign: &str) -> bool {
        self.token().kind == Kind::Sign && self.shown(self.token()) == sign
    }

    fn word(&mut self, word: &str) -> bool {
        let is = self.is_word(word);
        self.at += usize::from(is);
        is
    }

    fn sign(&mut self, sign: &str) -> bool {
        let is = self.is_sign(sign);
        self.at += usize::from(is);
        is
    }

    fn expect_word(&mut self, word: &str) -> Result<(), Error> {
        if self.word(word) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn expect_sign(&mut self, sign: &str) -> Result<(), Error> {
        if self.sign(sign) { Ok(()) } else { Err(self.unexpected()) }
    }

    /// Consumes `:=` or `=`, and returns whether one was there.
    fn assigns(&mut self) -> bool {
        self.sign(":=") || self.sign("=")
    }

    /// Creates a syntax error "… at or near" the current token.
    fn error(&self, message: &str) -> Error {
        let token = self.token();
        let place = match token.kind {
            Kind::End => "at end of input".to_string(),
            _ => format!("at or near \"{}\"", self.shown(token)),
        };
        Error::syntax(format!("{message} {place}")).at(token.start)
    }

    fn unexpected(&self) -> Error {
        self.error("syntax error")
    }

    /// Consumes an identifier: a quoted name or an unreserved word.
    fn name(&mut self) -> Result<String, Error> {
        let name = match &self.token().kind {
            Kind::Word(word) if !is_reserved(word) => word.clone(),
            Kind::Quoted(name) => name.clone(),
            _ => return Err(self.unexpected()),
        };
        self.at += 1;
        Ok(name)
    }

    /// Looks ahead at a dotted name such as `a.b.c`. Returns its parts and its length in tokens.
    fn names(&self) -> (Vec<&str>, usize) {
        let is_name = match &self.token().kind {
            Kind::Word(word) => !is_reserved(word),
            Kind::Quoted(_) | Kind::Parameter(_) => true,
            _ => false,
        };
        let text = |at: usize| match &self.tokens[at].kind {
            Kind::Word(name) | Kind::Quoted(name) => name.as_str(),
            _ => self.shown(&self.tokens[at]),
        };
        if !is_name {
            return (vec![], 0);
        }
        let (mut names, mut at) = (vec![text(self.at)], self.at + 1);
        while let (Some(point), Some(next)) = (self.tokens.get(at), self.tokens.get(at + 1))
            && point.kind == Kind::Sign
            && self.shown(point) == "."
            && matches!(next.kind, Kind::Word(_) | Kind::Quoted(_))
        {
            names.push(text(at + 1));
            at += 2;
        }
        (names, at - self.at)
    }
}

/// The parser's methods for blocks and statements.
impl Parser<'_> {
    /// Parses the compiler options at the start of a body: `#variable_conflict` and `#print_strict_params`.
    fn options(&mut self) -> Result<(Conflict, bool), Error> {
        let (mut conflict, mut prints) = self.known.options();
        while self.sign("#") {
            if self.word("variable_conflict") {
                conflict = match self.name()?.as_str() {
                    "error" => Conflict::Error,
                    "use_variable" => Conflict::Variable,
                    "use_column" => Conflict::Column,
                    _ => {
                        self.at -= 1;
                        return Err(self.unexpected());
                    }
                };
            } else if self.word("print_strict_params") {
                prints = match self.name()?.as_str() {
                    "on" => true,
                    "off" => false,
                    other => return Err(Error::new(sqlstate::INTERNAL_ERROR, format!("unrecognized print_strict_params option {other}"))),
                };
            } else {
                return Err(self.unexpected());
            }
        }
        Ok((conflict, prints))
    }

    /// Parses an optional `<<label>>`.
    fn label(&mut self) -> Result<Option<Arc<str>>, Error> {
        if !self.sign("<<") {
            return Ok(None);
        }
        let label = self.name()?;
        self.expect_sign(">>")?;
        Ok(Some(label.into()))
    }

    fn enter_nesting(&mut self) -> Result<(), Error> {
        self.depth += 1;
        match self.depth > DEPTH_MAX {
            true => {
                let error = Error::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded").at(self.start());
                Err(error.with_hint(format!("A function has at most {DEPTH_MAX} statements within each other.")))
            }
            false => Ok(()),
        }
    }

    fn block(&mut self) -> Result<Block, Error> {
        let label = self.label()?;
        self.block_after(label)
    }

    /// Parses a block whose optional label has already been consumed.
    fn block_after(&mut self, label: Option<Arc<str>>) -> Result<Block, Error> {
        self.enter_nesting()?;
        self.scope = self.scope.with(label.as_deref(), Binding::Block);
        let variables = if self.word("declare") { self.declarations()? } else { vec![] };
        self.expect_word("begin")?;
        let body = self.statements(&["exception", "end"])?;
        let handlers = if self.word("exception") { Some(self.handlers()?) } else { None };
        self.expect_word("end")?;
        self.end_label(label.as_deref())?;
        self.scope = self.scope.outer();
        self.depth -= 1;
        Ok(Block { label, variables, body, handlers })
    }

    /// Parses the optional label after END, and checks that it matches the opening label.
    fn end_label(&mut self, label: Option<&str>) -> Result<(), Error> {
        let at = self.start();
        if self.is_end() || self.is_sign(";") {
            return Ok(());
        }
        let end = self.name()?;
        match label {
            None => Err(Error::syntax(format!("end label \"{end}\" specified for unlabeled block")).at(at)),
            Some(label) if label != end => Err(Error::syntax(format!("end label \"{end}\" differs from block's label \"{label}\"")).at(at)),
            Some(_) => Ok(()),
        }
    }

    fn handlers(&mut self) -> Result<Handlers, Error> {
        let line = self.line(self.tokens[self.at - 1].start);
        let mut constant = |name: &str| {
            let id = self.declare(name, Type::Scalar(crate::value::Scalar::of(quire_types::SqlType::Text)), line);
            self.variables[id.0].is_constant = true;
            id
        };
        let (sqlstate, sqlerrm) = (constant("sqlstate"), constant("sqlerrm"));
        let mut handlers = vec![];
        if !self.is_word("when") {
            return Err(self.unexpected());
        }
        while self.word("when") {
            let mut conditions = vec![];
            loop {
                conditions.extend(self.condition()?);
                if !self.word("or") {
                    break;
                }
            }
            self.expect_word("then")?;
            handlers.push(Handler { conditions, body: self.statements(&["when", "end"])? });
        }
        Ok(Handlers { sqlstate, sqlerrm, handlers })
    }

    fn condition(&mut self) -> Result<Vec<Condition>, Error> {
        let at = self.start();
        let name = self.name()?;
        if name == "sqlstate" {
            return Ok(vec![Condition::Code(self.sqlstate()?)]);
        }
        if name == "others" {
            return Ok(vec![Condition::Others]);
        }
        let codes = crate::conditions::codes(&name);
        match codes.is_empty() {
            true => Err(Error::new(sqlstate::UNDEFINED_OBJECT, format!("unrecognized exception condition \"{name}\"")).at(at)),
            false => Ok(codes.into_iter().map(Condition::Code).collect()),
        }
    }

    /// Parses a quoted SQLSTATE such as `'22012'`.
    fn sqlstate(&mut self) -> Result<Sqlstate, Error> {
        let Kind::Text(text) = &self.token().kind else { return Err(self.unexpected()) };
        let code = Sqlstate::parse(text).ok_or_else(|| self.error("invalid SQLSTATE code"))?;
        self.at += 1;
        Ok(code)
    }

    /// Parses statements up to one of the keywords `ends`, which is not consumed.
    fn statements(&mut self, ends: &[&str]) -> Result<Vec<Statement>, Error> {
        let mut statements = vec![];
        while !ends.iter().any(|end| self.is_word(end)) {
            if self.is_end() {
                return Err(self.unexpected());
            }
            let line = self.line(self.start());
            if let Some(step) = self.statement()? {
                // A labelled loop has the line of its keyword, not of its label.
                statements.push(Statement { line: step.0.unwrap_or(line), step: step.1 });
            }
        }
        Ok(statements)
    }

    /// Parses one statement. Also returns its line number if a label precedes it. Returns `None` for the statement NULL.
    fn statement(&mut self) -> Result<Option<(Option<usize>, Step)>, Error> {
        if self.is_sign("<<") {
            let label = self.label()?;
            let line = self.line(self.start());
            return match self.is_word("declare") || self.is_word("begin") {
                true => self.inner_block(label).map(|(_, step)| Some((Some(line), step))),
                false => self.loop_after(label).map(|step| Some((Some(line), step))),
            };
        }
        if let Some(place) = self.assigned()? {
            return self.assignment(place).map(|step| Some((None, step)));
        }
        let Kind::Word(word) = self.token().kind.clone() else { return Err(self.unexpected()) };
        let step = match word.as_str() {
            "declare" | "begin" => return self.inner_block(None).map(Some),
            "loop" | "while" | "for" | "foreach" => self.loop_after(None)?,
            "null" => {
                self.at += 1;
                self.expect_sign(";")?;
                return Ok(None);
            }
            "if" => self.conditional()?,
            "case" => self.case()?,
            "exit" | "continue" => self.exit()?,
            "return" => self.returned()?,
            "raise" => self.raise()?,
            "assert" => self.assertion()?,
            "execute" => self.execute()?,
            "perform" => self.perform()?,
            "call" | "do" => self.call(word == "call")?,
            "get" => self.diagnostics()?,
            "open" => self.open()?,
            "fetch" => self.fetch(false)?,
            "move" => self.fetch(true)?,
            "close" => self.close()?,
            "commit" | "rollback" => self.end_transaction(word == "commit")?,
            word if is_reserved(word) => return Err(self.unexpected()),
            _ => self.sql_statement()?,
        };
        Ok(Some((None, step)))
    }

    fn inner_block(&mut self, label: Option<Arc<str>>) -> Result<(Option<usize>, Step), Error> {
        let block = self.block_after(label)?;
        self.expect_sign(";")?;
        Ok((None, Step::Block(block)))
    }

    fn conditional(&mut self) -> Result<Step, Error> {
        self.at += 1;
        self.enter_nesting()?;
        let mut branches = vec![];
        loop {
            let condition = self.expression_until(&["then"], "THEN")?.0.into_condition();
            branches.push((condition, self.statements(&["elsif", "elseif", "else", "end"])?));
            if !self.word("elsif") && !self.word("elseif") {
                break;
            }
        }
        let otherwise = if self.word("else") { self.statements(&["end"])? } else { vec![] };
        self.expect_word("end")?;
        self.expect_word("if")?;
        self.expect_sign(";")?;
        self.depth -= 1;
        Ok(Step::If { branches, otherwise })
    }

    fn case(&mut self) -> Result<Step, Error> {
        let line = self.line(self.start());
        self.at += 1;
        self.enter_nesting()?;
        let value = match self.is_word("when") {
            true => None,
            false => {
                let value = self.expression_until(&["when"], "WHEN")?.0;
                self.at -= 1;
                // The variable takes the type of the value at run time.
                let name = format!("__Case__Variable_{}__", self.variables.len());
                let scalar = Scalar { collation: self.known.call_collation(), ..Scalar::of(quire_types::SqlType::Int4) };
                Some((self.declare(&name, Type::Scalar(scalar), line), name, value))
            }
        };
        let mut branches = vec![];
        while self.word("when") {
            let condition = match &value {
                None => self.expression_until(&["then"], "THEN")?.0.into_condition(),
                Some((_, name, _)) => self.items_until_then(name)?,
            };
            branches.push((condition, self.statements(&["when", "else", "end"])?));
        }
        let otherwise = if self.word("else") { Some(self.statements(&["end"])?) } else { None };
        self.expect_word("end")?;
        self.expect_word("case")?;
        self.expect_sign(";")?;
        self.depth -= 1;
        Ok(Step::Case(Case { value: value.map(|(id, _, value)| (id, value)), branches, otherwise }))
    }

    fn exit(&mut self) -> Result<Step, Error> {
        let at = self.start();
        let is_exit = self.is_word("exit");
        self.at += 1;
        let label = match self.is_sign(";") || self.is_word("when") {
            true => None,
            false => {
                let at = self.start();
                let label = self.name()?;
                match self.scope.label(&label) {
                    None => {
                        let message = format!("there is no label \"{label}\" attached to any block or loop enclosing this statement");
                        return Err(Error::syntax(message).at(at));
                    }
                    Some(Binding::Block) if !is_exit => {
                        return Err(Error::syntax(format!("block label \"{label}\" cannot be used in CONTINUE")).at(at));
                    }
                    Some(_) => Some(Arc::from(label)),
                }
            }
        };
        if label.is_none() && !self.scope.is_in_loop() {
            return Err(Error::syntax(match is_exit {
                true => "EXIT cannot be used outside a loop, unless it has a label",
                false => "CONTINUE cannot be used outside a loop",
            })
            .at(at));
        }
        let when = match self.word("when") {
            true => Some(self.expression_until(&[";"], ";")?.0.into_condition()),
            false => {
                self.expect_sign(";")?;
                None
            }
        };
        Ok(Step::Exit { is_exit, label, when })
    }

    fn end_transaction(&mut self, commits: bool) -> Result<Step, Error> {
        self.at += 1;
        let mut chains = false;
        if self.word("and") {
            chains = !self.word("no");
            self.expect_word("chain")?;
        }
        self.expect_sign(";")?;
        Ok(Step::EndTransaction { commits, chains })
    }
}
