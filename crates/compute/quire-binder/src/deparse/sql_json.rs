//! Prints the calls of internal functions that stand for the constructs of SQL/JSON.
//!
//! Each function here returns `None` for a call whose arguments the binder did not make, which is then printed as an ordinary call.

use quire_types::json::sql_json::{ENTRY_WIDTH, FORMATTED, JsonBehavior, JsonEvent, JsonFunction, JsonOption, JsonOptions, RETURNED};

use super::{Printer, when};
use crate::tree::{Call, Constant, Expr, Function};

/// Returns the words of the first option that is set, or nothing.
fn words_of(options: JsonOptions, phrases: &[(JsonOption, &'static str)]) -> &'static str {
    phrases.iter().find(|(option, _)| options.has(*option)).map_or("", |(_, words)| *words)
}

fn format_of(options: JsonOptions) -> &'static str {
    words_of(options, &[(JsonOption::Utf8, " FORMAT JSON ENCODING UTF8"), (JsonOption::Format, " FORMAT JSON")])
}

impl<'a> Printer<'a> {
    /// Prints a call that stands for a construct of SQL/JSON. `order` is an aggregate's printed ORDER BY, after a blank.
    pub(super) fn sql_json(&mut self, call: &'a Call, order: &str) -> Option<String> {
        use JsonFunction as F;
        let Function::Builtin(signature) = &call.function else { return None };
        let function = match (signature.name, call.args.as_slice()) {
            (RETURNED, [value]) => return Some(self.without_implicit_casts(value)),
            (FORMATTED, [options, _, value]) => return Some(self.item(value, false) + format_of(self.json_options(options)?)),
            (name, _) => JsonFunction::computed_by(name)?,
        };
        let keyword = function.name().to_uppercase();
        if matches!(function, F::Exists | F::Value | F::Query | F::Table) {
            return Some(format!("{keyword}({})", self.json_path_arguments(function, &call.args)?));
        }
        let [options, typed, values @ ..] = call.args.as_slice() else { return None };
        let options = self.json_options(options)?;
        let unique = when(options.has(JsonOption::UniqueKeys), " WITH UNIQUE KEYS");
        let (list, nulls) = match function {
            F::Is => {
                let kind =
                    words_of(options, &[(JsonOption::Scalar, " SCALAR"), (JsonOption::Array, " ARRAY"), (JsonOption::Object, " OBJECT")]);
                // A constant stands in for the parent, which only decides about parentheses.
                return Some(format!("({} IS JSON{kind}{unique})", self.operand(values.first()?, false, typed)));
            }
            F::Object | F::ObjectAgg => {
                let list =
                    self.list(values.chunks(2), ", ", |printer, pair| printer.list(pair, " : ", |printer, one| printer.item(one, false)));
                (list, when(options.has(JsonOption::AbsentOnNull), " ABSENT ON NULL"))
            }
            _ => (
                self.list(values, ", ", |printer, one| printer.item(one, false)),
                when(options.has(JsonOption::NullOnNull), " NULL ON NULL"),
            ),
        };
        let returning = format!(" RETURNING {}{}", self.type_name(typed.ty), format_of(options));
        let returning = when(!matches!(function, F::Json | F::Scalar), &returning);
        let arguments =
            if values.is_empty() { returning.trim_start().to_string() } else { format!("{list}{order}{nulls}{unique}{returning}") };
        Some(format!("{keyword}({arguments})"))
    }

    fn json_options(&self, value: &'a Expr) -> Option<JsonOptions> {
        if let Constant::Integer(bits) = self.visible(value).as_constant()? { Some(JsonOptions(*bits)) } else { None }
    }

    fn constant_text(&self, value: &'a Expr) -> Option<&'a str> {
        if let Constant::Text(text) = self.visible(value).as_constant()? { Some(&**text) } else { None }
    }

    /// Prints all between the parentheses of JSON_EXISTS, JSON_VALUE, JSON_QUERY or JSON_TABLE.
    fn json_path_arguments(&mut self, function: JsonFunction, args: &'a [Expr]) -> Option<String> {
        let (document, entries) = args.split_first()?;
        let (mut text, mut passing, mut ending) = (self.item(document, false) + ", ", vec![], String::new());
        let mut separator: Option<&str> = None;
        for entry in entries.chunks(ENTRY_WIDTH) {
            let [options, name, _, value, path, defaults @ ..] = entry else { return None };
            let (options, name) = (self.json_options(options)?, self.constant_text(name).map(|name| self.name(name)));
            let path = match self.constant_text(path) {
                Some(path) => self.literal(path),
                None => self.without_implicit_casts(path),
            };
            if options.has(JsonOption::Passing) {
                passing.push(format!("{} AS {}", self.item(value, false), name?));
                continue;
            }
            let (ty, clauses) = (self.type_name(value.ty) + format_of(options), self.json_clauses(options, defaults)?);
            let variables = format!("{}{}", when(!passing.is_empty(), " PASSING "), std::mem::take(&mut passing).join(", "));
            text += &match separator {
                _ if options.has(JsonOption::End) => ")".to_string(),
                _ if options.has(JsonOption::Rows) => {
                    let nested = separator.map(|separator| format!("{separator}NESTED PATH ")).unwrap_or_default();
                    ending += &clauses;
                    format!("{nested}{path}{}{variables} COLUMNS (", name.map(|name| format!(" AS {name}")).unwrap_or_default())
                }
                None if function == JsonFunction::Exists => format!("{path}{variables}{clauses}"),
                None => format!("{path}{variables} RETURNING {ty}{clauses}"),
                Some(separator) if options.has(JsonOption::Ordinality) => format!("{separator}{} FOR ORDINALITY", name?),
                Some(separator) => {
                    format!("{separator}{} {ty}{} PATH {path}{clauses}", name?, when(options.has(JsonOption::Exists), " EXISTS"))
                }
            };
            separator = Some(if options.has(JsonOption::Rows) { "" } else { ", " });
        }
        Some(text + &ending)
    }

    /// Prints the clauses about the wrapper, the quotes and the behaviors, each after a blank.
    fn json_clauses(&mut self, options: JsonOptions, defaults: &'a [Expr]) -> Option<String> {
        let wrappers = [
            (JsonOption::ConditionalWrapper, " WITH CONDITIONAL WRAPPER"),
            (JsonOption::UnconditionalWrapper, " WITH UNCONDITIONAL WRAPPER"),
            (JsonOption::Query, " WITHOUT WRAPPER"),
        ];
        let quotes = [(JsonOption::OmitQuotes, " OMIT QUOTES"), (JsonOption::Query, " KEEP QUOTES")];
        let mut text = format!("{}{}", words_of(options, &wrappers), words_of(options, &quotes));
        for event in JsonEvent::ALL {
            text += &match options.behavior(event) {
                None => continue,
                Some(JsonBehavior::Default) => {
                    format!(" DEFAULT {} {}", self.without_implicit_casts(defaults.get(event as usize)?), event.words())
                }
                Some(behavior) => format!(" {} {}", behavior.words(), event.words()),
            };
        }
        Some(text)
    }
}
