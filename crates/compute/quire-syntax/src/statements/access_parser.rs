//! Parses statements about roles and privileges.

use quire_error::{SqlError, sqlstate};
use quire_types::{FIRST_DATABASE, ObjectKind, Rights};
use sqlparser::ast::Ident;
use sqlparser::tokenizer::{Span, Token, TokenWithSpan};

use crate::errors::AtSpan;
use crate::identifiers::fold;
use crate::statements::access::{
    AccessStatement, GrantClause, GrantObjects, GrantStatement, Identity, MembershipOptions, MembershipStatement, OwnedObjectKind,
    RoleName, RoleOption, RoleSetting, Secret,
};
use crate::statements::reader::{TokenReader, text};
use crate::statements::routines::RoutineKind;
use crate::words::is_word;

/// Parses a statement about roles, privileges or ownership. Returns `None` for other statements.
pub(crate) fn parse(tokens: &[TokenWithSpan]) -> Result<Option<AccessStatement>, SqlError> {
    let is = |position: usize, words: &[&str]| words.iter().any(|word| is_word(tokens.get(position), word));
    let mut reader = TokenReader { tokens, at: 1 };
    let is_role = is(1, &["ROLE", "USER", "GROUP"]);
    let statement = if is(0, &["GRANT"]) {
        reader.grant(false)?
    } else if is(0, &["REVOKE"]) {
        reader.grant(true)?
    } else if is(0, &["CREATE"]) && is_role && !is(2, &["MAPPING"]) {
        let is_user = is(1, &["USER"]);
        reader.at = 2;
        reader.create_role(is_user)?
    } else if is(0, &["ALTER"]) && is_role && !is(2, &["MAPPING"]) {
        reader.at = 2;
        reader.alter_role()?
    } else if is(0, &["DROP"]) && is_role && !is(2, &["MAPPING"]) {
        reader.at = 2;
        let if_exists = reader.words(&["IF", "EXISTS"]);
        AccessStatement::DropRoles { roles: reader.list(TokenReader::role)?, if_exists }
    } else if is(0, &["ALTER"]) && is(1, &["DEFAULT"]) && is(2, &["PRIVILEGES"]) {
        reader.at = 3;
        reader.defaults()?
    } else if is(0, &["REASSIGN"]) {
        reader.expect(&["OWNED"])?;
        reader.expect(&["BY"])?;
        let from = reader.list(TokenReader::role)?;
        reader.expect(&["TO"])?;
        AccessStatement::Reassign { from, to: reader.role()? }
    } else if is(0, &["DROP"]) && is(1, &["OWNED"]) {
        reader.at = 2;
        reader.expect(&["BY"])?;
        let roles = reader.list(TokenReader::role)?;
        AccessStatement::DropOwned { roles, cascade: reader.behavior() }
    } else if is(0, &["ALTER"]) && is(tokens.len().saturating_sub(3), &["OWNER"]) && is(tokens.len().saturating_sub(2), &["TO"]) {
        match reader.owner()? {
            Some(statement) => statement,
            None => return Ok(None),
        }
    } else if is(0, &["SET", "RESET"]) {
        match reader.become_role()? {
            Some(statement) => statement,
            None => return Ok(None),
        }
    } else {
        return Ok(None);
    };
    reader.end()?;
    Ok(Some(statement))
}

/// Returns the positions of the passwords in CREATE ROLE or ALTER ROLE.
pub(crate) fn passwords(tokens: &[TokenWithSpan]) -> impl Iterator<Item = Span> + '_ {
    let is_statement = ["CREATE", "ALTER"].iter().any(|word| is_word(tokens.first(), word))
        && ["ROLE", "USER", "GROUP"].iter().any(|word| is_word(tokens.get(1), word));
    let pairs = tokens.windows(2).filter(move |_| is_statement);
    pairs.filter(|pair| is_word(pair.first(), "PASSWORD") && text(&pair[1].token).is_some()).map(|pair| pair[1].span)
}

impl TokenReader<'_> {
    pub(crate) fn role(&mut self) -> Result<RoleName, SqlError> {
        // Old versions of PostgreSQL required GROUP before the name of a group.
        self.word("GROUP");
        if self.word("CURRENT_USER") || self.word("CURRENT_ROLE") {
            return Ok(RoleName::Current);
        }
        if self.word("SESSION_USER") {
            return Ok(RoleName::Session);
        }
        if self.word("PUBLIC") {
            return Ok(RoleName::Public);
        }
        self.ident().map(RoleName::Named)
    }

    /// Consumes an optional CASCADE or RESTRICT, and returns whether it was CASCADE.
    fn behavior(&mut self) -> bool {
        let cascade = self.word("CASCADE");
        if !cascade {
            self.word("RESTRICT");
        }
        cascade
    }

    fn granted_by(&mut self) -> Result<Option<RoleName>, SqlError> {
        if self.words(&["GRANTED", "BY"]) { self.role().map(Some) } else { Ok(None) }
    }

    // --- roles --------------------------------------------------------------------------------

    fn create_role(&mut self, is_user: bool) -> Result<AccessStatement, SqlError> {
        let name = self.ident()?;
        let mut options = self.options()?;
        if is_user {
            options.insert(0, RoleOption::Login(true));
        }
        Ok(AccessStatement::CreateRole { name, options })
    }

    fn options(&mut self) -> Result<Vec<RoleOption>, SqlError> {
        self.word("WITH");
        let mut options = vec![];
        while self.next().is_some() {
            options.push(self.option()?);
        }
        Ok(options)
    }

    fn option(&mut self) -> Result<RoleOption, SqlError> {
        type Flag = (&'static str, &'static str, fn(bool) -> RoleOption);
        const FLAGS: [Flag; 7] = [
            ("SUPERUSER", "NOSUPERUSER", RoleOption::Superuser),
            ("INHERIT", "NOINHERIT", RoleOption::Inherit),
            ("CREATEROLE", "NOCREATEROLE", RoleOption::CreateRole),
            ("CREATEDB", "NOCREATEDB", RoleOption::CreateDb),
            ("LOGIN", "NOLOGIN", RoleOption::Login),
            ("REPLICATION", "NOREPLICATION", RoleOption::Replication),
            ("BYPASSRLS", "NOBYPASSRLS", RoleOption::BypassRls),
        ];
        for (yes, no, option) in FLAGS {
            if self.word(yes) {
                return Ok(option(true));
            }
            if self.word(no) {
                return Ok(option(false));
            }
        }
        let names = |reader: &mut Self| reader.list(|reader| reader.ident().map(|ident| fold(&ident)));
        if self.words(&["CONNECTION", "LIMIT"]) {
            let is_negative = self.sign(&Token::Minus);
            let Some(Token::Number(digits, _)) = self.next().map(|token| &token.token) else { return self.unexpected() };
            let Ok(limit) = digits.parse::<i64>() else { return self.unexpected() };
            self.at += 1;
            return Ok(RoleOption::ConnectionLimit(if is_negative { -limit } else { limit }));
        }
        if self.words(&["UNENCRYPTED", "PASSWORD"]) {
            return Err(SqlError::unsupported("UNENCRYPTED PASSWORD")
                .with_hint("Remove UNENCRYPTED to store the password in encrypted form instead."));
        }
        if self.words(&["ENCRYPTED", "PASSWORD"]) || self.word("PASSWORD") {
            return Ok(RoleOption::Password(if self.word("NULL") { None } else { Some(Secret(self.string()?)) }));
        }
        if self.words(&["VALID", "UNTIL"]) {
            return Ok(RoleOption::ValidUntil(self.string()?));
        }
        if self.words(&["IN", "ROLE"]) || self.words(&["IN", "GROUP"]) {
            return Ok(RoleOption::In(names(self)?));
        }
        if self.word("ROLE") || self.word("USER") {
            return Ok(RoleOption::Members(names(self)?));
        }
        if self.word("ADMIN") {
            return Ok(RoleOption::Admins(names(self)?));
        }
        self.unexpected()
    }

    fn alter_role(&mut self) -> Result<AccessStatement, SqlError> {
        if self.word("ALL") {
            return Err(SqlError::unsupported("ALTER ROLE ALL"));
        }
        let role = self.role()?;
        if self.words(&["RENAME", "TO"]) {
            return Ok(AccessStatement::RenameRole { role, to: self.ident()? });
        }
        if self.words(&["IN", "DATABASE"]) {
            // A role's settings for the first database apply in all databases.
            let database = self.ident()?;
            if fold(&database) != FIRST_DATABASE.1 {
                return Err(SqlError::unsupported("settings of a role for one database").at_span(database.span));
            }
            if !self.is("SET") && !self.is("RESET") {
                return self.unexpected();
            }
        }
        if let Some(setting) = self.setting()? {
            return Ok(AccessStatement::SetForRole { role, setting });
        }
        // ALTER GROUP … ADD USER
        let adds = self.words(&["ADD", "USER"]);
        if adds || self.words(&["DROP", "USER"]) {
            let RoleName::Named(group) = role else { return self.unexpected() };
            let members = self.list(TokenReader::role)?;
            let statement =
                MembershipStatement { groups: vec![group], members, revokes: !adds, options: MembershipOptions::default(), by: None };
            return Ok(AccessStatement::Membership(statement));
        }
        Ok(AccessStatement::AlterRole { role, options: self.options()? })
    }

    /// Parses the SET or RESET clause of ALTER ROLE or ALTER DATABASE, if one comes next.
    pub(crate) fn setting(&mut self) -> Result<Option<RoleSetting>, SqlError> {
        if self.word("RESET") {
            return Ok(Some(if self.word("ALL") { RoleSetting::ResetAll } else { RoleSetting::Reset(self.parameter()?) }));
        }
        if !self.word("SET") {
            return Ok(None);
        }
        let name = self.parameter()?;
        if !self.word("TO") && !self.sign(&Token::Eq) {
            return self.unexpected();
        }
        match self.word("DEFAULT") {
            true => Ok(Some(RoleSetting::Reset(name))),
            false => Ok(Some(RoleSetting::Set(name, self.values()?))),
        }
    }

    pub(crate) fn parameter(&mut self) -> Result<String, SqlError> {
        if self.words(&["TIME", "ZONE"]) {
            return Ok("timezone".into());
        }
        let name = self.name()?;
        let parts: Vec<String> = name.0.iter().filter_map(|part| part.as_ident()).map(fold).collect();
        Ok(parts.join("."))
    }

    /// Parses the comma-separated values of a SET clause, and returns them as one string.
    fn values(&mut self) -> Result<String, SqlError> {
        let values = self.list(|reader| {
            let sign = if reader.sign(&Token::Minus) { "-" } else { "" };
            let value = match reader.next().map(|token| &token.token) {
                Some(Token::Number(digits, _)) => digits.clone(),
                Some(Token::Word(word)) if word.quote_style.is_some() => quire_error::quoted(&word.value),
                Some(Token::Word(word)) => word.value.clone(),
                Some(token) => match text(token) {
                    Some(text) => text.to_string(),
                    None => return reader.unexpected(),
                },
                None => return reader.unexpected(),
            };
            reader.at += 1;
            Ok(format!("{sign}{value}"))
        })?;
        Ok(values.join(", "))
    }

    /// Parses SET or RESET of ROLE or SESSION AUTHORIZATION. Returns `None` for other parameters.
    fn become_role(&mut self) -> Result<Option<AccessStatement>, SqlError> {
        let resets = is_word(self.tokens.first(), "RESET");
        let local = !resets && self.word("LOCAL");
        // SET SESSION ROLE, but SET SESSION AUTHORIZATION and SET SESSION SESSION AUTHORIZATION.
        let next_is = |word: &str, after: usize| is_word(self.tokens.get(self.at + after), word);
        if !resets && !local && next_is("SESSION", 0) && !next_is("AUTHORIZATION", 1) {
            self.at += 1;
        }
        // `role.name` is a custom parameter.
        if self.tokens.get(self.at + 1).is_some_and(|token| token.token == Token::Period) {
            return Ok(None);
        }
        let what = if self.words(&["SESSION", "AUTHORIZATION"]) {
            Identity::SessionAuthorization
        } else if self.is("ROLE") || self.is("SESSION_AUTHORIZATION") {
            let what = if self.is("ROLE") { Identity::Role } else { Identity::SessionAuthorization };
            self.at += 1;
            if !resets && !self.word("TO") {
                self.sign(&Token::Eq);
            }
            what
        } else {
            return Ok(None);
        };
        if resets {
            return Ok(Some(AccessStatement::SetIdentity { what, local, role: None, resets }));
        }
        if self.word("DEFAULT") || what == Identity::Role && self.word("NONE") {
            return Ok(Some(AccessStatement::SetIdentity { what, local, role: None, resets }));
        }
        let role = match self.next().and_then(|token| Some((text(&token.token)?.to_string(), token.span))) {
            Some((name, span)) => {
                self.at += 1;
                let mut ident = Ident::with_quote('"', name);
                ident.span = span;
                ident
            }
            None => self.ident()?,
        };
        let role = Some(role).filter(|role| !(what == Identity::Role && fold(role) == "none"));
        Ok(Some(AccessStatement::SetIdentity { what, local, role, resets }))
    }

    // --- privileges ---------------------------------------------------------------------------

    fn grant(&mut self, revokes: bool) -> Result<AccessStatement, SqlError> {
        let names_objects = self.tokens.iter().any(|token| is_word(Some(token), "ON"));
        let option = revokes && names_objects && self.words(&["GRANT", "OPTION", "FOR"]);
        if !names_objects {
            return self.membership(revokes).map(AccessStatement::Membership);
        }
        let (rights, columns_of_all) = self.rights()?;
        self.expect(&["ON"])?;
        let on = self.objects()?;
        let grant = self.grantees(rights, columns_of_all, revokes, option)?;
        Ok(AccessStatement::Grant(GrantStatement { on, grant }))
    }

    /// Parses the GRANT or REVOKE of roles, after its first word.
    fn membership(&mut self, revokes: bool) -> Result<MembershipStatement, SqlError> {
        let mut named = vec![];
        if revokes && is_word(self.tokens.get(self.at + 1), "OPTION") {
            named.push((self.ident()?, false));
            self.expect(&["OPTION", "FOR"])?;
        }
        let groups = self.list(TokenReader::ident)?;
        self.expect(&[if revokes { "FROM" } else { "TO" }])?;
        let members = self.list(TokenReader::role)?;
        if !revokes && self.word("WITH") {
            named = self.list(|reader| {
                let name = reader.ident()?;
                let is_on = reader.word("OPTION") || reader.word("TRUE");
                if is_on || reader.word("FALSE") { Ok((name, is_on)) } else { reader.unexpected() }
            })?;
        }
        let mut options = MembershipOptions::default();
        for (name, is_on) in named {
            match fold(&name).as_str() {
                "admin" => options.admin = Some(is_on),
                "inherit" => options.inherit = Some(is_on),
                "set" => options.set = Some(is_on),
                other => return Err(SqlError::syntax(format!("unrecognized role option \"{other}\"")).at_span(name.span)),
            }
        }
        let by = self.granted_by()?;
        // No membership depends on another, so CASCADE and RESTRICT do the same.
        if revokes {
            self.behavior();
        }
        Ok(MembershipStatement { groups, members, revokes, options, by })
    }

    #[allow(clippy::type_complexity)]
    fn rights(&mut self) -> Result<(Option<Vec<(Rights, Vec<Ident>)>>, Vec<Ident>), SqlError> {
        if self.word("ALL") {
            self.word("PRIVILEGES");
            return Ok((None, self.columns()?));
        }
        let right = |reader: &mut Self| {
            let found = Rights::ALL.iter().find(|(_, _, name)| reader.is(name)).map(|(right, ..)| *right);
            let found = found.or_else(|| reader.is("TEMP").then_some(Rights::TEMPORARY));
            let Some(right) = found else {
                let name = reader.ident()?;
                return Err(SqlError::syntax(format!("unrecognized privilege type \"{}\"", fold(&name))).at_span(name.span));
            };
            reader.at += 1;
            Ok((right, reader.columns()?))
        };
        Ok((Some(self.list(right)?), vec![]))
    }

    fn columns(&mut self) -> Result<Vec<Ident>, SqlError> {
        if !self.sign(&Token::LParen) {
            return Ok(vec![]);
        }
        let columns = self.list(TokenReader::ident)?;
        if self.sign(&Token::RParen) { Ok(columns) } else { self.unexpected() }
    }

    fn grantees(
        &mut self,
        rights: Option<Vec<(Rights, Vec<Ident>)>>,
        columns_of_all: Vec<Ident>,
        revokes: bool,
        option: bool,
    ) -> Result<GrantClause, SqlError> {
        self.expect(&[if revokes { "FROM" } else { "TO" }])?;
        let roles = self.list(TokenReader::role)?;
        let option = option || !revokes && self.words(&["WITH", "GRANT", "OPTION"]);
        let by = self.granted_by()?;
        let cascade = revokes && self.behavior();
        Ok(GrantClause { rights, columns_of_all, roles, revokes, option, by, cascade })
    }

    fn objects(&mut self) -> Result<GrantObjects, SqlError> {
        if self.word("ALL") {
            const KINDS: [(&str, fn(Vec<Ident>) -> GrantObjects); 5] = [
                ("TABLES", |schemas| GrantObjects::All(ObjectKind::Table, schemas)),
                ("SEQUENCES", |schemas| GrantObjects::All(ObjectKind::Sequence, schemas)),
                ("FUNCTIONS", |schemas| GrantObjects::AllRoutines(RoutineKind::Function, schemas)),
                ("PROCEDURES", |schemas| GrantObjects::AllRoutines(RoutineKind::Procedure, schemas)),
                ("ROUTINES", |schemas| GrantObjects::AllRoutines(RoutineKind::Routine, schemas)),
            ];
            let Some((_, all_in)) = KINDS.into_iter().find(|(word, _)| self.word(word)) else { return self.unexpected() };
            self.expect(&["IN", "SCHEMA"])?;
            return self.list(TokenReader::ident).map(all_in);
        }
        // A table may be named like a kind of object, as in `ON schema TO r`.
        let after_word = self.tokens.get(self.at + 1);
        let ends_name = after_word.is_some_and(|token| matches!(token.token, Token::Comma | Token::Period));
        if ends_name || is_word(after_word, "TO") || is_word(after_word, "FROM") {
            return Ok(GrantObjects::Relations(self.list(TokenReader::name)?));
        }
        if let Some(kind) = self.kind() {
            return Ok(GrantObjects::Routines(self.list(|reader| reader.routine(kind))?));
        }
        const OTHERS: [(&[&str], &str); 5] = [
            (&["LANGUAGE"], "language"),
            (&["TABLESPACE"], "tablespace"),
            (&["FOREIGN", "DATA", "WRAPPER"], "foreign-data wrapper"),
            (&["LARGE", "OBJECT"], "large object"),
            (&["PARAMETER"], "parameter"),
        ];
        if self.word("SEQUENCE") {
            return Ok(GrantObjects::Sequences(self.list(TokenReader::name)?));
        }
        if self.word("SCHEMA") {
            return Ok(GrantObjects::Schemas(self.list(TokenReader::ident)?));
        }
        if self.word("DATABASE") {
            return Ok(GrantObjects::Databases(self.list(TokenReader::ident)?));
        }
        if self.words(&["FOREIGN", "SERVER"]) {
            return Ok(GrantObjects::Servers(self.list(TokenReader::ident)?));
        }
        if self.word("TYPE") || self.word("DOMAIN") {
            return Ok(GrantObjects::Types(self.list(TokenReader::name)?));
        }
        if let Some((_, kind)) = OTHERS.into_iter().find(|(words, _)| self.words(words)) {
            // No such object exists, so the names and argument lists are only kept as text.
            let begin = self.at;
            while self.next().is_some() && !self.is("TO") && !self.is("FROM") {
                self.at += 1;
            }
            let name: String = self.tokens[begin..self.at].iter().map(|token| token.token.to_string()).collect();
            return Ok(GrantObjects::Others(kind, name));
        }
        self.word("TABLE");
        Ok(GrantObjects::Relations(self.list(TokenReader::name)?))
    }

    fn defaults(&mut self) -> Result<AccessStatement, SqlError> {
        let mut owners = vec![];
        let mut schemas = vec![];
        loop {
            if self.words(&["FOR", "ROLE"]) || self.words(&["FOR", "USER"]) {
                owners = self.list(TokenReader::role)?;
            } else if self.words(&["IN", "SCHEMA"]) {
                schemas = self.list(TokenReader::ident)?;
            } else {
                break;
            }
        }
        let revokes = self.word("REVOKE");
        if !revokes {
            self.expect(&["GRANT"])?;
        }
        let option = revokes && self.words(&["GRANT", "OPTION", "FOR"]);
        let (rights, columns) = self.rights()?;
        if !columns.is_empty() || rights.iter().flatten().any(|(_, columns)| !columns.is_empty()) {
            return Err(SqlError::new(sqlstate::INVALID_GRANT_OPERATION, "default privileges cannot be set for columns"));
        }
        self.expect(&["ON"])?;
        const KINDS: [(&str, ObjectKind); 6] = [
            ("TABLES", ObjectKind::Table),
            ("SEQUENCES", ObjectKind::Sequence),
            ("FUNCTIONS", ObjectKind::Function),
            ("ROUTINES", ObjectKind::Function),
            ("TYPES", ObjectKind::Type),
            ("SCHEMAS", ObjectKind::Schema),
        ];
        let Some((_, kind)) = KINDS.into_iter().find(|(word, _)| self.word(word)) else { return self.unexpected() };
        let grant = self.grantees(rights, vec![], revokes, option)?;
        Ok(AccessStatement::Defaults { owners, schemas, kind, grant })
    }

    /// Parses ALTER … OWNER TO. Returns `None` for other kinds of objects, and for an ALTER TABLE with further actions.
    fn owner(&mut self) -> Result<Option<AccessStatement>, SqlError> {
        const OTHERS: [(&[&str], &str); 3] =
            [(&["LARGE", "OBJECT"], "large object"), (&["SUBSCRIPTION"], "subscription"), (&["OPERATOR"], "operator")];
        let kind = match () {
            () if self.word("TABLE") => OwnedObjectKind::Table,
            () if self.words(&["FOREIGN", "TABLE"]) => OwnedObjectKind::ForeignTable,
            () if self.word("SERVER") => OwnedObjectKind::Server,
            () if self.word("VIEW") => OwnedObjectKind::View,
            () if self.words(&["MATERIALIZED", "VIEW"]) => OwnedObjectKind::MaterializedView,
            () if self.word("SEQUENCE") => OwnedObjectKind::Sequence,
            () if self.word("SCHEMA") => OwnedObjectKind::Schema,
            () if self.word("DATABASE") => OwnedObjectKind::Database,
            () if self.word("TYPE") || self.word("DOMAIN") => OwnedObjectKind::Type,
            () => match OTHERS.into_iter().find(|(words, _)| self.words(words)) {
                Some((_, kind)) => OwnedObjectKind::Other(kind),
                None => return Ok(None),
            },
        };
        let if_exists = self.words(&["IF", "EXISTS"]);
        self.word("ONLY");
        let name = match kind {
            OwnedObjectKind::Other(_) => {
                let name = self.name()?;
                self.at = self.tokens.len().saturating_sub(3);
                name
            }
            _ => self.name()?,
        };
        match self.words(&["OWNER", "TO"]) {
            true => Ok(Some(AccessStatement::Owner { kind, name, if_exists, owner: self.role()? })),
            false => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{AccessStatement, parse, passwords};
    use crate::words::tokens;

    #[test]
    fn postgres_spellings_are_understood() {
        for sql in [
            "CREATE USER a PASSWORD 'x'",
            "CREATE ROLE \"B\" WITH NOSUPERUSER INHERIT LOGIN ENCRYPTED PASSWORD 'x' VALID UNTIL '2030-01-01' CONNECTION LIMIT -1 IN ROLE c, d ADMIN e",
            "CREATE GROUP g",
            "ALTER ROLE a WITH PASSWORD NULL",
            "ALTER USER a RENAME TO b",
            "ALTER ROLE a SET search_path TO \"$user\", x",
            "ALTER ROLE a IN DATABASE quire SET work_mem = '4MB'",
            "ALTER ROLE CURRENT_USER RESET ALL",
            "ALTER GROUP g ADD USER a, b",
            "DROP ROLE IF EXISTS a, b",
            "GRANT a, b TO c WITH ADMIN OPTION GRANTED BY quire",
            "REVOKE ADMIN OPTION FOR a FROM b CASCADE",
            "GRANT SELECT, INSERT (a, b) ON TABLE s.t, u TO PUBLIC, CURRENT_USER WITH GRANT OPTION",
            "GRANT ALL PRIVILEGES ON ALL TABLES IN SCHEMA s TO a",
            "REVOKE GRANT OPTION FOR ALL ON SEQUENCE s FROM GROUP a RESTRICT",
            "GRANT TEMP, CONNECT ON DATABASE quire TO a",
            "GRANT EXECUTE ON FUNCTION f(int, text) TO a",
            "ALTER DEFAULT PRIVILEGES FOR ROLE a IN SCHEMA s GRANT SELECT ON TABLES TO b",
            "ALTER DEFAULT PRIVILEGES REVOKE ALL ON FUNCTIONS FROM PUBLIC",
            "REASSIGN OWNED BY a, b TO c",
            "DROP OWNED BY a CASCADE",
            "ALTER TABLE ONLY s.t OWNER TO a",
            "SET SESSION AUTHORIZATION 'a'",
            "SET SESSION SESSION AUTHORIZATION DEFAULT",
            "RESET SESSION AUTHORIZATION",
            "SET LOCAL ROLE a",
            "SET ROLE NONE",
            "SET role TO 'a'",
        ] {
            match parse(&tokens(sql)) {
                Ok(Some(_)) => {}
                other => panic!("{sql}: {other:?}"),
            }
        }
    }

    #[test]
    fn others_are_the_parsers() {
        for sql in [
            "SET search_path TO a",
            "RESET ALL",
            "CREATE TABLE role (a int)",
            "ALTER TABLE t RENAME TO u",
            "SELECT 1",
            "DROP USER MAPPING",
            "ALTER TABLE t ADD COLUMN a int, OWNER TO b",
        ] {
            assert!(matches!(parse(&tokens(sql)), Ok(None)), "{sql}");
        }
    }

    #[test]
    fn what_is_wrong_is_said_where_it_stands() {
        for (sql, message) in [
            ("CREATE ROLE a SUPERMAN", "syntax error at or near \"SUPERMAN\""),
            ("GRANT fly ON t TO a", "unrecognized privilege type \"fly\""),
            ("GRANT SELECT ON t TO", "syntax error at end of input"),
            ("DROP ROLE a b", "syntax error at or near \"b\""),
        ] {
            assert_eq!(parse(&tokens(sql)).expect_err(sql).message, message);
        }
    }

    #[test]
    fn passwords_are_found_and_never_shown() {
        let tokens = tokens("ALTER USER a VALID UNTIL 'x' PASSWORD 'secret'");
        let found: Vec<_> = passwords(&tokens).map(|span| (span.start.column, span.end.column)).collect();
        assert_eq!(found, [(39, 47)]);
        let Ok(Some(statement @ AccessStatement::AlterRole { .. })) = parse(&tokens) else { panic!("it is one") };
        assert!(!format!("{statement:?}").contains("secret"));
    }
}
