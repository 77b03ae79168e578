use std::collections::VecDeque;
use std::convert::Infallible;

use quire_types::{ColumnId, Metric, VectorIndex, VectorKind};

use crate::ranking::Ranking;
use crate::{Codebook, Frontier, Key, ListTarget, Lists, RowNumbers, Target, cosine_distance, floats, inner_product, l1, squared_l2};

const DIMENSIONS: u32 = 200;

fn stored(values: impl IntoIterator<Item = f32>) -> Vec<u8> {
    values.into_iter().flat_map(f32::to_le_bytes).collect()
}

/// Returns seeded numbers from -1 to 1.
fn noise(mut state: u64) -> impl Iterator<Item = f32> {
    std::iter::repeat_with(move || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 40) as f32 / (1 << 23) as f32 - 1.0
    })
}

/// Returns a vector in one of a hundred clusters that lie away from the origin.
fn clustered(number: u64, size: f32) -> Vec<u8> {
    let elements = noise(number % 100).zip(noise(number + 1000)).map(|(centre, own)| (2.0 + centre + own / 2.0) * size);
    stored(elements.take(DIMENSIONS as usize))
}

fn index(metric: Metric) -> VectorIndex {
    VectorIndex { column: ColumnId(1), kind: VectorKind::Single, dimensions: DIMENSIONS, metric }
}

fn header(index: &VectorIndex, rows: &[Option<&[u8]>]) -> Vec<u8> {
    let mut extent = crate::Extent::new(index);
    extent.add(rows.iter().copied().flatten());
    extent.header()
}

fn bounds(index: &VectorIndex, rows: &[Option<&[u8]>], target: &Target) -> Vec<f32> {
    let book = Codebook::open(index, &header(index, rows)).expect("the header fits");
    let (mut codes, mut scores) = (vec![], vec![]);
    rows.iter().for_each(|row| book.encode(*row, &mut codes));
    book.estimator(target).bound(&codes, &mut scores);
    scores
}

fn estimates(index: &VectorIndex, rows: &[Option<&[u8]>], mut target: Target) -> Vec<f32> {
    target.margin = 0.0;
    bounds(index, rows, &target)
}

fn ranked(scores: Vec<f32>) -> Vec<u32> {
    Ranking::new(scores).map(|row| row.number).collect()
}

fn lists_of(index: &VectorIndex, rows: &[Option<&[u8]>]) -> Option<Lists> {
    let each_row = |take: &mut dyn FnMut(Option<&[u8]>)| {
        rows.iter().for_each(|row| take(*row));
        Ok::<(), Infallible>(())
    };
    let Ok(lists) = Lists::build(index, rows.len(), &each_row);
    lists
}

/// Returns the first `count` rows of a search that aims at `aim` rows at a time, and the number of rows that it has scored exactly.
fn search(bounds: &[f32], exact: &[f32], aim: usize, count: usize) -> (Vec<u32>, usize) {
    let mut frontier = Frontier::of_lists(vec![]);
    frontier.add_rows(bounds.to_vec(), RowNumbers::Listed((0..bounds.len() as u32).collect()));
    let mut found = vec![];
    let mut scored = 0;
    while found.len() < count {
        frontier.aim_at(aim);
        while !frontier.is_settled() {
            let mut taken = VecDeque::new();
            frontier.take_rows(aim, &mut taken);
            scored += taken.len();
            taken.into_iter().for_each(|row| frontier.note_score(row, exact[row.number as usize]));
        }
        found.extend(frontier.take_best().iter().map(|row| row.number));
    }
    found.truncate(count);
    (found, scored)
}

#[test]
fn distances_cover_whole_registers_and_the_rest() {
    let (one, other) = (stored((1..=35).map(|n| n as f32)), stored([2.0; 35]));
    assert_eq!(inner_product(VectorKind::Single, &one, &other), 1260.0);
    assert_eq!(l1(VectorKind::Single, &one, &other), 562.0);
    assert_eq!(squared_l2(VectorKind::Single, &one, &other), 12_530.0);
    assert_eq!(cosine_distance(VectorKind::Single, &other, &other), 0.0);
    assert!(cosine_distance(VectorKind::Single, &one, &stored([0.0; 35])).is_nan());
}

#[test]
fn half_floats_are_widened_exactly() {
    let halves: Vec<u8> = [0x3c00_u16, 0xc100, 0x7bff, 0x0001, 0x0000].into_iter().flat_map(u16::to_le_bytes).collect();
    assert_eq!(floats(VectorKind::Half, &halves), [1.0, -2.5, 65_504.0, 2.0_f32.powi(-24), 0.0]);
}

#[test]
fn bounds_lead_to_the_nearest_rows_at_any_scale() {
    for (metric, size) in [Metric::L2, Metric::InnerProduct, Metric::Cosine].into_iter().flat_map(|m| [(m, 1e-6), (m, 1.0), (m, 1e6)]) {
        let vectors: Vec<Vec<u8>> = (0..2000).map(|number| clustered(number, size)).collect();
        let rows: Vec<Option<&[u8]>> = vectors.iter().map(|vector| Some(&vector[..])).collect();
        let target = Target::new(metric, VectorKind::Single, &clustered(5007, size));
        let exact: Vec<f32> = rows.iter().map(|row| target.score(VectorKind::Single, *row)).collect();
        let lower = bounds(&index(metric), &rows, &target);
        let too_high = lower.iter().zip(&exact).filter(|(bound, exact)| bound > exact).count();
        assert!(too_high <= 80, "{metric:?} {size}: {too_high} bounds are too high");
        let (found, scored) = search(&lower, &exact, 10, 10);
        assert!(found == ranked(exact.clone())[..10] && scored <= 80, "{metric:?} {size}: {found:?} after {scored} rows");
        let estimated: f32 = estimates(&index(metric), &rows, target).iter().sum();
        let true_total: f32 = exact.iter().sum();
        assert!((estimated / true_total - 1.0).abs() < 0.02, "{metric:?} {size}: {estimated} for {true_total}");
    }
}

#[test]
fn estimates_equal_those_of_the_library() {
    for metric in [Metric::L2, Metric::InnerProduct] {
        let (index, vectors) = (index(metric), (0..50).map(|number| clustered(number, 1.0)).collect::<Vec<_>>());
        let rows: Vec<Option<&[u8]>> = vectors.iter().map(|vector| Some(&vector[..])).collect();
        let book = Codebook::open(&index, &header(&index, &rows)).expect("the header fits");
        let target = || Target::new(metric, VectorKind::Single, &clustered(5007, 1.0));
        for (row, own) in rows.iter().zip(estimates(&index, &rows, target())) {
            let mut code = vec![];
            book.encode(*row, &mut code);
            let expected = book.estimate_by_library(&target(), &code).expect("the target has a code");
            assert!((own / expected - 1.0).abs() < 1e-4, "{metric:?}: {own} for {expected}");
        }
    }
}

#[test]
fn rows_without_a_distance_come_last() {
    let (zero, short, one) = (stored([0.0; DIMENSIONS as usize]), stored([1.0]), clustered(1, 1.0));
    let rows = [None, Some(&zero[..]), Some(&short[..]), Some(&one[..]), Some(&one[..])];
    let scores = bounds(&index(Metric::Cosine), &rows, &Target::new(Metric::Cosine, VectorKind::Single, &clustered(2, 1.0)));
    assert_eq!(ranked(scores), [3, 4, 0, 1, 2]);
}

/// Segments store codes. If a new version of a library changes these bytes, the run's fingerprint must change too.
#[test]
fn codes_keep_their_bytes() {
    let (index, vectors) = (index(Metric::L2), [clustered(1, 1.0), clustered(2, 1.0)]);
    let book = Codebook::open(&index, &header(&index, &[Some(&vectors[0]), Some(&vectors[1])])).expect("the header fits");
    let mut code = vec![];
    book.encode(Some(&vectors[0]), &mut code);
    assert_eq!(
        code.iter().map(|byte| format!("{byte:02x}")).collect::<String>(),
        "01ca92e7adbd64a16ab89e901ace260c1e8ad172efebe3485cceb749006c6600"
    );
}

#[test]
fn a_ranking_has_each_row_once_and_in_order() {
    for rows in [0, 1, 255, 5000, 70_000] {
        let mut scores: Vec<f32> = noise(7).take(rows).map(|score| (score * 300.0).round() + 0.0).collect();
        scores.iter_mut().step_by(97).for_each(|score| *score = f32::NEG_INFINITY);
        let mut expected: Vec<u32> = (0..rows as u32).collect();
        expected.sort_by(|one, other| scores[*one as usize].total_cmp(&scores[*other as usize]));
        assert_eq!(ranked(scores), expected);
    }
}

#[test]
fn a_key_gives_its_score_back() {
    for score in [f32::NEG_INFINITY, -2.5, 0.0, 1e-40, 7.0, f32::INFINITY] {
        assert_eq!(Key::of(score).score(), score);
    }
}

#[test]
fn the_order_of_a_search_does_not_depend_on_its_aim() {
    let exact: Vec<f32> = noise(1).take(3000).map(|score| (score * 200.0).round()).collect();
    // A quarter of these bounds are too high.
    let lower: Vec<f32> = exact.iter().zip(noise(2)).map(|(score, error)| score + (20.0 * error - 10.0).round()).collect();
    let (first, _) = search(&lower, &exact, 200, 200);
    for aim in [1, 7, 10, 64] {
        assert_eq!(search(&lower, &exact, aim, 200).0, first, "aim {aim}");
    }
}

#[test]
fn a_far_outlier_hides_no_row() {
    let mut vectors: Vec<Vec<u8>> = (0..500).map(|number| clustered(number, 1.0)).collect();
    vectors.extend([1e12, -1e12].map(|size| clustered(1, size)));
    let rows: Vec<Option<&[u8]>> = vectors.iter().map(|vector| Some(&vector[..])).collect();
    let target = Target::new(Metric::L2, VectorKind::Single, &clustered(5007, 1.0));
    let exact: Vec<f32> = rows.iter().map(|row| target.score(VectorKind::Single, *row)).collect();
    assert_eq!(search(&bounds(&index(Metric::L2), &rows, &target), &exact, 5, 5).0, ranked(exact)[..5]);
}

#[test]
fn lists_have_each_row_once_and_exclude_other_clusters() {
    for (metric, size) in [(Metric::L2, 1e-6), (Metric::Cosine, 1.0), (Metric::InnerProduct, 1e6)] {
        let vectors: Vec<Vec<u8>> = (0..2000).map(|number| clustered(number % 20 + number / 20 * 100, size)).collect();
        let rows: Vec<Option<&[u8]>> = vectors.iter().map(|vector| Some(&vector[..])).chain([None]).collect();
        let lists = lists_of(&index(metric), &rows).expect("the vectors form clusters");
        let target = Target::new(metric, VectorKind::Single, &clustered(50_007, size));
        let exact: Vec<f32> = rows.iter().map(|row| target.score(VectorKind::Single, *row)).collect();
        let reader = ListTarget::new(&index(metric), &target);
        let of_lists = reader.bound_lists(&lists.centers).expect("the centers are well formed");
        let mut lower = vec![f32::NAN; rows.len()];
        for (number, codes) in lists.rows.iter().enumerate() {
            let mut positions = vec![];
            let mut of_rows = vec![];
            reader.bound_rows(&lists.centers, number, codes, &mut positions, &mut of_rows).expect("the list is well formed");
            for (position, bound) in positions.into_iter().zip(of_rows) {
                assert!(of_lists[number] <= exact[position as usize] && lower[position as usize].is_nan(), "{metric:?}: row {position}");
                lower[position as usize] = bound.max(of_lists[number]);
            }
        }
        assert!(lower.iter().all(|bound| !bound.is_nan()), "{metric:?}: a row is in no list");
        let (found, scored) = search(&lower, &exact, 10, 10);
        // One bound in a hundred is too high, which may cost a row.
        let too_high = lower.iter().zip(&exact).filter(|(bound, exact)| bound > exact).count();
        assert!(too_high <= rows.len() / 50, "{metric:?}: {too_high} bounds are too high");
        let right = ranked(exact.clone())[..10].iter().filter(|row| found.contains(row)).count();
        assert!(right >= 9 && scored <= 40, "{metric:?}: {found:?} after {scored} rows");
        if metric != Metric::InnerProduct {
            let needed = of_lists.iter().filter(|bound| **bound <= exact[found[9] as usize]).count();
            assert!(needed <= of_lists.len() / 5, "{metric:?}: {needed} of {} lists are read", of_lists.len());
        }
    }
}

#[test]
fn vectors_without_clusters_get_no_lists() {
    let mut numbers = noise(1);
    let scattered: Vec<Vec<u8>> = (0..1000).map(|_| stored(numbers.by_ref().take(DIMENSIONS as usize))).collect();
    let rows: Vec<Option<&[u8]>> = scattered.iter().map(|vector| Some(&vector[..])).collect();
    assert!(lists_of(&index(Metric::L2), &rows).is_none());
}

#[test]
fn malformed_lists_are_refused() {
    let reader = ListTarget::new(&index(Metric::L2), &Target::new(Metric::L2, VectorKind::Single, &clustered(1, 1.0)));
    let bytes: Vec<u8> = noise(3).take(1300).map(|value| (value * 127.0) as i8 as u8).collect();
    // The mean takes 800 bytes, a center 208, and a row 116.
    for length in 0..bytes.len() {
        assert_eq!(reader.bound_lists(&bytes[..length]).is_some(), [800, 1008, 1216].contains(&length));
        assert_eq!(reader.bound_rows(&bytes[..1008], 0, &bytes[..length], &mut vec![], &mut vec![]).is_some(), length % 116 == 0);
    }
    assert!(reader.bound_rows(&bytes[..1008], 1, &[], &mut vec![], &mut vec![]).is_none());
}
