//! The type `xml`: a text that is checked to be well-formed and then kept as it was written.
//!
//! No entity is ever expanded or fetched, and nothing is validated against a DTD.

use std::collections::HashSet;

use quire_error::sqlstate;
use xmlparser::{ElementEnd, Reference, Stream, Token, Tokenizer};

use crate::ValueError;

/// The deepest nesting of elements. PostgreSQL's parser stops at 256 levels, or at this many where its limits are lifted.
const DEPTH_MAX: usize = 2048;

/// What an XML text must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// A document, which has exactly one root element.
    Document,
    /// A document, or any sequence of elements and character data.
    Content,
}

/// The parts of an XML declaration that PostgreSQL keeps when it writes a value. The encoding is not among them.
#[derive(Default)]
struct Declaration {
    version: Option<String>,
    standalone: Option<bool>,
}

impl Declaration {
    /// Returns the text of the declaration; `None` if it would say only what holds without one.
    fn text(&self) -> Option<String> {
        let version = self.version.as_deref().unwrap_or("1.0");
        let standalone = match self.standalone {
            Some(true) => " standalone=\"yes\"",
            Some(false) => " standalone=\"no\"",
            None if version == "1.0" => return None,
            None => "",
        };
        Some(format!("<?xml version=\"{version}\"{standalone}?>"))
    }
}

/// Splits a text into its XML declaration, if it has one, and the rest. The error is a detail for the user.
fn split(text: &str) -> Result<(Declaration, &str), String> {
    let Some(after) = text.strip_prefix("<?xml").filter(|after| after.starts_with([' ', '\t', '\r', '\n'])) else {
        return Ok((Declaration::default(), text));
    };
    let (inner, rest) = after.split_once("?>").ok_or("the XML declaration does not end")?;
    // The tokenizer knows a declaration only by a blank after its name.
    let written = format!("<?xml {inner}?>");
    let declaration = match Tokenizer::from(written.as_str()).next() {
        Some(Ok(Token::Declaration { version, standalone, .. })) => Declaration { version: Some(version.as_str().into()), standalone },
        _ => return Err("the XML declaration is malformed".into()),
    };
    Ok((declaration, rest))
}

/// Checks that a text is well-formed XML.
pub fn check(text: &str, shape: Shape) -> Result<(), ValueError> {
    split(text).and_then(|(_, body)| check_body(body, shape)).map_err(|detail| {
        let error = match shape {
            Shape::Document => ValueError::new(sqlstate::INVALID_XML_DOCUMENT, "invalid XML document"),
            Shape::Content => ValueError::new(sqlstate::INVALID_XML_CONTENT, "invalid XML content"),
        };
        ValueError { detail: Some(detail), ..error }
    })
}

fn check_body(body: &str, shape: Shape) -> Result<(), String> {
    let is_document = shape == Shape::Document || has_doctype(body);
    let mut checker = Checker::default();
    for token in if is_document { Tokenizer::from(body) } else { Tokenizer::from_fragment(body, 0..body.len()) } {
        quire_kit::cancel::checkpoint();
        checker.take(token.map_err(|error| error.to_string())?)?;
    }
    match checker.open.last() {
        Some((_, name)) => Err(format!("Premature end of data in tag {name}")),
        None if is_document && !checker.has_element => Err("Start tag expected, '<' not found".into()),
        None => Ok(()),
    }
}

fn has_doctype(body: &str) -> bool {
    let first = Tokenizer::from(body).find(|token| !matches!(token, Ok(Token::Comment { .. } | Token::ProcessingInstruction { .. })));
    matches!(first, Some(Ok(Token::DtdStart { .. } | Token::EmptyDtd { .. })))
}

/// The prefix and the local part of an element's or attribute's name.
type Name<'t> = (&'t str, &'t str);

/// The state for the rules of well-formedness that span several tokens.
#[derive(Default)]
struct Checker<'t> {
    open: Vec<Name<'t>>,
    /// The attributes of the latest start tag.
    attributes: HashSet<Name<'t>>,
    entities: HashSet<&'t str>,
    /// Whether the document names an external DTD, which may declare any entity.
    has_external_dtd: bool,
    has_element: bool,
}

impl<'t> Checker<'t> {
    fn take(&mut self, token: Token<'t>) -> Result<(), String> {
        match token {
            Token::Declaration { .. } => return Err(MISPLACED_DECLARATION.into()),
            Token::ProcessingInstruction { target, .. } if target.as_str().eq_ignore_ascii_case("xml") => {
                return Err(MISPLACED_DECLARATION.into());
            }
            Token::DtdStart { external_id, .. } | Token::EmptyDtd { external_id, .. } => self.has_external_dtd = external_id.is_some(),
            Token::EntityDeclaration { name, .. } => {
                self.entities.insert(name.as_str());
            }
            Token::ElementStart { .. } if self.open.len() == DEPTH_MAX => return Err(format!("Excessive depth in document: {DEPTH_MAX}")),
            Token::ElementStart { prefix, local, .. } => {
                self.open.push((prefix.as_str(), local.as_str()));
                (self.attributes, self.has_element) = (HashSet::new(), true);
            }
            Token::Attribute { prefix, local, value, .. } => {
                if !self.attributes.insert((prefix.as_str(), local.as_str())) {
                    return Err(format!("Attribute {} redefined", local.as_str()));
                }
                self.check_references(value.as_str())?;
            }
            Token::ElementEnd { end: ElementEnd::Empty, .. } => {
                self.open.pop();
            }
            Token::ElementEnd { end: ElementEnd::Close(prefix, local), .. } => {
                let opened = self.open.pop();
                if opened != Some((prefix.as_str(), local.as_str())) {
                    return Err(format!("Opening and ending tag mismatch: {}", local.as_str()));
                }
            }
            Token::Text { text } => self.check_references(text.as_str())?,
            _ => {}
        }
        Ok(())
    }

    fn check_references(&self, text: &str) -> Result<(), String> {
        for (at, _) in text.match_indices('&') {
            match Stream::from(&text[at..]).consume_reference() {
                Ok(Reference::Entity(name)) if !self.has_external_dtd && !self.entities.contains(name) => {
                    return Err(format!("Entity '{name}' not defined"));
                }
                Ok(_) => {}
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok(())
    }
}

const MISPLACED_DECLARATION: &str = "XML or text declaration not at start of entity";

/// Appends a value's output form, whose declaration names no encoding and is left out if it says nothing else.
pub(crate) fn write(value: &str, out: &mut Vec<u8>) {
    let Ok((declaration, body)) = split(value) else { return out.extend_from_slice(value.as_bytes()) };
    match declaration.text() {
        Some(text) => out.extend(text.bytes().chain(body.bytes())),
        None => out.extend_from_slice(body.strip_prefix('\n').unwrap_or(body).as_bytes()),
    }
}

/// Concatenates values under one declaration, which keeps what all of theirs agree on. Returns `None` if there is no value.
pub fn concatenated(values: &[&str]) -> Option<String> {
    let parts: Vec<(Declaration, &str)> = values.iter().map(|value| split(value).unwrap_or((Declaration::default(), *value))).collect();
    let (first, _) = parts.first()?;
    let version = first.version.clone().filter(|_| parts.iter().all(|(own, _)| own.version == first.version));
    let standalone = parts.iter().try_fold(true, |all, (own, _)| own.standalone.map(|own| all && own));
    let mut text = Declaration { version, standalone }.text().unwrap_or_default();
    text.extend(parts.iter().map(|(_, body)| *body));
    Some(text)
}
