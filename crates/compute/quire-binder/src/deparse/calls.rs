//! Prints calls of functions, aggregates and window functions.

use quire_error::quoted;
use quire_syntax::marks;
use quire_types::FunctionDef;
use quire_types::json::sql_json::JsonFunction;

use super::{Printer, Style, when};
use crate::Type;
use crate::builtins::{self, FunctionKind};
use crate::calls::precedence::wins_over;
use crate::stored::{FUNCTION, sequence_of};
use crate::tree::{Aggregate, Call, Constant, Expr, ExprKind, FrameBound, FrameUnits, Function, SortKey, Window};

/// Whether an expression prints like a function call, and so needs no parentheses as an index key and may appear in FROM.
pub fn looks_like_call(expr: &Expr) -> bool {
    matches!(expr.kind, ExprKind::Call(_) | ExprKind::NullIf(..) | ExprKind::Choice(..))
}

impl<'a> Printer<'a> {
    pub(super) fn call(&mut self, call: &'a Call, expr: &'a Expr) -> String {
        if let Some(sequence) = sequence_of(expr).filter(|_| self.is_stored()) {
            return format!("nextval({sequence})");
        }
        let with_keywords = if call.form.has_keywords { self.with_keywords(call, expr) } else { None };
        with_keywords.unwrap_or_else(|| format!("{}({})", self.function_name(&call.function), self.arguments(call)))
    }

    /// Prints a call in SQL's keyword syntax, such as `EXTRACT(… FROM …)`. Returns `None` if the function has no such syntax.
    fn with_keywords(&mut self, call: &'a Call, expr: &'a Expr) -> Option<String> {
        if let Some(text) = self.sql_json(call, "") {
            return Some(text);
        }
        let word = |value: &Expr| if let Some(Constant::Text(word)) = value.as_constant() { Some(word.to_string()) } else { None };
        let name = call.function.name();
        let (opening, between): (&str, &[&str]) = match (name, call.args.as_slice()) {
            ("current_database", []) => return Some("CURRENT_CATALOG".into()),
            (_, []) => return Some(name.to_uppercase()),
            ("timezone", [value]) => return Some(format!("({} AT LOCAL)", self.operand(value, false, expr))),
            ("timezone", [zone, value]) => {
                return Some(format!("({} AT TIME ZONE {})", self.operand(value, false, expr), self.operand(zone, false, expr)));
            }
            ("extract", [field, value]) => return Some(format!("EXTRACT({} FROM {})", word(field)?, self.without_implicit_casts(value))),
            ("position", [text, part]) => {
                return Some(format!("POSITION(({}) IN ({}))", self.without_implicit_casts(part), self.without_implicit_casts(text)));
            }
            ("btrim" | "ltrim" | "rtrim", [text, set @ ..]) => {
                let side = [("ltrim", "LEADING"), ("rtrim", "TRAILING")]
                    .into_iter()
                    .find(|(own, _)| *own == name)
                    .map_or("BOTH", |(_, side)| side);
                let set = self.list(set, "", |printer, set| format!(" {}", printer.without_implicit_casts(set)));
                return Some(
                    format!(
                        "TRIM({side}{set}{} {}",
                        when(!set.is_empty() || !self.is_stored(), " FROM"),
                        self.without_implicit_casts(text)
                    ) + ")",
                );
            }
            ("overlay", _) => ("OVERLAY(", &[" PLACING ", " FROM ", " FOR "]),
            ("substring", [_, start, ..]) if start.ty == Type::INT4 => ("SUBSTRING(", &[" FROM ", " FOR "]),
            _ if self.style == Style::Legacy => return None,
            ("substring", [_, _, _]) => ("SUBSTRING(", &[" SIMILAR ", " ESCAPE "]),
            ("overlaps", [first, second, third, fourth]) => {
                let [first, second, third, fourth] = [first, second, third, fourth].map(|value| self.without_implicit_casts(value));
                return Some(format!("(({first}, {second}) OVERLAPS ({third}, {fourth}))"));
            }
            ("normalize" | "is_normalized", [text, rest @ ..]) => {
                let form = rest.first().filter(|_| call.form.defaulted.is_empty()).and_then(word);
                return Some(match name {
                    "normalize" => format!(
                        "NORMALIZE({}{})",
                        self.without_implicit_casts(text),
                        form.map(|form| format!(", {form}")).unwrap_or_default()
                    ),
                    _ => format!("({} IS {}NORMALIZED)", self.operand(text, false, expr), form.map(|form| form + " ").unwrap_or_default()),
                });
            }
            _ => return None,
        };
        let words = std::iter::once(opening).chain(between.iter().copied());
        Some(
            self.list(words.zip(&call.args), "", |printer, (word, value)| format!("{word}{}", printer.without_implicit_casts(value))) + ")",
        )
    }

    pub(super) fn function_name(&self, function: &Function) -> String {
        let schema = match function {
            Function::User(def) if self.is_stored() => {
                Some(format!("\"{FUNCTION}{}{}\"", def.id, when(matches!(def.kind, quire_types::FunctionKind::Aggregate(_)), ":aggregate")))
            }
            Function::User(def) => (!self.is_visible(def)).then(|| quoted(self.schema_name(def.schema))),
            Function::Builtin(signature) if signature.name.starts_with("_pg_") => Some("information_schema".into()),
            // Without its schema, a user's function of the same name would take the call when the text is read again.
            Function::Builtin(signature)
                if signature.is_late_addition()
                    && (self.is_stored() || self.catalog.functions.0.values().any(|def| def.name == signature.name)) =>
            {
                Some("pg_catalog".into())
            }
            Function::Builtin(signature) => self.hidden_schema(signature.extension),
            Function::Foreign(..) => None,
        };
        schema.map_or_else(|| quoted(function.name()), |schema| format!("{schema}.{}", self.name(function.name())))
    }

    /// Whether the search path finds this function before any other with the same name and argument types.
    fn is_visible(&self, def: &FunctionDef) -> bool {
        let signature = def.signature();
        let first = self
            .searched_schemas()
            .into_iter()
            .find(|schema| self.catalog.functions.with_signature(*schema, &def.name, &signature).is_some());
        let types: Vec<Type> = signature.into_iter().map(Type::of_function).collect();
        let Some(builtin) = builtins::function(&def.name, &types) else { return first == Some(def.schema) };
        let home = builtin.extension.and_then(|name| self.catalog.extension(name));
        let first_of_both = self.searched_schemas().into_iter().find(|schema| Some(*schema) == home || *schema == def.schema);
        let wins = match home {
            Some(home) if home != def.schema => first_of_both == Some(def.schema),
            _ => wins_over(self.env, def, builtin),
        };
        first == Some(def.schema) && wins
    }

    pub(super) fn arguments(&mut self, call: &'a Call) -> String {
        if let Some(text) = self.legacy_arguments(call) {
            return text;
        }
        let given = call.args.iter().enumerate().filter(|(place, _)| !call.form.defaulted.contains(place));
        self.list(given, ", ", |printer, (place, value)| {
            let (name, text) = match &call.function {
                // The casts keep a later overload from taking the call.
                Function::User(def) => (def.given().nth(place).and_then(|argument| argument.name.as_deref()), printer.expr(value, true)),
                Function::Builtin(signature) => (signature.names.get(place).copied(), printer.with_implicit_casts(value)),
                Function::Foreign(..) => (None, printer.with_implicit_casts(value)),
            };
            match name.filter(|_| call.form.named.contains(&place)) {
                _ if ends_with_array(call) && place + 1 == call.args.len() => match printer.is_stored() {
                    true => marks::print_variadic(&text),
                    false => format!("VARIADIC {text}"),
                },
                Some(name) => format!("{} => {text}", printer.name(name)),
                None => text,
            }
        })
    }

    pub(super) fn aggregate(&mut self, aggregate: &'a Aggregate, window: Option<&'a Window>) -> String {
        let Aggregate { call, ty: _, distinct, order, filter, ignores_nulls } = aggregate;
        let kind = if let Function::Builtin(signature) = &call.function { signature.kind } else { FunctionKind::Aggregate };
        let star = when(call.args.is_empty() && kind == FunctionKind::Aggregate, "*");
        let before = if matches!(kind, FunctionKind::OrderedSet | FunctionKind::Hypothetical) { ") WITHIN GROUP (" } else { " " };
        let is_json = !*distinct && JsonFunction::computed_by(call.function.name()).is_some();
        let sorted = |printer: &mut Self| if order.is_empty() { String::new() } else { format!("{before}{}", printer.order(order)) };
        let json = is_json.then(|| sorted(self)).and_then(|order| self.sql_json(call, &order));
        let mut text = json.unwrap_or_else(|| {
            let (name, arguments) = (self.function_name(&call.function), self.arguments(call));
            format!("{name}({}{star}{arguments}{})", when(*distinct, "DISTINCT "), sorted(self))
        });
        text += &self.list(filter, "", |printer, filter| format!(" FILTER (WHERE {})", printer.without_implicit_casts(filter)));
        text += when(*ignores_nulls, " IGNORE NULLS");
        match window {
            Some(Window { name: Some(name), .. }) => format!("{text} OVER {}", self.name(name)),
            Some(window) => format!("{text} OVER {}", self.window(window)),
            None => text,
        }
    }

    pub(super) fn window(&mut self, window: &'a Window) -> String {
        let mut parts = vec![];
        if !window.partition.is_empty() {
            parts.push(format!("PARTITION BY {}", self.list(&window.partition, ", ", Self::key)));
        }
        if !window.order.is_empty() {
            parts.push(self.order(&window.order));
        }
        if let Some(frame) = &window.frame {
            let units = match frame.units {
                FrameUnits::Rows => "ROWS",
                FrameUnits::Range => "RANGE",
                FrameUnits::Groups => "GROUPS",
            };
            parts.push(format!("{units} BETWEEN {} AND {}", self.frame_bound(&frame.start), self.frame_bound(&frame.end)));
        }
        format!("({})", parts.join(" "))
    }

    fn frame_bound(&mut self, bound: &'a FrameBound) -> String {
        let (distance, side) = match bound {
            FrameBound::CurrentRow => return "CURRENT ROW".into(),
            FrameBound::Preceding(distance) => (distance, "PRECEDING"),
            FrameBound::Following(distance) => (distance, "FOLLOWING"),
        };
        match distance.as_ref().map(Expr::without_implicit_casts) {
            None => format!("UNBOUNDED {side}"),
            Some(Expr { kind: ExprKind::Constant(Constant::Text(text)), ty, .. }) if ty.is(Type::INTERVAL) && self.is_stored() => {
                format!("INTERVAL '{text}' {side}")
            }
            Some(Expr { kind: ExprKind::Constant(constant), ty, .. }) if ty.is(Type::INTERVAL) => {
                format!("{} {side}", self.constant(constant, Type::INTERVAL, false))
            }
            // sqlparser takes a distance that begins with a quote for an interval.
            Some(distance) => match self.without_implicit_casts(distance) {
                text if text.starts_with('\'') => format!("({text}) {side}"),
                text => format!("{text} {side}"),
            },
        }
    }

    fn order(&mut self, keys: &'a [SortKey<Expr>]) -> String {
        format!("ORDER BY {}", self.list(keys, ", ", |printer, key| printer.key(&key.key) + direction(key)))
    }

    /// Prints a sort or grouping key so that a constant is not read as a column position, nor a call as ROLLUP.
    pub(super) fn key(&mut self, key: &'a Expr) -> String {
        let shown = self.visible(key);
        if let Some(constant) = shown.as_constant() {
            return self.constant(constant, shown.ty, true);
        }
        let qualifies = self.qualifies;
        self.qualifies |= self.column_name(key).is_some_and(|name| self.shadowing.contains(&name));
        let text = self.with_implicit_casts(key);
        self.qualifies = qualifies;
        let is_call = match &shown.kind {
            _ if self.is_stored() || self.column_name(key).is_some() || self.is_whole_row(key) => return text,
            ExprKind::Cast(value, _) => builtins::cast(value.ty, shown.ty).is_some_and(|cast| !cast.is_binary),
            other => matches!(other, ExprKind::Call(_) | ExprKind::Column(_)),
        };
        if is_call || self.style == Style::Pretty { format!("({text})") } else { text }
    }
}

/// Whether the last argument of a call is the array of its variadic arguments.
pub(super) fn ends_with_array(call: &Call) -> bool {
    let takes_any = matches!(call.function, Function::Builtin(signature) if signature.variadic == Some(Type::ANY));
    call.form.is_variadic || call.function.is_variadic() && !takes_any
}

pub(super) fn direction<T>(key: &SortKey<T>) -> &'static str {
    match (key.descending, key.nulls_first) {
        (false, false) => "",
        (false, true) => " NULLS FIRST",
        (true, true) => " DESC",
        (true, false) => " DESC NULLS LAST",
    }
}
