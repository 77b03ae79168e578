//! Patterns in the syntax of the regex crate, such as `\p{L}`, `\z` and `(?i:…)`. Earlier releases read all patterns in that syntax.
//!
//! Only a pattern that PostgreSQL rejects comes here, and only while `quire.strict_sql` is off. The whole pattern then has the crate's
//! meaning: `\b` is a word boundary. The crate parses the pattern, and the result is written in the form that [`super::syntax`] describes.

use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Class, ClassUnicode, Hir, HirKind, Look};

use super::Options;
use super::sets::{NOTHING, escaped};
use super::syntax::{TRANSLATED_BYTES_MAX, TranslatedPattern};

/// The maximum number of escapes and brackets in a pattern. The regex crate expands each class to some kilobytes before it checks any
/// limit.
const CLASSES_MAX: usize = 1_000;
/// The name prefix of the placeholder groups for look-around and back references, which the regex crate cannot parse.
const MARK: &str = "quire_mark_";

/// Translates a pattern that is written in the regex crate's syntax. Returns `None` if the crate rejects it.
pub(super) fn translate(pattern: &str, options: Options) -> Option<TranslatedPattern> {
    if pattern.matches(['\\', '[']).count() > CLASSES_MAX || pattern.contains(MARK) {
        return None;
    }
    let (spelled, marks) = spelled(pattern.strip_prefix("***:").unwrap_or(pattern))?;
    let mut parser = ParserBuilder::new();
    parser.case_insensitive(options.insensitive).dot_matches_new_line(!options.dot_stops);
    parser.multi_line(options.lines).ignore_whitespace(options.expanded);
    let mut out = String::new();
    write(&parser.build().parse(&spelled).ok()?, &marks, &mut out)?;
    Some(TranslatedPattern { pattern: out, is_insensitive: options.insensitive, needs_backtracking: !marks.is_empty() })
}

/// Rewrites PostgreSQL's own escapes in the regex crate's syntax. Also returns the translation of each placeholder group, whose name begins
/// with [`MARK`].
fn spelled(pattern: &str) -> Option<(String, Vec<String>)> {
    let pattern = pattern.replace("[[:<:]]", r"\m").replace("[[:>:]]", r"\M");
    let (mut out, mut marks, mut brackets) = (String::new(), vec![], 0_usize);
    let mut chars = pattern.chars();
    while let Some(next) = chars.next() {
        let rest = chars.as_str();
        let look = ["?=", "?!", "?<=", "?<!"].into_iter().find(|look| next == '(' && brackets == 0 && rest.starts_with(look));
        match (next, look) {
            (_, Some(look)) => {
                out += &format!("(?P<{MARK}{}>", marks.len());
                marks.push(format!("({look}"));
                chars = rest[look.len()..].chars();
            }
            ('\\', None) => match chars.next()? {
                'm' => out += r"\b{start}",
                'M' => out += r"\b{end}",
                'y' => out += r"\b",
                'Y' => out += r"\B",
                'Z' => out += r"\z",
                group @ '1'..='9' if brackets == 0 => {
                    // The crate would not repeat an empty group.
                    out += &format!("(?P<{MARK}{}>x)", marks.len());
                    marks.push(format!(r"\k<{group}>"));
                }
                letter if letter.is_ascii_alphanumeric() => out.extend(['\\', letter]),
                other => out += &escaped(other),
            },
            (other, None) => {
                brackets = (brackets + usize::from(other == '[')).saturating_sub(usize::from(other == ']'));
                out.push(other);
            }
        }
    }
    Some((out, marks))
}

/// Appends a parsed regular expression in the regex crate's syntax, with its look-around and back references restored from `marks`. The
/// crate's limit on nested groups bounds the recursion.
fn write(part: &Hir, marks: &[String], out: &mut String) -> Option<()> {
    let enclose = |opening: &str, parts: &[Hir], out: &mut String| -> Option<()> {
        for (place, inner) in parts.iter().enumerate() {
            out.push_str(if place == 0 { opening } else { "|" });
            write(inner, marks, out)?;
        }
        out.push(')');
        Some(())
    };
    match part.kind() {
        HirKind::Empty => {}
        HirKind::Literal(literal) => out.extend(std::str::from_utf8(&literal.0).ok()?.chars().map(escaped)),
        HirKind::Class(Class::Unicode(class)) => out.push_str(&set(class)),
        HirKind::Class(Class::Bytes(class)) => out.push_str(&set(&class.to_unicode_class()?)),
        HirKind::Look(look) => out.push_str(assertion(*look)?),
        HirKind::Concat(parts) => parts.iter().try_for_each(|inner| write(inner, marks, out))?,
        HirKind::Alternation(parts) => enclose("(?:", parts, out)?,
        HirKind::Repetition(repeated) => {
            enclose("(?:", std::slice::from_ref(&*repeated.sub), out)?;
            out.push_str(&match repeated.max {
                Some(most) if most == repeated.min => format!("{{{most}}}"),
                Some(most) => format!("{{{},{most}}}", repeated.min),
                None => format!("{{{},}}", repeated.min),
            });
            out.extend((!repeated.greedy).then_some('?'));
        }
        HirKind::Capture(group) => {
            let mark = group.name.as_deref().and_then(|name| marks.get(name.strip_prefix(MARK)?.parse::<usize>().ok()?));
            match mark {
                Some(reference) if reference.starts_with('\\') => out.push_str(reference),
                look => enclose(look.map_or("(", String::as_str), std::slice::from_ref(&*group.sub), out)?,
            }
        }
    }
    (out.len() <= TRANSLATED_BYTES_MAX).then_some(())
}

fn set(class: &ClassUnicode) -> String {
    let ranges: Vec<String> = class.iter().map(|range| format!("{}-{}", escaped(range.start()), escaped(range.end()))).collect();
    if ranges.is_empty() { NOTHING.into() } else { format!("[{}]", ranges.concat()) }
}

fn assertion(look: Look) -> Option<&'static str> {
    Some(match look {
        Look::Start => r"\A",
        Look::End => r"\z",
        Look::StartLF => "(?m:^)",
        Look::EndLF => "(?m:$)",
        Look::WordUnicode => r"\b",
        Look::WordUnicodeNegate => r"\B",
        Look::WordStartUnicode => r"\b{start}",
        Look::WordEndUnicode => r"\b{end}",
        _ => return None,
    })
}
