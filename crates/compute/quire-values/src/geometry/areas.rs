//! Boxes, paths, polygons and circles.

use std::f64::consts::{PI, SQRT_2};

use quire_error::{SqlError, sqlstate};
use quire_kit::cancel;

use super::POINTS_MAX;
use super::lines::{Line, Point, Segment, nearer, same_radius};
use super::near::{at_most, diagonal, is_nearer, is_zero, less, same};
use crate::ValueError;

/// A value of the geometric type `box`: an axis-aligned rectangle.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rectangle {
    pub high: Point,
    pub low: Point,
}

/// A value of the geometric type `path`: an open or closed sequence of points.
#[derive(Clone, Debug, PartialEq)]
pub struct Path {
    pub is_closed: bool,
    pub points: Vec<Point>,
}

/// A value of the geometric type `polygon`, given by its vertices.
#[derive(Clone, Debug, PartialEq)]
pub struct Polygon(pub Vec<Point>);

/// A value of the geometric type `circle`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Circle {
    pub center: Point,
    pub radius: f64,
}

/// The interval that a box, polygon or circle covers along one axis.
#[derive(Clone, Copy)]
pub struct Extent {
    from: f64,
    to: f64,
    /// Whether geometric comparisons are exact, as for polygons, or have PostgreSQL's tolerance of 1e-6.
    is_exact: bool,
}

impl Extent {
    fn less(self, a: f64, b: f64) -> bool {
        if self.is_exact { a < b } else { less(a, b) }
    }

    fn at_most(self, a: f64, b: f64) -> bool {
        if self.is_exact { a <= b } else { at_most(a, b) }
    }

    pub fn is_before(self, other: Extent) -> bool {
        self.less(self.to, other.from)
    }

    pub fn touches_before(self, other: Extent) -> bool {
        self.at_most(self.to, other.from)
    }

    /// Whether this shape's interval along one axis does not go beyond the end of `other`.
    pub fn ends_within(self, other: Extent) -> bool {
        self.at_most(self.to, other.to)
    }

    /// Whether this shape's interval along one axis does not begin before `other` begins.
    pub fn begins_within(self, other: Extent) -> bool {
        self.at_most(other.from, self.from)
    }
}

impl Rectangle {
    pub fn of(a: Point, b: Point) -> Rectangle {
        // NaN is greater than any number.
        let ordered = |a: f64, b: f64| if is_nearer(b, a) { (a, b) } else { (b, a) };
        let ((high_x, low_x), (high_y, low_y)) = (ordered(a.x, b.x), ordered(a.y, b.y));
        Rectangle { high: Point { x: high_x, y: high_y }, low: Point { x: low_x, y: low_y } }
    }

    /// Returns the bounding box of a non-empty list of points.
    pub fn around(points: &[Point]) -> Rectangle {
        let first = points.first().copied().unwrap_or(Point { x: 0.0, y: 0.0 });
        points.iter().fold(Rectangle { high: first, low: first }, |all, point| all.with(Rectangle { high: *point, low: *point }))
    }

    pub fn with(self, other: Rectangle) -> Rectangle {
        let greater = |a: f64, b: f64| if is_nearer(a, b) { b } else { a };
        let lesser = |a: f64, b: f64| if is_nearer(b, a) { b } else { a };
        Rectangle {
            high: Point { x: greater(self.high.x, other.high.x), y: greater(self.high.y, other.high.y) },
            low: Point { x: lesser(self.low.x, other.low.x), y: lesser(self.low.y, other.low.y) },
        }
    }

    pub fn across(self) -> Extent {
        Extent { from: self.low.x, to: self.high.x, is_exact: false }
    }

    pub fn upward(self) -> Extent {
        Extent { from: self.low.y, to: self.high.y, is_exact: false }
    }

    pub fn is(self, other: Rectangle) -> bool {
        self.high.is(other.high) && self.low.is(other.low)
    }

    pub fn overlaps(self, other: Rectangle) -> bool {
        let meet = |a: Extent, b: Extent| at_most(a.from, b.to) && at_most(b.from, a.to);
        meet(self.across(), other.across()) && meet(self.upward(), other.upward())
    }

    pub fn contains(self, other: Rectangle) -> bool {
        let within = |a: Extent, b: Extent| a.ends_within(b) && a.begins_within(b);
        within(other.across(), self.across()) && within(other.upward(), self.upward())
    }

    pub fn common(self, other: Rectangle) -> Option<Rectangle> {
        self.overlaps(other).then(|| Rectangle {
            high: Point { x: self.high.x.min(other.high.x), y: self.high.y.min(other.high.y) },
            low: Point { x: self.low.x.max(other.low.x), y: self.low.y.max(other.low.y) },
        })
    }

    pub fn has(self, point: Point) -> bool {
        self.high.x >= point.x && self.low.x <= point.x && self.high.y >= point.y && self.low.y <= point.y
    }

    pub fn width(self) -> f64 {
        self.high.x - self.low.x
    }

    pub fn height(self) -> f64 {
        self.high.y - self.low.y
    }

    pub fn area(self) -> f64 {
        self.width() * self.height()
    }

    pub fn center(self) -> Point {
        self.high.middle(self.low)
    }

    pub fn corners(self) -> [Point; 4] {
        let Rectangle { high, low } = self;
        [low, Point { x: low.x, y: high.y }, high, Point { x: high.x, y: low.y }]
    }

    fn sides(self) -> [Segment; 4] {
        let [low, upper_left, high, lower_right] = self.corners();
        [Segment(low, upper_left), Segment(high, upper_left), Segment(low, lower_right), Segment(high, lower_right)]
    }

    /// Returns the box's point that is nearest to `point`, and the distance.
    pub fn nearest(self, point: Point) -> (Point, f64) {
        if self.has(point) {
            return (point, 0.0);
        }
        let [first, rest @ ..] = self.sides().map(|side| side.nearest(point));
        rest.into_iter().fold(first, nearer)
    }

    pub fn meets(self, segment: Segment) -> bool {
        self.overlaps(Rectangle::of(segment.0, segment.1))
            && (self.has(segment.0) || self.has(segment.1) || self.sides().iter().any(|side| side.meets(segment).is_some()))
    }

    pub fn nearest_to(self, segment: Segment) -> (Point, f64) {
        if self.meets(segment) {
            return (segment.nearest(self.center()).0, 0.0);
        }
        let [first, rest @ ..] = self.sides().map(|side| side.nearest_to(segment));
        rest.into_iter().fold(first, nearer)
    }

    pub fn is_crossed(self, line: Line) -> bool {
        self.sides().iter().any(|side| side.crossing(line).is_some())
    }

    /// Returns the box whose corners are the images of this box's corners under `by`.
    pub fn moved(self, by: impl Fn(Point) -> Point) -> Rectangle {
        Rectangle::of(by(self.high), by(self.low))
    }

    pub fn circle(self) -> Circle {
        let center = self.center();
        Circle { center, radius: center.distance(self.high) }
    }
}

/// Returns the segments between consecutive points. If `is_closed` is set, the segment from the last point to the first comes first.
fn edges(points: &[Point], is_closed: bool) -> impl Iterator<Item = Segment> + Clone {
    let back = points.last().zip(points.first()).filter(|_| is_closed).map(|(last, first)| Segment(*last, *first));
    back.into_iter().chain(points.windows(2).map(|pair| Segment(pair[0], pair[1])))
}

/// Returns the smallest distance between any two segments of two lists.
fn shortest(one: impl Iterator<Item = Segment>, other: impl Iterator<Item = Segment> + Clone) -> Result<Option<f64>, SqlError> {
    let mut least: Option<f64> = None;
    for edge in one {
        cancel::check().map_err(|_| SqlError::cancelled())?;
        for distance in other.clone().map(|other| edge.nearest_to(other).1) {
            if least.is_none_or(|least| is_nearer(distance, least)) {
                least = Some(distance);
            }
        }
    }
    Ok(least)
}

fn do_edges_meet(one: impl Iterator<Item = Segment>, other: impl Iterator<Item = Segment> + Clone) -> Result<bool, SqlError> {
    for edge in one {
        cancel::check().map_err(|_| SqlError::cancelled())?;
        if other.clone().any(|other| edge.meets(other).is_some()) {
            return Ok(true);
        }
    }
    Ok(false)
}

impl Path {
    fn edges(&self) -> impl Iterator<Item = Segment> + Clone {
        edges(&self.points, self.is_closed)
    }

    pub fn length(&self) -> f64 {
        self.edges().map(Segment::length).fold(0.0, |sum, length| sum + length)
    }

    pub fn area(&self) -> Option<f64> {
        let next = self.points.iter().cycle().skip(1);
        let doubled = self.points.iter().zip(next).fold(0.0, |sum, (a, b)| sum + a.x * b.y - a.y * b.x);
        self.is_closed.then_some(doubled.abs() / 2.0)
    }

    pub fn meets(&self, other: &Path) -> Result<bool, SqlError> {
        Ok(Rectangle::around(&self.points).overlaps(Rectangle::around(&other.points)) && do_edges_meet(self.edges(), other.edges())?)
    }

    pub fn distance(&self, other: &Path) -> Result<Option<f64>, SqlError> {
        shortest(self.edges(), other.edges())
    }

    pub fn distance_to(&self, point: Point) -> f64 {
        let distances = self.edges().map(|edge| edge.nearest(point).1);
        distances.reduce(|least, distance| if is_nearer(distance, least) { distance } else { least }).unwrap_or(0.0)
    }

    /// Whether a point lies on the path, or inside it if the path is closed.
    pub fn has(&self, point: Point) -> bool {
        if self.is_closed { place(point, &self.points) != Place::Outside } else { self.edges().any(|edge| edge.has(point)) }
    }

    pub fn polygon(self) -> Result<Polygon, ValueError> {
        let wrong = || ValueError::new(sqlstate::INVALID_PARAMETER_VALUE, "open path cannot be converted to polygon");
        if self.is_closed { Ok(Polygon(self.points)) } else { Err(wrong()) }
    }

    pub fn moved(self, by: impl Fn(Point) -> Point) -> Path {
        Path { points: self.points.into_iter().map(by).collect(), ..self }
    }
}

#[derive(PartialEq)]
enum Place {
    Outside,
    Inside,
    OnEdge,
}

/// Determines whether a point is inside, outside or on the edge of a polygon, by the winding number of a ray to the right.
fn place(point: Point, polygon: &[Point]) -> Place {
    let mut passes = 0;
    let seen = |corner: &Point| corner.minus(point);
    let ends = polygon.iter().skip(1).chain(polygon.first());
    for (from, to) in polygon.iter().map(seen).zip(ends.map(seen)) {
        match passed(to, from) {
            Some(count) => passes += count,
            None => return Place::OnEdge,
        }
    }
    if passes == 0 { Place::Outside } else { Place::Inside }
}

/// Returns an edge's signed crossing of the ray from the origin to the right: ±2 if it crosses, ±1 if it begins or ends on the ray, and 0
/// otherwise. Returns `None` if the origin is on the edge.
fn passed(to: Point, from: Point) -> Option<i32> {
    let (to_right, from_right) = (less(0.0, to.x), less(0.0, from.x));
    if is_zero(to.y) {
        return match (is_zero(to.x), is_zero(from.y)) {
            (true, _) => None,
            (false, true) if to_right => from_right.then_some(0),
            (false, true) => less(from.x, 0.0).then_some(0),
            (false, false) if to_right => Some(if less(from.y, 0.0) { 1 } else { -1 }),
            (false, false) => Some(0),
        };
    }
    let sign = if less(0.0, to.y) { 1 } else { -1 };
    if is_zero(from.y) {
        return Some(if less(from.x, 0.0) { 0 } else { sign });
    }
    let is_on_side = |y: f64| if sign < 0 { less(y, 0.0) } else { less(0.0, y) };
    if is_on_side(from.y) {
        return Some(0);
    }
    if at_most(0.0, to.x) && from_right {
        return Some(2 * sign);
    }
    if less(to.x, 0.0) && at_most(from.x, 0.0) {
        return Some(0);
    }
    let turn = (to.x - from.x) * to.y - (to.y - from.y) * to.x;
    if is_zero(turn) { None } else { Some(if is_on_side(turn) { 0 } else { 2 * sign }) }
}

/// The recursion limit of the polygon containment test, which recurses at each edge that a segment crosses.
const CROSSINGS_MAX: usize = 1000;

impl Polygon {
    pub fn around(&self) -> Rectangle {
        Rectangle::around(&self.0)
    }

    pub fn across(&self) -> Extent {
        Extent { is_exact: true, ..self.around().across() }
    }

    pub fn upward(&self) -> Extent {
        Extent { is_exact: true, ..self.around().upward() }
    }

    fn edges(&self) -> impl Iterator<Item = Segment> + Clone {
        edges(&self.0, true)
    }

    /// Whether two polygons have the same sequence of vertices, from any starting vertex and in either direction.
    pub fn is(&self, other: &Polygon) -> bool {
        let (ours, theirs) = (&self.0, &other.0);
        let count = ours.len();
        let follows = |from: usize, step: usize| (1..count).all(|i| ours[i].is(theirs[(from + i * step) % count]));
        count == theirs.len() && (0..count).any(|from| theirs[from].is(ours[0]) && (follows(from, 1) || follows(from, count - 1)))
    }

    pub fn has(&self, point: Point) -> bool {
        place(point, &self.0) != Place::Outside
    }

    pub fn overlaps(&self, other: &Polygon) -> Result<bool, SqlError> {
        let is_within = |one: &Polygon, other: &Polygon| one.0.first().is_some_and(|corner| other.has(*corner));
        Ok(self.around().overlaps(other.around())
            && (do_edges_meet(self.edges(), other.edges())? || is_within(self, other) || is_within(other, self)))
    }

    pub fn contains(&self, other: &Polygon) -> Result<bool, SqlError> {
        if !self.around().contains(other.around()) {
            return Ok(false);
        }
        for Segment(from, to) in other.edges() {
            if !self.has_way(from, to, 0, 0)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the segment between two points stays inside the polygon, judging by the edges from index `first` on. At a crossing edge,
    /// both halves are tested.
    fn has_way(&self, from: Point, to: Point, first: usize, depth: usize) -> Result<bool, SqlError> {
        cancel::check().map_err(|_| SqlError::cancelled())?;
        if depth > CROSSINGS_MAX {
            return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded"));
        }
        let way = Segment(from, to);
        let mut is_crossed = false;
        for (i, edge) in self.edges().enumerate().skip(first) {
            let is_within = match (edge.has(from), edge.has(to)) {
                (true, true) => return Ok(true),
                (true, false) => self.has_touching_way(from, to, edge, i + 1, depth)?,
                (false, true) => self.has_touching_way(to, from, edge, i + 1, depth)?,
                (false, false) => match way.meets(edge) {
                    Some(point) => {
                        is_crossed = true;
                        self.has_way(from, point, i + 1, depth + 1)? && self.has_way(to, point, i + 1, depth + 1)?
                    }
                    None => true,
                },
            };
            if !is_within {
                return Ok(false);
            }
        }
        Ok(is_crossed || self.has(way.middle()))
    }

    /// Whether a segment that begins on `edge` stays inside the polygon, from the point where it leaves that edge.
    fn has_touching_way(&self, from: Point, to: Point, edge: Segment, first: usize, depth: usize) -> Result<bool, SqlError> {
        let way = Segment(from, to);
        let ends = match (from.is(edge.0), from.is(edge.1)) {
            (true, _) => [Some(edge.1), None],
            (_, true) => [Some(edge.0), None],
            _ => [Some(edge.0), Some(edge.1)],
        };
        match ends.into_iter().flatten().find(|end| way.has(*end)) {
            Some(end) => self.has_way(to, end, first, depth + 1),
            None => Ok(true),
        }
    }

    pub fn distance(&self, other: &Polygon) -> Result<Option<f64>, SqlError> {
        if self.overlaps(other)? { Ok(Some(0.0)) } else { shortest(self.edges(), other.edges()) }
    }

    pub fn distance_to(&self, point: Point) -> f64 {
        if self.has(point) {
            return 0.0;
        }
        let distances = self.edges().map(|edge| edge.nearest(point).1);
        distances.reduce(|least, distance| if is_nearer(distance, least) { distance } else { least }).unwrap_or(0.0)
    }

    /// Converts the polygon to a circle around the mean of its vertices, with their mean distance as the radius.
    pub fn circle(&self) -> Circle {
        let count = self.0.len() as f64;
        let sum = self.0.iter().fold(Point { x: 0.0, y: 0.0 }, |sum, corner| sum.plus(*corner));
        let center = Point { x: sum.x / count, y: sum.y / count };
        Circle { center, radius: self.0.iter().fold(0.0, |sum, corner| sum + corner.distance(center)) / count }
    }
}

impl Circle {
    pub fn across(self) -> Extent {
        Extent { from: self.center.x - self.radius, to: self.center.x + self.radius, is_exact: false }
    }

    pub fn upward(self) -> Extent {
        Extent { from: self.center.y - self.radius, to: self.center.y + self.radius, is_exact: false }
    }

    pub fn is(self, other: Circle) -> bool {
        same_radius(self.radius, other.radius) && self.center.is(other.center)
    }

    pub fn area(self) -> f64 {
        self.radius * self.radius * PI
    }

    pub fn overlaps(self, other: Circle) -> bool {
        at_most(self.center.distance(other.center), self.radius + other.radius)
    }

    pub fn contains(self, other: Circle) -> bool {
        at_most(self.center.distance(other.center), self.radius - other.radius)
    }

    pub fn has(self, point: Point) -> bool {
        self.center.distance(point) <= self.radius
    }

    pub fn distance(self, other: Circle) -> f64 {
        at_least_zero(self.center.distance(other.center) - (self.radius + other.radius))
    }

    pub fn distance_to(self, point: Point) -> f64 {
        at_least_zero(self.center.distance(point) - self.radius)
    }

    pub fn distance_to_polygon(self, polygon: &Polygon) -> f64 {
        at_least_zero(polygon.distance_to(self.center) - self.radius)
    }

    pub fn times(self, by: Point) -> Circle {
        Circle { center: self.center.times(by), radius: self.radius * diagonal(by.x, by.y) }
    }

    pub fn over(self, by: Point) -> Circle {
        Circle { center: self.center.over(by), radius: self.radius / diagonal(by.x, by.y) }
    }

    /// Returns the square that is inscribed in the circle.
    pub fn square(self) -> Rectangle {
        let Circle { center: Point { x, y }, radius } = self;
        let half = radius / SQRT_2;
        Rectangle { high: Point { x: x + half, y: y + half }, low: Point { x: x - half, y: y - half } }
    }

    /// Converts the circle to an inscribed regular polygon with `corners` vertices.
    pub fn polygon(self, corners: i32) -> Result<Polygon, ValueError> {
        if is_zero(self.radius) {
            return Err(ValueError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot convert circle with radius zero to polygon"));
        }
        if corners < 2 {
            return Err(ValueError::new(sqlstate::INVALID_PARAMETER_VALUE, "must request at least 2 points"));
        }
        if corners as usize > POINTS_MAX {
            return Err(ValueError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "too many points requested"));
        }
        let step = 2.0 * PI / f64::from(corners);
        let corner = |i: i32| {
            let angle = step * f64::from(i);
            Point { x: self.center.x - self.radius * angle.cos(), y: self.center.y + self.radius * angle.sin() }
        };
        Ok(Polygon((0..corners).map(corner).collect()))
    }
}

/// Clamps a negative distance to zero. NaN is preserved.
fn at_least_zero(distance: f64) -> f64 {
    if distance < 0.0 { 0.0 } else { distance }
}

/// Whether `a` is less than `b` by more than the tolerance of geometric comparisons.
pub fn is_smaller(a: f64, b: f64) -> bool {
    less(a, b)
}

pub fn is_as_large(a: f64, b: f64) -> bool {
    same(a, b)
}

pub fn is_no_larger(a: f64, b: f64) -> bool {
    at_most(a, b)
}
