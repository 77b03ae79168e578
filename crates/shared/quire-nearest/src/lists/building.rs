//! Builds a segment's lists in three passes over its vectors: for a sample, for the centers, and for the codes.

use quire_types::VectorIndex;

use super::leaders::{Leaders, SAMPLE_ROWS, Sketch, sketch_of};
use super::{MIDDLE, ROW_HEAD_BYTES, Rotation, float_at, product, row_bytes};

/// The most lists of a segment. A row is compared with half of their leaders, at about 10 ns each.
const LISTS_MAX: usize = 4096;
/// The fewest rows that a list has on average.
const LIST_ROWS_MIN: usize = 16;
/// The most bytes of all centers, which lie in one block.
const CENTERS_BYTES_MAX: usize = 4 << 20;
/// The most bytes of one stored list. A larger one is stored as several with the same center.
const LIST_BYTES_MAX: usize = 256 << 10;
/// The greatest squared length of a vector in a list. Sums of larger ones could overflow.
const SQUARED_LENGTH_MAX: f32 = 1e30;
/// The step between the values of four bits, in standard deviations: the best one for normally distributed elements.
const STEP: f32 = 0.335;

/// The group of the rows without a code, and that of the rows that no leader has taken. The leaders' groups follow.
const WITHOUT_CODE: usize = 0;
const STRAYS: usize = 1;

/// A function that passes each row's stored vector to its argument, in the order of the rows.
type EachRow<'a, E> = &'a dyn Fn(&mut dyn FnMut(Option<&[u8]>)) -> Result<(), E>;

/// The stored form of a segment's lists.
pub struct Lists {
    /// The mean of the vectors, and then each list's center.
    pub centers: Vec<u8>,
    /// For each list, its rows.
    pub rows: Vec<Vec<u8>>,
    pub row_bytes: usize,
}

/// The rows that share a center.
struct Group {
    sum: Vec<f64>,
    count: usize,
}

/// A center as it is stored: its difference from the mean, in multiples of a scale.
struct Center {
    scale: f32,
    elements: Vec<u8>,
    /// The center that the stored form stands for.
    point: Vec<f32>,
}

impl Lists {
    /// Builds the lists of so many rows. Returns `None` if the vectors form no clusters that a search could skip.
    pub fn build<E>(index: &VectorIndex, rows: usize, each_row: EachRow<'_, E>) -> Result<Option<Lists>, E> {
        let rotation = Rotation::new(index);
        let dimensions = index.dimensions as usize;
        let rotated = |row: Option<&[u8]>| rotation.apply(index.kind, row?);
        let count_max = LISTS_MAX.min(rows / LIST_ROWS_MIN).min(CENTERS_BYTES_MAX / dimensions);
        let Some(mut leaders) = Leaders::choose(&sample(rows, &rotated, each_row)?, rows, dimensions, count_max) else { return Ok(None) };

        let mut groups: Vec<Group> = vec![];
        let mut group_of_rows: Vec<u16> = Vec::with_capacity(rows);
        let mut has_huge_vector = false;
        each_row(&mut |row| {
            let vector = rotated(row).unwrap_or_default();
            let squared = product(&vector, &vector);
            has_huge_vector |= squared.is_nan() || squared > SQUARED_LENGTH_MAX;
            let number = if vector.is_empty() {
                WITHOUT_CODE
            } else {
                leaders.join(&sketch_of(&vector)).map_or(STRAYS, |leader| STRAYS + 1 + leader)
            };
            groups.resize_with(groups.len().max(number + 1), || Group { sum: vec![0.0; dimensions], count: 0 });
            groups[number].sum.iter_mut().zip(&vector).for_each(|(sum, value)| *sum += f64::from(*value));
            groups[number].count += 1;
            group_of_rows.push(number as u16);
        })?;
        if has_huge_vector {
            return Ok(None);
        }

        let coded = groups[STRAYS..].iter().map(|group| group.count).sum::<usize>() as f64;
        let mean: Vec<f32> = (0..dimensions).map(|at| (groups.iter().map(|group| group.sum[at]).sum::<f64>() / coded) as f32).collect();
        let centers: Vec<Center> = groups.iter().map(|group| Center::of(group, &mean)).collect();
        let mut codes: Vec<Vec<u8>> = groups.iter().map(|group| Vec::with_capacity(group.count * row_bytes(dimensions))).collect();
        let mut position = 0;
        each_row(&mut |row| {
            let number = usize::from(group_of_rows[position]);
            encode(position as u32, rotated(row), &centers[number].point, &mut codes[number]);
            position += 1;
        })?;
        Ok(Some(Lists::of(&mean, &centers, codes)))
    }

    fn of(mean: &[f32], centers: &[Center], codes: Vec<Vec<u8>>) -> Lists {
        let row_bytes = row_bytes(mean.len());
        let mut lists = Lists { centers: mean.iter().copied().flat_map(f32::to_le_bytes).collect(), rows: vec![], row_bytes };
        for (center, codes) in centers.iter().zip(codes) {
            for rows in codes.chunks(LIST_BYTES_MAX / row_bytes * row_bytes) {
                let radius = rows.chunks(row_bytes).map(|row| float_at(row, 2)).fold(0.0, f32::max).sqrt();
                lists.centers.extend([center.scale, radius].into_iter().flat_map(f32::to_le_bytes));
                lists.centers.extend_from_slice(&center.elements);
                lists.rows.push(rows.to_vec());
            }
        }
        lists
    }
}

/// Returns the sketches of at most about [`SAMPLE_ROWS`] rows. They are chosen by the golden ratio, which no period of the data shares.
fn sample<E>(rows: usize, rotated: &dyn Fn(Option<&[u8]>) -> Option<Vec<f32>>, each_row: EachRow<'_, E>) -> Result<Vec<Sketch>, E> {
    let threshold = ((SAMPLE_ROWS as u64) << 32) / rows.max(1) as u64;
    let mut sketches = vec![];
    let mut phase: u32 = 0;
    each_row(&mut |row| {
        phase = phase.wrapping_add(0x9e37_79b9);
        if u64::from(phase) < threshold {
            sketches.extend(rotated(row).map(|vector| sketch_of(&vector)));
        }
    })?;
    Ok(sketches)
}

impl Center {
    fn of(group: &Group, mean: &[f32]) -> Center {
        let offsets: Vec<f32> = group.sum.iter().zip(mean).map(|(sum, mean)| (sum / group.count.max(1) as f64) as f32 - mean).collect();
        let scale = offsets.iter().map(|offset| offset.abs()).fold(0.0, f32::max) / f32::from(i8::MAX);
        let elements: Vec<i8> = offsets.iter().map(|offset| (offset / scale).round() as i8).collect();
        let point = elements.iter().zip(mean).map(|(element, mean)| mean + scale * f32::from(*element)).collect();
        Center { scale, elements: elements.into_iter().map(i8::cast_unsigned).collect(), point }
    }
}

/// Appends a row to its list. A row without a vector is infinitely far from the center.
fn encode(position: u32, rotated: Option<Vec<f32>>, center: &[f32], out: &mut Vec<u8>) {
    let half = center.len().div_ceil(2);
    let mut codes = vec![0_u8; 2 * half];
    let mut numbers = [0.0, f32::INFINITY, 0.0];
    if let Some(mut residual) = rotated {
        residual.iter_mut().zip(center).for_each(|(value, center)| *value -= center);
        let squared = product(&residual, &residual);
        let per_step = 1.0 / (STEP * (squared / center.len() as f32).sqrt());
        codes.iter_mut().zip(&residual).for_each(|(code, value)| *code = ((value * per_step + MIDDLE + 0.5) as u8).min(15));
        let coded: Vec<f32> = codes[..center.len()].iter().map(|code| f32::from(*code) - MIDDLE).collect();
        // With this factor the code's error is orthogonal to the residual, and the estimate of a product has no bias.
        let factor = Some(squared / product(&residual, &coded)).filter(|factor| factor.is_finite()).unwrap_or(0.0);
        numbers = [factor, squared, (factor * factor * product(&coded, &coded) - squared).max(0.0).sqrt()];
    }
    out.extend(position.to_le_bytes().into_iter().chain(numbers.into_iter().flat_map(f32::to_le_bytes)));
    const _: () = assert!(ROW_HEAD_BYTES == 4 * size_of::<f32>(), "a position and three floats precede the code");
    out.extend(codes[..half].iter().zip(&codes[half..]).map(|(low, high)| low | high << 4));
}
