//! Parses statements about functions, procedures and aggregates, which sqlparser parses only in part.

use quire_error::{SqlError, sqlstate};
use quire_types::{ArgumentMode, FunctionVolatility};
use sqlparser::ast::{Expr, Ident, ObjectName};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::errors::{AtSpan, syntax_error};
use crate::expressions::type_of_tokens;
use crate::identifiers::fold;
use crate::parser::{parse_tree, to_the_end};
use crate::precedence::OperatorRule;
use crate::rewrite::rewrite_statement;
use crate::statements::access::RoleSetting;
use crate::statements::reader::{TokenReader, text};
use crate::statements::routines::{
    ArgumentSyntax, BodySyntax, CreateAggregate, CreateRoutine, NamedType, RoutineAction, RoutineKind, RoutineName, RoutineOption,
    RoutineStatement, TypeSyntax,
};
use crate::tokens::string_constants::{printable, token_text};
use crate::tokens::{array_types, fragment};
use crate::words::is_word;
use crate::{clauses, depth_limit};

/// Parses CREATE, ALTER, DROP or CALL of a function, procedure or aggregate. Returns `None` for other statements.
pub(crate) fn parse(tokens: &[TokenWithSpan]) -> Result<Option<RoutineStatement>, SqlError> {
    let mut reader = TokenReader { tokens, at: 0 };
    let statement = if reader.word("CREATE") {
        let or_replace = reader.words(&["OR", "REPLACE"]);
        match reader.kind() {
            Some(RoutineKind::Function) => reader.create(or_replace, false)?,
            Some(RoutineKind::Procedure) => reader.create(or_replace, true)?,
            Some(RoutineKind::Aggregate) => reader.create_aggregate(or_replace)?,
            _ => return Ok(None),
        }
    } else if reader.word("ALTER") {
        let Some(kind) = reader.kind() else { return Ok(None) };
        let routine = reader.routine(kind)?;
        RoutineStatement::Alter { routine, action: reader.action()? }
    } else if reader.word("DROP") {
        let Some(kind) = reader.kind() else { return Ok(None) };
        let if_exists = reader.words(&["IF", "EXISTS"]);
        let routines = reader.list(|reader| reader.routine(kind))?;
        let cascade = reader.word("CASCADE");
        if !cascade {
            reader.word("RESTRICT");
        }
        RoutineStatement::Drop { routines, if_exists, cascade }
    } else if reader.word("CALL") {
        let call = expression(&tokens[1..])?;
        if !matches!(call, Expr::Function(_)) {
            return reader.unexpected();
        }
        return Ok(Some(RoutineStatement::Call { call }));
    } else {
        return Ok(None);
    };
    reader.end()?;
    Ok(Some(statement))
}

/// Returns the number of tokens up to the END of `CREATE FUNCTION … BEGIN ATOMIC …; END`, whose body contains semicolons. Returns `None`
/// for other statements.
pub(crate) fn atomic_body(tokens: &[TokenWithSpan]) -> Option<usize> {
    let mut reader = TokenReader { tokens, at: 0 };
    if !reader.word("CREATE") {
        return None;
    }
    reader.words(&["OR", "REPLACE"]);
    if !matches!(reader.kind()?, RoutineKind::Function | RoutineKind::Procedure) {
        return None;
    }
    let first_end = tokens.iter().position(|token| token.token == Token::SemiColon).unwrap_or(tokens.len());
    let begin = (reader.at..first_end).find(|at| is_word(tokens.get(*at), "BEGIN") && is_word(tokens.get(at + 1), "ATOMIC"))?;
    let mut depth = 1;
    for (at, token) in tokens.iter().enumerate().skip(begin + 2) {
        if is_word(Some(token), "CASE") {
            depth += 1;
        } else if is_word(Some(token), "END") {
            depth -= 1;
            if depth == 0 {
                return Some(at + 1);
            }
        }
    }
    None
}

/// Prints tokens as SQL text that tokenizes back to the same tokens.
pub(crate) fn as_text(tokens: &[TokenWithSpan]) -> String {
    let mut out = String::new();
    for (at, token) in tokens.iter().enumerate() {
        let is_dot = |at: usize| tokens.get(at).is_some_and(|token| token.token == Token::Period);
        if at > 0 && !is_dot(at) && !is_dot(at - 1) {
            out.push(' ');
        }
        out.push_str(&token_text(&token.token));
    }
    out
}

pub(crate) fn expression(tokens: &[TokenWithSpan]) -> Result<Expr, SqlError> {
    let tokens = printable(rewrite_statement(tokens.to_vec())?);
    depth_limit::check(&tokens)?;
    let expr = parse_tree(tokens, OperatorRule::Postgres, &mut |parser| to_the_end(parser, |parser| parser.parse_expr()));
    let expr = expr.map_err(|error| syntax_error(&error))?;
    clauses::check(&expr).map(|()| expr)
}

/// Parses a routine's name in the input format of `regprocedure`: `s.f(integer, text)` or `s.f`.
pub fn routine_named(text: &str) -> Result<RoutineName, SqlError> {
    let tokens = array_types::rewrite(fragment(text).map_err(SqlError::without_place)?);
    let mut reader = TokenReader { tokens: &tokens, at: 0 };
    let routine = reader.routine(RoutineKind::Routine)?;
    if reader.next().is_some() { reader.unexpected() } else { Ok(routine) }
}

/// Parses the tokens as exactly one type, with optional SETOF or `%TYPE`. Returns `None` if they are not one type.
fn type_of(tokens: &[TokenWithSpan]) -> Option<TypeSyntax> {
    let is_set = is_word(tokens.first(), "SETOF");
    let tokens = if is_set { &tokens[1..] } else { tokens };
    if let [name @ .., TokenWithSpan { token: Token::Mod, .. }, last] = tokens
        && is_word(Some(last), "TYPE")
    {
        let mut reader = TokenReader { tokens: name, at: 0 };
        let name = reader.name().ok().filter(|_| reader.next().is_none())?;
        return Some(TypeSyntax { is_set, ty: NamedType::OfColumn(name) });
    }
    Some(TypeSyntax { is_set, ty: NamedType::Type(type_of_tokens(tokens)?) })
}

impl TokenReader<'_> {
    pub(crate) fn kind(&mut self) -> Option<RoutineKind> {
        let kinds = [RoutineKind::Function, RoutineKind::Procedure, RoutineKind::Aggregate, RoutineKind::Routine];
        kinds.into_iter().find(|kind| self.word(kind.name()))
    }

    /// Parses a routine's name with its optional argument list, such as `f(integer, OUT text)`.
    pub(crate) fn routine(&mut self, kind: RoutineKind) -> Result<RoutineName, SqlError> {
        let name = self.name()?;
        let arguments = if self.is_sign(&Token::LParen) { Some(self.arguments()?) } else { None };
        Ok(RoutineName { kind, name, arguments })
    }

    fn is_sign(&self, sign: &Token) -> bool {
        self.next().is_some_and(|token| token.token == *sign)
    }

    /// Consumes and returns the tokens before the first one, at the current depth of parentheses, for which `ends` is true.
    fn up_to(&mut self, ends: impl Fn(&TokenWithSpan) -> bool) -> Vec<TokenWithSpan> {
        let (begin, mut depth) = (self.at, 0usize);
        while let Some(token) = self.next() {
            match token.token {
                _ if depth == 0 && ends(token) => break,
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen | Token::RBracket if depth == 0 => break,
                Token::RParen | Token::RBracket => depth -= 1,
                _ => {}
            }
            self.at += 1;
        }
        self.tokens[begin..self.at].to_vec()
    }

    fn arguments(&mut self) -> Result<Vec<ArgumentSyntax>, SqlError> {
        if !self.sign(&Token::LParen) {
            return self.unexpected();
        }
        // `(*)` is the argument list of an aggregate without arguments.
        if self.sign(&Token::Mul) || self.is_sign(&Token::RParen) {
            return if self.sign(&Token::RParen) { Ok(vec![]) } else { self.unexpected() };
        }
        let mut arguments = vec![self.argument()?];
        // The aggregated arguments of an ordered-set aggregate follow ORDER BY.
        while self.sign(&Token::Comma) || self.words(&["ORDER", "BY"]) {
            arguments.push(self.argument()?);
        }
        if self.sign(&Token::RParen) { Ok(arguments) } else { self.unexpected() }
    }

    fn mode(&mut self) -> Option<ArgumentMode> {
        if self.word("INOUT") || self.words(&["IN", "OUT"]) {
            return Some(ArgumentMode::InOut);
        }
        let modes = [("IN", ArgumentMode::In), ("OUT", ArgumentMode::Out), ("VARIADIC", ArgumentMode::Variadic)];
        modes.into_iter().find(|(word, _)| self.word(word)).map(|(_, mode)| mode)
    }

    fn argument(&mut self) -> Result<ArgumentSyntax, SqlError> {
        let begin = self.at;
        let mut mode = self.mode();
        let ends = |token: &TokenWithSpan| {
            matches!(token.token, Token::Comma | Token::Eq) || is_word(Some(token), "DEFAULT") || is_word(Some(token), "ORDER")
        };
        let tokens = self.up_to(ends);
        let (name, ty) = match type_of(&tokens) {
            Some(ty) => (None, ty),
            None => {
                self.at -= tokens.len();
                let name = self.ident()?;
                mode = mode.or_else(|| self.mode());
                let rest = self.up_to(ends);
                let Some(ty) = type_of(&rest) else {
                    self.at = if rest.is_empty() { begin } else { self.at - rest.len() };
                    return self.unexpected();
                };
                (Some(name), ty)
            }
        };
        let has_default = self.word("DEFAULT") || self.sign(&Token::Eq);
        let default = if has_default { Some(self.up_to(|token| token.token == Token::Comma)) } else { None };
        if let Some(default) = &default {
            expression(default)?;
        }
        let mode = mode.unwrap_or(ArgumentMode::In);
        Ok(ArgumentSyntax { mode, name, ty, default: default.map(|tokens| as_text(&tokens)) })
    }

    fn return_type(&mut self) -> Result<TypeSyntax, SqlError> {
        // Take the longest prefix that is a type, since type names may have several words.
        let longest = (self.at + 1..=self.tokens.len().min(self.at + 12)).rev();
        for end in longest {
            if let Some(ty) = type_of(&self.tokens[self.at..end]) {
                self.at = end;
                return Ok(ty);
            }
        }
        self.unexpected()
    }

    fn create(&mut self, or_replace: bool, is_procedure: bool) -> Result<RoutineStatement, SqlError> {
        let name = self.name()?;
        let mut arguments = self.arguments()?;
        let mut returns = None;
        if self.word("RETURNS") {
            if self.word("TABLE") {
                let columns = self.in_parentheses(|reader| {
                    let name = reader.ident()?;
                    let tokens = reader.up_to(|token| token.token == Token::Comma);
                    let Some(ty) = type_of(&tokens) else {
                        reader.at -= tokens.len();
                        return reader.unexpected();
                    };
                    Ok(ArgumentSyntax { mode: ArgumentMode::Table, name: Some(name), ty, default: None })
                })?;
                arguments.extend(columns);
            } else {
                returns = Some(self.return_type()?);
            }
        }
        let (mut language, mut body, mut options) = (None, None, vec![]);
        while self.next().is_some() {
            if self.word("LANGUAGE") {
                let name = match self.next().and_then(|token| text(&token.token)).map(str::to_string) {
                    Some(_) => self.string()?,
                    None => fold(&self.ident()?),
                };
                self.once(language.replace(name).is_none())?;
            } else if self.word("AS") {
                let text = self.string()?;
                let linked = self.sign(&Token::Comma);
                if linked {
                    self.string()?;
                }
                let given = if linked { BodySyntax::Linked } else { BodySyntax::Text(text) };
                self.once(body.replace(given).is_none())?;
            } else if body.is_some() && (self.is("RETURN") || self.is("BEGIN")) {
                return Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, "duplicate function body specified"));
            } else if self.word("RETURN") {
                let value = &self.tokens[self.at..];
                expression(value)?;
                body = Some(BodySyntax::Parsed(format!("SELECT {} AS \"{}\"", as_text(value), crate::marks::RETURNED)));
                self.at = self.tokens.len();
            } else if self.words(&["BEGIN", "ATOMIC"]) {
                let end = self.tokens.len().saturating_sub(1).max(self.at);
                if !is_word(self.tokens.last(), "END") {
                    self.at = self.tokens.len();
                    return self.unexpected();
                }
                body = Some(BodySyntax::Parsed(as_text(&self.tokens[self.at..end])));
                self.at = self.tokens.len();
            } else {
                let option = self.routine_option()?;
                let Some(option) = option else { return self.unexpected() };
                options.push(option);
            }
        }
        let create = CreateRoutine { or_replace, is_procedure, name, arguments, returns, language, body, options };
        Ok(RoutineStatement::Create(Box::new(create)))
    }

    fn once(&self, is_first: bool) -> Result<(), SqlError> {
        if is_first { Ok(()) } else { Err(SqlError::syntax("conflicting or redundant options")) }
    }

    fn routine_option(&mut self) -> Result<Option<RoutineOption>, SqlError> {
        const WORDS: [(&[&str], RoutineOption); 13] = [
            (&["IMMUTABLE"], RoutineOption::Volatility(FunctionVolatility::Immutable)),
            (&["STABLE"], RoutineOption::Volatility(FunctionVolatility::Stable)),
            (&["VOLATILE"], RoutineOption::Volatility(FunctionVolatility::Volatile)),
            (&["STRICT"], RoutineOption::Strict(true)),
            (&["RETURNS", "NULL", "ON", "NULL", "INPUT"], RoutineOption::Strict(true)),
            (&["CALLED", "ON", "NULL", "INPUT"], RoutineOption::Strict(false)),
            (&["EXTERNAL", "SECURITY", "DEFINER"], RoutineOption::SecurityDefiner(true)),
            (&["EXTERNAL", "SECURITY", "INVOKER"], RoutineOption::SecurityDefiner(false)),
            (&["SECURITY", "DEFINER"], RoutineOption::SecurityDefiner(true)),
            (&["SECURITY", "INVOKER"], RoutineOption::SecurityDefiner(false)),
            (&["NOT", "LEAKPROOF"], RoutineOption::Leakproof(false)),
            (&["LEAKPROOF"], RoutineOption::Leakproof(true)),
            (&["WINDOW"], RoutineOption::Window),
        ];
        // ALTER FUNCTION may end with RESTRICT, which has no effect.
        while self.word("RESTRICT") {}
        if let Some((_, option)) = WORDS.into_iter().find(|(words, _)| self.words(words)) {
            return Ok(Some(option));
        }
        if self.word("PARALLEL") {
            return Ok(Some(RoutineOption::Parallel(self.ident()?)));
        }
        if self.word("COST") {
            return Ok(Some(RoutineOption::Cost(self.positive("COST")?)));
        }
        if self.word("ROWS") {
            return Ok(Some(RoutineOption::Rows(self.positive("ROWS")?)));
        }
        if self.word("RESET") {
            let setting = if self.word("ALL") { RoleSetting::ResetAll } else { RoleSetting::Reset(self.parameter()?) };
            return Ok(Some(RoutineOption::Setting(setting)));
        }
        if !self.word("SET") {
            return Ok(None);
        }
        let parameter = match self.words(&["TIME", "ZONE"]) {
            true => "timezone".to_string(),
            false => {
                let parameter = self.parameter()?;
                if self.words(&["FROM", "CURRENT"]) {
                    return Ok(Some(RoutineOption::SetFromCurrent(parameter)));
                }
                if !self.word("TO") && !self.sign(&Token::Eq) {
                    return self.unexpected();
                }
                parameter
            }
        };
        if self.word("DEFAULT") {
            return Ok(Some(RoutineOption::Setting(RoleSetting::Reset(parameter))));
        }
        let values = self.list(TokenReader::setting_value)?;
        Ok(Some(RoutineOption::Setting(RoleSetting::Set(parameter, values.join(", ")))))
    }

    fn setting_value(&mut self) -> Result<String, SqlError> {
        let negative = self.sign(&Token::Minus);
        let Some(TokenWithSpan { token, .. }) = self.next().cloned() else { return self.unexpected() };
        let value = match &token {
            Token::Number(digits, _) => format!("{}{digits}", if negative { "-" } else { "" }),
            Token::Word(word) if word.quote_style.is_some() => format!("\"{}\"", word.value.replace('"', "\"\"")),
            Token::Word(word) => word.value.to_lowercase(),
            other => match text(other) {
                Some(text) => text.to_string(),
                None => return self.unexpected(),
            },
        };
        self.at += 1;
        Ok(value)
    }

    fn positive(&mut self, what: &str) -> Result<f32, SqlError> {
        let negative = self.sign(&Token::Minus);
        let number = match self.next().map(|token| &token.token) {
            Some(Token::Number(digits, _)) => digits.parse::<f32>().ok(),
            _ => None,
        };
        let Some(number) = number else { return self.unexpected() };
        self.at += 1;
        match !negative && number > 0.0 {
            true => Ok(number),
            false => Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("{what} must be positive"))),
        }
    }

    fn action(&mut self) -> Result<RoutineAction, SqlError> {
        if self.words(&["RENAME", "TO"]) {
            return Ok(RoutineAction::RenameTo(self.ident()?));
        }
        if self.words(&["OWNER", "TO"]) {
            return Ok(RoutineAction::OwnerTo(self.role()?));
        }
        if self.words(&["SET", "SCHEMA"]) {
            return Ok(RoutineAction::SetSchema(self.ident()?));
        }
        let mut options = vec![];
        while self.next().is_some() {
            match self.routine_option()? {
                Some(option) => options.push(option),
                None if self.next().is_none() => {}
                None => return self.unexpected(),
            }
        }
        if options.is_empty() { self.unexpected() } else { Ok(RoutineAction::Options(options)) }
    }

    /// Parses the rest of CREATE AGGREGATE: `name (integer) (SFUNC = f, STYPE = text)`, or the old form with BASETYPE among the options.
    fn create_aggregate(&mut self, or_replace: bool) -> Result<RoutineStatement, SqlError> {
        let name = self.name()?;
        let has_arguments = self.has_two_lists();
        let mut arguments = if has_arguments { self.arguments()? } else { vec![] };
        let options = self.in_parentheses(|reader| {
            let option = reader.ident()?;
            let value = if reader.sign(&Token::Eq) { reader.up_to(|token| token.token == Token::Comma) } else { vec![] };
            Ok((option, value))
        })?;
        let (mut transition, mut state, mut finish, mut initial) = (None, None, None, None);
        for (option, value) in options {
            let named = || -> Result<ObjectName, SqlError> {
                let mut reader = TokenReader { tokens: &value, at: 0 };
                match reader.next().and_then(|token| text(&token.token)).map(str::to_string) {
                    Some(name) => Ok(ObjectName::from(vec![Ident::new(name)])),
                    None => reader.name(),
                }
            };
            let typed = || type_of(&value).ok_or_else(|| SqlError::syntax("syntax error: a type is needed").at_span(option.span));
            match fold(&option).as_str() {
                "sfunc" | "sfunc1" => transition = Some(named()?),
                "stype" | "stype1" => state = Some(typed()?),
                "finalfunc" => finish = Some(named()?),
                "initcond" | "initcond1" => {
                    let mut reader = TokenReader { tokens: &value, at: 0 };
                    initial = Some(reader.setting_value()?);
                }
                "basetype" if !has_arguments => {
                    let is_any = is_word(value.first(), "ANY") || value.first().and_then(|token| text(&token.token)) == Some("ANY");
                    if !is_any {
                        arguments.push(ArgumentSyntax { mode: ArgumentMode::In, name: None, ty: typed()?, default: None });
                    }
                }
                // These options only optimize the computation and do not change the result.
                "sspace" | "parallel" | "combinefunc" | "serialfunc" | "deserialfunc" | "msfunc" | "minvfunc" | "mstype" | "msspace"
                | "mfinalfunc" | "mfinalfunc_modify" | "minitcond" | "finalfunc_modify" | "sortop" => {}
                other => return Err(SqlError::unsupported(format!("aggregate attribute \"{other}\""))),
            }
        }
        let missing = |what: &str| SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, format!("aggregate {what} must be specified"));
        let transition = transition.ok_or_else(|| missing("sfunc"))?;
        let state = state.ok_or_else(|| missing("stype"))?;
        let create = CreateAggregate { or_replace, name, arguments, transition, state, finish, initial };
        Ok(RoutineStatement::CreateAggregate(Box::new(create)))
    }

    fn has_two_lists(&self) -> bool {
        let end = crate::words::closing_parenthesis(self.tokens, self.at);
        end.is_some_and(|end| self.tokens.get(end + 1).is_some_and(|token| token.token == Token::LParen))
    }
}

#[cfg(test)]
mod tests {
    use sqlparser::tokenizer::Token;

    use quire_types::ArgumentMode;

    use super::{atomic_body, parse};
    use crate::statements::routines::RoutineStatement;
    use crate::words::tokens;

    #[test]
    fn arguments_have_modes_names_types_and_defaults() {
        let sql = "CREATE FUNCTION s.f(integer, a double precision = 1, INOUT b timestamp with time zone, VARIADIC c text[] DEFAULT ARRAY['x', 'y']) \
                   RETURNS SETOF record LANGUAGE sql STABLE SET search_path = a, b AS $$SELECT 1$$";
        let Ok(Some(RoutineStatement::Create(create))) = parse(&tokens(sql)) else { panic!("it is one") };
        let told: Vec<_> =
            create.arguments.iter().map(|a| (a.mode, a.name.as_ref().map(|name| name.value.as_str()), a.default.as_deref())).collect();
        let expected = [
            (ArgumentMode::In, None, None),
            (ArgumentMode::In, Some("a"), Some("1")),
            (ArgumentMode::InOut, Some("b"), None),
            (ArgumentMode::Variadic, Some("c"), Some("ARRAY [ 'x' , 'y' ]")),
        ];
        assert_eq!(told, expected);
        assert!(create.returns.is_some_and(|ty| ty.is_set));
    }

    #[test]
    fn a_body_may_have_statements() {
        let sql = "CREATE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT CASE WHEN true THEN 1 END; SELECT 2; END; SELECT 3";
        let tokens = tokens(sql);
        let end = atomic_body(&tokens).expect("it has a body");
        assert_eq!(tokens[end].token, Token::SemiColon);
        assert!(matches!(parse(&tokens[..end]), Ok(Some(RoutineStatement::Create(_)))));
        assert_eq!(atomic_body(&super::tests::tokens("SELECT 1; BEGIN ATOMIC; END")), None);
    }

    #[test]
    fn what_is_wrong_is_said() {
        for sql in [
            "CREATE FUNCTION f(",
            "CREATE FUNCTION f() RETURNS",
            "CREATE FUNCTION f() LANGUAGE sql FLY",
            "ALTER FUNCTION f()",
            "DROP FUNCTION",
        ] {
            assert_eq!(parse(&tokens(sql)).expect_err(sql).code, "42601", "{sql}");
        }
    }
}
