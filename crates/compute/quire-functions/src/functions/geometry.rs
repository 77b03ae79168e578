//! Functions of geometric types. Each operator is one of these functions, named as in PostgreSQL's catalogs.

use std::collections::BTreeMap;

use arrow::array::{Array, ArrayRef, AsArray};
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use quire_error::{SqlError, sqlstate};
use quire_types::SqlType;
use quire_values::geometry::{
    CORNERS, Circle, Line, Path, Point, Polygon, Rectangle, Segment, Shape, is_as_large, is_no_larger, is_smaller,
};

use crate::functions::base::column_builders::{Row, bools, float8s, int4s};
use crate::functions::base::native::Call;
use crate::functions::base::overloads::{Form, Function, Kind, ResultType, form};

/// An argument type of geometric functions, which can be read from a row of an Arrow array.
trait FromColumn: Sized {
    const KIND: Kind;

    fn take(array: &ArrayRef, row: usize) -> std::result::Result<Self, SqlError>;
}

impl<S: Shape> FromColumn for S {
    const KIND: Kind = Kind::Of(SqlType::Figure(S::FIGURE));

    fn take(array: &ArrayRef, row: usize) -> std::result::Result<S, SqlError> {
        Ok(S::read(array.as_string_view().value(row))?)
    }
}

/// A `double precision` argument of a geometric function.
struct Number(f64);

impl FromColumn for Number {
    const KIND: Kind = Kind::Float8;

    fn take(array: &ArrayRef, row: usize) -> std::result::Result<Number, SqlError> {
        Ok(Number(array.as_primitive::<arrow::datatypes::Float64Type>().value(row)))
    }
}

struct Count(i32);

impl FromColumn for Count {
    const KIND: Kind = Kind::Int4;

    fn take(array: &ArrayRef, row: usize) -> std::result::Result<Count, SqlError> {
        Ok(Count(array.as_primitive::<arrow::datatypes::Int32Type>().value(row)))
    }
}

/// A result type of geometric functions, whose values can be collected into an Arrow array.
trait ToColumn: Sized {
    const KIND: Kind;

    fn column(call: &Call, rows: impl Iterator<Item = Row<Self>>) -> Result<ArrayRef>;
}

macro_rules! shape_results {
    ($($shape:ty),*) => {$(
        impl ToColumn for $shape {
            const KIND: Kind = Kind::Of(SqlType::Figure(<$shape as Shape>::FIGURE));

            fn column(call: &Call, rows: impl Iterator<Item = Row<Self>>) -> Result<ArrayRef> {
                call.texts(rows.map(|row| row.map(|shape| shape.map(|shape| shape.text()))))
            }
        }
    )*};
}

shape_results!(Point, Segment, Line, Rectangle, Path, Polygon, Circle);

impl ToColumn for bool {
    const KIND: Kind = Kind::Bool;

    fn column(_: &Call, rows: impl Iterator<Item = Row<bool>>) -> Result<ArrayRef> {
        bools(rows)
    }
}

impl ToColumn for f64 {
    const KIND: Kind = Kind::Float8;

    fn column(_: &Call, rows: impl Iterator<Item = Row<f64>>) -> Result<ArrayRef> {
        float8s(rows)
    }
}

impl ToColumn for i32 {
    const KIND: Kind = Kind::Int4;

    fn column(_: &Call, rows: impl Iterator<Item = Row<i32>>) -> Result<ArrayRef> {
        int4s(rows)
    }
}

/// Applies `of` to the first argument of each row. A NULL argument yields NULL.
fn each<'a, A: FromColumn, R>(call: &'a Call, of: impl Fn(A) -> Row<R> + 'a) -> impl Iterator<Item = Row<R>> + 'a {
    let array = &call.arrays[0];
    (0..call.rows).map(move |row| if array.is_null(row) { Ok(None) } else { of(A::take(array, row)?) })
}

fn both<'a, A: FromColumn, B: FromColumn, R>(call: &'a Call, of: impl Fn(A, B) -> Row<R> + 'a) -> impl Iterator<Item = Row<R>> + 'a {
    let (one, other) = (&call.arrays[0], &call.arrays[1]);
    (0..call.rows).map(
        move |row| {
            if one.is_null(row) || other.is_null(row) { Ok(None) } else { of(A::take(one, row)?, B::take(other, row)?) }
        },
    )
}

/// Defines overloads of geometric functions as `name: |a: Type, b: Type| -> Type { … }`. The body returns an optional value or an error.
macro_rules! functions {
    ($($name:ident: |$a:ident: $A:ty $(, $b:ident: $B:ty)?| -> $R:ty $of:block)*) => {
        vec![$((stringify!($name), functions!(@form $a: $A, $($b: $B,)? $R, $of))),*]
    };
    (@form $a:ident: $A:ty, $R:ty, $of:block) => {
        form(const { &[<$A as FromColumn>::KIND] }, ResultType::Is(<$R as ToColumn>::KIND), |call| <$R as ToColumn>::column(call, each(call, |$a: $A| $of)))
    };
    (@form $a:ident: $A:ty, $b:ident: $B:ty, $R:ty, $of:block) => {
        form(const { &[<$A as FromColumn>::KIND, <$B as FromColumn>::KIND] }, ResultType::Is(<$R as ToColumn>::KIND), |call| {
            <$R as ToColumn>::column(call, both(call, |$a: $A, $b: $B| $of))
        })
    };
}

/// Defines overloads of geometric functions that never fail and return NULL only for NULL arguments.
macro_rules! plain {
    ($($name:ident($a:ident: $A:ty $(, $b:ident: $B:ty)?) -> $R:ty = $of:expr;)*) => {
        functions! { $($name: |$a: $A $(, $b: $B)?| -> $R { Ok(Some($of)) })* }
    };
}

pub(crate) fn udfs() -> Vec<ScalarUDF> {
    let subjects =
        [points(), segments(), lines(), boxes(), box_places(), paths(), polygons(), circles(), circle_places(), distances(), conversions()];
    let mut named: BTreeMap<&'static str, Vec<Form>> = BTreeMap::new();
    for (name, form) in subjects.into_iter().flatten() {
        named.entry(name).or_default().push(form);
    }
    named.into_iter().map(|(name, forms)| Function::udf(name, forms)).collect()
}

/// Returns the overloads of `length` for line segments and paths.
pub(crate) fn lengths() -> Vec<Form> {
    let forms = plain! {
        length(s: Segment) -> f64 = s.length();
        length(p: Path) -> f64 = p.length();
    };
    forms.into_iter().map(|(_, form)| form).collect()
}

type Overloads = Vec<(&'static str, Form)>;

/// Checks a point that is used as a divisor. Fails with 22012 (division by zero) for the origin.
fn divisor(by: Point) -> std::result::Result<Point, SqlError> {
    if by.x == 0.0 && by.y == 0.0 { Err(SqlError::new(sqlstate::DIVISION_BY_ZERO, "division by zero")) } else { Ok(by) }
}

fn points() -> Overloads {
    let mut all = plain! {
        point_above(a: Point, b: Point) -> bool = b.is_below(a);
        point_below(a: Point, b: Point) -> bool = a.is_below(b);
        point_left(a: Point, b: Point) -> bool = a.is_left_of(b);
        point_right(a: Point, b: Point) -> bool = b.is_left_of(a);
        point_eq(a: Point, b: Point) -> bool = a.is(b);
        point_ne(a: Point, b: Point) -> bool = !a.is(b);
        point_vert(a: Point, b: Point) -> bool = a.is_over(b);
        point_horiz(a: Point, b: Point) -> bool = a.is_beside(b);
        isvertical(a: Point, b: Point) -> bool = a.is_over(b);
        ishorizontal(a: Point, b: Point) -> bool = a.is_beside(b);
        slope(a: Point, b: Point) -> f64 = a.slope(b);
        point_add(a: Point, b: Point) -> Point = a.plus(b);
        point_sub(a: Point, b: Point) -> Point = a.minus(b);
        point_mul(a: Point, b: Point) -> Point = a.times(b);
    };
    all.extend(functions! {
        point_div: |a: Point, b: Point| -> Point { Ok(Some(a.over(divisor(b)?))) }
    });
    all
}

fn segments() -> Overloads {
    let mut all = plain! {
        lseg_eq(a: Segment, b: Segment) -> bool = a.is(b);
        lseg_ne(a: Segment, b: Segment) -> bool = !a.is(b);
        lseg_lt(a: Segment, b: Segment) -> bool = is_smaller(a.length(), b.length());
        lseg_gt(a: Segment, b: Segment) -> bool = is_smaller(b.length(), a.length());
        lseg_le(a: Segment, b: Segment) -> bool = is_no_larger(a.length(), b.length());
        lseg_ge(a: Segment, b: Segment) -> bool = is_no_larger(b.length(), a.length());
        lseg_length(s: Segment) -> f64 = s.length();
        lseg_center(s: Segment) -> Point = s.middle();
        lseg_intersect(a: Segment, b: Segment) -> bool = a.meets(b).is_some();
        lseg_parallel(a: Segment, b: Segment) -> bool = a.is_parallel(b);
        lseg_perp(a: Segment, b: Segment) -> bool = a.is_across(b);
        lseg_vertical(s: Segment) -> bool = s.0.is_over(s.1);
        lseg_horizontal(s: Segment) -> bool = s.0.is_beside(s.1);
        isparallel(a: Segment, b: Segment) -> bool = a.is_parallel(b);
        isperp(a: Segment, b: Segment) -> bool = a.is_across(b);
        isvertical(s: Segment) -> bool = s.0.is_over(s.1);
        ishorizontal(s: Segment) -> bool = s.0.is_beside(s.1);
        inter_sl(s: Segment, l: Line) -> bool = s.crossing(l).is_some();
        inter_sb(s: Segment, b: Rectangle) -> bool = b.meets(s);
        on_ps(p: Point, s: Segment) -> bool = s.has(p);
        on_sl(s: Segment, l: Line) -> bool = l.has(s.0) && l.has(s.1);
        on_sb(s: Segment, b: Rectangle) -> bool = b.has(s.0) && b.has(s.1);
    };
    all.extend(functions! {
        lseg_interpt: |a: Segment, b: Segment| -> Point { Ok(a.meets(b)) }
        close_ps: |p: Point, s: Segment| -> Point { known_point(s.nearest(p)) }
        close_lseg: |a: Segment, b: Segment| -> Point { if a.slope() == b.slope() { Ok(None) } else { known_point(b.nearest_to(a)) } }
        close_ls: |l: Line, s: Segment| -> Point { if s.slope() == l.slope() { Ok(None) } else { known_point(s.nearest_to_line(l)) } }
        close_sb: |s: Segment, b: Rectangle| -> Point { known_point(b.nearest_to(s)) }
        close_pb: |p: Point, b: Rectangle| -> Point { known_point(b.nearest(p)) }
        close_pl: |p: Point, l: Line| -> Point { Ok(l.nearest(p)) }
    });
    all
}

/// Returns the closest point, or NULL if its distance is NaN.
fn known_point((point, distance): (Point, f64)) -> Row<Point> {
    Ok((!distance.is_nan()).then_some(point))
}

fn lines() -> Overloads {
    let mut all = plain! {
        line_eq(a: Line, b: Line) -> bool = a.is(b);
        line_intersect(a: Line, b: Line) -> bool = a.meets(b).is_some();
        line_parallel(a: Line, b: Line) -> bool = a.meets(b).is_none();
        line_perp(a: Line, b: Line) -> bool = a.is_across(b);
        line_vertical(l: Line) -> bool = l.is_upright();
        line_horizontal(l: Line) -> bool = l.is_level();
        isparallel(a: Line, b: Line) -> bool = a.meets(b).is_none();
        isperp(a: Line, b: Line) -> bool = a.is_across(b);
        isvertical(l: Line) -> bool = l.is_upright();
        ishorizontal(l: Line) -> bool = l.is_level();
        inter_lb(l: Line, b: Rectangle) -> bool = b.is_crossed(l);
        on_pl(p: Point, l: Line) -> bool = l.has(p);
    };
    all.extend(functions! {
        line_interpt: |a: Line, b: Line| -> Point { Ok(a.meets(b)) }
    });
    all
}

fn boxes() -> Overloads {
    let mut all = plain! {
        box_same(a: Rectangle, b: Rectangle) -> bool = a.is(b);
        box_overlap(a: Rectangle, b: Rectangle) -> bool = a.overlaps(b);
        box_contain(a: Rectangle, b: Rectangle) -> bool = a.contains(b);
        box_contained(a: Rectangle, b: Rectangle) -> bool = b.contains(a);
        box_contain_pt(b: Rectangle, p: Point) -> bool = b.has(p);
        on_pb(p: Point, b: Rectangle) -> bool = b.has(p);
        box_eq(a: Rectangle, b: Rectangle) -> bool = is_as_large(a.area(), b.area());
        box_lt(a: Rectangle, b: Rectangle) -> bool = is_smaller(a.area(), b.area());
        box_gt(a: Rectangle, b: Rectangle) -> bool = is_smaller(b.area(), a.area());
        box_le(a: Rectangle, b: Rectangle) -> bool = is_no_larger(a.area(), b.area());
        box_ge(a: Rectangle, b: Rectangle) -> bool = is_no_larger(b.area(), a.area());
        area(b: Rectangle) -> f64 = b.area();
        width(b: Rectangle) -> f64 = b.width();
        height(b: Rectangle) -> f64 = b.height();
        center(b: Rectangle) -> Point = b.center();
        box_center(b: Rectangle) -> Point = b.center();
        diagonal(b: Rectangle) -> Segment = Segment(b.high, b.low);
        bound_box(a: Rectangle, b: Rectangle) -> Rectangle = a.with(b);
        box_add(b: Rectangle, p: Point) -> Rectangle = Rectangle { high: b.high.plus(p), low: b.low.plus(p) };
        box_sub(b: Rectangle, p: Point) -> Rectangle = Rectangle { high: b.high.minus(p), low: b.low.minus(p) };
        box_mul(b: Rectangle, p: Point) -> Rectangle = b.moved(|corner| corner.times(p));
    };
    all.extend(functions! {
        box_intersect: |a: Rectangle, b: Rectangle| -> Rectangle { Ok(a.common(b)) }
        box_div: |b: Rectangle, p: Point| -> Rectangle { divisor(p).map(|by| Some(b.moved(|corner| corner.over(by)))) }
    });
    all
}

fn box_places() -> Overloads {
    plain! {
        box_left(a: Rectangle, b: Rectangle) -> bool = a.across().is_before(b.across());
        box_right(a: Rectangle, b: Rectangle) -> bool = b.across().is_before(a.across());
        box_overleft(a: Rectangle, b: Rectangle) -> bool = a.across().ends_within(b.across());
        box_overright(a: Rectangle, b: Rectangle) -> bool = a.across().begins_within(b.across());
        box_below(a: Rectangle, b: Rectangle) -> bool = a.upward().is_before(b.upward());
        box_above(a: Rectangle, b: Rectangle) -> bool = b.upward().is_before(a.upward());
        box_overbelow(a: Rectangle, b: Rectangle) -> bool = a.upward().ends_within(b.upward());
        box_overabove(a: Rectangle, b: Rectangle) -> bool = a.upward().begins_within(b.upward());
        box_below_eq(a: Rectangle, b: Rectangle) -> bool = a.upward().touches_before(b.upward());
        box_above_eq(a: Rectangle, b: Rectangle) -> bool = b.upward().touches_before(a.upward());
    }
}

fn paths() -> Overloads {
    let mut all = plain! {
        path_n_eq(a: Path, b: Path) -> bool = a.points.len() == b.points.len();
        path_n_lt(a: Path, b: Path) -> bool = a.points.len() < b.points.len();
        path_n_gt(a: Path, b: Path) -> bool = a.points.len() > b.points.len();
        path_n_le(a: Path, b: Path) -> bool = a.points.len() <= b.points.len();
        path_n_ge(a: Path, b: Path) -> bool = a.points.len() >= b.points.len();
        npoints(p: Path) -> i32 = p.points.len() as i32;
        path_npoints(p: Path) -> i32 = p.points.len() as i32;
        path_length(p: Path) -> f64 = p.length();
        isclosed(p: Path) -> bool = p.is_closed;
        isopen(p: Path) -> bool = !p.is_closed;
        pclose(p: Path) -> Path = Path { is_closed: true, ..p };
        popen(p: Path) -> Path = Path { is_closed: false, ..p };
        on_ppath(p: Point, path: Path) -> bool = path.has(p);
        path_contain_pt(path: Path, p: Point) -> bool = path.has(p);
        path_add_pt(path: Path, p: Point) -> Path = path.moved(|point| point.plus(p));
        path_sub_pt(path: Path, p: Point) -> Path = path.moved(|point| point.minus(p));
        path_mul_pt(path: Path, p: Point) -> Path = path.moved(|point| point.times(p));
    };
    all.extend(functions! {
        area: |p: Path| -> f64 { Ok(p.area()) }
        path_inter: |a: Path, b: Path| -> bool { a.meets(&b).map(Some) }
        path_div_pt: |path: Path, p: Point| -> Path { divisor(p).map(|by| Some(path.moved(|point| point.over(by)))) }
        path_add: |a: Path, b: Path| -> Path {
            let are_open = !a.is_closed && !b.is_closed;
            Ok(are_open.then(|| Path { is_closed: false, points: [a.points, b.points].concat() }))
        }
    });
    all
}

fn polygons() -> Overloads {
    let mut all = plain! {
        poly_same(a: Polygon, b: Polygon) -> bool = a.is(&b);
        poly_left(a: Polygon, b: Polygon) -> bool = a.across().is_before(b.across());
        poly_right(a: Polygon, b: Polygon) -> bool = b.across().is_before(a.across());
        poly_overleft(a: Polygon, b: Polygon) -> bool = a.across().ends_within(b.across());
        poly_overright(a: Polygon, b: Polygon) -> bool = a.across().begins_within(b.across());
        poly_below(a: Polygon, b: Polygon) -> bool = a.upward().is_before(b.upward());
        poly_above(a: Polygon, b: Polygon) -> bool = b.upward().is_before(a.upward());
        poly_overbelow(a: Polygon, b: Polygon) -> bool = a.upward().ends_within(b.upward());
        poly_overabove(a: Polygon, b: Polygon) -> bool = a.upward().begins_within(b.upward());
        poly_contain_pt(a: Polygon, p: Point) -> bool = a.has(p);
        pt_contained_poly(p: Point, a: Polygon) -> bool = a.has(p);
        npoints(p: Polygon) -> i32 = p.0.len() as i32;
        poly_npoints(p: Polygon) -> i32 = p.0.len() as i32;
        poly_center(p: Polygon) -> Point = p.circle().center;
    };
    all.extend(functions! {
        poly_overlap: |a: Polygon, b: Polygon| -> bool { a.overlaps(&b).map(Some) }
        poly_contain: |a: Polygon, b: Polygon| -> bool { a.contains(&b).map(Some) }
        poly_contained: |a: Polygon, b: Polygon| -> bool { b.contains(&a).map(Some) }
    });
    all
}

fn circles() -> Overloads {
    let mut all = plain! {
        circle_same(a: Circle, b: Circle) -> bool = a.is(b);
        circle_overlap(a: Circle, b: Circle) -> bool = a.overlaps(b);
        circle_contain(a: Circle, b: Circle) -> bool = a.contains(b);
        circle_contained(a: Circle, b: Circle) -> bool = b.contains(a);
        circle_contain_pt(c: Circle, p: Point) -> bool = c.has(p);
        pt_contained_circle(p: Point, c: Circle) -> bool = c.has(p);
        circle_eq(a: Circle, b: Circle) -> bool = is_as_large(a.area(), b.area());
        circle_ne(a: Circle, b: Circle) -> bool = !is_as_large(a.area(), b.area());
        circle_lt(a: Circle, b: Circle) -> bool = is_smaller(a.area(), b.area());
        circle_gt(a: Circle, b: Circle) -> bool = is_smaller(b.area(), a.area());
        circle_le(a: Circle, b: Circle) -> bool = is_no_larger(a.area(), b.area());
        circle_ge(a: Circle, b: Circle) -> bool = is_no_larger(b.area(), a.area());
        area(c: Circle) -> f64 = c.area();
        diameter(c: Circle) -> f64 = c.radius * 2.0;
        radius(c: Circle) -> f64 = c.radius;
        center(c: Circle) -> Point = c.center;
        circle_center(c: Circle) -> Point = c.center;
        circle_add_pt(c: Circle, p: Point) -> Circle = Circle { center: c.center.plus(p), ..c };
        circle_sub_pt(c: Circle, p: Point) -> Circle = Circle { center: c.center.minus(p), ..c };
        circle_mul_pt(c: Circle, p: Point) -> Circle = c.times(p);
    };
    all.extend(functions! {
        circle_div_pt: |c: Circle, p: Point| -> Circle { divisor(p).map(|by| Some(c.over(by))) }
    });
    all
}

fn circle_places() -> Overloads {
    plain! {
        circle_left(a: Circle, b: Circle) -> bool = a.across().is_before(b.across());
        circle_right(a: Circle, b: Circle) -> bool = b.across().is_before(a.across());
        circle_overleft(a: Circle, b: Circle) -> bool = a.across().ends_within(b.across());
        circle_overright(a: Circle, b: Circle) -> bool = a.across().begins_within(b.across());
        circle_below(a: Circle, b: Circle) -> bool = a.upward().is_before(b.upward());
        circle_above(a: Circle, b: Circle) -> bool = b.upward().is_before(a.upward());
        circle_overbelow(a: Circle, b: Circle) -> bool = a.upward().ends_within(b.upward());
        circle_overabove(a: Circle, b: Circle) -> bool = a.upward().begins_within(b.upward());
    }
}

/// Returns the functions that implement the distance operator `<->`.
fn distances() -> Overloads {
    let mut all = plain! {
        point_distance(a: Point, b: Point) -> f64 = a.distance(b);
        dist_pl(p: Point, l: Line) -> f64 = l.distance_to(p);
        dist_lp(l: Line, p: Point) -> f64 = l.distance_to(p);
        dist_ps(p: Point, s: Segment) -> f64 = s.nearest(p).1;
        dist_sp(s: Segment, p: Point) -> f64 = s.nearest(p).1;
        dist_pb(p: Point, b: Rectangle) -> f64 = b.nearest(p).1;
        dist_bp(b: Rectangle, p: Point) -> f64 = b.nearest(p).1;
        dist_sl(s: Segment, l: Line) -> f64 = s.nearest_to_line(l).1;
        dist_ls(l: Line, s: Segment) -> f64 = s.nearest_to_line(l).1;
        dist_sb(s: Segment, b: Rectangle) -> f64 = b.nearest_to(s).1;
        dist_bs(b: Rectangle, s: Segment) -> f64 = b.nearest_to(s).1;
        dist_ppath(p: Point, path: Path) -> f64 = path.distance_to(p);
        dist_pathp(path: Path, p: Point) -> f64 = path.distance_to(p);
        dist_ppoly(p: Point, a: Polygon) -> f64 = a.distance_to(p);
        dist_polyp(a: Polygon, p: Point) -> f64 = a.distance_to(p);
        dist_pc(p: Point, c: Circle) -> f64 = c.distance_to(p);
        dist_cpoint(c: Circle, p: Point) -> f64 = c.distance_to(p);
        dist_cpoly(c: Circle, a: Polygon) -> f64 = c.distance_to_polygon(&a);
        dist_polyc(a: Polygon, c: Circle) -> f64 = c.distance_to_polygon(&a);
        box_distance(a: Rectangle, b: Rectangle) -> f64 = a.center().distance(b.center());
        line_distance(a: Line, b: Line) -> f64 = a.distance(b);
        lseg_distance(a: Segment, b: Segment) -> f64 = a.nearest_to(b).1;
        circle_distance(a: Circle, b: Circle) -> f64 = a.distance(b);
    };
    all.extend(functions! {
        path_distance: |a: Path, b: Path| -> f64 { a.distance(&b) }
        poly_distance: |a: Polygon, b: Polygon| -> f64 { a.distance(&b) }
    });
    all
}

/// Returns the functions that convert one geometric type to another, or build a value from its parts.
fn conversions() -> Overloads {
    let mut all = plain! {
        point(x: Number, y: Number) -> Point = Point { x: x.0, y: y.0 };
        point(b: Rectangle) -> Point = b.center();
        point(c: Circle) -> Point = c.center;
        point(s: Segment) -> Point = s.middle();
        point(p: Polygon) -> Point = p.circle().center;
        lseg(a: Point, b: Point) -> Segment = Segment(a, b);
        lseg(b: Rectangle) -> Segment = Segment(b.high, b.low);
        box(a: Point, b: Point) -> Rectangle = Rectangle::of(a, b);
        box(p: Point) -> Rectangle = Rectangle { high: p, low: p };
        box(c: Circle) -> Rectangle = c.square();
        box(p: Polygon) -> Rectangle = p.around();
        path(p: Polygon) -> Path = Path { is_closed: true, points: p.0 };
        polygon(b: Rectangle) -> Polygon = Polygon(b.corners().to_vec());
        circle(p: Point, r: Number) -> Circle = Circle { center: p, radius: r.0 };
        circle(b: Rectangle) -> Circle = b.circle();
        circle(p: Polygon) -> Circle = p.circle();
    };
    all.extend(functions! {
        line: |a: Point, b: Point| -> Line {
            let wrong = || SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "invalid line specification: must be two distinct points");
            Line::of(a, b).map(Some).ok_or_else(wrong)
        }
        polygon: |p: Path| -> Polygon {
            Ok(Some(p.polygon()?))
        }
        polygon: |c: Circle| -> Polygon { Ok(Some(c.polygon(CORNERS)?)) }
        polygon: |n: Count, c: Circle| -> Polygon { Ok(Some(c.polygon(n.0)?)) }
    });
    all
}
