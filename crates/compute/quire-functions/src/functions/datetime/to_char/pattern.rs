//! Parses `to_char` patterns for dates and times.

/// The keywords of date and time patterns. A keyword comes before any shorter keyword that is its prefix.
const FIELDS: &[&str] = &[
    "A.D.", "A.M.", "AD", "AM", "B.C.", "BC", "CC", "DAY", "DDD", "DD", "DY", "D", "FF1", "FF2", "FF3", "FF4", "FF5", "FF6", "HH24",
    "HH12", "HH", "IDDD", "ID", "IW", "IYYY", "IYY", "IY", "I", "J", "MI", "MM", "MONTH", "MON", "MS", "OF", "P.M.", "PM", "Q", "RM",
    "SSSSS", "SSSS", "SS", "TZH", "TZM", "TZ", "US", "WW", "W", "Y,YYY", "YYYY", "YYY", "YY", "Y",
];

/// The letter case of a pattern keyword, which the month and day names in the output follow.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Case {
    Upper,
    Lower,
    Capital,
}

impl Case {
    /// Converts a capitalized name to this letter case.
    pub(super) fn apply(self, name: &str) -> String {
        match self {
            Case::Upper => name.to_uppercase(),
            Case::Lower => name.to_lowercase(),
            Case::Capital => name.to_string(),
        }
    }
}

/// One element of a `to_char` pattern for dates and times.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Node {
    /// A date or time field, named by its keyword in upper case.
    Field {
        name: &'static str,
        case: Case,
        fill: bool,
        ordinal: Option<Case>,
    },
    Space,
    /// A punctuation character: neither a letter nor a digit.
    Separator(char),
    Text(char),
}

/// Parses a date and time pattern. Returns its elements, and whether it demands exact field widths (`FX`).
pub(super) fn parse(pattern: &str) -> (Vec<Node>, bool) {
    let mut nodes = vec![];
    let mut exact = false;
    let mut rest = pattern;
    while !rest.is_empty() {
        // FM, FX and TM may come together.
        let (mut fill, mut is_local) = (false, false);
        loop {
            if let Some(after) = rest.strip_prefix("FM").or(rest.strip_prefix("fm")) {
                (fill, rest) = (true, after);
            } else if let Some(after) = rest.strip_prefix("FX").or(rest.strip_prefix("fx")) {
                (exact, rest) = (true, after);
            } else if let Some(after) = rest.strip_prefix("TM").or(rest.strip_prefix("tm")) {
                (is_local, rest) = (true, after);
            } else {
                break;
            }
        }
        if let Some((name, case)) = field(rest) {
            rest = &rest[name.len()..];
            let ordinal = match rest.get(..2) {
                Some("TH") => Some(Case::Upper),
                Some("th") => Some(Case::Lower),
                _ => None,
            };
            if ordinal.is_some() {
                rest = &rest[2..];
            } else if let Some(after) = rest.strip_prefix("SP") {
                rest = after;
            }
            // Localized names (TM) are not padded to a common width.
            let fill = fill || is_local && matches!(name, "DAY" | "MONTH");
            nodes.push(Node::Field { name, case, fill, ordinal });
            continue;
        }
        let Some(c) = rest.chars().next() else { break };
        rest = &rest[c.len_utf8()..];
        match c {
            '"' => {
                let mut escaped = false;
                while let Some(c) = rest.chars().next() {
                    rest = &rest[c.len_utf8()..];
                    match c {
                        '"' if !escaped => break,
                        '\\' if !escaped => escaped = true,
                        c => {
                            nodes.push(Node::Text(c));
                            escaped = false;
                        }
                    }
                }
            }
            '\\' if rest.starts_with('"') => {
                nodes.push(Node::Text('"'));
                rest = &rest[1..];
            }
            c if c.is_whitespace() => nodes.push(Node::Space),
            c if c.is_ascii_graphic() && !c.is_ascii_alphanumeric() => nodes.push(Node::Separator(c)),
            c => nodes.push(Node::Text(c)),
        }
    }
    (nodes, exact)
}

fn field(text: &str) -> Option<(&'static str, Case)> {
    FIELDS.iter().find_map(|name| {
        let case = case_of(name, text).filter(|case| *case != Case::Capital || matches!(*name, "DAY" | "DY" | "MONTH" | "MON"))?;
        Some((*name, case))
    })
}

/// Returns the letter case in which `text` begins with the upper-case keyword `word`; `None` if it does not. Runs for each keyword at each
/// position of each row's pattern.
pub(super) fn case_of(word: &str, text: &str) -> Option<Case> {
    let written = text.as_bytes().get(..word.len()).filter(|written| written.eq_ignore_ascii_case(word.as_bytes()))?;
    match written.iter().rposition(u8::is_ascii_uppercase) {
        _ if written == word.as_bytes() => Some(Case::Upper),
        None => Some(Case::Lower),
        Some(0) => Some(Case::Capital),
        Some(_) => None,
    }
}
