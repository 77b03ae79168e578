//! Finds the examples on a page of the manual, and compares their answers.
//!
//! Every fenced block of a language that the test asks for runs, in the order of the page. A `text` block directly after it is its
//! answer, in which `…` stands for any part of a line, and a line of `…` alone for any lines. A block without an answer must succeed.
//! HTML comments, which readers do not see, say the rest:
//!
//! - `<!-- set-up: SQL -->` runs SQL or psql's commands at that place.
//! - `<!-- replace: 'lsn 48213' => :'point' -->` replaces an example's value in all later blocks and answers. Each line is one pair.
//! - `<!-- not run: REASON -->` leaves out the next block.

use anyhow::{Context, Result, bail, ensure};

/// The end of psql's prompt for a superuser.
const PROMPT_END: &str = "=# ";

/// The language of a block that can run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Language {
    /// `sql`: input of psql. Its answer has no command tags.
    Sql,
    /// `psql`: a session, in which the lines with a prompt are the input, and all others the answer.
    Psql,
    /// `sh`: commands for bash.
    Shell,
}

/// Commands of a page that run together.
#[derive(Debug)]
pub(super) struct Step {
    /// The line of the page at which the commands begin.
    pub(super) line: usize,
    pub(super) language: Language,
    pub(super) commands: String,
    /// The output that the page shows for the commands.
    pub(super) answer: Option<String>,
}

/// A part of a page, with its text.
enum Part<'a> {
    Comment(String),
    Block { language: &'a str, text: String },
    Prose,
}

/// Returns a page's set-ups, and its blocks in these languages.
pub(super) fn parse_steps(page: &str, languages: &[Language]) -> Result<Vec<Step>> {
    let mut steps = vec![];
    let mut replacements: Vec<(String, String)> = vec![];
    let mut parts = split_parts(page)?.into_iter().peekable();
    while let Some((line, part)) = parts.next() {
        let replace = |text: &str| replacements.iter().fold(text.to_string(), |text, (old, new)| text.replace(old, new));
        match part {
            Part::Prose => {}
            Part::Block { language, text } => {
                let Some(language) = parse_language(language).filter(|language| languages.contains(language)) else { continue };
                let mut step = Step { line, language, commands: replace(&text), answer: None };
                if language == Language::Psql {
                    step = split_session(step);
                } else if let Some((_, Part::Block { language: "text", text })) = parts.peek() {
                    step.answer = Some(replace(text));
                }
                steps.push(step);
            }
            Part::Comment(comment) => match comment.split_once(':').map(|(mark, text)| (mark, text.trim())) {
                Some(("set-up", sql)) => steps.push(Step { line, language: Language::Sql, commands: format!("{sql}\n"), answer: None }),
                Some(("replace", pairs)) => {
                    for pair in pairs.lines() {
                        let (old, new) = pair.trim().split_once(" => ").with_context(|| format!("line {line}: {pair} has no =>"))?;
                        replacements.push((old.to_string(), new.to_string()));
                    }
                }
                Some(("not run", reason)) => {
                    ensure!(!reason.is_empty(), "line {line}: say why the block cannot run");
                    ensure!(matches!(parts.next(), Some((_, Part::Block { .. }))), "line {line}: no block follows");
                }
                _ => bail!("line {line}: a comment begins with `set-up:`, `replace:` or `not run:`"),
            },
        }
    }
    Ok(steps)
}

fn parse_language(name: &str) -> Option<Language> {
    match name {
        "sql" => Some(Language::Sql),
        "psql" => Some(Language::Psql),
        "sh" => Some(Language::Shell),
        _ => None,
    }
}

/// Splits a page into comments, fenced blocks and lines of prose, each with the number of its first line.
fn split_parts(page: &str) -> Result<Vec<(usize, Part<'_>)>> {
    let mut parts = vec![];
    let mut lines = page.lines().zip(1..);
    while let Some((line, number)) = lines.next() {
        let line = line.trim();
        if let Some(language) = line.strip_prefix("```") {
            ensure!(!language.is_empty(), "line {number}: the block names no language");
            let text = lines.by_ref().take_while(|(line, _)| line.trim() != "```").map(|(line, _)| [line, "\n"].concat()).collect();
            parts.push((number, Part::Block { language, text }));
        } else if let Some(beginning) = line.strip_prefix("<!--") {
            let mut comment = beginning.to_string();
            while !comment.ends_with("-->") {
                let (line, _) = lines.next().with_context(|| format!("line {number}: the comment does not end"))?;
                comment = format!("{comment}\n{line}");
            }
            parts.push((number, Part::Comment(comment.trim_end_matches("-->").trim().to_string())));
        } else if !line.is_empty() {
            parts.push((number, Part::Prose));
        }
    }
    Ok(parts)
}

/// Splits the text of a psql session into its input and its answer.
fn split_session(session: Step) -> Step {
    let mut commands = String::new();
    let mut answer = String::new();
    for line in session.commands.split_inclusive('\n') {
        match line.split_once(PROMPT_END) {
            Some((_, input)) => commands += input,
            None => answer += line,
        }
    }
    Step { commands, answer: Some(answer), ..session }
}

/// Whether the printed text is the answer that a page shows. The widths of columns and blank lines do not count.
pub(super) fn is_answer(shown: &str, printed: &str) -> bool {
    match_lines(&remove_layout(shown), &remove_layout(printed))
}

fn remove_layout(text: &str) -> Vec<String> {
    let has_content = |line: &&str| !line.chars().all(|c| " -+".contains(c));
    text.lines().filter(has_content).map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

fn match_lines(shown: &[String], printed: &[String]) -> bool {
    match shown {
        [] => printed.is_empty(),
        [first, rest @ ..] if first == "…" => (0..=printed.len()).any(|skipped| match_lines(rest, &printed[skipped..])),
        [first, rest @ ..] => printed.first().is_some_and(|line| match_line(first, line)) && match_lines(rest, &printed[1..]),
    }
}

fn match_line(shown: &str, printed: &str) -> bool {
    let Some((before, after)) = shown.split_once('…') else { return shown == printed };
    let Some(rest) = printed.strip_prefix(before) else { return false };
    (0..=rest.len()).filter_map(|skipped| rest.get(skipped..)).any(|end| match_line(after, end))
}

#[test]
fn an_ellipsis_stands_for_a_part_of_a_line_or_for_whole_lines() {
    assert!(is_answer(" a | b\n---+---\n … | 2\n", "  a  | b \n-----+---\n 100 | 2\n\n"));
    assert!(is_answer("…\nrows=4, …\n…\n", "Scan\n  rows=4, bytes=9\n"));
    assert!(!is_answer("… | 2\n", "1 | 3\n"));
    assert!(!is_answer("… | 2\n", "1 | 2\n1 | 2\n"));
    assert!(!is_answer("1\n", ""));
}

#[test]
fn comments_set_up_replace_and_leave_out() -> Result<()> {
    let page = "<!-- set-up: a\nb -->\n<!-- replace: x => y -->\n<!-- not run: a synopsis -->\n```sql\nc\n```\n```sql\nx\n```\nProse.\n\
        ```text\nd\n```\n```psql\nquire=# e\nf\n```\n";
    let steps = parse_steps(page, &[Language::Sql, Language::Psql])?;
    let found: Vec<_> = steps.iter().map(|step| (step.commands.as_str(), step.answer.as_deref())).collect();
    assert_eq!(found, [("a\nb\n", None), ("y\n", None), ("e\n", Some("f\n"))]);
    for wrong in ["<!-- not run: -->\n```sql\n```\n", "<!-- not run: why -->\nProse.\n", "<!-- setup: a -->\n", "```\nSELECT 1;\n```\n"] {
        assert!(parse_steps(wrong, &[Language::Sql]).is_err(), "{wrong}");
    }
    Ok(())
}
