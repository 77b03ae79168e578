//! Skips parsing and binding for a statement text that the session has seen before, or that differs from such a text only in its constants.

use std::sync::Arc;

use quire_binder::Type;
use quire_binder::tree::walk::Node;
use quire_binder::tree::{FileFormat, Source, Statement};
use quire_syntax::parse;
use quire_syntax::parse::ParsedStatement;
use quire_syntax::short_texts::is_short;
use quire_syntax::tokens::long_names;
use quire_types::{ConstraintKind, SqlType};
use quire_values::parse_text;

use crate::base::constants::is_transient;
use crate::base::row_value::RowValue;
use crate::base::wire_type::WireType;
use crate::planner::parameters::{Parameters, StatementOrigin, substitute_values_in};
use crate::session::analysis::inferred;
use crate::session::connection::Session;
use crate::session::executable::Executable;
use crate::session::prepared::{Prepared, Request, ReusableStatement};
use crate::session::templates::Template;
use crate::session::text_cache::{TEXT_BYTES_MAX, TemplateForm};
use crate::session::transactions::transaction_block::is_transaction_control;

/// The maximum number of prepared forms cached for one statement template: for constants of different types (`5` and `5.5`), and for a few
/// roles.
const FORMS_MAX: usize = 4;

/// The types for which a literal means the same as a parameter with the literal's text.
const PLAIN_TYPES: [Type; 16] = [
    Type::BOOL,
    Type::INT2,
    Type::INT4,
    Type::INT8,
    Type::NUMERIC,
    Type::FLOAT4,
    Type::FLOAT8,
    Type::TEXT,
    Type::VARCHAR,
    Type::BPCHAR,
    Type::UUID,
    Type::DATE,
    Type::TIMESTAMP,
    Type::TIMESTAMPTZ,
    Type::JSON,
    Type::JSONB,
];

impl Session {
    /// Returns the cached parse of the text of a Parse message.
    pub fn cached_statement(&self, sql: &str) -> Option<Arc<ParsedStatement>> {
        self.texts.prepared.get(sql).map(|known| known.statement.parsed.clone())
    }

    /// Caches the prepared statement of a Parse message if its text recurs. `bytes` is the length of the text as sent.
    pub fn remember(&mut self, prepared: &Arc<Prepared>, bytes: usize) {
        let text = &prepared.statement.parsed.source;
        let is_known = self.texts.prepared.get(text).is_some_and(|known| Arc::ptr_eq(known, prepared));
        if !is_known && self.texts.prepared.recurs(text) && self.may_cache(&prepared.statement, bytes) {
            self.texts.prepared.insert(text, prepared.clone());
        }
    }

    /// Creates a request for each statement of a query string, and caches a single statement that recurs. `bytes` is the length of the
    /// string as sent.
    pub fn requests(&mut self, statements: Vec<ParsedStatement>, bytes: usize) -> Vec<Request> {
        let requests: Vec<Request> =
            statements.into_iter().map(|parsed| Request::of(Arc::new(ReusableStatement::of(parsed)), vec![])).collect();
        if let [Request { statement, source, .. }] = &requests[..]
            && self.texts.simple.recurs(source)
            && self.may_cache(statement, bytes)
        {
            self.texts.simple.insert(source, statement.clone());
        }
        requests
    }

    /// Whether a statement may be cached by its text: it is of a kind that recurs, and its syntax tree depends on the text alone. A text
    /// that is shorter than the `bytes` sent had a name truncated, and the client must get that notice each time.
    fn may_cache(&self, statement: &ReusableStatement, bytes: usize) -> bool {
        let ParsedStatement { command, source } = &*statement.parsed;
        let (text, database) = (source.to_lowercase().replace('"', ""), self.statement.options.database.to_lowercase());
        (statement.is_of_rows || command.sql().is_some_and(is_transaction_control))
            && source.len() == bytes
            && !text.contains(&format!("{database}."))
    }

    /// Returns a request for a query string without parsing it, if the string is cached, verbatim or with parameters in place of its
    /// constants.
    pub fn cached_request(&mut self, sql: &str) -> Option<Request> {
        if let Some(known) = self.texts.simple.get(sql) {
            return Some(Request::of(known.clone(), vec![]));
        }
        let settings = self.statement.in_force();
        if sql.len() > TEXT_BYTES_MAX || !settings.keeps_plans || !settings.row_programs {
            return None;
        }
        let template = Template::of(sql)?;
        let prepared = self.prepared_template(sql, &template)?;
        Some(Request {
            values: self.read_constants(&template, &prepared.parameters)?,
            expected: Some(prepared.statement.executable(&self.statement)?),
            statement: prepared.statement.clone(),
            source: Arc::<str>::from(sql).into(),
        })
    }

    fn prepared_template(&mut self, sql: &str, template: &Template<'_>) -> Option<Arc<Prepared>> {
        if !self.texts.templates.recurs(&template.text) {
            return None;
        }
        self.enter_likely_scope()?;
        let (context, given) = (self.statement.binding_context().ok()?, template.constants.iter().map(|(_, ty)| *ty));
        let forms = self.texts.templates.get(&template.text).map(Vec::as_slice).unwrap_or_default();
        if let Some(form) = forms.iter().find(|form| form.context == context && form.given.iter().copied().eq(given.clone())) {
            return form.prepared.clone();
        }
        let mut forms = forms[forms.len().saturating_sub(FORMS_MAX - 1)..].to_vec();
        self.enter_scope_to_prepare()?;
        let prepared = self.try_template(sql, template, given.clone().collect()).map(Arc::new);
        forms.push(TemplateForm { context, given: given.collect(), prepared: prepared.clone() });
        self.texts.templates.insert(&template.text, forms);
        prepared
    }

    /// Prepares a statement template (the text with parameters in place of its constants) if it is cheap to run and binds to the same tree
    /// as the original text. Returns `None` for an invalid text, whose error is reported when it runs.
    fn try_template(&self, sql: &str, template: &Template<'_>, given: Vec<Type>) -> Option<Prepared> {
        if !is_short(sql) || long_names::cut(sql).is_some() || FileFormat::is_named_in(sql) {
            return None;
        }
        let (cx, text) = (&self.statement, ReusableStatement::of(only_statement(sql)?));
        let written = text.parsed.command.sql().filter(|written| self.binds_briefly(written) && self.may_cache(&text, sql.len()))?;
        let meant = cx.bind_with(&text.parameters, &mut |binder| binder.statement(written)).ok()?.statement;
        let (parsed, env) = (Arc::new(only_statement(&template.text)?), text.parameters.environment(&cx.cell));
        let open = parsed.command.sql()?;
        let bound = inferred(&env, &Parameters::new(given, vec![], StatementOrigin::Client), &mut |binder| binder.statement(open)).ok()?;
        let parameters: Vec<WireType> = bound.findings.parameters.iter().map(|ty| WireType::new(*ty, &env.catalog)).collect();
        let is_plain = |ty: &WireType| PLAIN_TYPES.contains(&ty.bound) || matches!(ty.stored(), SqlType::Enum(_));
        if !parameters.iter().all(is_plain) || env.has_timed_literal() || has_computed_index(&meant) {
            return None;
        }
        let mut filled = bound.statement.clone();
        let values = self.read_constants(template, &parameters)?;
        substitute_values_in(&mut filled, &values, &cx.cell).ok().filter(|()| filled == meant)?;
        let mut statement =
            ReusableStatement::new(parsed, Parameters::new(bound.findings.parameters.clone(), vec![], StatementOrigin::Client));
        statement.is_template = true;
        let executable = statement.keep(Executable::new(cx, bound, &statement.parameters, &env).ok()?);
        let is_brief = executable.for_values(cx, &values).is_brief();
        is_brief.then(|| Prepared { statement: Arc::new(statement), parameters, columns: None, analysed: None })
    }

    /// Parses the constants that were taken out of a statement's text as values of the parameters that replace them. Returns `None` to
    /// leave a constant to the binder, whose errors have positions.
    fn read_constants(&self, template: &Template<'_>, types: &[WireType]) -> Option<Vec<RowValue>> {
        let read = |text: &str, ty: WireType| match ty.read_plain_text(text) {
            None if !is_transient(text, ty.stored()) => {
                parse_text(ty.stored(), text, &self.time_context()).ok().map(|array| ty.value_of(&array))
            }
            plain => plain,
        };
        template.constants.iter().zip(types).map(|((text, _), ty)| read(text, *ty)).collect()
    }
}

fn only_statement(sql: &str) -> Option<ParsedStatement> {
    parse::split(&Arc::<str>::from(sql).into()).ok().filter(|statements| statements.len() == 1)?.pop()
}

/// Whether the statement uses a table with an index that has more than plain key columns, such as a predicate or an expression. A
/// constant's value may then decide whether the index applies.
fn has_computed_index(statement: &Statement) -> bool {
    let mut found = false;
    statement.walk(&mut |node| {
        if let Node::Relation(relation) = node
            && let Source::Table(table) = &relation.source
        {
            found |= table.def.constraints.iter().any(|constraint| matches!(constraint.kind, ConstraintKind::Index { form: Some(_), .. }));
        }
        !found
    });
    found
}
