//! Parses RETURN, RETURN NEXT and RETURN QUERY.

use quire_error::sqlstate;

use super::Parser;
use crate::error::Error;
use crate::scope::VariableId;
use crate::tree::{Kind, Source, Step};
use crate::value::Type;

impl Parser<'_> {
    pub(super) fn returned(&mut self) -> Result<Step, Error> {
        let at = self.start();
        self.at += 1;
        if self.is_end() {
            return Err(self.error("unexpected end of function definition"));
        }
        if self.word("next") {
            return self.return_next(at);
        }
        if self.word("query") {
            return self.return_query(at);
        }
        let refusal = match self.signature.kind {
            Kind::SetOf => {
                let error = Error::new(sqlstate::DATATYPE_MISMATCH, "RETURN cannot have a parameter in function returning set");
                Some(error.with_hint("Use RETURN NEXT or RETURN QUERY."))
            }
            Kind::Procedure => Some(Error::syntax("RETURN cannot have a parameter in a procedure")),
            _ if self.signature.returns == Type::Void => {
                Some(Error::new(sqlstate::DATATYPE_MISMATCH, "RETURN cannot have a parameter in function returning void"))
            }
            _ if !self.returned.is_empty() => {
                Some(Error::new(sqlstate::DATATYPE_MISMATCH, "RETURN cannot have a parameter in function with OUT parameters"))
            }
            _ => None,
        };
        if let Some(error) = refusal {
            return if self.sign(";") { Ok(Step::Return(None)) } else { Err(error.at(self.start())) };
        }
        match self.whole_variable() {
            Some(variable) => Ok(Step::ReturnVariable(variable)),
            None => Ok(Step::Return(Some(self.expression_until(&[";"], ";")?.0.assigned_to(&self.signature.returns)))),
        }
    }

    /// Consumes a single variable followed by a semicolon. Returns `None`, and consumes nothing, for any other expression.
    fn whole_variable(&mut self) -> Option<VariableId> {
        let (names, tokens) = self.names();
        let found = self.scope.find(&names).filter(|found| found.names == names.len() && found.field.is_none())?;
        let after = self.tokens.get(self.at + tokens)?;
        if self.shown(after) != ";" {
            return None;
        }
        self.at += tokens + 1;
        Some(found.variable)
    }

    fn return_next(&mut self, at: usize) -> Result<Step, Error> {
        if self.signature.kind != Kind::SetOf {
            return Err(Error::new(sqlstate::DATATYPE_MISMATCH, "cannot use RETURN NEXT in a non-SETOF function").at(at));
        }
        if !self.returned.is_empty() {
            return match self.sign(";") {
                true => Ok(Step::ReturnNext(None)),
                false => {
                    let error =
                        Error::new(sqlstate::DATATYPE_MISMATCH, "RETURN NEXT cannot have a parameter in function with OUT parameters");
                    Err(error.at(self.start()))
                }
            };
        }
        match self.whole_variable() {
            Some(variable) => Ok(Step::ReturnNextVariable(variable)),
            None => Ok(Step::ReturnNext(Some(self.expression_until(&[";"], ";")?.0.assigned_to(&self.signature.returns)))),
        }
    }

    fn return_query(&mut self, at: usize) -> Result<Step, Error> {
        if self.signature.kind != Kind::SetOf {
            return Err(Error::new(sqlstate::DATATYPE_MISMATCH, "cannot use RETURN QUERY in a non-SETOF function").at(at));
        }
        if !self.word("execute") {
            return Ok(Step::ReturnQuery(Source::Query(self.statement_until_end()?)));
        }
        let (text, end) = self.expression_until(&[";", "using"], "; or USING")?;
        let using = if end == "using" { self.using_until(";", ", or ;")? } else { vec![] };
        Ok(Step::ReturnQuery(Source::Text { text, using }))
    }
}
