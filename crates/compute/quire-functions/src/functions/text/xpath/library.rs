//! The core functions of XPath 1.0.

use std::collections::HashMap;

use quire_error::SqlError;
use quire_kit::cancel::with_checkpoints;

use super::syntax::failed;
use super::tree::{BLANKS, Tree};
use super::value::{Value, number_of};
use crate::functions::base::result_limits::{CallMemory, TextBuffer};

/// The functions whose one argument is the context node if it is left out.
const OF_CONTEXT_NODE: [&str; 7] = ["local-name", "name", "namespace-uri", "normalize-space", "number", "string", "string-length"];
/// The remaining functions, separated by blanks.
const OTHERS: &str = "boolean ceiling concat contains count false floor id lang last not position round starts-with substring \
    substring-after substring-before sum translate true";

/// What a function may read besides its arguments.
pub(super) struct Context<'a> {
    pub(super) tree: &'a Tree<'a>,
    pub(super) node: usize,
    /// The context position and size, within a predicate.
    pub(super) place: Option<(usize, usize)>,
    pub(super) room: &'a CallMemory<'a>,
}

impl Context<'_> {
    pub(super) fn call(&self, name: &str, arguments: &[Value]) -> Result<Value, SqlError> {
        use Value::{Bool, Nodes, Number, Text};
        if arguments.is_empty() && OF_CONTEXT_NODE.contains(&name) {
            return self.call(name, &[Nodes(vec![self.node])]);
        }
        let tree = self.tree;
        let (text, number) = (|at: usize| arguments[at].text(tree), |at: usize| arguments[at].number(tree));
        Ok(match (name, arguments) {
            ("position", []) => Number(self.place.ok_or_else(|| failed("Invalid context position"))?.0 as f64),
            ("last", []) => Number(self.place.ok_or_else(|| failed("Invalid context size"))?.1 as f64),
            ("count", [Nodes(nodes)]) => Number(nodes.len() as f64),
            ("sum", [Nodes(nodes)]) => Number(nodes.iter().fold(0.0, |sum, at| sum + number_of(&tree.text(*at)))),
            ("local-name", [Nodes(nodes)]) => Text(nodes.first().map_or("", |at| tree.nodes[*at].local).to_string()),
            ("name", [Nodes(nodes)]) => Text(nodes.first().map(|at| tree.nodes[*at].name().into_owned()).unwrap_or_default()),
            ("namespace-uri", [Nodes(nodes)]) => Text(nodes.first().map_or("", |at| tree.namespace(*at)).to_string()),
            ("count" | "sum" | "local-name" | "name" | "namespace-uri", [_]) => return Err(failed("Invalid type")),
            ("id", [_]) => return Err(SqlError::unsupported("the XPath function id()")),
            ("string", [_]) => Text(text(0).into_owned()),
            ("concat", [_, _, ..]) => {
                let mut out = TextBuffer::within(self.room);
                arguments.iter().try_for_each(|argument| out.push(&argument.text(tree)))?;
                Text(out.finish())
            }
            ("starts-with", [_, _]) => Bool(text(0).starts_with(&*text(1))),
            ("contains", [_, _]) => Bool(text(0).contains(&*text(1))),
            ("substring-before", [_, _]) => Text(text(0).split_once(&*text(1)).map_or("", |(before, _)| before).to_string()),
            ("substring-after", [_, _]) => Text(text(0).split_once(&*text(1)).map_or("", |(_, after)| after).to_string()),
            ("substring", [_, _]) => Text(substring(&text(0), rounded(number(1))..f64::INFINITY)),
            ("substring", [_, _, _]) => Text(substring(&text(0), rounded(number(1))..rounded(number(1)) + rounded(number(2)))),
            ("string-length", [_]) => Number(text(0).chars().count() as f64),
            ("normalize-space", [_]) => Text(normalized(&text(0))),
            ("translate", [_, _, _]) => Text(translated(&text(0), &text(1), &text(2))),
            ("boolean", [value]) => Bool(value.truth()),
            ("not", [value]) => Bool(!value.truth()),
            ("true", []) => Bool(true),
            ("false", []) => Bool(false),
            ("lang", [_]) => Bool(self.has_language(&text(0))),
            ("number", [_]) => Number(number(0)),
            ("floor", [_]) => Number(number(0).floor()),
            ("ceiling", [_]) => Number(number(0).ceil()),
            ("round", [_]) => Number(rounded(number(0))),
            _ if OTHERS.split(' ').chain(OF_CONTEXT_NODE).any(|known| known == name) => return Err(failed("Invalid number of arguments")),
            _ => return Err(failed(&format!("Unregistered function: {name}"))),
        })
    }

    /// Whether the nearest `xml:lang` names this language or a variant of it.
    fn has_language(&self, wanted: &str) -> bool {
        let mut attributes = self.tree.upwards(self.node).flat_map(|at| &self.tree.nodes[self.tree.tag(at)]);
        let found = attributes.find(|node| node.prefix == "xml" && node.local == "lang");
        let parts = found.and_then(|node| node.value.split_at_checked(wanted.len()));
        parts.is_some_and(|(language, rest)| language.eq_ignore_ascii_case(wanted) && (rest.is_empty() || rest.starts_with('-')))
    }
}

/// Rounds to the nearest integer, and a half upwards.
fn rounded(number: f64) -> f64 {
    let below = number.floor();
    (if number - below >= 0.5 { below + 1.0 } else { below }).copysign(number)
}

/// Returns the characters whose positions, counted from 1, are in the range.
fn substring(text: &str, positions: std::ops::Range<f64>) -> String {
    let numbered = with_checkpoints(text.chars().zip(1u32..));
    numbered.filter(|(_, position)| positions.contains(&f64::from(*position))).map(|(character, _)| character).collect()
}

fn normalized(text: &str) -> String {
    let mut out = String::new();
    for word in with_checkpoints(text.split(BLANKS)).filter(|word| !word.is_empty()) {
        if !out.is_empty() {
            out.push(' ');
        }
        out.push_str(word);
    }
    out
}

fn translated(text: &str, from: &str, to: &str) -> String {
    let (mut replacements, mut to) = (HashMap::new(), to.chars());
    for character in with_checkpoints(from.chars()) {
        replacements.entry(character).or_insert(to.next());
    }
    with_checkpoints(text.chars()).filter_map(|character| replacements.get(&character).copied().unwrap_or(Some(character))).collect()
}
