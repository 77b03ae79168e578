//! Limits sqlparser's work to a number of steps in proportion to the tokens.
//!
//! sqlparser backtracks: where a text has two readings, it tries one and then the other. Nested in each other, such places double the work
//! at each level. The dialect's hooks therefore remember which operands have failed, and count what is read again. Reading a token for the
//! first time is free.
//!
//! Some of sqlparser's loops call no hook that can fail, so a parser that has used up its steps is stopped by unwinding.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::{Display, Write};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use sqlparser::ast::Expr;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

/// The steps that each token adds to the limit. A statement without backtracking takes up to two for a token.
const STEPS_PER_TOKEN: usize = 8;
/// The steps that a text may take beyond its tokens' share, about a tenth of a second. Short statements with deep nesting need them.
const SPARE_STEPS: usize = 500_000;
/// The bytes of a name or constant that count as one more token, since each reading copies them.
const BYTES_PER_TOKEN: usize = 16;
/// The bytes of a tree's printed form that count as one step when the tree is copied.
const COPIED_BYTES_PER_STEP: usize = 8;
/// The bytes that each piece of a printed form counts beyond its own, because a node is larger than its text.
const PIECE_BYTES: usize = 2;
/// A parser is stuck at a syntax error if it has taken this many times the steps that brought it to its furthest token. In a valid text it
/// gets further whenever its work has doubled or tripled.
const STUCK_FACTOR: usize = 16;

thread_local! {
    /// The spare steps that are left to the text which this thread parses.
    static SPARE: Cell<Option<usize>> = const { Cell::new(None) };
    static RUN: RefCell<Option<Run>> = const { RefCell::new(None) };
}

/// The work of one parser.
#[derive(Default)]
struct Run {
    steps: usize,
    steps_max: usize,
    /// The index of the token at which a hook last saw the parser.
    position: usize,
    /// The greatest position so far.
    furthest: usize,
    steps_at_furthest: usize,
    /// Whether the parser has gone back since it reached the furthest position.
    has_gone_back: bool,
    /// The errors of operands, by the index of their first token.
    failures: BTreeMap<usize, ParserError>,
}

/// The payload with which a parser is stopped.
struct OutOfSteps;

/// Lets all parsers that `parse` starts share one allowance of spare steps, so that a text of many parts does not get one for each part.
pub fn as_one_text<T>(parse: impl FnOnce() -> T) -> T {
    struct EndOfText;
    impl Drop for EndOfText {
        fn drop(&mut self) {
            SPARE.set(None);
        }
    }
    if SPARE.get().is_some() {
        return parse();
    }
    SPARE.set(Some(SPARE_STEPS));
    let _end = EndOfText;
    parse()
}

/// Runs `parse` with a parser that has not begun yet. If the steps run out, fails with a syntax error where the parser is stuck, or else
/// with [`ParserError::RecursionLimitExceeded`].
pub(crate) fn limited<T>(parser: &mut Parser<'_>, parse: impl FnOnce(&mut Parser<'_>) -> Result<T, ParserError>) -> Result<T, ParserError> {
    let share = begin_run(parser);
    let outcome = catch_unwind(AssertUnwindSafe(|| parse(parser)));
    let run = RUN.take().unwrap_or_default();
    SPARE.set(SPARE.get().map(|spare| spare.saturating_sub(run.steps.saturating_sub(share))));
    match outcome {
        Ok(parsed) => parsed,
        Err(payload) if !payload.is::<OutOfSteps>() => resume_unwind(payload),
        Err(_) if run.steps / STUCK_FACTOR > run.steps_at_furthest => parser.expected_at("valid syntax", run.furthest),
        Err(_) => Err(ParserError::RecursionLimitExceeded),
    }
}

/// Starts to count the steps of a parser. Returns the steps that its tokens allow.
fn begin_run(parser: &Parser<'_>) -> usize {
    let tokens = (0..).map(|at| &parser.token_at(at).token).take_while(|token| **token != Token::EOF);
    let share = STEPS_PER_TOKEN * tokens.map(weight).sum::<usize>();
    RUN.set(Some(Run { steps_max: share + SPARE.get().unwrap_or(SPARE_STEPS), ..Run::default() }));
    share
}

/// Returns the number of steps that it takes to read a token again.
fn weight(token: &Token) -> usize {
    let bytes = match token {
        Token::Word(word) => word.value.len(),
        Token::DollarQuotedString(text) => text.value.len(),
        Token::Number(text, _)
        | Token::SingleQuotedString(text)
        | Token::EscapedStringLiteral(text)
        | Token::SingleQuotedByteStringLiteral(text)
        | Token::CustomBinaryOperator(text)
        | Token::Placeholder(text) => text.len(),
        _ => 0,
    };
    1 + bytes / BYTES_PER_TOKEN
}

/// Changes the count of the parser that runs on this thread, and stops the parser if it has no steps left.
fn count(change: impl FnOnce(&mut Run)) {
    let is_out = RUN.with_borrow_mut(|run| {
        let Some(run) = run else { return false };
        change(run);
        run.steps > run.steps_max
    });
    if is_out {
        resume_unwind(Box::new(OutOfSteps));
    }
}

/// Counts one step, for a hook that does not see the parser.
pub(crate) fn step() {
    count(|run| run.steps += 1);
}

/// Counts the tokens that the parser has read again since a hook last saw it.
pub(crate) fn observe(parser: &Parser<'_>) {
    let position = parser.index();
    count(|run| {
        let read_again = run.position..position.min(run.furthest);
        run.steps += read_again.map(|at| weight(&parser.token_at(at).token)).sum::<usize>();
        if position < run.position {
            // After the hook at the furthest position, the parser may have read a long list before it failed again.
            if run.has_gone_back && run.position == run.furthest {
                run.steps += weight_of_rest(parser, run.furthest);
            }
            run.has_gone_back = true;
        }
        run.position = position;
        if position > run.furthest {
            run.furthest = position;
            run.steps_at_furthest = run.steps;
            run.has_gone_back = false;
        }
    });
}

/// Returns the weight of the tokens from `first` to the end of the parentheses around them. Closing parentheses at the start are skipped.
fn weight_of_rest(parser: &Parser<'_>, first: usize) -> usize {
    let mut depth = 0;
    let is_within = |token: &&Token| {
        depth += i32::from(**token == Token::LParen) - i32::from(**token == Token::RParen);
        depth >= 0 && !matches!(token, Token::SemiColon | Token::EOF)
    };
    let tokens = (first..).map(|at| &parser.token_at(at).token);
    tokens.skip_while(|token| **token == Token::RParen).take_while(is_within).map(weight).sum()
}

/// Parses an operand, unless it has failed before: then fails with the same error at once.
pub(crate) fn unless_failed(
    parser: &mut Parser<'_>,
    parse: impl FnOnce(&mut Parser<'_>) -> Result<Expr, ParserError>,
) -> Result<Expr, ParserError> {
    let first = parser.index();
    if let Some(error) = RUN.with_borrow(|run| run.as_ref()?.failures.get(&first).cloned()) {
        return Err(error);
    }
    let operand = parse(parser);
    observe(parser);
    if let Err(error) = &operand {
        count(|run| {
            run.failures.insert(first, error.clone());
        });
    }
    operand
}

/// Copies a tree, and counts steps by its size. A hook only borrows its left operand, so a chain of operators copies it again and again.
pub(crate) fn copy<T: Clone + Display>(tree: &T) -> Box<T> {
    struct Size(usize);
    impl Write for Size {
        fn write_str(&mut self, piece: &str) -> std::fmt::Result {
            self.0 += PIECE_BYTES + piece.len();
            Ok(())
        }
    }
    let mut size = Size(0);
    write!(size, "{tree}").expect("counting does not fail");
    let steps = size.0 / COPIED_BYTES_PER_STEP;
    count(|run| {
        run.steps += steps;
        // Copies are no sign that the parser is stuck.
        run.steps_at_furthest += steps;
    });
    Box::new(tree.clone())
}
