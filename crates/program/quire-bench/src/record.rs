//! The JSON format of a measurement, which `load` and `run` write and `report` reads.

use std::fs;
use std::path::Path;

use anyhow::Context;
use serde::{Deserialize, Serialize};

use crate::machine::Machine;

/// The results of one TPC-H load or query run against one server.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The server's name in the report.
    pub(crate) name: String,
    /// The time of the measurement, in seconds since 1970.
    pub(crate) at_unix_seconds: u64,
    /// The machine on which the benchmark client ran.
    pub(crate) machine: Machine,
    /// The server's answer to `SELECT version()`.
    pub(crate) server: String,
    /// The name and version of the benchmark program.
    pub(crate) bench: String,
    /// The TPC-H scale factor.
    pub(crate) scale: f64,
    /// The results of the load, if this is a measurement of `tpch load`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) load: Option<LoadRecord>,
    /// The results of the queries, if this is a measurement of `tpch run`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) run: Option<RunRecord>,
}

impl Record {
    pub(crate) fn new(name: String, server: String, scale: f64) -> Record {
        Record {
            name,
            at_unix_seconds: quire_kit::clock::wall().as_secs(),
            machine: Machine::this(),
            server,
            bench: format!("quire-bench {}", env!("CARGO_PKG_VERSION")),
            scale,
            load: None,
            run: None,
        }
    }

    /// Writes the measurement to a file as JSON.
    pub(crate) fn save(&self, path: &Path) -> anyhow::Result<()> {
        let mut json = serde_json::to_string_pretty(self)?;
        json.push('\n');
        fs::write(path, json).with_context(|| format!("cannot write {}", path.display()))
    }

    /// Reads a JSON file that contains one measurement or an array of them.
    pub(crate) fn read(path: &Path) -> anyhow::Result<Vec<Record>> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum File {
            One(Box<Record>),
            Many(Vec<Record>),
        }
        let text = fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
        let file = serde_json::from_str(&text).with_context(|| format!("{} is not a report of this bench", path.display()))?;
        Ok(match file {
            File::One(record) => vec![*record],
            File::Many(records) => records,
        })
    }
}

/// The times and sizes of a TPC-H load.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct LoadRecord {
    /// The duration of the load, from the first row of the first table to the last acknowledgement.
    pub(crate) seconds: f64,
    /// The duration of ANALYZE of all tables after the load.
    pub(crate) analyze_seconds: f64,
    /// The size of the loaded data, as the text that was sent.
    pub(crate) bytes: u64,
    /// The number of rows loaded into all tables.
    pub(crate) rows: u64,
    /// A description of where the rows came from: generated, or CSV files.
    pub(crate) source: String,
    /// The number of connections that loaded in parallel.
    pub(crate) connections: usize,
    /// The result of each table, in the order of loading.
    pub(crate) tables: Vec<TableRecord>,
}

/// The rows, bytes and duration of the load of one table.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct TableRecord {
    pub(crate) table: String,
    pub(crate) rows: u64,
    pub(crate) bytes: u64,
    pub(crate) seconds: f64,
}

/// The times and answers of a run of the TPC-H queries.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct RunRecord {
    /// The number of untimed warm-up executions of each query.
    pub(crate) warmup: usize,
    pub(crate) repeats: usize,
    /// Sum of the medians of the queries that succeeded.
    pub(crate) sum_ms: f64,
    /// The geometric mean of the median times of the queries that succeeded.
    pub(crate) geomean_ms: f64,
    pub(crate) queries: Vec<QueryRecord>,
}

impl RunRecord {
    /// Counts the queries with this kind of answer.
    pub(crate) fn count(&self, answer: AnswerRecord) -> usize {
        self.queries.iter().filter(|query| query.answer == answer).count()
    }

    /// Sums the pages and bytes transferred from storage in each query's first execution. Returns `None` if metrics were not read.
    pub(crate) fn first_moved(&self) -> Option<MovedRecord> {
        self.queries.iter().filter_map(|query| query.first_moved).reduce(MovedRecord::plus)
    }

    /// Sums the pages and bytes transferred from storage in all executions after each query's first. Returns `None` if metrics were not
    /// read.
    pub(crate) fn later_moved(&self) -> Option<MovedRecord> {
        self.queries.iter().filter_map(|query| query.later_moved).reduce(MovedRecord::plus)
    }
}

/// The times and the answer of one TPC-H query.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct QueryRecord {
    pub(crate) query: u8,
    /// The time of the query's first execution, even if that was a warm-up.
    pub(crate) first_ms: Option<f64>,
    /// The median time of the query's executions after the warm-up.
    pub(crate) median_ms: Option<f64>,
    /// The times of the query's executions after the warm-up, in order.
    pub(crate) times_ms: Vec<f64>,
    /// The number of rows that the query returned.
    pub(crate) rows: u64,
    /// The bytes that the query's first execution transferred. Present only if the server's metrics were read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) first_moved: Option<MovedRecord>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) later_moved: Option<MovedRecord>,
    pub(crate) answer: AnswerRecord,
    /// The query's error, or the difference between its answer and the reference.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) problem: Option<String>,
}

/// The pages and bytes that were transferred for a query, according to the server's counters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MovedRecord {
    /// The encoded bytes of pages that storage nodes sent to compute nodes.
    pub(crate) storage_bytes: u64,
    /// The number of pages that storage nodes sent to compute nodes.
    pub(crate) storage_pages: u64,
    /// The bytes read from the object store by the storage nodes whose metrics were read.
    pub(crate) object_bytes: u64,
}

impl MovedRecord {
    fn plus(self, other: MovedRecord) -> MovedRecord {
        MovedRecord {
            storage_bytes: self.storage_bytes + other.storage_bytes,
            storage_pages: self.storage_pages + other.storage_pages,
            object_bytes: self.object_bytes + other.object_bytes,
        }
    }
}

/// Whether a TPC-H query's answer was right, wrong or unchecked, or the query failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum AnswerRecord {
    /// The answer equals the reference.
    Right,
    /// The benchmark query's result differs from the reference answer.
    Wrong,
    /// The answer was not checked, because there is no reference at this scale.
    Unchecked,
    /// The query failed or took too long.
    Failed,
}

impl AnswerRecord {
    pub(crate) fn word(self) -> &'static str {
        match self {
            AnswerRecord::Right => "right",
            AnswerRecord::Wrong => "wrong",
            AnswerRecord::Unchecked => "unchecked",
            AnswerRecord::Failed => "failed",
        }
    }
}

/// Returns the median, or `None` for an empty slice.
pub(crate) fn median(times: &[f64]) -> Option<f64> {
    let mut sorted = times.to_vec();
    sorted.sort_by(f64::total_cmp);
    let middle = sorted.len() / 2;
    match sorted.len() {
        0 => None,
        odd if odd % 2 == 1 => Some(sorted[middle]),
        _ => Some((sorted[middle - 1] + sorted[middle]) / 2.0),
    }
}

#[cfg(test)]
mod tests {
    use super::median;

    #[test]
    fn the_median_is_in_the_middle() {
        assert_eq!(median(&[]), None);
        assert_eq!(median(&[3.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(&[4.0, 1.0, 2.0, 3.0]), Some(2.5));
    }
}
