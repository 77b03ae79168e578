//! Converts the messages that carry the cluster's cumulative statistics.

use quire_types::counters::{CountAnswer, CountReport, Counts, Mark, Sheet, Subject};
use quire_types::{DatabaseId, TableId};

use crate::{Malformed, v1};

/// The most values of one kind that a subject has. Fewer than half are in use; the rest is room for later versions.
const VALUES_MAX: usize = 64;
/// The longest name of a subject. An identifier has at most 63 bytes, and more only in the definitions of early versions.
const NAME_BYTES_MAX: usize = 1024;

impl From<Subject> for v1::CountedSubject {
    fn from(subject: Subject) -> Self {
        let nothing = v1::CountedSubject { database: subject.database().map(|database| database.0), ..Default::default() };
        match subject {
            Subject::Node(node) => v1::CountedSubject { node: Some(node), ..nothing },
            Subject::Server(name) => v1::CountedSubject { name: Some(name), ..nothing },
            Subject::Database(_) => nothing,
            Subject::Table(_, table) => v1::CountedSubject { table: Some(table.0), ..nothing },
            Subject::Index(_, table, name) => v1::CountedSubject { table: Some(table.0), name: Some(name), ..nothing },
        }
    }
}

impl TryFrom<v1::CountedSubject> for Subject {
    type Error = Malformed;

    fn try_from(subject: v1::CountedSubject) -> Result<Self, Malformed> {
        if subject.name.as_ref().is_some_and(|name| name.len() > NAME_BYTES_MAX) {
            return Err(Malformed("counters.subject.name"));
        }
        match (subject.node, subject.database.map(DatabaseId), subject.table.map(TableId), subject.name) {
            (Some(node), None, None, None) => Ok(Subject::Node(node)),
            (None, None, None, Some(name)) => Ok(Subject::Server(name)),
            (None, Some(database), None, None) => Ok(Subject::Database(database)),
            (None, Some(database), Some(table), None) => Ok(Subject::Table(database, table)),
            (None, Some(database), Some(table), Some(name)) => Ok(Subject::Index(database, table, name)),
            _ => Err(Malformed("counters.subject")),
        }
    }
}

impl From<Mark> for v1::CountersMark {
    fn from(mark: Mark) -> Self {
        v1::CountersMark { epoch: mark.epoch, revision: mark.revision, since_us: mark.since_us }
    }
}

impl From<v1::CountersMark> for Mark {
    fn from(mark: v1::CountersMark) -> Self {
        Mark { epoch: mark.epoch, revision: mark.revision, since_us: mark.since_us }
    }
}

fn encode_sheet(sheet: Sheet) -> Vec<v1::Counters> {
    let mut entries = vec![];
    for (subject, Counts { sums, latest, reset_us }) in sheet {
        entries.push(v1::Counters { subject: Some(subject.into()), sums, latest, reset_us });
    }
    entries
}

fn decode_sheet(entries: Vec<v1::Counters>) -> Result<Sheet, Malformed> {
    let mut sheet = Sheet::new();
    for v1::Counters { subject, sums, latest, reset_us } in entries {
        if sums.len().max(latest.len()) > VALUES_MAX {
            return Err(Malformed("counters.sums"));
        }
        sheet.insert(Subject::try_from(subject.unwrap_or_default())?, Counts { sums, latest, reset_us });
    }
    Ok(sheet)
}

impl From<CountReport> for v1::CountRequest {
    fn from(report: CountReport) -> Self {
        v1::CountRequest {
            node: report.node,
            known: Some(report.known.into()),
            batch: report.batch,
            added: encode_sheet(report.added),
            resets: report.resets.into_iter().map(v1::CountedSubject::from).collect(),
            has_copy: report.copy.is_some(),
            copy: encode_sheet(report.copy.unwrap_or_default()),
        }
    }
}

impl TryFrom<v1::CountRequest> for CountReport {
    type Error = Malformed;

    fn try_from(request: v1::CountRequest) -> Result<Self, Malformed> {
        Ok(CountReport {
            node: request.node,
            known: request.known.unwrap_or_default().into(),
            batch: request.batch,
            added: decode_sheet(request.added)?,
            resets: request.resets.into_iter().map(Subject::try_from).collect::<Result<_, _>>()?,
            copy: if request.has_copy { Some(decode_sheet(request.copy)?) } else { None },
        })
    }
}

impl From<CountAnswer> for v1::CountReply {
    fn from(answer: CountAnswer) -> Self {
        let CountAnswer { mark, changed, is_whole, wants_copy, is_settling } = answer;
        v1::CountReply { mark: Some(mark.into()), changed: encode_sheet(changed), is_whole, wants_copy, is_settling }
    }
}

impl TryFrom<v1::CountReply> for CountAnswer {
    type Error = Malformed;

    fn try_from(reply: v1::CountReply) -> Result<Self, Malformed> {
        let v1::CountReply { mark, changed, is_whole, wants_copy, is_settling } = reply;
        Ok(CountAnswer { mark: mark.unwrap_or_default().into(), changed: decode_sheet(changed)?, is_whole, wants_copy, is_settling })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_read_as_it_was_written_and_a_wrong_one_is_refused() {
        let subjects = vec![
            Subject::Node(0),
            Subject::Server("wal".into()),
            Subject::Database(DatabaseId(0)),
            Subject::Table(DatabaseId(0), TableId(7)),
            Subject::Index(DatabaseId(3), TableId(7), "by_name".into()),
        ];
        let counts = Counts { sums: vec![0, 4], latest: vec![9], reset_us: 2 };
        let added: Sheet = subjects.iter().map(|subject| (subject.clone(), counts.clone())).collect();
        let known = Mark { epoch: 1, revision: 2, since_us: 3 };
        let report = CountReport { node: 5, known, batch: 6, added, resets: subjects, copy: Some(Sheet::new()) };
        let mut request = v1::CountRequest::from(report.clone());
        assert_eq!(CountReport::try_from(request.clone()).ok(), Some(report));
        request.added[0].sums = vec![1; VALUES_MAX + 1];
        assert!(CountReport::try_from(request).is_err());
        assert!(Subject::try_from(v1::CountedSubject { table: Some(7), ..Default::default() }).is_err());
    }
}
