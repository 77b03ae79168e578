//! Prints stored text in the forms that releases without a binder need, so that their nodes can use a new definition during an upgrade.
//! Those releases pass the text to DataFusion without resolving it again.

use quire_syntax::marks;
use quire_types::{SqlType, TextObjectKind, TypeId};

use super::calls::ends_with_array;
use super::{Printer, Referent, Style, when};
use crate::Type;
use crate::text_objects::builtin_name;
use crate::tree::{Call, Constant, Expr, ExprKind, Function, HiddenColumn, Relation, RowLock, Sample, Source, SubqueryKind, TableFunction};

impl<'a> Printer<'a> {
    /// Registers how a relation's columns are printed in catalog text that older releases must read: a whole row is spelled out by its
    /// columns, and a function's JSON results are tagged with their type.
    pub(super) fn declare_legacy(&mut self, relation: &'a Relation, is_optional: bool) {
        if self.style != Style::Legacy {
            return;
        }
        let mut values = vec![];
        for column in &relation.columns {
            let mut value = self.column(column.id, false);
            if matches!((&relation.source, column.ty), (Source::Functions { .. }, Type::JSON | Type::JSONB)) {
                value = format!("quire_as_{}({value})", self.type_name(column.ty));
                self.referents.insert(column.id, Referent::Text(value.clone()));
            }
            values.push(value);
        }
        let ty = relation.row_type.sql_type(self.catalog).unwrap_or(SqlType::Composite(TypeId::RECORD)).name();
        let is_there = if is_optional { values.join(" IS NOT NULL OR ") + " IS NOT NULL" } else { "true".into() };
        let fields = self.list(relation.columns.iter().zip(values), "", |printer, (column, value)| {
            format!(", {}, {value}", printer.literal(&column.name))
        });
        self.referents
            .insert(HiddenColumn::WholeRow.id(relation.id), Referent::Text(format!("quire_typed_row('{ty}', {is_there}{fields})")));
    }

    pub(super) fn legacy_expr(&mut self, expr: &'a Expr) -> Option<String> {
        Some(match &expr.kind {
            _ if self.style != Style::Legacy => return None,
            ExprKind::Collate(value, _) => self.without_implicit_casts(value),
            ExprKind::Not(value) if let ExprKind::Distinct(_, pair) = &value.kind => {
                self.infix([&pair[0], &pair[1]], "IS NOT DISTINCT FROM", value)
            }
            ExprKind::Constant(Constant::Integer(oid)) if expr.ty == Type::REGCONFIG => {
                format!("quire_text_config({})", self.literal(&builtin_name(TextObjectKind::Configuration, *oid as u32)?))
            }
            ExprKind::Cast(name, _) if expr.ty == Type::REGCONFIG => {
                format!("quire_text_config(CAST({} AS text))", self.without_implicit_casts(name))
            }
            ExprKind::Subquery(query, SubqueryKind::Array) => {
                format!(
                    r#"quire_array((SELECT array_agg("quire:item") FROM ({}) AS "quire:items" ("quire:item")))"#,
                    self.query(query, &[], true)
                )
            }
            ExprKind::Call(call) => match (&call.function, call.function.name()) {
                (Function::User(def), _) if def.returns_set => format!("unnest({})", self.call(call, expr)),
                (Function::User(_), _) => return None,
                (_, "current_user" | "current_role" | "user") => "quire_current_user()".into(),
                (_, "session_user") => "quire_session_user()".into(),
                (_, "current_database" | "current_catalog") => "current_database()".into(),
                (_, "current_schema") => "current_schema()".into(),
                (_, name) if name == "pg_typeof" || name.starts_with("to_reg") => {
                    format!("{}::{}", self.call(call, expr), self.type_name(expr.ty))
                }
                (_, "like_escape") => format!("quire_like_pattern({})", self.arguments(call)),
                (_, "similar_to_escape") => {
                    format!("quire_similar_pattern({}{})", self.arguments(call), when(call.args.len() == 1, r", '\'"))
                }
                _ => return None,
            },
            _ => return None,
        })
    }

    /// Prints a call's arguments for catalog text that older releases must read: all by position for a user-defined function, and the items
    /// of an array constructor separately for a variadic function.
    pub(super) fn legacy_arguments(&mut self, call: &'a Call) -> Option<String> {
        let is_of_user = matches!(call.function, Function::User(_));
        let (last, others) = call.args.split_last().filter(|_| self.style == Style::Legacy)?;
        let last = match &last.kind {
            ExprKind::Array(items) if ends_with_array(call) && !items.is_empty() => items.as_slice(),
            _ if is_of_user => std::slice::from_ref(last),
            _ => return None,
        };
        Some(self.list(others.iter().chain(last), ", ", |printer, value| printer.expr(value, is_of_user)))
    }

    /// Prints a function in FROM as a subquery, for catalog text that older releases must read, if the function is user-defined or returns
    /// rows of a user-defined type.
    pub(super) fn legacy_function(&mut self, function: &'a TableFunction, with_ordinality: bool) -> Option<String> {
        let (ExprKind::Call(call), Style::Legacy) = (&function.expr.kind, self.style) else { return None };
        let attributes = function.expr.ty.attributes(self.catalog);
        let (rows, alias) = match (&call.function, call.function.name().strip_suffix("_populate_recordset")) {
            (Function::Builtin(_), _) if attributes.is_none() => return None,
            (Function::Builtin(_), Some(kind)) => {
                let (base, document) = (self.without_implicit_casts(&call.args[0]), self.without_implicit_casts(&call.args[1]));
                (
                    format!(
                        r#"{kind}_populate_record({base}, "quire:item"::{kind}) AS "quire:row" FROM {kind}_array_elements({document}) AS "quire:items" ("quire:item")"#
                    ),
                    "quire:records",
                )
            }
            _ => (format!(r#"{} AS "quire:row""#, self.without_implicit_casts(&function.expr)), "quire:rows"),
        };
        let row = self.name("quire:row");
        let typed = if attributes.is_some() { self.with_type(row.clone(), function.expr.ty) } else { row.clone() };
        let fields = attributes.as_ref().unwrap_or(&call.columns);
        let fields = self.list(fields, ", ", |printer, (name, _)| format!("({typed}).{name} AS {name}", name = printer.name(name)));
        let number = when(with_ordinality, r#", row_number() OVER () AS "ordinality""#);
        Some(format!("(SELECT {}{number} FROM (SELECT {rows}) AS \"{alias}\")", if function.fields.is_some() { fields } else { row }))
    }

    /// Prints an index key whose stored type is unconstrained `numeric`. The text for older releases casts through `text`, since they would
    /// otherwise compute the key in 128 bits.
    pub(crate) fn numeric_key(&mut self, key: &'a Expr) -> String {
        let text = self.without_implicit_casts(key);
        if self.style == Style::Legacy { format!("({text})::text::numeric") } else { text }
    }

    /// Prints TABLESAMPLE as a subquery with a filter, for catalog text that older releases must read.
    pub(super) fn legacy_sample(&mut self, table: &str, relation: &Relation, sample: &'a Sample) -> String {
        let row = self.column(HiddenColumn::WholeRow.id(relation.id), false);
        let place = match &sample.seed {
            Some(seed) => format!("hashtextextended(CAST({} AS text) || {row}::text, 0) & 4294967295", self.without_implicit_casts(seed)),
            None => "(random() * 4294967296)::bigint".into(),
        };
        format!("(SELECT * FROM {table} WHERE quire_in_sample(CAST({} AS float8), {place}))", self.without_implicit_casts(&sample.percent))
    }

    /// Prints the text of a locking clause between FOR and the name of the locked relation.
    pub(super) fn lock_of(&self, lock: RowLock) -> String {
        let marked = if self.style == Style::Legacy { marks::print_key_lock(lock.mode) } else { None };
        marked.unwrap_or_else(|| format!("{} OF ", lock.strength()))
    }
}
