//! Comparisons of coordinates with PostgreSQL's tolerance of a millionth.

const NEAR: f64 = 1e-6;

pub(super) fn is_zero(a: f64) -> bool {
    a.abs() <= NEAR
}

pub(super) fn same(a: f64, b: f64) -> bool {
    a == b || (a - b).abs() <= NEAR
}

pub(super) fn less(a: f64, b: f64) -> bool {
    a + NEAR < b
}

pub(super) fn at_most(a: f64, b: f64) -> bool {
    a <= b + NEAR
}

/// Whether `a` is less than `b`, without tolerance and with NaN as the greatest number.
pub(super) fn is_nearer(a: f64, b: f64) -> bool {
    !a.is_nan() && (b.is_nan() || a < b)
}

/// Whether two coordinates are equal within the tolerance, or are both NaN.
pub(super) fn same_or_nan(a: f64, b: f64) -> bool {
    if a.is_nan() || b.is_nan() { a.is_nan() && b.is_nan() } else { same(a, b) }
}

/// Computes the hypotenuse of `x` and `y` by PostgreSQL's steps, so that the last digit agrees.
pub(super) fn diagonal(x: f64, y: f64) -> f64 {
    if x.is_infinite() || y.is_infinite() {
        return f64::INFINITY;
    }
    if x.is_nan() || y.is_nan() {
        return f64::NAN;
    }
    let (longer, shorter) = (x.abs().max(y.abs()), x.abs().min(y.abs()));
    if shorter == 0.0 {
        return longer;
    }
    let ratio = shorter / longer;
    longer * (1.0 + ratio * ratio).sqrt()
}
