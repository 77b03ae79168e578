//! Prints bound trees as SQL: for users as PostgreSQL 15 does, and for the catalog as [`crate::stored`] reads it.

mod calls;
mod change;
mod expr;
mod files;
mod from;
mod legacy;
mod query;
mod sql_json;

use std::collections::{HashMap, HashSet};

pub use calls::looks_like_call;
use quire_error::quoted;
use quire_syntax::marks;
use quire_types::{Catalog, Collation, FunctionBody, FunctionDef, SchemaId, SqlType, TextObjectKind, ViewRead, WHOLE_ROW};

use crate::stored::{Site, joined};
use crate::text_objects::{TextNames, stored_collation};
use crate::tree::{Aggregate, Body, Column, Expr, HiddenColumn, Id, Query, Relation, Statement, Window};
use crate::{Clause, Environment, Result, SqlError, Type};

/// The placeholder for a line break that also removes the spaces before it. No SQL text contains this character.
const BREAK: char = '\0';
/// The number of spaces by which a nested query is indented.
const STEP: i32 = 8;
/// The column from which indentation grows more slowly and wraps around, so that deep trees do not print as quadratic text.
const INDENT_MAX: i32 = 40;

/// The style of printed SQL, which depends on whether users or the catalog get the text.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Style {
    /// Prints SQL for display to users, and keeps redundant parentheses.
    Plain,
    /// SQL for users, without unneeded parentheses.
    Pretty,
    /// SQL for the catalog: on one line, with objects named by their ids, and without implicit casts.
    Stored,
    /// SQL for the catalog, in the syntax that older releases can read.
    Legacy,
}

/// How a column id of the bound tree is printed: as a name, as fixed text, or as an expression.
#[derive(Clone)]
enum Referent<'a> {
    /// A column, with the printed names of its relation and of itself.
    Column(String, String),
    /// A whole-row reference to the relation with this printed name.
    Row(String),
    /// Fixed text that is printed for the column wherever it appears.
    Text(String),
    Value(&'a Expr),
    Aggregate(&'a Aggregate, Option<&'a Window>),
}

/// Prints one bound query or expression as SQL text.
pub struct Printer<'a> {
    env: &'a dyn Environment,
    catalog: &'a Catalog,
    style: Style,
    /// Whether the text is printed without line breaks.
    is_flat: bool,
    /// The column at which lists of targets and relations wrap. A negative value disables wrapping.
    wrap: i64,
    indent: i32,
    /// Whether columns are printed qualified by their relations.
    qualifies: bool,
    /// Whether the outermost query leaves its columns unqualified if it reads one relation. Printing that query resets it.
    omits_sole_relation: bool,
    /// The printed names of the unqualified query's result columns that are not the relation's column of that name. A key with such a name
    /// stays qualified, or it would mean the result column.
    shadowing: Vec<String>,
    referents: HashMap<Id, Referent<'a>>,
    /// The unique printed name of each relation, and the printed names of its columns.
    relations: HashMap<Id, (String, Vec<String>)>,
    /// The relation names in use in the queries that are being printed.
    taken: HashSet<String>,
    /// The WITH queries in scope, each with its name and the names of its columns.
    ctes: Vec<(Id, &'a str, Vec<String>)>,
    /// The computed USING columns that the current SELECT can refer to by name.
    merged: Vec<&'a (String, Expr)>,
    function: Option<&'a FunctionDef>,
    /// The names that relations had in the stored SQL from which the query being printed was bound.
    former: &'a [ViewRead],
    /// The relations that the printed text refers to.
    reads: Vec<ViewRead>,
    error: Option<SqlError>,
}

/// Prints a view's query with these column names in the form that the catalog stores. Also returns the relations that it reads.
pub fn stored_view(env: &dyn Environment, query: &Query, names: &[String], former: &[ViewRead]) -> Result<(String, Vec<ViewRead>)> {
    stored(env, &|printer| {
        printer.former = former;
        let text = format!("SELECT * FROM ({}) AS _view", printer.query(query, names, true));
        if names.is_empty() { text } else { format!("{text} ({})", printer.names(names)) }
    })
}

/// Prints a function's SQL-standard body as the text that the catalog stores. Every release resolves a body when it is called, so older
/// releases need no separate text.
pub fn stored_body(env: &dyn Environment, statements: &[Statement]) -> Result<FunctionBody> {
    let mut printer = Printer::new(env, Style::Stored);
    let text = printer.list(statements, "; ", |printer, statement| printer.statement(statement, true));
    Ok(FunctionBody::Parsed { sql: printer.finish(&text)?, reads: printer.reads })
}

pub(crate) fn stored<'a>(env: &'a dyn Environment, print: &dyn Fn(&mut Printer<'a>) -> String) -> Result<(String, Vec<ViewRead>)> {
    let [mut current, mut legacy] = [Style::Stored, Style::Legacy].map(|style| Printer::new(env, style));
    let (first, second) = (print(&mut current), print(&mut legacy));
    Ok((joined(current.finish(&first)?, &legacy.finish(&second)?), current.reads))
}

impl<'a> Printer<'a> {
    /// Creates a printer of SQL for users, in the style of PostgreSQL's `pg_get_expr`.
    pub fn shown(env: &'a dyn Environment) -> Printer<'a> {
        Printer::new(env, Style::Plain)
    }

    /// Sets whether unneeded parentheses are omitted.
    pub fn pretty(self, pretty: bool) -> Self {
        Printer { style: if pretty { Style::Pretty } else { Style::Plain }, ..self }
    }

    /// Sets whether a view over one relation has unqualified columns, as from PostgreSQL 16 on.
    pub fn omitting_sole_relation(self, omits_sole_relation: bool) -> Self {
        Printer { omits_sole_relation, ..self }
    }

    /// Registers columns to be printed by their unqualified names.
    pub fn columns(mut self, columns: &[Column]) -> Self {
        self.referents.extend(columns.iter().map(|column| (column.id, Referent::Text(quoted(&column.name)))));
        self
    }

    /// Prints an expression as `pg_get_expr` does.
    pub fn expression(mut self, expr: &'a Expr) -> Result<String> {
        let text = self.without_implicit_casts(expr);
        self.finish(&text)
    }

    /// Prints a view's query with these column names, as `pg_get_viewdef` does.
    pub fn view(mut self, query: &'a Query, names: &[String], reads: &'a [ViewRead], wrap: i64) -> Result<String> {
        (self.former, self.wrap) = (reads, wrap);
        let text = self.query(query, names, true) + ";";
        self.finish(&text)
    }

    /// Prints a function's SQL-standard body as `pg_get_function_sqlbody` does.
    pub fn body(mut self, function: &'a FunctionDef, statements: &'a [Statement]) -> Result<String> {
        (self.function, self.indent) = (Some(function), 1);
        if let FunctionBody::Parsed { reads, .. } = &function.body {
            self.former = reads;
        }
        if let [Statement::Query(query)] = statements
            && let (Body::Select(select), [column]) = (&query.body, query.columns.as_slice())
            && marks::is_return_value(&column.name)
        {
            self.is_flat = true;
            self.declare_computed(select);
            let text = format!("RETURN {}", self.with_implicit_casts(&select.targets[0]));
            return self.finish(&text);
        }
        let text = self.list(statements, "", |printer, statement| printer.statement(statement, false) + ";\n");
        self.finish(&format!("BEGIN ATOMIC\n{text}END"))
    }

    /// Registers with the SQL printer the relations that an expression may refer to at this place in a definition, such as a CHECK, a
    /// policy or a trigger's WHEN.
    pub(crate) fn at(&mut self, site: Site<'a>, relations: &'a [Relation]) {
        relations.iter().for_each(|relation| self.declare_relation(relation, &[]));
        match site {
            Site::Policy(_, reads) => self.former = reads,
            Site::Trigger(_) => self.qualifies = true,
            Site::Domain(_) => self.referents.extend([(relations[0].columns[0].id, Referent::Text("VALUE".into()))]),
            Site::Table(_, Clause::Check) if matches!(self.style, Style::Stored | Style::Legacy) => {
                self.referents.insert(HiddenColumn::WholeRow.id(relations[0].id), Referent::Text(format!("\"{WHOLE_ROW}\"")));
            }
            Site::Default(..) | Site::Generated(..) | Site::Table(..) => {}
        }
    }

    fn new(env: &'a dyn Environment, style: Style) -> Printer<'a> {
        Printer {
            env,
            catalog: env.catalog(),
            style,
            is_flat: style != Style::Plain,
            wrap: 0,
            indent: 0,
            qualifies: false,
            omits_sole_relation: false,
            shadowing: vec![],
            referents: HashMap::new(),
            relations: HashMap::new(),
            taken: HashSet::new(),
            ctes: vec![],
            merged: vec![],
            function: None,
            former: &[],
            reads: vec![],
            error: None,
        }
    }

    /// Turns the line-break placeholders of a printed text into its final layout, or returns the first error that printing recorded.
    fn finish(&mut self, text: &str) -> Result<String> {
        let mut lines = text.split(BREAK);
        let mut out = lines.next().unwrap_or_default().to_string();
        for line in lines {
            out.truncate(out.trim_end_matches(' ').len());
            match self.is_flat {
                false => out.push('\n'),
                true if out.is_empty() || out.ends_with('(') || line.starts_with(')') => {}
                true => out.push(' '),
            }
            out.push_str(if self.is_flat { line.trim_start_matches(' ') } else { line });
        }
        self.error.take().map_or(Ok(out), Err)
    }

    /// Records an error for [`Self::finish`] to return, and returns an empty text.
    fn fail(&mut self, error: SqlError) -> String {
        self.error.get_or_insert(error);
        String::new()
    }

    fn is_stored(&self) -> bool {
        matches!(self.style, Style::Stored | Style::Legacy)
    }

    /// Returns a line break, indented by `offset` and `extra` beyond the current level.
    fn line(&self, offset: i32, extra: i32) -> String {
        let level = (self.indent + offset).max(0);
        let blanks = if level < INDENT_MAX { level } else { (level - INDENT_MAX) / (STEP / 2) % INDENT_MAX };
        format!("{BREAK}{}", " ".repeat((blanks + extra) as usize))
    }

    /// Returns a line break followed by the keyword that begins a clause.
    fn keyword(&self, word: &str, extra: i32) -> String {
        format!("{} {word} ", self.line(-STEP, extra))
    }

    fn list<T>(&mut self, items: impl IntoIterator<Item = T>, separator: &str, mut print: impl FnMut(&mut Self, T) -> String) -> String {
        items.into_iter().map(|item| print(self, item)).collect::<Vec<_>>().join(separator)
    }

    /// Wraps a text in parentheses if SQL is being printed with all its parentheses.
    fn enclosed(&self, text: String) -> String {
        if self.style == Style::Plain { format!("({text})") } else { text }
    }

    /// Prints an identifier. Stored text always quotes it, since sqlparser has more keywords than PostgreSQL.
    fn name(&self, name: &str) -> String {
        if self.is_stored() { format!("\"{}\"", name.replace('"', "\"\"")) } else { quoted(name) }
    }

    fn names(&self, names: &[String]) -> String {
        names.iter().map(|name| self.name(name)).collect::<Vec<_>>().join(", ")
    }

    fn schema_name(&self, schema: SchemaId) -> &'a str {
        self.catalog.schemas.get(&schema).map_or("pg_catalog", |schema| &schema.name)
    }

    fn collation_name(&self, collation: &Collation) -> String {
        let names = TextNames { catalog: self.catalog, path: self.env.search_path() };
        if self.is_stored() { self.name(&stored_collation(collation)) } else { names.shown(TextObjectKind::Collation, collation.oid) }
    }

    fn searched_schemas(&self) -> Vec<SchemaId> {
        crate::names::schemas(self.catalog, self.env.search_path(), None)
    }

    /// Returns the quoted schema of an extension if that schema is not in the search path, so that a user must write it.
    /// Returns `None` when deparsing a definition for storage in the catalog.
    fn hidden_schema(&self, extension: Option<&str>) -> Option<String> {
        let schema = self.catalog.extension(extension?).filter(|_| !self.is_stored())?;
        let name = self.schema_name(schema);
        (name != "pg_catalog" && !self.searched_schemas().contains(&schema)).then(|| quoted(name))
    }

    fn type_name(&self, ty: Type) -> String {
        if !self.is_stored() {
            return ty.full_name(self.catalog, self.env.search_path());
        }
        match (ty.definition(self.catalog), ty.element(self.catalog), ty.sql_type(self.catalog)) {
            _ if ty.extension().is_some() => ty.unqualified_name(self.catalog),
            _ if ty.is_builtin() => ty.full_name(self.catalog, &[]),
            (Some(def), ..) => self.name(&def.stable_name()),
            (_, Some(element), _) => self.type_name(element) + "[]",
            (_, _, held) => self.name(&held.unwrap_or(SqlType::Text).name()),
        }
    }

    /// Prints a string literal. Stored text uses an `E` string for two adjacent quotes or a quote after a backslash, which sqlparser would
    /// otherwise print wrongly.
    fn literal(&self, text: &str) -> String {
        match self.is_stored() && (text.contains("''") || text.contains("\\'")) {
            true => format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "\\'")),
            false => format!("'{}'", text.replace('\'', "''")),
        }
    }
}

/// Returns `text` if the condition holds, and otherwise the empty string.
fn when(condition: bool, text: &str) -> &str {
    if condition { text } else { "" }
}
