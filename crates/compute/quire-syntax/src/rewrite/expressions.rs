//! Rewrites the expression and clause syntax that may appear anywhere in a statement and that sqlparser lacks or misreads.

use quire_types::SqlType;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::edits::Edits;
use crate::marks;
use crate::rewrite::{conflict_target, current_of};
use crate::words::{at, closing_parenthesis, is, is_word, keyword, split_at_commas, word, words};

/// What the tokens before the current one tell about it.
#[derive(Default)]
struct Context {
    /// The indexes of the open parentheses, innermost last.
    open: Vec<usize>,
    /// The index of the parenthesis that the latest closing one matches.
    last_closed: usize,
    /// Whether the word UPDATE or DELETE has appeared.
    changes_rows: bool,
}

pub(crate) fn rewrite(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut edits = Edits::default();
    let mut context = Context::default();
    for i in 0..tokens.len() {
        if !edits.covers(i) {
            rewrite_token(&mut tokens, i, &context, &mut edits);
        }
        match &tokens[i].token {
            Token::LParen => context.open.push(i),
            Token::RParen => context.last_closed = context.open.pop().unwrap_or_default(),
            Token::Word(word) => context.changes_rows |= matches!(word.keyword, Keyword::UPDATE | Keyword::DELETE),
            _ => {}
        }
    }
    edits.apply(&mut tokens);
    tokens
}

/// Rewrites the syntax that the token at `i` belongs to. A token is changed in place only if it is replaced by one other.
fn rewrite_token(tokens: &mut [TokenWithSpan], i: usize, context: &Context, edits: &mut Edits) {
    let span = tokens[i].span;
    match keyword(tokens.get(i)) {
        // trim(both from x) is trim(x).
        Keyword::BOTH if keyword(tokens.get(i + 1)) == Keyword::FROM && is(tokens.get(i.wrapping_sub(1)), &Token::LParen) => {
            edits.remove(i..i + 2)
        }
        // trim(leading from x) trims spaces.
        Keyword::LEADING | Keyword::TRAILING
            if keyword(tokens.get(i + 1)) == Keyword::FROM && is(tokens.get(i.wrapping_sub(1)), &Token::LParen) =>
        {
            edits.insert(i + 1, [at(span, Token::SingleQuotedString(" ".into()))]);
        }
        // trim(leading x, 'a') is ltrim(x, 'a'): the parser would drop the side.
        Keyword::TRIM
            if let side @ (Keyword::LEADING | Keyword::TRAILING) = keyword(tokens.get(i + 2))
                && is(tokens.get(i + 1), &Token::LParen)
                && closing_parenthesis(tokens, i + 1).is_some_and(|end| split_at_commas(&tokens[i + 2..end]).len() > 1) =>
        {
            tokens[i] = word(span, if side == Keyword::LEADING { "ltrim" } else { "rtrim" });
            let has_from = keyword(tokens.get(i + 3)) == Keyword::FROM;
            edits.remove(i + 2..i + 3 + usize::from(has_from));
        }
        // trim(from x)
        Keyword::TRIM if is(tokens.get(i + 1), &Token::LParen) && keyword(tokens.get(i + 2)) == Keyword::FROM => edits.remove(i + 2..i + 3),
        // EXPLAIN (ANALYZE on): sqlparser accepts no reserved word as a value.
        Keyword::ON
            if keyword(tokens.first()) == Keyword::EXPLAIN
                && (is(tokens.get(i + 1), &Token::Comma) || is(tokens.get(i + 1), &Token::RParen))
                && context.open.first() == Some(&1) =>
        {
            tokens[i] = word(span, "TRUE");
        }
        // These words only state the default.
        Keyword::BETWEEN if is_word(tokens.get(i + 1), "ASYMMETRIC") => edits.remove(i + 1..i + 2),
        Keyword::EXCLUDE if is_word(tokens.get(i + 1), "NO") && is_word(tokens.get(i + 2), "OTHERS") => edits.remove(i..i + 3),
        Keyword::FOR if is_word(tokens.get(i + 1), "READ") && is_word(tokens.get(i + 2), "ONLY") => edits.remove(i..i + 3),
        // interval(0) '1.5 s': sqlparser would drop the precision.
        Keyword::INTERVAL
            if is(tokens.get(i + 1), &Token::LParen) && is(tokens.get(i + 3), &Token::RParen) && is_string(tokens.get(i + 4)) =>
        {
            as_cast(tokens, i, i + 4, edits);
        }
        // FROM f(x) AS (a int): the relation takes the function's name.
        Keyword::AS if let Some(function) = function_before_columns(tokens, i, context.last_closed) => {
            edits.insert(i + 1, [function.clone()])
        }
        // GROUPING SETS (a, GROUPING SETS (b, c)): the inner sets are flattened into the outer list.
        Keyword::SETS
            if keyword(tokens.get(i.wrapping_sub(1))) == Keyword::GROUPING
                && is(tokens.get(i + 1), &Token::LParen)
                && context.open.last().is_some_and(|open| keyword(tokens.get(open.wrapping_sub(1))) == Keyword::SETS) =>
        {
            if let Some(end) = closing_parenthesis(tokens, i + 1) {
                edits.remove(i - 1..i + 2);
                edits.remove(end..end + 1);
                keys_as_lists(tokens, i + 1, edits);
            }
        }
        // ORDER BY x USING <
        Keyword::USING if is(tokens.get(i + 1), &Token::Lt) || is(tokens.get(i + 1), &Token::Gt) => {
            let order = if is(tokens.get(i + 1), &Token::Lt) { "ASC" } else { "DESC" };
            edits.replace(i..i + 2, [word(span, order)]);
        }
        // x OPERATOR(pg_catalog.=) ANY (…): the parser takes only a plain operator before ANY.
        Keyword::OPERATOR if is(tokens.get(i + 1), &Token::LParen) => {
            let end = closing_parenthesis(tokens, i + 1).unwrap_or_default();
            if end > i + 2 && matches!(keyword(tokens.get(end + 1)), Keyword::ANY | Keyword::SOME | Keyword::ALL) {
                edits.replace(i..end + 1, [tokens[end - 1].clone()]);
            }
        }
        Keyword::CONFLICT if i > 0 && keyword(tokens.get(i - 1)) == Keyword::ON => conflict_target::rewrite(tokens, i, edits),
        Keyword::CURRENT if context.changes_rows && keyword(tokens.get(i + 1)) == Keyword::OF => current_of::rewrite(tokens, i, edits),
        Keyword::FETCH if matches!(keyword(tokens.get(i + 1)), Keyword::FIRST | Keyword::NEXT) => fetch_as_limit(tokens, i, edits),
        // SELECT top: a column name, not a row count.
        Keyword::TOP if matches!(keyword(tokens.get(i.wrapping_sub(1))), Keyword::SELECT | Keyword::DISTINCT | Keyword::ALL) => {
            tokens[i].token = Token::make_word("top", Some('"'));
        }
        // GROUP BY cube: a column name.
        Keyword::CUBE | Keyword::ROLLUP
            if !is(tokens.get(i + 1), &Token::LParen) && keyword(tokens.get(i.wrapping_sub(1))) == Keyword::BY =>
        {
            tokens[i].token = Token::make_word(&tokens[i].token.to_string().to_lowercase(), Some('"'));
        }
        Keyword::CUBE | Keyword::ROLLUP | Keyword::SETS if is(tokens.get(i + 1), &Token::LParen) => keys_as_lists(tokens, i + 1, edits),
        // EXISTS (SELECT): a query without columns.
        Keyword::SELECT
            if i > 1
                && keyword(tokens.get(i - 2)) == Keyword::EXISTS
                && is(tokens.get(i - 1), &Token::LParen)
                && is(tokens.get(i + 1), &Token::RParen) =>
        {
            edits.insert(i + 1, [at(span, Token::Number("1".into(), false))]);
        }
        // f(a, VARIADIC b): b becomes a named argument.
        Keyword::VARIADIC if matches!(tokens.get(i.wrapping_sub(1)).map(|t| &t.token), Some(Token::LParen | Token::Comma)) => {
            tokens[i].token = Token::make_word(marks::VARIADIC, Some('"'));
            edits.insert(i + 1, [at(span, Token::RArrow)]);
        }
        // An empty select list yields one row without columns.
        Keyword::SELECT if is_empty_select(tokens, i) => {
            let mut one = words(span, "FROM SELECT 1 AS quire_one");
            one.insert(1, at(span, Token::LParen));
            one[3] = at(span, Token::Number("1".into(), false));
            one.insert(4, at(span, Token::RParen));
            edits.insert(i + 1, one);
        }
        // (c).* and $1.*: all fields of a row, where sqlparser expects a field name.
        _ if matches!(tokens[i].token, Token::RParen | Token::RBracket | Token::Placeholder(_))
            && is(tokens.get(i + 1), &Token::Period)
            && is(tokens.get(i + 2), &Token::Mul) =>
        {
            tokens[i + 2].token = Token::make_word(marks::ALL_FIELDS, Some('"'));
        }
        // t.*::t, as PostgreSQL writes a row of t.
        _ if tokens[i].token == Token::Period && is(tokens.get(i + 1), &Token::Mul) && is(tokens.get(i + 2), &Token::DoubleColon) => {
            edits.remove(i..i + 2);
        }
        // SUBSTRING(a SIMILAR b ESCAPE c)
        Keyword::SIMILAR if keyword(tokens.get(i + 1)) != Keyword::TO => {
            let escape = next_at_this_level(tokens, i + 1, &[Keyword::ESCAPE, Keyword::SIMILAR]);
            if let Some(escape) = escape.filter(|escape| keyword(tokens.get(*escape)) == Keyword::ESCAPE) {
                tokens[i].token = Token::Comma;
                tokens[escape].token = Token::Comma;
            }
        }
        // A cast of an array to anyarray has no effect.
        _ if tokens[i].token == Token::DoubleColon
            && is_word(tokens.get(i + 1), "anyarray")
            && !is_string(tokens.get(i.wrapping_sub(1))) =>
        {
            edits.remove(i..i + 2);
        }
        _ if is_word(tokens.get(i), "ISNULL") && ends_value(&tokens[..i]) => edits.replace(i..i + 1, words(span, "IS NULL")),
        // inet '10.0.0.1': sqlparser accepts only a fixed set of types before a constant.
        _ if is_string(tokens.get(i + 1)) && is_type_alone(tokens.get(i)) && !is(tokens.get(i.wrapping_sub(1)), &Token::Period) => {
            as_cast(tokens, i, i + 1, edits);
        }
        // '5' PRECEDING: sqlparser would read the constant as an interval, and accept no operator after it.
        Keyword::PRECEDING | Keyword::FOLLOWING if let Some(distance) = quoted_distance(&tokens[..i]) => {
            edits.insert(distance, [at(span, Token::LParen)]);
            edits.insert(i, [at(span, Token::RParen)]);
        }
        _ => {}
    }
}

fn is_string(token: Option<&TokenWithSpan>) -> bool {
    matches!(token.map(|t| &t.token), Some(Token::SingleQuotedString(_)))
}

/// Rewrites a constant and the type before it, which begins at `first`, as a cast.
fn as_cast(tokens: &[TokenWithSpan], first: usize, constant: usize, edits: &mut Edits) {
    let cast = [tokens[constant].clone(), at(tokens[first].span, Token::DoubleColon)];
    edits.replace(first..constant + 1, cast.into_iter().chain(tokens[first..constant].iter().cloned()));
}

/// Returns the index of the first of these keywords from `from` on, outside inner parentheses and before the end of the enclosing ones.
fn next_at_this_level(tokens: &[TokenWithSpan], mut from: usize, wanted: &[Keyword]) -> Option<usize> {
    loop {
        match tokens.get(from)?.token {
            Token::LParen => from = closing_parenthesis(tokens, from)?,
            Token::RParen => return None,
            _ if wanted.contains(&keyword(tokens.get(from))) => return Some(from),
            _ => {}
        }
        from += 1;
    }
}

/// Rewrites `FETCH FIRST count ROWS ONLY` as `LIMIT (count)`, where sqlparser would refuse the clause: it takes only a constant for the count,
/// and no OFFSET after the clause. WITH TIES is a mark.
fn fetch_as_limit(tokens: &[TokenWithSpan], fetch: usize, edits: &mut Edits) {
    use Keyword as K;
    let span = tokens[fetch].span;
    let count = fetch + 2;
    let Some(kind) = next_at_this_level(tokens, count, &[K::ONLY, K::TIES, K::FETCH]) else { return };
    let has_ties = keyword(tokens.get(kind)) == K::TIES && keyword(tokens.get(kind - 1)) == K::WITH;
    let rows = kind - 1 - usize::from(has_ties);
    if !has_ties && keyword(tokens.get(kind)) != K::ONLY || !matches!(keyword(tokens.get(rows)), K::ROW | K::ROWS) {
        return;
    }
    let is_constant = matches!(&tokens[count..rows], [] | [TokenWithSpan { token: Token::Number(..) | Token::Placeholder(_), .. }]);
    if is_constant && keyword(tokens.get(kind + 1)) != K::OFFSET {
        return;
    }
    let mut head = vec![word(span, "LIMIT")];
    head.extend(has_ties.then(|| at(span, Token::make_word(marks::WITH_TIES, None))));
    head.push(at(span, Token::LParen));
    head.extend((rows == count).then(|| at(span, Token::Number("1".into(), false))));
    edits.replace(fetch..count, head);
    edits.replace(rows..kind + 1, [at(span, Token::RParen)]);
}

/// Adds parentheses around grouping keys such as a subquery, or the one in `ROLLUP ((a + b) * 2)`. sqlparser reads a key that begins with a parenthesis as
/// a list of keys.
fn keys_as_lists(tokens: &[TokenWithSpan], open: usize, edits: &mut Edits) {
    let Some(end) = closing_parenthesis(tokens, open) else { return };
    let mut first = open + 1;
    for key in split_at_commas(&tokens[open + 1..end]) {
        let is_subquery = matches!(keyword(key.get(1)), Keyword::SELECT | Keyword::WITH);
        if is(key.first(), &Token::LParen) && (is_subquery || closing_parenthesis(key, 0) != Some(key.len() - 1)) {
            edits.insert(first, [at(key[0].span, Token::LParen)]);
            edits.insert(first + key.len(), [at(key[0].span, Token::RParen)]);
        }
        first += key.len() + 1;
    }
}

/// Returns the index at which a window frame's offset begins, if the tokens end with an offset that begins with a quoted constant.
fn quoted_distance(before: &[TokenWithSpan]) -> Option<usize> {
    use Keyword as K;
    let mut depth = 0;
    let opening = before.iter().rposition(|token| {
        depth += i32::from(token.token == Token::RParen) - i32::from(token.token == Token::LParen);
        let is_keyword = matches!(keyword(Some(token)), K::ROWS | K::RANGE | K::GROUPS | K::BETWEEN | K::AND | K::PRECEDING | K::FOLLOWING);
        depth < 0 || depth == 0 && is_keyword
    })?;
    let is_bound = match keyword(before.get(opening)) {
        K::AND => matches!(keyword(before.get(opening.checked_sub(1)?)), K::PRECEDING | K::FOLLOWING | K::ROW),
        other => matches!(other, K::ROWS | K::RANGE | K::GROUPS | K::BETWEEN),
    };
    let is_quoted = is_string(before.get(opening + 1)) || is_type_alone(before.get(opening + 1)) && is_string(before.get(opening + 2));
    (is_bound && is_quoted && !is_operator(before.last())).then_some(opening + 1)
}

/// Whether a token needs an operand after it, so that the next word is a name.
fn is_operator(token: Option<&TokenWithSpan>) -> bool {
    !matches!(
        token.map(|t| &t.token),
        Some(Token::Word(_) | Token::Number(..) | Token::SingleQuotedString(_) | Token::Placeholder(_) | Token::RParen | Token::RBracket)
    )
}

/// Returns the function's name if the AS at `at_as` follows a call and opens a column definition list without an alias. The call's
/// parenthesis opens at `open`.
fn function_before_columns(tokens: &[TokenWithSpan], at_as: usize, open: usize) -> Option<&TokenWithSpan> {
    use Keyword as K;
    let begins_column = |token: &TokenWithSpan| {
        let is_query = matches!(keyword(Some(token)), K::SELECT | K::VALUES | K::WITH | K::INSERT | K::UPDATE | K::DELETE | K::MERGE);
        matches!(token.token, Token::Word(_)) && !is_query
    };
    if !is(tokens.get(at_as.checked_sub(1)?), &Token::RParen)
        || !is(tokens.get(at_as + 1), &Token::LParen)
        || !begins_column(tokens.get(at_as + 2)?)
    {
        return None;
    }
    tokens.get(open.checked_sub(1)?).filter(|name| matches!(name.token, Token::Word(_)))
}

/// Whether the SELECT at `at_select` begins a query with an empty select list.
fn is_empty_select(tokens: &[TokenWithSpan], at_select: usize) -> bool {
    let joins =
        |at: Option<usize>| matches!(keyword(at.and_then(|at| tokens.get(at))), Keyword::UNION | Keyword::INTERSECT | Keyword::EXCEPT);
    let before = at_select.checked_sub(1);
    let is_inserted = follows_insert_target(&tokens[..at_select]);
    let begins = before.is_none_or(|before| tokens[before].token == Token::LParen) || joins(before) || is_inserted;
    let next = tokens.get(at_select + 1);
    let is_clause = matches!(keyword(next), Keyword::WHERE | Keyword::HAVING | Keyword::LIMIT | Keyword::OFFSET)
        || is_inserted && matches!(keyword(next), Keyword::RETURNING | Keyword::ON);
    begins && (next.is_none_or(|next| next.token == Token::RParen) || is_clause || joins(Some(at_select + 1)))
}

/// Whether the tokens end with `INSERT INTO`, a table's name and perhaps its alias.
fn follows_insert_target(mut tokens: &[TokenWithSpan]) -> bool {
    while let [rest @ .., link, _] = tokens {
        if link.token != Token::Period && keyword(Some(link)) != Keyword::AS {
            return keyword(Some(link)) == Keyword::INTO && keyword(rest.last()) == Keyword::INSERT;
        }
        tokens = rest;
    }
    false
}

/// Whether a token is an unquoted type name, such as `inet`, that sqlparser does not accept before a string constant.
fn is_type_alone(token: Option<&TokenWithSpan>) -> bool {
    let Some(Token::Word(word)) = token.map(|t| &t.token) else { return false };
    let name = word.value.to_ascii_lowercase();
    word.quote_style.is_none()
        && ([
            "inet",
            "cidr",
            "macaddr",
            "macaddr8",
            "citext",
            "hstore",
            "ltree",
            "lquery",
            "ltxtquery",
            "money",
            "tsvector",
            "tsquery",
            "name",
            "oid",
            "tid",
        ]
        .contains(&name.as_str())
            || SqlType::parse_name(&name).is_some_and(|ty| ty.range_over().is_some()))
}

/// Whether the last of these tokens can end an expression, so that ISNULL may follow.
fn ends_value(before: &[TokenWithSpan]) -> bool {
    match before.last().map(|t| &t.token) {
        Some(Token::Word(word)) => !matches!(word.keyword, Keyword::AS | Keyword::SELECT | Keyword::FROM | Keyword::JOIN),
        Some(Token::Number(..) | Token::SingleQuotedString(_) | Token::RParen | Token::RBracket | Token::Placeholder(_)) => true,
        _ => false,
    }
}
