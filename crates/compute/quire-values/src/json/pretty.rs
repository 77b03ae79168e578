//! Formats JSON with indentation, for `jsonb_pretty`.

use quire_types::json::{Kind, items, kind, members};

/// Formats a `jsonb` with indentation, with each element and member on its own line.
pub fn pretty(value: &str) -> String {
    let mut out = String::with_capacity(value.len() * 2);
    write(value, 0, &mut out);
    out
}

fn write(value: &str, level: usize, out: &mut String) {
    quire_kit::cancel::checkpoint();
    let line = |level: usize, out: &mut String| {
        out.push('\n');
        out.extend(std::iter::repeat_n("    ", level));
    };
    let (open, close) = match kind(value) {
        Kind::Array => ('[', ']'),
        Kind::Object => ('{', '}'),
        _ => return out.push_str(value),
    };
    out.push(open);
    for (at, item) in items(value).enumerate() {
        if at > 0 {
            out.push(',');
        }
        line(level + 1, out);
        write(item, level + 1, out);
    }
    for (at, (key, value)) in members(value).enumerate() {
        if at > 0 {
            out.push(',');
        }
        line(level + 1, out);
        out.push_str(key);
        out.push_str(": ");
        write(value, level + 1, out);
    }
    line(level, out);
    out.push(close);
}
