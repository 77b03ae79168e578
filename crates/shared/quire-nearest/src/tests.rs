use quire_types::{ColumnId, Metric, VectorIndex, VectorKind};

use crate::{Codebook, Ranking, Target, cosine_distance, floats, inner_product, l1, squared_l2};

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

fn estimates(index: &VectorIndex, rows: &[Option<&[u8]>], target: &Target) -> Vec<f32> {
    let book = Codebook::open(index, &header(index, rows)).expect("the header fits");
    let (mut codes, mut scores) = (vec![], vec![]);
    rows.iter().for_each(|row| book.encode(*row, &mut codes));
    book.estimator(target).estimate(&codes, &mut scores);
    scores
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
fn the_best_estimates_include_the_nearest_rows_at_any_scale() {
    for (metric, size) in [Metric::L2, Metric::InnerProduct, Metric::Cosine].into_iter().flat_map(|m| [(m, 1e-6), (m, 1.0), (m, 1e6)]) {
        let vectors: Vec<Vec<u8>> = (0..2000).map(|number| clustered(number, size)).collect();
        let rows: Vec<Option<&[u8]>> = vectors.iter().map(|vector| Some(&vector[..])).collect();
        let target = Target::new(metric, VectorKind::Single, &clustered(5007, size));
        let exact: Vec<f32> = rows.iter().map(|row| target.score(VectorKind::Single, *row)).collect();
        let scores = estimates(&index(metric), &rows, &target);
        let (estimated, true_total): (f32, f32) = (scores.iter().sum(), exact.iter().sum());
        assert!((estimated / true_total - 1.0).abs() < 0.02, "{metric:?} {size}: {estimated} for {true_total}");
        let best: Vec<u32> = Ranking::new(scores).take(80).collect();
        assert!(Ranking::new(exact).take(10).all(|row| best.contains(&row)), "{metric:?} {size}");
    }
}

#[test]
fn estimates_equal_those_of_the_library() {
    for metric in [Metric::L2, Metric::InnerProduct] {
        let (index, vectors) = (index(metric), (0..50).map(|number| clustered(number, 1.0)).collect::<Vec<_>>());
        let rows: Vec<Option<&[u8]>> = vectors.iter().map(|vector| Some(&vector[..])).collect();
        let book = Codebook::open(&index, &header(&index, &rows)).expect("the header fits");
        let target = Target::new(metric, VectorKind::Single, &clustered(5007, 1.0));
        for (row, own) in rows.iter().zip(estimates(&index, &rows, &target)) {
            let mut code = vec![];
            book.encode(*row, &mut code);
            let expected = book.estimate_by_library(&target, &code).expect("the target has a code");
            assert!((own / expected - 1.0).abs() < 1e-4, "{metric:?}: {own} for {expected}");
        }
    }
}

#[test]
fn rows_without_a_distance_come_last() {
    let (zero, short, one) = (stored([0.0; DIMENSIONS as usize]), stored([1.0]), clustered(1, 1.0));
    let rows = [None, Some(&zero[..]), Some(&short[..]), Some(&one[..]), Some(&one[..])];
    let scores = estimates(&index(Metric::Cosine), &rows, &Target::new(Metric::Cosine, VectorKind::Single, &clustered(2, 1.0)));
    assert_eq!(Ranking::new(scores).collect::<Vec<_>>(), [3, 4, 0, 1, 2]);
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
        assert_eq!(Ranking::new(scores).collect::<Vec<_>>(), expected);
    }
}
