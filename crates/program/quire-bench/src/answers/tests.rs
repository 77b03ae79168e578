use super::*;
use crate::queries::QUERIES;

fn rows(text: &str) -> TextRows {
    text.lines().map(|line| line.split('|').map(|cell| (cell != "\\N").then(|| cell.to_owned())).collect()).collect()
}

fn reference_rows(query: &Query, scale: f64) -> Option<TextRows> {
    let answers = REFERENCES.iter().find(|(of, _)| *of == scale).unwrap().1;
    let text = answers[usize::from(query.number) - 1];
    let (_, rest) = text.split_once('\n').unwrap();
    (!rest.starts_with('#')).then(|| rows(rest))
}

#[test]
fn every_reference_is_right_by_its_own_measure() {
    for (scale, answers) in &REFERENCES {
        for query in &QUERIES {
            let reference = Reference::parse(answers[usize::from(query.number) - 1]);
            match reference_rows(query, *scale) {
                Some(rows) => assert_eq!(check(query, *scale, &rows), Verdict::Right, "query {} at {scale}", query.number),
                None => assert!(matches!(reference.rows, ReferenceRows::Hashed { rows, .. } if rows > 1000)),
            }
        }
    }
}

#[test]
fn a_wrong_cell_row_or_order_is_found() {
    let q1 = &QUERIES[0];
    let right = reference_rows(q1, 0.01).unwrap();
    let wrong = |change: &dyn Fn(&mut TextRows)| {
        let mut rows = right.clone();
        change(&mut rows);
        match check(q1, 0.01, &rows) {
            Verdict::Wrong(difference) => difference,
            other => panic!("{other:?}"),
        }
    };
    assert!(wrong(&|rows| rows.swap(0, 1)).contains("ORDER BY"));
    assert!(wrong(&|rows| drop(rows.pop())).contains("3 rows instead of 4"));
    assert!(wrong(&|rows| rows[0][9] = None).contains("instead of"));
    assert!(wrong(&|rows| rows[2][5] = Some("1.000001".to_owned())).contains("instead of"));
    assert!(wrong(&|rows| drop(rows[3].pop())).contains("9 columns instead of 10"));
    // an average may differ in its last digits only
    let average: f64 = right[0][7].as_ref().unwrap().parse().unwrap();
    let with_average = |value: f64| {
        let mut rows = right.clone();
        rows[0][7] = Some(value.to_string());
        check(q1, 0.01, &rows)
    };
    assert_eq!(with_average(average + 1e-6), Verdict::Right);
    assert!(matches!(with_average(average + 1e-3), Verdict::Wrong(_)));
    assert_eq!(check(q1, 0.02, &right), Verdict::Unchecked);
}

#[test]
fn cells_are_canonical() {
    let cases = [("1.500", "1.5"), ("1500", "1500"), ("10.00", "10"), ("-0.00", "0"), ("GERMANY   ", "GERMANY"), ("1.2.30", "1.2.30")];
    for (cell, expected) in cases {
        assert_eq!(canonical(Some(cell)), expected);
    }
    assert_eq!(canonical(None), "\\N");
}

/// The references must agree with the specification's official answers, which are rounded to two digits.
#[test]
fn the_references_at_scale_1_agree_with_the_official_answers() {
    for query in &QUERIES {
        let number = query.number;
        let official = tpchgen::q_and_a::answers_sf1::answer(i32::from(number)).unwrap();
        let lines = official.lines().filter(|line| !line.trim().is_empty()).skip(1);
        let theirs: Vec<Vec<String>> = lines.map(|line| line.split('|').map(|cell| canonical(Some(cell.trim()))).collect()).collect();
        match Reference::parse(REFERENCES[2].1[usize::from(number) - 1]).rows {
            ReferenceRows::Hashed { rows, hash } => {
                assert_eq!(theirs.len(), rows, "query {number}");
                assert_eq!(theirs.iter().fold(0_u64, |sum, row| sum.wrapping_add(fnv1a(row.join("|").as_bytes()))), hash, "query {number}");
            }
            ReferenceRows::All(ours) => {
                assert_eq!(ours.len(), theirs.len(), "query {number}");
                for (our, their) in ours.iter().zip(&theirs) {
                    let columns = our.iter().zip(their).enumerate();
                    // tpchgen's copy of answer 11 has lost the ends of the part keys
                    for (column, (our, their)) in columns.filter(|(column, _)| (number, *column) != (11, 0)) {
                        let close = match (our.parse::<f64>(), their.parse::<f64>()) {
                            // the official answer 17 is off by three cents: its engine rounded before it divided
                            (Ok(our), Ok(their)) if query.approximate.contains(&column) => {
                                (our - their).abs() <= 0.0051_f64.max(1e-6 * their)
                            }
                            (Ok(our), Ok(their)) => (our - their).abs() <= 0.0051,
                            _ => our.trim() == their,
                        };
                        assert!(close, "query {number}, column {column}: {our} is officially {their}");
                    }
                }
            }
        }
    }
}
