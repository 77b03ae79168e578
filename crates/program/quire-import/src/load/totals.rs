//! Finds the rows of a delimited file that have the sums of other rows, in one pass.
//!
//! Small numbers add up by chance, as the ids 1, 2 and 3 do. So a row gets points for what makes chance unlikely: sums of many digits or
//! of many rows, and a label that differs from the others.

use anyhow::{Result, ensure};

use super::numbers::{DecimalMark, Number};
use super::value::{Row, is_one_of};

/// The points that show a row of totals among the few rows that could have the sums of the whole file.
const POINTS_MIN: i64 = 3;
/// The points that show subtotals, which may stand anywhere.
const SUBTOTAL_POINTS_MIN: i64 = 6;
/// The points for a label that names totals.
const NAME_POINTS: i64 = 6;
/// The points for the first gap in a column, or its first word among numbers.
const GAP_POINTS: i64 = 2;
/// The relative error of adding floats.
const FLOAT_ERROR_MAX: f64 = 1e-9;
/// The relative error in a row that is named as totals. Reports round each figure apart.
const ROUNDING_ERROR_MAX: f64 = 0.002;
/// The length of the longest label. A longer text is prose.
const LABEL_BYTES_MAX: usize = 60;
/// The number of a row's first texts that may be its label.
const LABELS_MAX: usize = 3;

/// Words that begin or end the label of a row of totals. They are needed only where the sums are too simple to show it.
#[rustfmt::skip]
const NAMES: &[&str] = &[
    "total", "totals", "subtotal", "sum", "overall", "summe", "zwischensumme", "gesamt", "gesamtergebnis", "insgesamt", "totale", "totaal",
    "totalt", "summa", "suma", "razem", "celkem", "toplam", "yhteensä", "Összesen", "Итого", "Всего", "合计", "合計", "总计", "小计", "小計", "합계",
];

/// The rows of a file that look like totals.
#[derive(Default)]
pub(super) struct Found {
    /// Their lines, in ascending order.
    pub(super) lines: Vec<u64>,
    /// Whether their sums could well be chance.
    is_doubtful: bool,
    /// The line of the first row that is named as totals without having sums.
    only_named: Option<u64>,
}

impl Found {
    /// Returns the notes for a load without `--totals`, or fails if the user must decide.
    pub(super) fn check(&self) -> Result<Vec<String>> {
        let Some(rows) = self.describe() else { return Ok(Vec::from_iter(self.note_on_name())) };
        ensure!(self.is_doubtful, "{rows} has the sums of other rows, and looks like a row of totals: give --totals skip or --totals keep");
        Ok(vec![format!("{rows} has the sums of the rows above it; if it is a row of totals, give --totals skip")])
    }

    /// Returns the notes for a load with `--totals skip`.
    pub(super) fn notes_on_skipping(&self) -> Vec<String> {
        let skipped = self.describe().map(|rows| format!("{rows} has the sums of other rows, and is skipped"));
        skipped.into_iter().chain(self.note_on_name()).collect()
    }

    fn describe(&self) -> Option<String> {
        let (first, others) = self.lines.split_first()?;
        Some(if others.is_empty() { format!("line {first}") } else { format!("line {first}, like {} more,", others.len()) })
    }

    fn note_on_name(&self) -> Option<String> {
        let line = self.only_named.filter(|line| !self.lines.contains(line))?;
        Some(format!("line {line} is named like a row of totals, but has no sums of other rows, and is loaded"))
    }
}

/// The search for totals in one file.
#[derive(Default)]
pub(super) struct Totals {
    /// Whether `1.234` has a decimal point.
    has_decimal_point: bool,
    /// For each column, whether an ordinary row had a number, a text and a gap there.
    kinds: Vec<[bool; 3]>,
    all: Sums,
    /// The first row. It, the greatest and the last are those that may have the sums of all others.
    first: Option<Figures>,
    greatest: Figures,
    last: Figures,
    named: NamedRows,
    chain: Chain,
}

impl Totals {
    pub(super) fn new(has_decimal_point: bool) -> Totals {
        Totals { has_decimal_point, ..Totals::default() }
    }

    pub(super) fn observe(&mut self, row: &Row) {
        let figures = self.read_figures(row);
        self.all.add(&figures);
        self.named.observe(&figures);
        if !self.chain.observe(&figures) {
            for ((kinds, cell), number) in self.kinds.iter_mut().zip(&row.cells).zip(&figures.numbers) {
                kinds[Kind::of(cell.text(), *number) as usize] = true;
            }
        }
        if self.first.is_none() {
            self.first = Some(figures.clone());
            self.greatest = figures.clone();
        } else if figures.mostly_exceeds(&self.greatest) {
            self.greatest = figures.clone();
        }
        self.last = figures;
    }

    fn read_figures(&mut self, row: &Row) -> Figures {
        let mut figures = Figures { line: row.line, numbers: Vec::with_capacity(row.cells.len()), name_at: None, gap_at: None };
        let mut labels = 0;
        self.kinds.resize(self.kinds.len().max(row.cells.len()), [false; 3]);
        for (at, (cell, kinds)) in row.cells.iter().zip(&self.kinds).enumerate() {
            let text = cell.text().trim();
            let number = parse_amount(text, self.has_decimal_point);
            let kind = Kind::of(text, number);
            if kind != Kind::Number && kinds.contains(&true) && !kinds[kind as usize] {
                figures.gap_at.get_or_insert(at);
            }
            labels += usize::from(kind == Kind::Text);
            if kind == Kind::Text && labels <= LABELS_MAX && names_totals(text) {
                figures.name_at.get_or_insert(at);
            }
            figures.numbers.push(number);
        }
        figures.name_at = figures.name_at.filter(|at| figures.numbers[*at..].iter().any(Option::is_some));
        figures
    }

    /// `lacks_grand_total` says that the file's last row was left out as its totals, so that no other row has the sums of the whole file.
    pub(super) fn finish(self, lacks_grand_total: bool) -> Found {
        let Totals { all, first: Some(first), greatest, last, named, chain, .. } = self else { return Found::default() };
        let points = |row: &Figures| if lacks_grand_total { 0 } else { row.count_points(&all.without(row), Sum::has_several) };
        let mut found = named.finish(&first);
        let ends_file = chain.lines.last() == Some(&last.line) && (!lacks_grand_total || chain.lines.len() > 1);
        let chain_points_min = if ends_file { POINTS_MIN } else { SUBTOTAL_POINTS_MIN };
        if let Some(row) = [&last, &first, &greatest].into_iter().find(|row| points(row) >= POINTS_MIN) {
            found.lines = vec![row.line];
        } else if chain.points >= chain_points_min && chain.lines.len() > found.lines.len() {
            found.lines = chain.lines;
        } else if found.lines.is_empty() && points(&last) > 0 {
            found.lines = vec![last.line];
            found.is_doubtful = true;
        }
        found
    }
}

/// The rows that are named as totals. Each may have the sums of the block of rows above it, of the block below it, or of all blocks.
#[derive(Default)]
struct NamedRows {
    /// The sums of the rows since the last named one.
    block: Sums,
    blocks: Sums,
    /// The last named row, if it may still have the sums of the block below it.
    heading: Option<Figures>,
    /// The lines of the named rows that have sums.
    lines: Vec<u64>,
    /// Whether one of the sums has several addends, and so is more than a repeated value.
    is_proven: bool,
    count: usize,
    first_without_sums: Option<u64>,
}

impl NamedRows {
    fn observe(&mut self, row: &Figures) {
        if row.name_at.is_none() {
            self.block.add(row);
            self.blocks.add(row);
            return;
        }
        self.count += 1;
        self.close_heading();
        if self.sums_block(row) || row.count_points(&self.blocks, Sum::has_several) >= POINTS_MIN {
            self.lines.push(row.line);
        } else {
            self.heading = Some(row.clone());
        }
        self.block = Sums::default();
    }

    fn sums_block(&mut self, row: &Figures) -> bool {
        self.is_proven |= row.count_points(&self.block, Sum::has_several) >= POINTS_MIN;
        row.count_points(&self.block, |_| true) >= POINTS_MIN
    }

    fn close_heading(&mut self) {
        let Some(heading) = self.heading.take() else { return };
        if self.sums_block(&heading) {
            self.lines.push(heading.line);
        } else {
            self.first_without_sums.get_or_insert(heading.line);
        }
    }

    fn finish(mut self, first: &Figures) -> Found {
        self.close_heading();
        if self.first_without_sums == Some(first.line) && first.count_points(&self.blocks, Sum::has_several) >= POINTS_MIN {
            self.lines.insert(0, first.line);
        }
        // Where `All` or `Total` is an ordinary value of many rows, a few of them have sums by chance.
        if !self.is_proven || self.lines.len() * 2 < self.count {
            self.lines.clear();
        }
        Found { lines: self.lines, is_doubtful: false, only_named: self.first_without_sums }
    }
}

/// The subtotals of any name that follow each other from the start of a file, each below its rows, and their grand total.
#[derive(Default)]
struct Chain {
    /// The sums of the rows since the last subtotal.
    block: Sums,
    blocks: Sums,
    lines: Vec<u64>,
    points: i64,
}

impl Chain {
    /// Returns whether the row continues the chain.
    fn observe(&mut self, row: &Figures) -> bool {
        // A running sum of both signs passes through the values of its rows again and again.
        let mut points = row.count_points(&self.block, |sum| sum.exceeds_addends() || sum.addends == 1 && !self.lines.is_empty());
        if !self.lines.is_empty() {
            points = points.max(row.count_points(&self.blocks, Sum::exceeds_addends));
        }
        if points > 0 {
            self.lines.push(row.line);
            self.points += points;
            self.block = Sums::default();
        } else {
            self.block.add(row);
            self.blocks.add(row);
        }
        points > 0
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Number,
    Text,
    Gap,
}

impl Kind {
    fn of(text: &str, number: Option<f64>) -> Kind {
        match number {
            Some(_) => Kind::Number,
            None if text.trim().is_empty() => Kind::Gap,
            None => Kind::Text,
        }
    }
}

/// The numbers of one row, and the places of the labels that set it apart.
#[derive(Clone, Default)]
struct Figures {
    line: u64,
    numbers: Vec<Option<f64>>,
    /// The first column whose text names totals.
    name_at: Option<usize>,
    /// The first column that has a gap or a text where no earlier row has one.
    gap_at: Option<usize>,
}

impl Figures {
    /// Returns the numbers other than zero, with their columns.
    fn addends(&self) -> impl Iterator<Item = (usize, f64)> {
        self.numbers.iter().copied().enumerate().filter_map(|(at, number)| Some((at, number?))).filter(|(_, number)| *number != 0.0)
    }

    fn mostly_exceeds(&self, other: &Figures) -> bool {
        let pairs = self.numbers.iter().zip(&other.numbers).filter_map(|(own, other)| Option::zip(*own, *other));
        pairs.map(|(own, other)| i64::from(own.abs() > other.abs()) - i64::from(own.abs() < other.abs())).sum::<i64>() > 0
    }

    /// Rates the evidence that this row has `sums`, of which only those count that `admits` accepts. Each other number costs a point.
    fn count_points(&self, sums: &Sums, admits: impl Fn(&Sum) -> bool) -> i64 {
        let error_max = if self.name_at.is_some() { ROUNDING_ERROR_MAX } else { FLOAT_ERROR_MAX };
        let mut points: i64 = 0;
        let mut last_sum_at: Option<usize> = None;
        for (at, number) in self.addends() {
            match sums.0.get(at) {
                Some(sum) if is_near(number, sum.total, error_max) && admits(sum) => {
                    points += sum.count_points();
                    last_sum_at = Some(at);
                }
                _ => points -= 1,
            }
        }
        // A label stands before its sums, but an id before the label.
        let is_label = |at: Option<usize>| at.is_some() && at < last_sum_at;
        points + if is_label(self.name_at) { NAME_POINTS } else { GAP_POINTS * i64::from(is_label(self.gap_at)) }
    }
}

/// The sum of each column over some rows.
#[derive(Clone, Default)]
struct Sums(Vec<Sum>);

impl Sums {
    fn add(&mut self, row: &Figures) {
        self.0.resize(self.0.len().max(row.numbers.len()), Sum::default());
        for (at, number) in row.addends() {
            let sum = &mut self.0[at];
            sum.total += number;
            sum.addends += 1;
            sum.second_largest = sum.second_largest.max(sum.largest.min(number.abs()));
            sum.largest = sum.largest.max(number.abs());
        }
    }

    /// Returns the sums without a row that was added.
    fn without(&self, row: &Figures) -> Sums {
        let mut others = self.clone();
        for (at, number) in row.addends() {
            let sum = &mut others.0[at];
            sum.total -= number;
            sum.addends -= 1;
            if number.abs() >= sum.largest {
                sum.largest = sum.second_largest;
            }
        }
        others
    }
}

#[derive(Clone, Copy, Default)]
struct Sum {
    total: f64,
    /// The number of addends other than zero.
    addends: u64,
    /// The largest addend, without its sign.
    largest: f64,
    second_largest: f64,
}

impl Sum {
    fn has_several(&self) -> bool {
        self.addends > 1
    }

    fn exceeds_addends(&self) -> bool {
        self.has_several() && self.total.abs() > self.largest * (1.0 + FLOAT_ERROR_MAX)
    }

    /// Rates how unlikely a row has this sum by chance: a point for each significant digit, and for each doubling of the addends.
    fn count_points(&self) -> i64 {
        if !self.exceeds_addends() {
            return 0;
        }
        // Series such as 1, 2, 3 and 5, 5, 10 are common.
        if [1.5_f64, 2.0].iter().any(|factor| is_near(self.total.abs(), factor * self.largest, FLOAT_ERROR_MAX)) {
            return i64::from(self.addends > 2);
        }
        let written = format!("{:.8e}", self.total.abs()).replace('.', "");
        let digits = written.split('e').next().unwrap_or_default().trim_end_matches('0').len();
        digits as i64 + i64::from(self.addends.ilog2()) - 1
    }
}

fn is_near(number: f64, other: f64, error_max: f64) -> bool {
    (number - other).abs() <= number.abs() * error_max
}

fn names_totals(text: &str) -> bool {
    if text.len() > LABEL_BYTES_MAX {
        return false;
    }
    let mut words = text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    text.eq_ignore_ascii_case("all") || [words.next(), words.next_back()].into_iter().flatten().any(|word| is_one_of(word, NAMES))
}

/// Reads a number, also with a unit, before its column's decimal mark is known. Three digits after a mark count as a group of thousands.
fn parse_amount(text: &str, has_decimal_point: bool) -> Option<f64> {
    // The first pass reads every cell here, and most cells are plain integers, words or times.
    if let Ok(integer) = text.parse::<i32>() {
        return Some(integer.into());
    }
    if text.bytes().any(|byte| byte == b':' || byte.is_ascii_alphabetic() && !byte.eq_ignore_ascii_case(&b'e')) {
        return None;
    }
    let text = text.trim_matches(|c: char| "$€£¥₹% ".contains(c));
    let with_point = Number::parse(text, DecimalMark::Point);
    let is_sure = with_point.is_some_and(|number| has_decimal_point || number.fraction.len() != 3);
    let number = if is_sure { with_point } else { Number::parse(text, DecimalMark::Comma).or(with_point) };
    number?.approximate()
}
