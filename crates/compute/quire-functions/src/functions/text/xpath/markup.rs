//! Writes the nodes of a result as XML, in the form that PostgreSQL gives them.

use std::collections::HashSet;

use quire_error::SqlError;
use quire_kit::cancel::{checkpoint, with_checkpoints};

use super::tree::{Node, NodeKind, Tree};
use crate::functions::base::result_limits::{CallMemory, TextBuffer};

/// The characters that are escaped in one kind of text, with their references.
type Escapes = &'static [(char, &'static str)];

/// The escapes for a string, text node or attribute that is a result by itself.
pub(super) const ALONE: Escapes = &[('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('\r', "&#x0d;")];
const IN_ELEMENT: Escapes = &[('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('\r', "&#13;")];
const IN_TAG: Escapes = &[('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('\r', "&#13;"), ('\n', "&#10;"), ('\t', "&#9;"), ('"', "&quot;")];

pub(super) fn escape(text: &str, escapes: Escapes, out: &mut TextBuffer<'_>) -> Result<(), SqlError> {
    let mut written = 0;
    for (at, character) in with_checkpoints(text.char_indices()) {
        if let Some(&(_, reference)) = escapes.iter().find(|(escaped, _)| *escaped == character) {
            push(&[&text[written..at], reference], out)?;
            written = at + character.len_utf8();
        }
    }
    out.push(&text[written..])
}

pub(super) fn of_node(tree: &Tree<'_>, at: usize, room: &CallMemory<'_>) -> Result<String, SqlError> {
    checkpoint();
    let mut out = TextBuffer::within(room);
    match tree.nodes[at].kind {
        NodeKind::Text | NodeKind::Attribute => escape(&tree.nodes[at].value, ALONE, &mut out)?,
        NodeKind::Root if tree.has_doctype => return Err(SqlError::unsupported("XPath that returns a whole document with a DOCTYPE")),
        NodeKind::Root => {
            out.push("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n")?;
            for child in tree.children(at) {
                subtree(tree, child, &mut out)?;
                out.push("\n")?;
            }
        }
        _ => subtree(tree, at, &mut out)?,
    }
    Ok(out.finish())
}

fn push(parts: &[&str], out: &mut TextBuffer<'_>) -> Result<(), SqlError> {
    parts.iter().try_for_each(|part| out.push(part))
}

fn subtree(tree: &Tree<'_>, top: usize, out: &mut TextBuffer<'_>) -> Result<(), SqlError> {
    let mut open: Vec<&Node<'_>> = vec![];
    for at in with_checkpoints(top..tree.nodes[top].end) {
        let node = &tree.nodes[at];
        let value: &str = &node.value;
        match node.kind {
            NodeKind::Element => {
                let outer = if at == top { outer_declarations(tree, top) } else { vec![] };
                start_tag(tree, at, &outer, out)?;
                if tree.tag(at).end == node.end {
                    out.push("/>")?;
                } else {
                    out.push(">")?;
                    open.push(node);
                }
            }
            NodeKind::Text => escape(value, IN_ELEMENT, out)?,
            NodeKind::Cdata => push(&["<![CDATA[", value, "]]>"], out)?,
            NodeKind::Comment => push(&["<!--", value, "-->"], out)?,
            NodeKind::Instruction => push(&["<?", node.local, if value.is_empty() { "" } else { " " }, value, "?>"], out)?,
            NodeKind::Root | NodeKind::Declaration | NodeKind::Attribute => {}
        }
        while let Some(ended) = open.pop_if(|element| element.end == at + 1) {
            push(&["</", &*ended.name(), ">"], out)?;
        }
    }
    Ok(())
}

/// Returns the declarations outside of an element that the names within it use, in the order of their first use.
fn outer_declarations(tree: &Tree<'_>, top: usize) -> Vec<usize> {
    let mut seen = HashSet::new();
    let used = with_checkpoints(tree.nodes[top..tree.nodes[top].end].iter()).filter_map(|node| node.declaration);
    used.filter(|declaration| *declaration < top && seen.insert(*declaration)).collect()
}

/// Writes a start tag without its end: the name, the element's own declarations, those in `outer`, and the attributes.
fn start_tag(tree: &Tree<'_>, at: usize, outer: &[usize], out: &mut TextBuffer<'_>) -> Result<(), SqlError> {
    push(&["<", &*tree.nodes[at].name()], out)?;
    let own = |kind: NodeKind| tree.tag(at).filter(move |part| tree.nodes[*part].kind == kind);
    for part in own(NodeKind::Declaration).chain(outer.iter().copied()).chain(own(NodeKind::Attribute)) {
        let node = &tree.nodes[part];
        let lead = match (node.kind, node.local) {
            (NodeKind::Attribute, _) => " ",
            (_, "") => " xmlns",
            _ => " xmlns:",
        };
        push(&[lead, &*node.name(), "=\""], out)?;
        escape(&node.value, IN_TAG, out)?;
        out.push("\"")?;
    }
    Ok(())
}
