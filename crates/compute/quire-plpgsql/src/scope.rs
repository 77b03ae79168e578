//! Name resolution: the variables and labels that are visible at a point in a function, innermost first.

use std::sync::Arc;

use crate::error::Error;
use crate::scanner::{Kind, tokens};

/// The index of a variable within its function.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct VariableId(pub(crate) usize);

/// A reference from embedded SQL to a variable, or to a field of a row variable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    pub variable: VariableId,
    /// The referenced field, if the variable is a row and the name selects a field.
    pub field: Option<Arc<str>>,
    /// How many parts of the dotted name the reference uses. Further parts select fields of the value.
    pub names: usize,
}

/// The names that are visible at one point in a function. Cloning is cheap, since an inner scope shares the outer one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scope(Option<Arc<Item>>);

#[derive(Debug)]
struct Item {
    name: Option<Arc<str>>,
    means: Binding,
    outer: Scope,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Binding {
    /// A scope entry that marks the start of a PL/pgSQL block and is named by the block's label. The block's variables follow it.
    Block,
    /// The start of a loop, with the loop's label as its name.
    Loop,
    Scalar(VariableId),
    /// A row or record variable, which has fields.
    Row(VariableId),
}

impl Binding {
    fn is_label(self) -> bool {
        matches!(self, Binding::Block | Binding::Loop)
    }
}

impl Drop for Item {
    /// Drops the chain of outer scopes in a loop, since recursion could overflow the stack.
    fn drop(&mut self) {
        let mut next = self.outer.0.take();
        while let Some(mut item) = next.and_then(Arc::into_inner) {
            next = item.outer.0.take();
        }
    }
}

impl Scope {
    pub(crate) fn with(&self, name: Option<&str>, means: Binding) -> Scope {
        Scope(Some(Arc::new(Item { name: name.map(Arc::from), means, outer: self.clone() })))
    }

    fn items(&self) -> impl Iterator<Item = &Item> {
        std::iter::successors(self.0.as_deref(), |item| item.outer.0.as_deref())
    }

    /// Resolves the parts of a dotted name to a variable or field. Returns `None` if no variable matches.
    pub(crate) fn find(&self, names: &[&str]) -> Option<Reference> {
        let (first, rest) = names.split_first()?;
        let mut level = self.clone();
        loop {
            if let Some(found) = level.in_block(first, rest) {
                return Some(found);
            }
            let label = level.items().find(|item| item.means.is_label())?;
            if let (true, Some((second, rest))) = (label.name.as_deref() == Some(first), rest.split_first())
                && let Some(found) = level.in_block(second, rest)
            {
                return Some(Reference { names: found.names + 1, ..found });
            }
            level = label.outer.clone();
        }
    }

    /// Returns the distinct dotted names in SQL text that resolve to variables, each with its reference.
    pub(crate) fn mentioned_in(&self, sql: &str) -> Result<Vec<(Vec<String>, Reference)>, Error> {
        let (mut found, mut name, mut follows_dot): (Vec<(Vec<String>, Reference)>, Vec<&str>, _) = (vec![], vec![], false);
        let tokens = tokens(sql)?;
        for token in &tokens {
            let text = &sql[token.start..token.end];
            let part = match &token.kind {
                Kind::Word(word) | Kind::Quoted(word) => Some(word.as_str()),
                Kind::Parameter(_) => Some(text),
                _ => None,
            };
            if text != "." && !(follows_dot && part.is_some()) {
                // `$1.a` needs all of `$1`, because SQL does not treat it as a dotted name.
                let parts = if name.first().is_some_and(|first| first.starts_with('$')) { &name[..1] } else { &name[..] };
                if let Some(reference) = self.find(parts)
                    && !found.iter().any(|(known, _)| known[..] == parts[..reference.names])
                {
                    found.push((parts[..reference.names].iter().map(|part| part.to_string()).collect(), reference));
                }
                name.clear();
            }
            name.extend(part);
            follows_dot = text == ".";
        }
        Ok(found)
    }

    /// Looks up a variable in the innermost block. A scalar variable matches only if no name parts follow.
    fn in_block(&self, name: &str, rest: &[&str]) -> Option<Reference> {
        for item in self.items().take_while(|item| !item.means.is_label()) {
            if item.name.as_deref() != Some(name) {
                continue;
            }
            match (item.means, rest.first()) {
                (Binding::Scalar(variable) | Binding::Row(variable), None) => {
                    return Some(Reference { variable, field: None, names: 1 });
                }
                (Binding::Row(variable), Some(field)) => {
                    return Some(Reference { variable, field: Some(Arc::from(*field)), names: 2 });
                }
                _ => {}
            }
        }
        None
    }

    /// Whether the innermost block declares the name.
    pub(crate) fn declares(&self, name: &str) -> bool {
        self.items().take_while(|item| !item.means.is_label()).any(|item| item.name.as_deref() == Some(name))
    }

    /// Returns whether the nearest label with this name marks a block or a loop, or `None` if there is no such label.
    pub(crate) fn label(&self, name: &str) -> Option<Binding> {
        self.items().find(|item| item.means.is_label() && item.name.as_deref() == Some(name)).map(|item| item.means)
    }

    pub(crate) fn is_in_loop(&self) -> bool {
        self.items().any(|item| item.means == Binding::Loop)
    }

    /// Returns the scope that encloses the innermost block or loop.
    pub(crate) fn outer(&self) -> Scope {
        self.items().find(|item| item.means.is_label()).map(|item| item.outer.clone()).unwrap_or_default()
    }
}
