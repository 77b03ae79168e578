//! Points, segments and lines.

use super::near::{diagonal, is_nearer, is_zero, less, same, same_or_nan};

/// A value of the geometric type `point`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Point {
    pub x: f64,
    pub y: f64,
}

/// A value of the geometric type `lseg`: a line segment between two points.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Segment(pub Point, pub Point);

/// A value of the geometric type `line`: all points with `a x + b y + c = 0`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Line {
    pub a: f64,
    pub b: f64,
    pub c: f64,
}

impl Point {
    pub fn is(self, other: Point) -> bool {
        if [self.x, self.y, other.x, other.y].iter().any(|v| v.is_nan()) {
            let equal = |a: f64, b: f64| a == b || a.is_nan() && b.is_nan();
            return equal(self.x, other.x) && equal(self.y, other.y);
        }
        same(self.x, other.x) && same(self.y, other.y)
    }

    pub fn distance(self, other: Point) -> f64 {
        diagonal(self.x - other.x, self.y - other.y)
    }

    pub fn is_left_of(self, other: Point) -> bool {
        less(self.x, other.x)
    }

    pub fn is_below(self, other: Point) -> bool {
        less(self.y, other.y)
    }

    pub fn is_beside(self, other: Point) -> bool {
        same(self.y, other.y)
    }

    pub fn is_over(self, other: Point) -> bool {
        same(self.x, other.x)
    }

    pub fn slope(self, other: Point) -> f64 {
        if same(self.x, other.x) {
            f64::INFINITY
        } else if same(self.y, other.y) {
            0.0
        } else {
            (self.y - other.y) / (self.x - other.x)
        }
    }

    /// Returns the slope of a line that is perpendicular to the line through two points.
    fn upright(self, other: Point) -> f64 {
        if same(self.x, other.x) {
            0.0
        } else if same(self.y, other.y) {
            f64::INFINITY
        } else {
            (self.x - other.x) / (other.y - self.y)
        }
    }

    pub fn plus(self, by: Point) -> Point {
        Point { x: self.x + by.x, y: self.y + by.y }
    }

    pub fn minus(self, by: Point) -> Point {
        Point { x: self.x - by.x, y: self.y - by.y }
    }

    /// Multiplies two points as complex numbers, which rotates and scales the first.
    pub fn times(self, by: Point) -> Point {
        Point { x: self.x * by.x - self.y * by.y, y: self.x * by.y + self.y * by.x }
    }

    pub fn over(self, by: Point) -> Point {
        let size = by.x * by.x + by.y * by.y;
        Point { x: (self.x * by.x + self.y * by.y) / size, y: (self.y * by.x - self.x * by.y) / size }
    }

    pub fn middle(self, other: Point) -> Point {
        Point { x: (self.x + other.x) / 2.0, y: (self.y + other.y) / 2.0 }
    }
}

impl Line {
    pub(crate) fn through(point: Point, slope: f64) -> Line {
        if slope.is_infinite() {
            Line { a: -1.0, b: 0.0, c: point.x }
        } else if slope == 0.0 {
            Line { a: 0.0, b: -1.0, c: point.y }
        } else {
            // Adding zero turns -0 into 0.
            Line { a: slope, b: -1.0, c: point.y - slope * point.x + 0.0 }
        }
    }

    /// Returns the line through two points, or `None` if the points are equal.
    pub fn of(a: Point, b: Point) -> Option<Line> {
        (!a.is(b)).then(|| Line::through(a, a.slope(b)))
    }

    pub fn is_upright(self) -> bool {
        is_zero(self.b)
    }

    pub fn is_level(self) -> bool {
        is_zero(self.a)
    }

    pub fn slope(self) -> f64 {
        if self.is_level() {
            0.0
        } else if self.is_upright() {
            f64::INFINITY
        } else {
            self.a / -self.b
        }
    }

    fn upright(self) -> f64 {
        if self.is_level() {
            f64::INFINITY
        } else if self.is_upright() {
            0.0
        } else {
            self.b / self.a
        }
    }

    /// Returns the intersection of two lines, or `None` if they are parallel.
    pub fn meets(self, other: Line) -> Option<Point> {
        let (one, two) = if !self.is_upright() {
            (self, other)
        } else if !other.is_upright() {
            (other, self)
        } else {
            return None;
        };
        if same(two.a, one.a * (two.b / one.b)) {
            return None;
        }
        let x = (one.b * two.c - two.b * one.c) / (one.a * two.b - two.a * one.b);
        let y = -(one.a * x + one.c) / one.b;
        Some(Point { x: x + 0.0, y: y + 0.0 })
    }

    pub fn is_across(self, other: Line) -> bool {
        if self.is_level() {
            other.is_upright()
        } else if other.is_level() {
            self.is_upright()
        } else if self.is_upright() {
            other.is_level()
        } else if other.is_upright() {
            self.is_level()
        } else {
            same((self.a * other.a) / (self.b * other.b), -1.0)
        }
    }

    pub fn is(self, other: Line) -> bool {
        let (ours, theirs) = ([self.a, self.b, self.c], [other.a, other.b, other.c]);
        if ours.iter().chain(&theirs).any(|v| v.is_nan()) {
            return ours.iter().zip(&theirs).all(|(a, b)| a == b || a.is_nan() && b.is_nan());
        }
        let ratio = ours.iter().zip(&theirs).find(|(_, b)| !is_zero(**b)).map_or(1.0, |(a, b)| a / b);
        ours.iter().zip(&theirs).all(|(a, b)| same(*a, ratio * b))
    }

    pub fn distance(self, other: Line) -> f64 {
        if self.meets(other).is_some() {
            return 0.0;
        }
        let counts = |v: f64| !is_zero(v) && !v.is_nan();
        let ratio = [(self.a, other.a), (self.b, other.b)].into_iter().find(|(a, b)| counts(*a) && counts(*b)).map_or(1.0, |(a, b)| a / b);
        (self.c - ratio * other.c).abs() / diagonal(self.a, self.b)
    }

    pub fn has(self, point: Point) -> bool {
        is_zero(self.a * point.x + self.b * point.y + self.c)
    }

    /// Returns the point on the line that is nearest to `point`, if it can be computed.
    pub fn nearest(self, point: Point) -> Option<Point> {
        Line::through(point, self.upright()).meets(self)
    }

    /// Returns the distance from the line to a point, or NaN if no nearest point can be computed.
    pub fn distance_to(self, point: Point) -> f64 {
        self.nearest(point).map_or(f64::NAN, |nearest| nearest.distance(point))
    }
}

/// Returns the nearer of two (point, distance) candidates, and the first on a tie.
pub(super) fn nearer(one: (Point, f64), other: (Point, f64)) -> (Point, f64) {
    if is_nearer(other.1, one.1) { other } else { one }
}

impl Segment {
    pub fn is(self, other: Segment) -> bool {
        self.0.is(other.0) && self.1.is(other.1)
    }

    pub fn length(self) -> f64 {
        self.0.distance(self.1)
    }

    pub fn middle(self) -> Point {
        self.0.middle(self.1)
    }

    pub fn slope(self) -> f64 {
        self.0.slope(self.1)
    }

    pub fn is_parallel(self, other: Segment) -> bool {
        same(self.slope(), other.slope())
    }

    pub fn is_across(self, other: Segment) -> bool {
        same(self.slope(), other.0.upright(other.1))
    }

    fn line(self) -> Line {
        Line::through(self.0, self.slope())
    }

    pub fn has(self, point: Point) -> bool {
        same(point.distance(self.0) + point.distance(self.1), self.length())
    }

    /// Returns the point where a line crosses the segment, if any.
    pub fn crossing(self, line: Line) -> Option<Point> {
        let point = self.line().meets(line).filter(|point| self.has(*point))?;
        // Snap to an end point, to avoid rounding errors.
        Some([self.0, self.1].into_iter().find(|end| end.is(point)).unwrap_or(point))
    }

    pub fn meets(self, other: Segment) -> Option<Point> {
        self.crossing(other.line()).filter(|point| other.has(*point))
    }

    /// Returns the segment's point that is nearest to a line, and the distance.
    pub fn nearest_to_line(self, line: Line) -> (Point, f64) {
        if let Some(point) = self.crossing(line) {
            return (point, 0.0);
        }
        let [one, other] = [self.0, self.1].map(|end| (end, line.distance_to(end)));
        if one.1 < other.1 { one } else { other }
    }

    pub fn nearest(self, point: Point) -> (Point, f64) {
        let (nearest, _) = self.nearest_to_line(Line::through(point, self.0.upright(self.1)));
        (nearest, nearest.distance(point))
    }

    /// Returns the segment's point that is nearest to another segment, and the distance.
    pub fn nearest_to(self, other: Segment) -> (Point, f64) {
        if let Some(point) = self.meets(other) {
            return (point, 0.0);
        }
        let ours = nearer(self.nearest(other.0), self.nearest(other.1));
        [self.0, self.1].into_iter().fold(ours, |best, end| nearer(best, (end, other.nearest(end).1)))
    }
}

pub(super) fn same_radius(a: f64, b: f64) -> bool {
    same_or_nan(a, b)
}
