//! What was found: counted by its cause, and told as SQL that can be run by hand.

use std::collections::BTreeMap;

use anyhow::Result;
use quire_tests::pg::Answer;

use crate::case::{Case, Judgement, judge};
use crate::compare::Kind;
use crate::known::{self, Seen};
use crate::reduce::reduce;
use crate::sending::Way;
use crate::servers::{Outcome, Servers};
use crate::tables::Table;
use crate::text::joined;

/// The least severe kind of difference that fails a test run. The lesser kinds concern invalid statements and the names of columns.
const BAD: Kind = Kind::NotSupported;
/// The most rows of a result that a report shows.
const ROWS_SHOWN: usize = 12;

/// The differences between Quire and PostgreSQL that a test run has found. One of each cause is reported in full.
pub(crate) struct Findings {
    pub(crate) cases: u64,
    /// Whether known defects count like new ones.
    gaps_too: bool,
    /// Whether only the differences that fail the run are reported. The others are then only counted.
    is_quiet: bool,
    /// The number of differences by kind and cause.
    found: BTreeMap<(Kind, String), u64>,
    /// The number of differences that `known` lists, by their reason.
    known: BTreeMap<&'static str, u64>,
}

impl Findings {
    pub(crate) fn new(gaps_too: bool, is_quiet: bool) -> Findings {
        Findings { cases: 0, gaps_too, is_quiet, found: BTreeMap::new(), known: BTreeMap::new() }
    }

    /// Runs one test case on both servers and records any difference. `seed` tells how to reproduce the case.
    pub(crate) async fn try_one(&mut self, servers: &mut Servers, tables: &[Table], case: &Case, seed: &str) -> Result<()> {
        self.cases += 1;
        let Some(mut judgement) = judge(servers, case).await? else { return Ok(()) };
        if judgement.difference.kind == Kind::Late {
            // The machine may have been busy with something else.
            servers.undo_changes().await?;
            servers.keep_batches_whole().await?;
            let Some(again) = judge(servers, case).await? else { return Ok(()) };
            judgement = again;
        }
        let difference = judgement.difference.clone();
        let is_bad = difference.kind <= BAD;
        // A large statement has the words of many known differences, so one that would fail the run is reduced before it is looked up.
        if !is_bad && self.count_if_known(case, tables, &judgement) {
            return Ok(());
        }
        let known_cause = (difference.kind, difference.cause.clone());
        let quiet = self.is_quiet && !is_bad;
        // These answers do not tell one cause from another.
        let is_each_told = matches!(difference.kind, Kind::WrongRows | Kind::Late);
        if quiet || !is_each_told && self.found.contains_key(&known_cause) {
            *self.found.entry(known_cause).or_default() += 1;
            return Ok(());
        }
        // Each step would take the whole time that a statement has.
        let (small, small_tables, judgement) = match difference.kind {
            Kind::Late => (case.clone(), tables.to_vec(), judgement),
            _ => reduce(servers, tables, case, judgement).await?,
        };
        servers.load(tables).await?;
        if self.count_if_known(&small, &small_tables, &judgement) {
            return Ok(());
        }
        let cause = match difference.kind {
            Kind::WrongRows => shape(&small.sql()),
            Kind::Late => seed.to_string(),
            _ => difference.cause,
        };
        let count = self.found.entry((difference.kind, cause)).or_default();
        *count += 1;
        if *count == 1 {
            println!("{}", told(&small, &small_tables, &judgement, seed));
        }
        Ok(())
    }

    /// Counts a difference if `known` lists it, and returns whether it does.
    fn count_if_known(&mut self, case: &Case, tables: &[Table], judgement: &Judgement) -> bool {
        let seen = Seen {
            sql: &case.statements[judgement.statement].to_string(),
            rows: &joined(tables.iter().filter_map(Table::insert), "; "),
            has_parameters: case.way == Way::Parameters,
            difference: Some(&judgement.difference),
            theirs: &judgement.theirs,
            ours: &judgement.ours,
        };
        let defects = if self.gaps_too { &[] } else { known::DEFECTS };
        let Some(reason) = seen.find_in(known::INTENDED).or_else(|| seen.find_in(defects)) else { return false };
        *self.known.entry(reason).or_default() += 1;
        true
    }

    pub(crate) fn summary(&self) -> String {
        let mut lines = vec![format!("{} cases, {} causes of new differences", self.cases, self.found.len())];
        for ((kind, cause), count) in &self.found {
            lines.push(format!("{count:>6}  {}: {cause}", kind.label()));
        }
        lines.extend(self.known.iter().map(|(reason, count)| format!("{count:>6}  known: {reason}")));
        lines.join("\n")
    }

    /// Whether a difference was found that is severe enough to fail the test run.
    pub(crate) fn are_bad(&self) -> bool {
        self.found.keys().any(|(kind, _)| *kind <= BAD)
    }
}

/// Strips names, numbers and strings from a statement, so that findings with the same cause look alike.
fn shape(sql: &str) -> String {
    let mut shape = String::new();
    for (number, part) in sql.split('\'').enumerate() {
        if number % 2 == 1 {
            shape.push('\'');
            continue;
        }
        let mut word = String::new();
        for c in part.chars().chain([' ']) {
            if c.is_alphanumeric() || c == '_' || c == '.' {
                word.push(c);
                continue;
            }
            let keyword = word.len() > 2 && !word.contains(['.', '0', '1', '2', '3', '4', '5', '6', '7', '8', '9']);
            shape.push_str(if keyword || word.is_empty() { &word } else { "_" });
            shape.push(c);
            word.clear();
        }
    }
    shape.trim().to_string()
}

/// Formats a difference with everything needed to reproduce it: the seed, tables and statements.
fn told(case: &Case, tables: &[Table], judgement: &Judgement, seed: &str) -> String {
    let mut lines = vec![format!("-- {}: {}", judgement.difference.kind.label(), judgement.difference.cause)];
    lines.push(format!("-- {seed}, {:?}", case.way));
    lines.extend(tables.iter().flat_map(|table| std::iter::once(table.create()).chain(table.insert())).map(|sql| format!("{sql};")));
    for statement in case.statements.iter().take(judgement.statement + 1) {
        let sent = case.way.of(statement);
        lines.push(format!("{};", sent.sql));
        lines.extend(sent.parameters.iter().enumerate().map(|(number, (oid, value))| format!("--   ${} = {value:?} ({oid})", number + 1)));
    }
    lines.push(format!("-- PostgreSQL: {}", shown(&judgement.theirs)));
    lines.push(format!("-- Quire: {}\n", shown(&judgement.ours)));
    lines.join("\n")
}

pub(crate) fn shown(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Answer(answer) => rows(answer),
        Outcome::Refused(report) => format!("{} {}", report.code, report.message),
        Outcome::Late => "no answer in time".into(),
        Outcome::Lost(error) => format!("the connection ended: {error}"),
    }
}

fn rows(answer: &Answer) -> String {
    let columns = answer.columns.iter().flatten().map(|column| format!("{} {}", column.name, column.oid)).collect::<Vec<_>>();
    let mut lines = vec![format!("{} ({})", answer.tag, columns.join(", "))];
    for row in answer.rows.iter().take(ROWS_SHOWN) {
        let values = row.iter().map(|value| value.as_deref().unwrap_or("NULL")).collect::<Vec<_>>();
        lines.push(format!("--   {}", values.join(" | ")));
    }
    if answer.rows.len() > ROWS_SHOWN {
        lines.push("--   …".into());
    }
    lines.join("\n")
}
