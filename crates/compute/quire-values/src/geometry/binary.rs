//! The binary formats of the geometric types: a sequence of floats, with a point count for paths and polygons.

use quire_error::sqlstate;
use quire_types::Figure;

use super::text::too_many_points;
use super::{POINTS_MAX, Point};
use crate::ValueError;

pub(super) fn truncated_error() -> ValueError {
    ValueError::new(sqlstate::PROTOCOL_VIOLATION, "insufficient data left in message")
}

/// Decodes exactly `N` floats from a binary value.
pub(super) fn receive<const N: usize>(bytes: &[u8]) -> Result<[f64; N], ValueError> {
    let (floats, rest) = bytes.as_chunks::<8>();
    if floats.len() < N {
        return Err(truncated_error());
    }
    if floats.len() > N || !rest.is_empty() {
        return Err(ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "incorrect binary data format"));
    }
    // All NaNs are normalized to one.
    let float = |at: usize| Some(f64::from_be_bytes(floats[at])).filter(|v| !v.is_nan()).unwrap_or(f64::NAN);
    Ok(std::array::from_fn(float))
}

pub(super) fn one_point(bytes: &[u8]) -> Result<Point, ValueError> {
    receive(bytes).map(|[x, y]| Point { x, y })
}

pub(super) fn send(floats: &[f64], out: &mut Vec<u8>) {
    floats.iter().for_each(|float| out.extend_from_slice(&float.to_be_bytes()));
}

pub(super) fn points(bytes: &[u8], figure: Figure) -> Result<Vec<Point>, ValueError> {
    let (count, points) = bytes.split_first_chunk().ok_or_else(truncated_error)?;
    let wrong = || {
        ValueError::new(
            sqlstate::INVALID_BINARY_REPRESENTATION,
            format!("invalid number of points in external \"{}\" value", figure.name()),
        )
    };
    let count = usize::try_from(i32::from_be_bytes(*count)).ok().filter(|count| *count > 0).ok_or_else(wrong)?;
    if count > POINTS_MAX {
        return Err(too_many_points());
    }
    if points.len() < 16 * count {
        return Err(truncated_error());
    }
    if points.len() > 16 * count {
        return Err(ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "incorrect binary data format"));
    }
    points.chunks(16).map(one_point).collect()
}

pub(super) fn send_points(points: &[Point], out: &mut Vec<u8>) {
    out.extend_from_slice(&(points.len() as i32).to_be_bytes());
    points.iter().for_each(|point| send(&[point.x, point.y], out));
}
