//! Tells which statements are short enough to parse on the threads that serve connections.

/// The longest SQL text that is parsed directly on a thread that serves connections. Within this limit and those on the number and depth of
/// parentheses, parsing takes some tens of microseconds; sqlparser tries some alternatives twice inside each pair of parentheses.
const TEXT_BYTES_MAX: usize = 4 << 10;
const PARENTHESES_MAX: usize = 64;
const DEPTH_MAX: usize = 4;

/// Whether a query string is short and flat enough to parse on a thread that serves connections.
pub fn is_short(sql: &str) -> bool {
    let (mut depth, mut opened, mut deepest) = (0_usize, 0, 0);
    if sql.len() > TEXT_BYTES_MAX {
        return false;
    }
    for byte in sql.bytes() {
        match byte {
            b'(' | b'[' | b'{' => {
                (depth, opened) = (depth + 1, opened + 1);
                deepest = deepest.max(depth);
            }
            b')' | b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    opened <= PARENTHESES_MAX && deepest <= DEPTH_MAX
}

#[cfg(test)]
mod tests {
    use super::is_short;

    #[test]
    fn short_texts_are_those_that_applications_send() {
        assert!(is_short("UPDATE pgbench_accounts SET abalance = abalance + -12 WHERE aid = 77;"));
        assert!(is_short("INSERT INTO t (a, b, c) VALUES (1, (2 + 3) * 4, 'x'), (4, 5, 'y')"));
        assert!(!is_short(&format!("SELECT {}1{}", "(".repeat(10), ")".repeat(10))), "the parser may try each pair twice");
        assert!(!is_short(&format!("SELECT '{}'", "x".repeat(5000))));
    }
}
