//! New Rust says one thing a line (CONTRIBUTING.md). The repository has two forms that say more, and their counts must not grow.

use std::iter::Peekable;
use std::str::Chars;

use anyhow::{Result, ensure};

use crate::repository::files;

/// The limits are the counts in the repository. Lower them when the counts fall.
const TUPLE_LETS_MAX: usize = 2826;
const TUPLE_PARAMETERS_MAX: usize = 192;

#[test]
fn no_new_let_binds_several_values() -> Result<()> {
    let count = count_in_repository(count_tuple_lets)?;
    ensure!(
        count <= TUPLE_LETS_MAX,
        "{count} statements have the form `let (a, b) = (x, y);`, and the limit is {TUPLE_LETS_MAX}. Write `let a = x;` and `let b = y;`.\n\
         To find the new ones, add new files to git and run: git diff --merge-base main -- '*.rs' | grep -E '^\\+(\\+\\+|.*let \\()'"
    );
    Ok(())
}

#[test]
fn no_new_parameter_is_a_tuple() -> Result<()> {
    let count = count_in_repository(count_tuple_parameters)?;
    ensure!(
        count <= TUPLE_PARAMETERS_MAX,
        "{count} parameters of functions are tuples, and the limit is {TUPLE_PARAMETERS_MAX}. Give each value a parameter, or pass a struct.\n\
         To find the new ones, add new files to git and run: git diff --merge-base main -- '*.rs' | grep -E '^\\+(\\+\\+|.*: [^=(]*\\(.*,)'"
    );
    Ok(())
}

fn count_in_repository(count: fn(&[Token]) -> usize) -> Result<usize> {
    let sources = files()?.into_iter().filter(|(path, _)| path.ends_with(".rs"));
    Ok(sources.map(|(_, text)| count_in_source(&text, count)).sum())
}

fn count_in_source(text: &str, count: fn(&[Token]) -> usize) -> usize {
    count_at_each_depth(&read_tokens(&mut text.chars().peekable()), count)
}

fn count_at_each_depth(tokens: &[Token], count: fn(&[Token]) -> usize) -> usize {
    let within = tokens.iter().map(|token| match token {
        Token::Group(_, inner) => count_at_each_depth(inner, count),
        _ => 0,
    });
    count(tokens) + within.sum::<usize>()
}

/// Counts `let (a, b) = (x, y);`, also with a type. A pattern that can fail, as in `let … else` and `if let`, is one test and is not counted.
fn count_tuple_lets(tokens: &[Token]) -> usize {
    let is_tuple_let = |statement: &&[Token]| match statement {
        [.., keyword, pattern, Token::Mark(':'), _, Token::Mark('='), value] | [.., keyword, pattern, Token::Mark('='), value] => {
            keyword.is_word("let") && pattern.is_tuple() && value.is_tuple()
        }
        _ => false,
    };
    tokens.split(|token| *token == Token::Mark(';')).filter(is_tuple_let).count()
}

/// Counts the parameters of named functions whose pattern is a tuple, or whose type is a tuple or a reference to one.
fn count_tuple_parameters(tokens: &[Token]) -> usize {
    let signatures = tokens.split(|token| token.is_word("fn")).skip(1);
    let lists = signatures.filter_map(find_parameters);
    lists.flat_map(|list| list.split(|token| *token == Token::Mark(','))).filter(|parameter| is_tuple_parameter(parameter)).count()
}

/// Returns the parameters among the tokens that follow `fn`. A function pointer's type has no name, and gives `None`.
fn find_parameters(signature: &[Token]) -> Option<&[Token]> {
    let [Token::Word(_), rest @ ..] = signature else { return None };
    let mut open_angles = 0;
    for token in rest {
        match token {
            Token::Mark('<') => open_angles += 1,
            Token::Mark('>') => open_angles -= 1,
            Token::Group('(', parameters) if open_angles == 0 => return Some(parameters),
            _ => {}
        }
    }
    None
}

fn is_tuple_parameter(parameter: &[Token]) -> bool {
    let Some(colon) = parameter.iter().position(|token| *token == Token::Mark(':')) else { return false };
    let is_of_reference = |token: &&Token| matches!(token, Token::Mark('&') | Token::Lifetime) || token.is_word("mut");
    let is_tuple = |tokens: &[Token]| tokens.iter().find(|token| !is_of_reference(token)).is_some_and(Token::is_tuple);
    is_tuple(&parameter[..colon]) || is_tuple(&parameter[colon + 1..])
}

/// A piece of Rust source. Comments are left out.
#[derive(PartialEq)]
enum Token {
    Word(String),
    /// A string or a character.
    Literal,
    Lifetime,
    /// `->`, whose `>` closes no angle bracket.
    Arrow,
    Mark(char),
    /// An opening bracket, and the tokens up to its closing bracket.
    Group(char, Vec<Token>),
}

impl Token {
    fn is_word(&self, wanted: &str) -> bool {
        matches!(self, Token::Word(word) if word == wanted)
    }

    fn is_tuple(&self) -> bool {
        matches!(self, Token::Group('(', inner) if inner.contains(&Token::Mark(',')) && !inner[0].is_word("dyn"))
    }
}

/// Reads tokens up to the end of the text, or up to a closing bracket.
fn read_tokens(text: &mut Peekable<Chars>) -> Vec<Token> {
    let mut tokens = vec![];
    while let Some(first) = text.next() {
        let token = match first {
            ')' | ']' | '}' => break,
            '(' | '[' | '{' => Token::Group(first, read_tokens(text)),
            '/' if text.next_if_eq(&'/').is_some() => {
                skip_past(text, "\n");
                continue;
            }
            '/' if text.next_if_eq(&'*').is_some() => {
                skip_past(text, "*/");
                continue;
            }
            '-' if text.next_if_eq(&'>').is_some() => Token::Arrow,
            '"' => read_quoted(text, '"'),
            '\'' if text.peek() == Some(&'\\') || text.clone().nth(1) == Some('\'') => read_quoted(text, '\''),
            '\'' => {
                read_word(first, text);
                Token::Lifetime
            }
            _ if first.is_whitespace() => continue,
            _ if is_of_word(first) => read_word(first, text),
            _ => Token::Mark(first),
        };
        tokens.push(token);
    }
    tokens
}

fn is_of_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// Reads the rest of a word, or the raw string that the word begins.
fn read_word(first: char, text: &mut Peekable<Chars>) -> Token {
    let mut word = String::from(first);
    word.extend(std::iter::from_fn(|| text.next_if(|next| is_of_word(*next))));
    if ["r", "br"].contains(&word.as_str()) {
        let hashes: String = std::iter::from_fn(|| text.next_if_eq(&'#')).collect();
        if text.next_if_eq(&'"').is_some() {
            skip_past(text, &format!("\"{hashes}"));
            return Token::Literal;
        }
    }
    Token::Word(word)
}

/// Reads the rest of a string or a character, in which a backslash escapes.
fn read_quoted(text: &mut Peekable<Chars>, quote: char) -> Token {
    while let Some(next) = text.next().filter(|next| *next != quote) {
        if next == '\\' {
            text.next();
        }
    }
    Token::Literal
}

fn skip_past(text: &mut Peekable<Chars>, end: &str) {
    let mut skipped = String::new();
    for next in text {
        skipped.push(next);
        if skipped.ends_with(end) {
            return;
        }
    }
}

#[test]
fn tuple_lets_are_counted() {
    let table = [
        ("let (a, b) = (x, y);", 1),
        ("fn f() { if c { g() } let (mut a, b): (u8, u8) =\n (f(1, 2), [0; 2]); let (c, d) = (a, b); }", 2),
        (r##"let (a, b, c) = (')', "\");", r#"")"#); let (d, e) = ('\'', &x as &'static str);"##, 2),
        ("let (a, b) = pair; let (a, b) = f(x, y); let (a, b) = (x, y).into(); let pair = (x, y);", 0),
        ("let (Some(a), Some(b)) = (x, y) else { return }; if let (1, b) = (x, y) {}", 0),
        ("// let (a, b) = (x, y);\n/* let (a, b) = (x, y); */ \"let (a, b) = (x, y);\"", 0),
    ];
    for (source, count) in table {
        assert_eq!(count_in_source(source, count_tuple_lets), count, "{source}");
    }
}

#[test]
fn tuple_parameters_are_counted() {
    let table = [
        ("fn f((a, b): (u8, u8)) {}", 1),
        ("impl T { fn f<'a>(&self, &(a, b): &Pair, pair: &'a mut (u8, u8), c: u8) {} }", 2),
        ("fn f<F: Fn(u8) -> u8>(\n    map: HashMap<u8, u8>,\n    pair: (F, F),\n);", 1),
        ("fn f(pairs: &[(u8, u8)], map: HashMap<u8, (u8, u8)>, call: impl Fn(u8, u8), unit: ()) -> (u8, u8) {}", 0),
        ("fn f(object: &(dyn Map<u8, u8> + Send)) { pairs.map(|(a, b): (u8, u8)| a); }", 0),
        ("type Call = fn(pair: (u8, u8)); // fn f(pair: (u8, u8))", 0),
    ];
    for (source, count) in table {
        assert_eq!(count_in_source(source, count_tuple_parameters), count, "{source}");
    }
}
