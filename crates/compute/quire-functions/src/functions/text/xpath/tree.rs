//! An XML document as one list of nodes in document order, so that nothing which reads it needs recursion.
//!
//! The tree keeps prefixes, namespace declarations and CDATA sections, because PostgreSQL's results show them. roxmltree drops some of
//! these.

use std::borrow::Cow;
use std::collections::HashMap;

use quire_error::{SqlError, sqlstate};
use quire_kit::cancel::{checkpoint, with_checkpoints};
use quire_values::xml::{Shape, check};
use xmlparser::{ElementEnd, Reference, Stream, Token, Tokenizer};

use crate::functions::base::result_limits::CallMemory;

/// The position of the document's own node.
pub(super) const ROOT: usize = 0;
/// The namespace that the prefix `xml` has without a declaration.
pub(super) const XML_NAMESPACE: &str = "http://www.w3.org/XML/1998/namespace";
/// The characters that XML and XPath count as white space.
pub(super) const BLANKS: [char; 4] = [' ', '\t', '\r', '\n'];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NodeKind {
    Root,
    Element,
    /// An `xmlns` attribute. Its `local` is the prefix that it declares, and its `value` is the URI.
    Declaration,
    Attribute,
    Text,
    Cdata,
    Comment,
    Instruction,
}

pub(super) struct Node<'t> {
    pub(super) kind: NodeKind,
    /// The position of the parent. The root has its own.
    pub(super) parent: usize,
    /// The position after the node's last attribute or descendant.
    pub(super) end: usize,
    pub(super) prefix: &'t str,
    pub(super) local: &'t str,
    /// The position of the declaration that gives the node's name its namespace.
    pub(super) declaration: Option<usize>,
    pub(super) value: Cow<'t, str>,
}

impl Node<'_> {
    /// Whether the node is written within its parent's start tag, and so is not a child.
    pub(super) fn is_in_tag(&self) -> bool {
        matches!(self.kind, NodeKind::Attribute | NodeKind::Declaration)
    }

    pub(super) fn is_text(&self) -> bool {
        matches!(self.kind, NodeKind::Text | NodeKind::Cdata)
    }

    /// Returns the name as the document writes it.
    pub(super) fn name(&self) -> Cow<'_, str> {
        if self.prefix.is_empty() { Cow::Borrowed(self.local) } else { Cow::Owned(format!("{}:{}", self.prefix, self.local)) }
    }
}

pub(super) struct Tree<'t> {
    /// An element is followed by its declarations and attributes, and then by its children.
    pub(super) nodes: Vec<Node<'t>>,
    pub(super) has_doctype: bool,
}

impl<'t> Tree<'t> {
    /// Reads a value that must be a document whose prefixes are all declared.
    pub(super) fn parse(text: &'t str, room: &CallMemory<'_>) -> Result<Tree<'t>, SqlError> {
        check(text, Shape::Document).map_err(|error| malformed(SqlError::from(error).detail.clone().unwrap_or_default()))?;
        let declared = text.strip_prefix("<?xml").filter(|rest| rest.starts_with(BLANKS)).and_then(|rest| rest.split_once("?>"));
        let mut builder =
            Builder { tree: Tree { nodes: vec![], has_doctype: false }, open: ROOT, is_in_dtd: false, scopes: HashMap::new() };
        builder.push(NodeKind::Root, "", "", Cow::Borrowed(""));
        for token in Tokenizer::from(declared.map_or(text, |(_, body)| body)) {
            checkpoint();
            builder.take(token.map_err(|error| malformed(error.to_string()))?)?;
            room.fits(builder.tree.nodes.capacity() * size_of::<Node<'_>>())?;
        }
        let mut tree = builder.tree;
        tree.nodes[ROOT].end = tree.nodes.len();
        Ok(tree)
    }

    /// Returns the namespace URI of a node's name, which is empty if it has none.
    pub(super) fn namespace(&self, at: usize) -> &str {
        match self.nodes[at].declaration {
            Some(declaration) => &self.nodes[declaration].value,
            None if self.nodes[at].prefix == "xml" => XML_NAMESPACE,
            None => "",
        }
    }

    /// Returns the positions of an element's declarations and attributes.
    pub(super) fn tag(&self, at: usize) -> std::ops::Range<usize> {
        let count = self.nodes[at + 1..self.nodes[at].end].iter().take_while(|node| node.is_in_tag()).count();
        at + 1..at + 1 + count
    }

    pub(super) fn children(&self, at: usize) -> impl Iterator<Item = usize> {
        let within = move |child: usize| (child < self.nodes[at].end).then_some(child);
        std::iter::successors(within(self.tag(at).end), move |child| within(self.nodes[*child].end))
    }

    /// Returns a node and then its ancestors, the nearest first.
    pub(super) fn upwards(&self, at: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(at), move |at| (*at != ROOT).then_some(self.nodes[*at].parent))
    }

    /// Returns XPath's string value of a node. For an element, that is all the text within it.
    pub(super) fn text(&self, at: usize) -> Cow<'_, str> {
        checkpoint();
        let node = &self.nodes[at];
        if !matches!(node.kind, NodeKind::Root | NodeKind::Element) {
            return Cow::Borrowed(&node.value);
        }
        Cow::Owned(with_checkpoints(self.nodes[at..node.end].iter()).filter(|node| node.is_text()).map(|node| &*node.value).collect())
    }
}

fn malformed(detail: String) -> SqlError {
    SqlError::new(sqlstate::INVALID_XML_DOCUMENT, "could not parse XML document").with_detail(detail)
}

struct Builder<'t> {
    tree: Tree<'t>,
    /// The innermost element that has not ended, or the root.
    open: usize,
    /// Whether the tokens are those of a DTD, whose comments and processing instructions are not nodes.
    is_in_dtd: bool,
    /// The declarations of each prefix in the open elements, the innermost last.
    scopes: HashMap<&'t str, Vec<usize>>,
}

impl<'t> Builder<'t> {
    fn push(&mut self, kind: NodeKind, prefix: &'t str, local: &'t str, value: Cow<'t, str>) -> usize {
        let at = self.tree.nodes.len();
        self.tree.nodes.push(Node { kind, parent: self.open, end: at + 1, prefix, local, declaration: None, value });
        at
    }

    fn take(&mut self, token: Token<'t>) -> Result<(), SqlError> {
        let (kind, prefix, local, value) = match token {
            Token::ElementStart { prefix, local, .. } => (NodeKind::Element, prefix.as_str(), local.as_str(), Cow::Borrowed("")),
            Token::Attribute { prefix, local, value, .. } => {
                let value = with_plain_lines(value.as_str());
                let value = unescaped(if value.contains(['\t', '\n']) { Cow::Owned(value.replace(['\t', '\n'], " ")) } else { value })?;
                match (prefix.as_str(), local.as_str()) {
                    ("", "xmlns") => (NodeKind::Declaration, "", "", value),
                    ("xmlns", declared) => (NodeKind::Declaration, "", declared, value),
                    (prefix, local) => (NodeKind::Attribute, prefix, local, value),
                }
            }
            Token::Text { text } => (NodeKind::Text, "", "", unescaped(with_plain_lines(text.as_str()))?),
            Token::Cdata { text, .. } => (NodeKind::Cdata, "", "", with_plain_lines(text.as_str())),
            Token::Comment { text, .. } => (NodeKind::Comment, "", "", with_plain_lines(text.as_str())),
            Token::ProcessingInstruction { target, content, .. } => {
                (NodeKind::Instruction, "", target.as_str(), with_plain_lines(content.map_or("", |content| content.as_str())))
            }
            Token::ElementEnd { end, .. } => return self.end_tag(end),
            Token::DtdStart { .. } | Token::EmptyDtd { .. } | Token::DtdEnd { .. } => {
                (self.tree.has_doctype, self.is_in_dtd) = (true, matches!(token, Token::DtdStart { .. }));
                return Ok(());
            }
            Token::Declaration { .. } | Token::EntityDeclaration { .. } => return Ok(()),
        };
        if self.is_in_dtd {
            return Ok(());
        }
        let at = self.push(kind, prefix, local, value);
        match kind {
            NodeKind::Element => self.open = at,
            NodeKind::Declaration => self.declare(at)?,
            _ => {}
        }
        Ok(())
    }

    fn declare(&mut self, at: usize) -> Result<(), SqlError> {
        let Node { local: prefix, value: uri, .. } = &self.tree.nodes[at];
        if !prefix.is_empty() && uri.is_empty() {
            return Err(malformed(format!("xmlns:{prefix}: Empty XML namespace is not allowed")));
        }
        if uri.contains([' ', '<', '>', '"', '{', '}', '|', '\\', '^', '`']) {
            return Err(malformed(format!("xmlns: '{uri}' is not a valid URI")));
        }
        self.scopes.entry(*prefix).or_default().push(at);
        Ok(())
    }

    fn end_tag(&mut self, end: ElementEnd<'t>) -> Result<(), SqlError> {
        let element = self.open;
        if !matches!(end, ElementEnd::Close(..)) {
            for at in element..self.tree.nodes.len() {
                self.resolve(at)?;
            }
        }
        if matches!(end, ElementEnd::Open) {
            return Ok(());
        }
        self.tree.nodes[element].end = self.tree.nodes.len();
        for node in self.tree.nodes[self.tree.tag(element)].iter().filter(|node| node.kind == NodeKind::Declaration) {
            self.scopes.entry(node.local).or_default().pop();
        }
        self.open = self.tree.nodes[element].parent;
        Ok(())
    }

    /// Finds the declaration for a name in a start tag. The default namespace applies only to elements.
    fn resolve(&mut self, at: usize) -> Result<(), SqlError> {
        let Node { kind, prefix, local, .. } = self.tree.nodes[at];
        if prefix == "xml" || (prefix.is_empty() && kind != NodeKind::Element) {
            return Ok(());
        }
        let declaration = self.scopes.get(prefix).and_then(|scope| scope.last().copied());
        if declaration.is_none() && !prefix.is_empty() {
            return Err(malformed(format!("Namespace prefix {prefix} on {local} is not defined")));
        }
        self.tree.nodes[at].declaration = declaration.filter(|declaration| !self.tree.nodes[*declaration].value.is_empty());
        Ok(())
    }
}

/// Turns each line ending into a line feed.
fn with_plain_lines(text: &str) -> Cow<'_, str> {
    if text.contains('\r') { Cow::Owned(text.replace("\r\n", "\n").replace('\r', "\n")) } else { Cow::Borrowed(text) }
}

/// Replaces the references to characters and to XML's five predefined entities.
fn unescaped(text: Cow<'_, str>) -> Result<Cow<'_, str>, SqlError> {
    if !text.contains('&') {
        return Ok(text);
    }
    let (mut out, mut rest) = (String::with_capacity(text.len()), &*text);
    while let Some(at) = rest.find('&') {
        checkpoint();
        out.push_str(&rest[..at]);
        let mut stream = Stream::from(&rest[at..]);
        match stream.consume_reference().map_err(|error| malformed(error.to_string()))? {
            Reference::Char(character) => out.push(character),
            Reference::Entity(name) => return Err(SqlError::unsupported(format!("XPath over a document that uses the entity \"{name}\""))),
        }
        rest = &rest[at + stream.pos()..];
    }
    out.push_str(rest);
    Ok(Cow::Owned(out))
}
