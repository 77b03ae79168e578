//! Rewrites the forms of FROM, WITH, GROUP BY and RETURNING that the binder reads as [`marks`]. sqlparser lacks most of them.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Span, Token, TokenWithSpan};

use crate::edits::Edits;
use crate::marks;
use crate::words::{at, closing_parenthesis, is, is_word, keyword, split_at_commas, word, words};

type Tokens = Vec<TokenWithSpan>;

pub(crate) fn rewrite(mut tokens: Tokens) -> Tokens {
    let mut edits = Edits::default();
    let mut has_join = false;
    for i in 1..tokens.len() {
        let (before, rest) = tokens.split_at(i);
        let replacement = match keyword(rest.first()) {
            _ if edits.covers(i) => None,
            Keyword::DISTINCT | Keyword::ALL if i > 1 && keyword(before.get(i - 2)) == Keyword::GROUP => set_quantifier(rest),
            Keyword::USING if has_join => using_alias(rest),
            Keyword::RETURNING => returning_options(rest),
            Keyword::SEARCH if is(before.last(), &Token::RParen) => search(rest),
            // The clause may follow a SEARCH clause.
            Keyword::CYCLE if is(before.last(), &Token::RParen) || edits.covers(i - 1) => cycle(rest),
            other => {
                match other {
                    Keyword::JOIN => has_join = true,
                    Keyword::ROWS => rows_from(&tokens, i, &mut edits),
                    Keyword::JSON_TABLE => json_table(&tokens, i, &mut edits),
                    Keyword::TABLESAMPLE => sample(&tokens, i, &mut edits),
                    _ => {}
                }
                None
            }
        };
        if let Some((replaced, new)) = replacement {
            edits.replace(i..i + replaced, new);
        }
    }
    edits.apply(&mut tokens);
    tokens
}

fn mark(span: Span, name: &str) -> TokenWithSpan {
    at(span, Token::make_word(name, Some('"')))
}

/// Builds the tokens of `head (item, item, …)`.
fn call(head: TokenWithSpan, items: &[&[TokenWithSpan]]) -> Tokens {
    let span = head.span;
    [vec![head, at(span, Token::LParen)], items.join(&at(span, Token::Comma)), vec![at(span, Token::RParen)]].concat()
}

/// Returns the index after the comma-separated list of names that begins at `first`.
fn names_end(tokens: &[TokenWithSpan], mut first: usize) -> Option<usize> {
    while matches!(tokens.get(first)?.token, Token::Word(_)) {
        if !is(tokens.get(first + 1), &Token::Comma) {
            return Some(first + 1);
        }
        first += 2;
    }
    None
}

/// Returns the index after the parentheses that open at `open`.
fn parentheses_end(tokens: &[TokenWithSpan], open: usize) -> Option<usize> {
    if is(tokens.get(open), &Token::LParen) { Some(closing_parenthesis(tokens, open)? + 1) } else { None }
}

/// Wraps the JSON_TABLE at `first` and its arguments in a call of a placeholder function, because the dialect has no hook for the items of
/// FROM.
fn json_table(tokens: &[TokenWithSpan], first: usize, edits: &mut Edits) {
    let Some(end) = parentheses_end(tokens, first + 1) else { return };
    let span = tokens[first].span;
    // A table or a function may have this name.
    if tokens[first..end].windows(2).any(|pair| pair[1].token == Token::LParen && is_word(pair.first(), "COLUMNS")) {
        edits.replace(first..first + 1, [mark(span, marks::JSON_TABLE), at(span, Token::LParen), mark(span, marks::JSON_TABLE)]);
        edits.insert(end, [at(span, Token::RParen)]);
    }
}

/// Turns the options of `RETURNING WITH (OLD AS o, NEW AS n)` into marked items of the list that follows. Returns the number of tokens to
/// replace, and their replacement.
fn returning_options(rest: &[TokenWithSpan]) -> Option<(usize, Tokens)> {
    if keyword(rest.get(1)) != Keyword::WITH {
        return None;
    }
    let (end, mut items) = (parentheses_end(rest, 2)?, vec![rest[0].clone()]);
    for option in split_at_commas(&rest[3..end - 1]) {
        if option.len() != 3 || keyword(option.get(1)) != Keyword::AS {
            return None;
        }
        let span = option[0].span;
        items.extend([mark(span, marks::RETURNING_OPTION), at(span, Token::Period)]);
        items.extend_from_slice(option);
        items.push(at(span, Token::Comma));
    }
    Some((end, items))
}

/// Replaces the DISTINCT of GROUP BY DISTINCT with a placeholder column name, and removes the ALL of GROUP BY ALL before a key. Returns the
/// number of tokens to replace, and their replacement.
fn set_quantifier(rest: &[TokenWithSpan]) -> Option<(usize, Tokens)> {
    const CLAUSES: &str = "HAVING WINDOW QUALIFY ORDER LIMIT OFFSET FETCH FOR UNION INTERSECT EXCEPT ON RETURNING WITH";
    let (span, next) = (rest[0].span, rest.get(1).filter(|next| next.token != Token::RParen)?);
    match keyword(rest.first()) {
        Keyword::DISTINCT => Some((1, vec![mark(span, marks::DISTINCT_SETS), at(span, Token::Comma)])),
        _ => CLAUSES.split(' ').all(|clause| !is_word(Some(next), clause)).then_some((1, vec![])),
    }
}

/// Rewrites a join's `USING (a, b) AS j` so that the alias follows a placeholder name inside the list. Returns the number of tokens to
/// replace, and their replacement. The USING of MERGE and DELETE, which has a query in the parentheses, is left alone.
fn using_alias(rest: &[TokenWithSpan]) -> Option<(usize, Tokens)> {
    if !is(rest.get(1), &Token::LParen) {
        return None;
    }
    let end = names_end(rest, 2)?;
    if !is(rest.get(end), &Token::RParen) || keyword(rest.get(end + 1)) != Keyword::AS {
        return None;
    }
    let alias = rest.get(end + 2..end + 3)?;
    Some((end + 3, call(rest[0].clone(), &[&rest[2..end], &[mark(rest[0].span, marks::USING_ALIAS)], alias])))
}

/// Rewrites the ROWS FROM that begins at `first` as a call of a placeholder function.
fn rows_from(tokens: &[TokenWithSpan], first: usize, edits: &mut Edits) {
    if keyword(tokens.get(first + 1)) != Keyword::FROM || !begins_relation(&tokens[..first]) {
        return;
    }
    let Some(end) = parentheses_end(tokens, first + 2) else { return };
    edits.replace(first..first + 2, [mark(tokens[first].span, marks::ROWS_FROM)]);
    let mut start = first + 3;
    for item in split_at_commas(&tokens[first + 3..end - 1]) {
        if let Some((call_end, arguments)) = definition_list(item) {
            let span = item[call_end].span;
            edits.insert(start, [mark(span, marks::DEFINITION_LIST), at(span, Token::LParen)]);
            edits.replace(start + call_end..start + item.len(), arguments.into_iter().chain([at(span, Token::RParen)]));
        }
        start += item.len() + 1;
    }
}

/// Whether a relation is expected after these tokens. In `SELECT a, rows FROM (…)` and `substring(rows FROM (1))`, `rows` is a column
/// instead.
fn begins_relation(before: &[TokenWithSpan]) -> bool {
    let Some(last) = before.iter().rposition(|token| token.token != Token::LParen) else { return false };
    let opens_from = |at: usize| match keyword(before.get(at)) {
        Keyword::FROM => keyword(before.get(at.wrapping_sub(1))) != Keyword::DISTINCT,
        other => matches!(other, Keyword::JOIN | Keyword::LATERAL | Keyword::USING),
    };
    let mut depth = 0;
    let ends_list = |at: &usize| {
        depth += i32::from(before[*at].token == Token::RParen) - i32::from(before[*at].token == Token::LParen);
        depth < 0 || depth == 0 && (opens_from(*at) || keyword(before.get(*at)) == Keyword::SELECT)
    };
    opens_from(last) || before[last].token == Token::Comma && (0..last).rev().find(ends_list).is_some_and(opens_from)
}

/// Reads an item of ROWS FROM with a column definition list, `f(x) AS (a int, b text)`. Returns the index of AS, and the columns as further
/// arguments of a placeholder function.
fn definition_list(item: &[TokenWithSpan]) -> Option<(usize, Tokens)> {
    let end = parentheses_end(item, item.iter().position(|token| token.token == Token::LParen)?)?;
    if keyword(item.get(end)) != Keyword::AS || parentheses_end(item, end + 1)? != item.len() {
        return None;
    }
    let span = item[end].span;
    let mut arguments = vec![];
    for column in split_at_commas(&item[end + 2..item.len() - 1]) {
        let (name, ty) = column.split_first()?;
        arguments.extend([at(span, Token::Comma), name.clone(), at(span, Token::RArrow), word(span, "NULL"), at(span, Token::DoubleColon)]);
        arguments.extend_from_slice(ty);
    }
    Some((end, arguments))
}

/// Rewrites the TABLESAMPLE clause that begins at `first`. A seed that is not a number moves into a mark. `WHERE TRUE` comes between the clause
/// and the query's OFFSET, which sqlparser would read as a part of the clause.
fn sample(tokens: &[TokenWithSpan], first: usize, edits: &mut Edits) {
    let Some(mut end) = parentheses_end(tokens, first + 2) else { return };
    if keyword(tokens.get(end)) == Keyword::REPEATABLE {
        let repeatable = end;
        let span = tokens[repeatable].span;
        let Some(after_seed) = parentheses_end(tokens, repeatable + 1) else { return };
        end = after_seed;
        if !matches!(&tokens[repeatable + 2..end - 1], [TokenWithSpan { token: Token::Number(..), .. }]) {
            edits.insert(first + 2, [at(span, Token::LParen), mark(span, marks::SEEDED)]);
            edits.replace(repeatable - 1..repeatable + 1, [at(span, Token::Comma)]);
            edits.insert(end, [at(span, Token::RParen), at(span, Token::RParen)]);
        }
    }
    if keyword(tokens.get(end)) == Keyword::OFFSET {
        edits.insert(end, words(tokens[end].span, "WHERE TRUE"));
    }
}

/// Rewrites `SEARCH DEPTH FIRST BY a, b SET o`, or its BREADTH form, as a placeholder WITH query that sqlparser accepts.
fn search(rest: &[TokenWithSpan]) -> Option<(usize, Tokens)> {
    let (_, name) =
        [("DEPTH", marks::DEPTH_FIRST), ("BREADTH", marks::BREADTH_FIRST)].into_iter().find(|(word, _)| is_word(rest.get(1), word))?;
    let set =
        names_end(rest, 4).filter(|set| is_word(rest.get(2), "FIRST") && is_word(rest.get(3), "BY") && is_word(rest.get(*set), "SET"))?;
    let span = rest[0].span;
    Some((set + 2, as_with_query(mark(span, name), &[&rest[4..set], rest.get(set + 1..set + 2)?], &[&[word(span, "NULL")]])))
}

/// Rewrites `CYCLE a, b SET c [TO x DEFAULT y] USING p` as a placeholder WITH query that sqlparser accepts.
fn cycle(rest: &[TokenWithSpan]) -> Option<(usize, Tokens)> {
    let set = names_end(rest, 1).filter(|set| is_word(rest.get(*set), "SET"))?;
    let begins_another = |at: usize| keyword(rest.get(at)) == Keyword::CYCLE;
    let using = (set + 2..rest.len()).take_while(|at| !begins_another(*at)).find(|at| keyword(rest.get(*at)) == Keyword::USING)?;
    let booleans = words(rest[0].span, "TO TRUE DEFAULT FALSE");
    let (to, values) = rest[set + 2..using].split_first().or(booleans.split_first())?;
    let values: Vec<_> = values.split(|token| keyword(Some(token)) == Keyword::DEFAULT).collect();
    let columns = [&rest[1..set], &rest[set + 1..set + 2], rest.get(using + 1..using + 2)?];
    (keyword(Some(to)) == Keyword::TO).then(|| (using + 2, as_with_query(mark(rest[0].span, marks::CYCLE), &columns, &values)))
}

/// Builds the tokens of one more WITH query: `, name (columns) AS (VALUES (values))`.
fn as_with_query(name: TokenWithSpan, columns: &[&[TokenWithSpan]], values: &[&[TokenWithSpan]]) -> Tokens {
    let span = name.span;
    [vec![at(span, Token::Comma)], call(name, columns), call(word(span, "AS"), &[&call(word(span, "VALUES"), values)])].concat()
}
