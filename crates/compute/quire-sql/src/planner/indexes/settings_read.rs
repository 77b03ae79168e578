//! Finds the run-time parameters that the expressions of an index may read.
//!
//! A quoted body is not bound before it runs, so the analysis looks at its tokens. In doubt a parameter counts as read: that costs time in
//! sessions that change the parameter, but never gives a wrong result.

use std::sync::Arc;

use quire_binder::tree::{Constant, Expr, ExprKind, Function, Volatility};
use quire_binder::{Environment, FunctionArguments, Type, builtins};
use quire_settings::parameters::parameter;
use quire_settings::postgres_version::POSTGRES_VERSION;
use quire_syntax::dialect::DIALECT;
use quire_syntax::parse;
use quire_table::indexes::index_settings::IndexSettings;
use quire_types::function_properties::{Properties, Property};
use quire_types::json::sql_json::JsonFunction;
use quire_types::{Catalog, FunctionBody, FunctionDef};
use sqlparser::tokenizer::{Token, Tokenizer};

pub(super) const TEXT_SEARCH_CONFIG: &str = "default_text_search_config";
pub(super) const FLOAT_DIGITS: &str = "extra_float_digits";
const TIME_SETTINGS: [&str; 3] = ["timezone", "datestyle", "intervalstyle"];
const OUTPUT_SETTINGS: [&str; 2] = [FLOAT_DIGITS, "bytea_output"];
const TRIGRAM_SETTINGS: [&str; 3] =
    ["pg_trgm.similarity_threshold", "pg_trgm.word_similarity_threshold", "pg_trgm.strict_word_similarity_threshold"];

/// Words through which a function body can read any run-time parameter.
const DYNAMIC_WORDS: [&str; 4] = ["execute", "show", "pg_settings", "pg_show_all_settings"];
/// The SQL keywords that return the current role and are not also the names of functions.
const ROLE_KEYWORDS: [&str; 2] = ["current_role", "user"];

/// Returns the SQL texts that run when a function is called: its argument defaults and its body.
pub(super) fn function_texts(function: &FunctionDef) -> impl Iterator<Item = &str> {
    let (FunctionBody::Text(sql) | FunctionBody::Parsed { sql, .. }) = &function.body;
    function.arguments.iter().filter_map(|argument| argument.default.as_deref()).chain([sql.as_str()])
}

/// Finds the run-time parameters that an index's expressions read, given the functions that they may call and the CHECKs of the domains
/// that they cast to. Returns `None` if they run no user-defined code and read no parameter.
pub(crate) fn settings_read(
    env: &dyn Environment,
    exprs: &[Expr],
    functions: &[Arc<FunctionDef>],
    checks: &[String],
) -> Option<IndexSettings> {
    let catalog = env.catalog();
    let mut read = IndexSettings::default();
    exprs.iter().for_each(|expr| add_conversions(expr, catalog, &mut read));
    let casts_to_user_type = has_part(exprs, |part| matches!(part.kind, ExprKind::Cast(..)) && !part.ty.is_builtin());
    if functions.is_empty() && !casts_to_user_type && !read.may_differ() {
        return None;
    }
    let of_functions = functions.iter().map(|function| (BodyTokens::of(function_texts(function), catalog), Some(&**function)));
    let bodies: Vec<(BodyTokens, Option<&FunctionDef>)> =
        of_functions.chain(checks.iter().map(|check| (BodyTokens::of([check.as_str()], catalog), None))).collect();
    // One body may hand a time to another.
    let has_time = has_part(exprs, |part| takes_time(part, catalog))
        || functions.iter().flat_map(|function| function.types()).any(|ty| may_hold_time(Type::of_function(ty), catalog))
        || bodies.iter().any(|(words, _)| words.has_time);
    for (words, function) in bodies {
        let is_own = |name: &str| {
            let mut own = function.iter().flat_map(|function| &function.settings);
            own.any(|(own, _)| parameter(own).map_or(own.as_str(), |own| own.name).eq_ignore_ascii_case(name))
        };
        if !function.is_some_and(|function| is_proven_immutable(env, function)) {
            let optional = TIME_SETTINGS.iter().filter(|_| has_time).chain(TRIGRAM_SETTINGS.iter().filter(|_| words.has_percent));
            read.implicit.extend(OUTPUT_SETTINGS.iter().chain(&[TEXT_SEARCH_CONFIG]).chain(optional).copied().filter(|name| !is_own(name)));
        }
        if words.names.iter().any(|name| depends_on_version(name, catalog)) {
            read.implicit.insert(POSTGRES_VERSION);
        }
        read.explicit.extend(words.settings.into_iter().filter(|name| !is_own(name)));
        read.reads_any |= words.is_dynamic;
        read.reads_session |= words.reads_session;
        if !is_own("search_path") {
            read.names.extend(words.names);
            read.reads_path |= words.reads_path || words.is_dynamic;
        }
    }
    read.reads_path |= read.explicit.remove("search_path");
    Some(read)
}

/// Whether a name may mean a user's function at version 15, and a built-in one at version 18.
fn depends_on_version(name: &str, catalog: &Catalog) -> bool {
    let is_later = builtins::functions_named(name).iter().any(|function| function.is_later) || JsonFunction::named(name).is_some();
    is_later && catalog.functions.0.values().any(|function| function.name == name)
}

fn has_part(exprs: &[Expr], mut test: impl FnMut(&Expr) -> bool) -> bool {
    exprs.iter().any(|expr| expr.any(&mut test))
}

/// Whether an expression passes a date or time value to a user-defined function or to a domain's CHECK.
fn takes_time(expr: &Expr, catalog: &Catalog) -> bool {
    match &expr.kind {
        ExprKind::Call(call) if matches!(call.function, Function::User(_)) => call.args.iter().any(|arg| may_hold_time(arg.ty, catalog)),
        ExprKind::Cast(..) => !expr.ty.is_builtin() && may_hold_time(expr.ty, catalog),
        _ => false,
    }
}

/// Whether a function's body is a single expression whose value depends only on the arguments.
fn is_proven_immutable(env: &dyn Environment, function: &FunctionDef) -> bool {
    let (FunctionBody::Text(sql) | FunctionBody::Parsed { sql, .. }) = &function.body;
    if function.language != "sql" {
        return function.language == "internal";
    }
    let Ok(statements) = parse::parse(sql) else { return false };
    let [statement] = &statements[..] else { return false };
    let Ok((statement, _)) = FunctionArguments(function).bind(env, statement, false) else { return false };
    let (Some(body), catalog) = (statement.simple_expression(), env.catalog()) else { return false };
    let mut read = IndexSettings::default();
    add_conversions(body, catalog, &mut read);
    // Each session parses the literals of a body under its own settings.
    let has_time_literal = body.any(&mut |part| matches!(part.as_constant(), Some(Constant::Text(_))) && may_hold_time(part.ty, catalog));
    let has_defaults = function.arguments.iter().any(|argument| argument.default.is_some());
    body.volatility(catalog) == Volatility::Immutable && !read.may_differ() && !has_time_literal && !has_defaults
}

/// Adds to `read` the run-time parameters that an expression's type conversions depend on. PostgreSQL calls some of these conversions
/// immutable.
fn add_conversions(expr: &Expr, catalog: &Catalog, read: &mut IndexSettings) {
    expr.any(&mut |part| {
        let converted = match &part.kind {
            ExprKind::Cast(value, _) => std::slice::from_ref(&**value),
            ExprKind::Operator(operator, operands) if operator.function.properties.has(Property::CastsToText) => operands.as_slice(),
            ExprKind::Call(call) if part.calls(Property::CastsToText) => call.args.as_slice(),
            _ => return false,
        };
        converted.iter().for_each(|arg| add_conversion(arg.ty.base(catalog), part.ty.base(catalog), catalog, read));
        false
    });
}

fn add_conversion(from: Type, to: Type, catalog: &Catalog, read: &mut IndexSettings) {
    let is_time = |ty: Type| matches!(ty.category(catalog), b'D' | b'T');
    // The volatility of a cast between two such types tells whether it reads the time zone.
    if from.is(to) || is_time(from) && is_time(to) {
        return;
    }
    let item = |ty: Type| ty.element(catalog).filter(|_| ty.category(catalog) == b'A').unwrap_or(ty).base(catalog);
    let has_output_style = matches!(item(from).plain(), Type::FLOAT4 | Type::FLOAT8 | Type::BYTEA) || item(from).category(catalog) == b'G';
    if may_hold_time(from, catalog) || may_hold_time(to, catalog) {
        read.implicit.extend(TIME_SETTINGS.into_iter().chain(OUTPUT_SETTINGS));
    } else if has_output_style && item(to).category(catalog) == b'S' {
        read.implicit.extend(OUTPUT_SETTINGS);
    }
    let names_object = |ty: Type| builtins::type_info(item(ty).oid).is_some_and(|info| info.name.starts_with("reg"));
    read.reads_path |= names_object(from) || names_object(to);
}

/// Whether the values of a type may contain a date, a time or an interval.
fn may_hold_time(ty: Type, catalog: &Catalog) -> bool {
    match ty.category(catalog) {
        b'D' | b'T' | b'R' | b'C' => true,
        b'A' => ty.base(catalog).element(catalog).is_none_or(|element| may_hold_time(element, catalog)),
        _ => matches!(ty.plain(), Type::RECORD | Type::RECORD_ARRAY),
    }
}

/// The dependencies of a function body, as far as its tokens show them.
#[derive(Default)]
struct BodyTokens {
    /// The unqualified identifiers and the string constants in a function's body.
    names: Vec<String>,
    /// The constant arguments of `current_setting`.
    settings: Vec<String>,
    is_dynamic: bool,
    reads_session: bool,
    reads_path: bool,
    has_time: bool,
    /// Whether the body may use an operator of `pg_trgm` that compares with a threshold.
    has_percent: bool,
}

impl BodyTokens {
    fn of<'a>(texts: impl IntoIterator<Item = &'a str>, catalog: &Catalog) -> BodyTokens {
        let mut words = BodyTokens::default();
        for text in texts {
            match Tokenizer::new(&DIALECT, text).tokenize() {
                Ok(mut tokens) => {
                    tokens.retain(|token| !matches!(token, Token::Whitespace(_)));
                    (0..tokens.len()).for_each(|at| words.add(&tokens, at, catalog));
                }
                Err(_) => words.is_dynamic = true,
            }
        }
        words.has_time |= words.is_dynamic;
        words.has_percent |= words.is_dynamic;
        words
    }

    fn add(&mut self, tokens: &[Token], at: usize, catalog: &Catalog) {
        let name = match &tokens[at] {
            Token::Word(word) if word.quote_style.is_some() => word.value.clone(),
            Token::Word(word) => word.value.to_lowercase(),
            Token::SingleQuotedString(text) => {
                self.names.push(text.to_lowercase());
                return;
            }
            other => {
                self.has_percent |= other.to_string().contains('%');
                return;
            }
        };
        match (name.as_str(), &tokens[at + 1..]) {
            (
                "current_setting",
                [Token::LParen, Token::SingleQuotedString(setting), Token::RParen | Token::Comma | Token::DoubleColon, ..],
            ) => {
                self.settings.push(setting.to_lowercase());
            }
            ("current_setting", _) => self.is_dynamic = true,
            ("show_limit", _) => self.has_percent = true,
            // The columns of a table may have any type.
            ("from" | "join", [Token::Word(_), ..]) | ("type" | "rowtype", _) => self.has_time = true,
            (name, _) => {
                self.is_dynamic |= DYNAMIC_WORDS.contains(&name);
                self.reads_session |= ROLE_KEYWORDS.contains(&name) || Properties::of(name).has(Property::ReadsRoleOrTime);
                self.reads_path |= Properties::of(name).has(Property::ReadsSearchPath)
                    || name.starts_with("to_reg")
                    || name.starts_with("reg")
                        && builtins::type_named(name).is_some_and(|_| !matches!(name, "regconfig" | "regdictionary"));
                self.has_time |= may_give_time(name, catalog);
            }
        }
        if tokens[..at].last() != Some(&Token::Period) {
            self.names.push(name);
        }
    }
}

/// Whether a word in a function's body may name a type or a built-in function that yields a date, a time or an interval.
fn may_give_time(word: &str, catalog: &Catalog) -> bool {
    let is_time = |ty: &Type| matches!(ty.category(catalog), b'D' | b'T');
    // If only some overloads are for times, the time must come from elsewhere in the body.
    let overloads = builtins::functions_named(word);
    ["time", "date", "interval", "_tz", ":"].iter().any(|part| word.contains(part))
        || !overloads.is_empty() && overloads.iter().all(|function| is_time(&function.result) || function.arguments.iter().any(is_time))
        || builtins::type_named(word).is_some_and(|info| info.category == b'R')
        || catalog.types.0.values().any(|ty| ty.name == word && may_hold_time(Type::new(ty.id.0), catalog))
}
