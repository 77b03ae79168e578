//! The text formats of the geometric types. PostgreSQL accepts them with or without brackets around each point and around the whole value.

use quire_error::sqlstate;
use quire_types::{Figure, SqlType};

use super::near::is_zero;
use super::{Circle, Line, POINTS_MAX, Path, Point, Polygon, Rectangle, Segment, Shape};
use crate::numeric::write_float;
use crate::shortest::Shortest;
use crate::{ValueError, is_blank, trimmed};

/// A parser for the text of a geometric value.
struct Reader<'a> {
    figure: Figure,
    text: &'a str,
    rest: &'a str,
}

impl<'a> Reader<'a> {
    fn new(figure: Figure, text: &'a str) -> Reader<'a> {
        Reader { figure, text, rest: text.trim_start_matches(is_blank) }
    }

    fn invalid(&self) -> ValueError {
        ValueError::invalid(SqlType::Figure(self.figure), self.text)
    }

    fn take(&mut self, expected: char) -> bool {
        let Some(rest) = self.rest.strip_prefix(expected) else { return false };
        self.rest = rest.trim_start_matches(is_blank);
        true
    }

    fn expect(&mut self, expected: char) -> Result<(), ValueError> {
        if self.take(expected) { Ok(()) } else { Err(self.invalid()) }
    }

    fn end(&self) -> Result<(), ValueError> {
        if self.rest.is_empty() { Ok(()) } else { Err(self.invalid()) }
    }

    /// Parses the float at the current position.
    fn number(&mut self) -> Result<f64, ValueError> {
        let number = &self.rest[..float_length(self.rest)];
        let value: f64 = number.parse().map_err(|_| self.invalid())?;
        let is_named = number.contains(['n', 'N']);
        let mut digits = number.bytes().take_while(|b| !matches!(b, b'e' | b'E'));
        if value.is_infinite() && !is_named || value == 0.0 && digits.any(|b| matches!(b, b'1'..=b'9')) {
            return Err(ValueError::new(
                sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
                format!("\"{number}\" is out of range for type double precision"),
            ));
        }
        self.rest = self.rest[number.len()..].trim_start_matches(is_blank);
        Ok(if value.is_nan() { f64::NAN } else { value })
    }

    /// Parses a point: `(x,y)` or `x,y`.
    fn point(&mut self) -> Result<Point, ValueError> {
        let is_bracketed = self.take('(');
        let x = self.number()?;
        self.expect(',')?;
        let y = self.number()?;
        if is_bracketed {
            self.expect(')')?;
        }
        Ok(Point { x, y })
    }

    /// Parses `count` points with optional enclosing brackets. Also returns whether the brackets are the `[]` of an open path.
    fn points(&mut self, count: usize, may_be_open: bool) -> Result<(Vec<Point>, bool), ValueError> {
        let is_open = self.rest.starts_with('[');
        if is_open && !may_be_open {
            return Err(self.invalid());
        }
        // A parenthesis encloses all points if another one follows at once, or if it is the only one.
        let is_around =
            self.rest.strip_prefix('(').is_some_and(|rest| rest.trim_start_matches(is_blank).starts_with('(') || !rest.contains('('));
        if is_open || is_around {
            self.take(if is_open { '[' } else { '(' });
        }
        let mut points = Vec::with_capacity(count.min(POINTS_MAX));
        for _ in 0..count {
            points.push(self.point()?);
            self.take(',');
        }
        if is_open && !self.take(']') || is_around && !self.take(')') {
            self.expect(')')?;
        }
        Ok((points, is_open))
    }

    /// Counts the points in a path or polygon from the commas in its text.
    fn count(&self) -> Result<usize, ValueError> {
        let commas = self.text.bytes().filter(|byte| *byte == b',').count();
        if commas % 2 == 0 {
            return Err(self.invalid());
        }
        if commas / 2 >= POINTS_MAX {
            return Err(too_many_points());
        }
        Ok(commas / 2 + 1)
    }
}

pub(super) fn too_many_points() -> ValueError {
    ValueError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "too many points requested")
}

/// Returns the length of the float literal at the start of a text.
fn float_length(text: &str) -> usize {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let sign = text.len() - unsigned.len();
    let word = unsigned.bytes().take_while(u8::is_ascii_alphabetic).count();
    if word > 0 {
        return sign + word;
    }
    let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
    let mut length = digits(unsigned);
    if unsigned[length..].starts_with('.') {
        length += 1 + digits(&unsigned[length + 1..]);
    }
    if let Some(exponent) = unsigned[length..].strip_prefix(['e', 'E']) {
        let signed = usize::from(exponent.starts_with(['-', '+']));
        let exponent = digits(&exponent[signed..]);
        length += if exponent > 0 { 1 + signed + exponent } else { 0 };
    }
    sign + length
}

fn write_number(value: f64, out: &mut Vec<u8>) {
    write_float(value, format_args!("{}", Shortest::Double(value)), 15, out);
}

fn write_point(point: &Point, out: &mut Vec<u8>) {
    out.push(b'(');
    write_number(point.x, out);
    out.push(b',');
    write_number(point.y, out);
    out.push(b')');
}

fn write_points(points: &[Point], out: &mut Vec<u8>) {
    for (i, point) in points.iter().enumerate() {
        out.extend(if i > 0 { Some(b',') } else { None });
        write_point(point, out);
    }
}

fn write_path(points: &[Point], is_closed: bool, out: &mut Vec<u8>) {
    out.push(if is_closed { b'(' } else { b'[' });
    write_points(points, out);
    out.push(if is_closed { b')' } else { b']' });
}

impl Shape for Point {
    const FIGURE: Figure = Figure::Point;

    fn read(text: &str) -> Result<Point, ValueError> {
        let mut reader = Reader::new(Figure::Point, text);
        let point = reader.point()?;
        reader.end().map(|()| point)
    }

    fn write(&self, out: &mut Vec<u8>) {
        write_point(self, out);
    }

    fn receive(bytes: &[u8]) -> Result<Point, ValueError> {
        super::binary::one_point(bytes)
    }

    fn send(&self, out: &mut Vec<u8>) {
        super::binary::send(&[self.x, self.y], out);
    }
}

impl Shape for Segment {
    const FIGURE: Figure = Figure::Lseg;

    fn read(text: &str) -> Result<Segment, ValueError> {
        let mut reader = Reader::new(Figure::Lseg, text);
        let (points, _) = reader.points(2, true)?;
        reader.end().map(|()| Segment(points[0], points[1]))
    }

    fn write(&self, out: &mut Vec<u8>) {
        write_path(&[self.0, self.1], false, out);
    }

    fn receive(bytes: &[u8]) -> Result<Segment, ValueError> {
        let [a, b, c, d] = super::binary::receive(bytes)?;
        Ok(Segment(Point { x: a, y: b }, Point { x: c, y: d }))
    }

    fn send(&self, out: &mut Vec<u8>) {
        super::binary::send(&[self.0.x, self.0.y, self.1.x, self.1.y], out);
    }
}

impl Shape for Line {
    const FIGURE: Figure = Figure::Line;

    fn read(text: &str) -> Result<Line, ValueError> {
        let mut reader = Reader::new(Figure::Line, text);
        let wrong = |what: &str| ValueError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid line specification: {what}"));
        if !reader.take('{') {
            let (points, _) = reader.points(2, true)?;
            reader.end()?;
            return Line::of(points[0], points[1]).ok_or_else(|| wrong("must be two distinct points"));
        }
        let a = reader.number()?;
        reader.expect(',')?;
        let b = reader.number()?;
        reader.expect(',')?;
        let c = reader.number()?;
        reader.expect('}')?;
        reader.end()?;
        if is_zero(a) && is_zero(b) { Err(wrong("A and B cannot both be zero")) } else { Ok(Line { a, b, c }) }
    }

    fn write(&self, out: &mut Vec<u8>) {
        for (before, value) in [(b'{', self.a), (b',', self.b), (b',', self.c)] {
            out.push(before);
            write_number(value, out);
        }
        out.push(b'}');
    }

    fn receive(bytes: &[u8]) -> Result<Line, ValueError> {
        let [a, b, c] = super::binary::receive(bytes)?;
        if is_zero(a) && is_zero(b) {
            return Err(ValueError::new(
                sqlstate::INVALID_BINARY_REPRESENTATION,
                "invalid line specification: A and B cannot both be zero",
            ));
        }
        Ok(Line { a, b, c })
    }

    fn send(&self, out: &mut Vec<u8>) {
        super::binary::send(&[self.a, self.b, self.c], out);
    }
}

impl Shape for Rectangle {
    const FIGURE: Figure = Figure::Box;

    fn read(text: &str) -> Result<Rectangle, ValueError> {
        let mut reader = Reader::new(Figure::Box, text);
        let (points, _) = reader.points(2, false)?;
        reader.end().map(|()| Rectangle::of(points[0], points[1]))
    }

    fn write(&self, out: &mut Vec<u8>) {
        write_points(&[self.high, self.low], out);
    }

    fn receive(bytes: &[u8]) -> Result<Rectangle, ValueError> {
        let [a, b, c, d] = super::binary::receive(bytes)?;
        Ok(Rectangle::of(Point { x: a, y: b }, Point { x: c, y: d }))
    }

    fn send(&self, out: &mut Vec<u8>) {
        super::binary::send(&[self.high.x, self.high.y, self.low.x, self.low.y], out);
    }
}

impl Shape for Path {
    const FIGURE: Figure = Figure::Path;

    fn read(text: &str) -> Result<Path, ValueError> {
        let mut reader = Reader::new(Figure::Path, text);
        let count = reader.count()?;
        // A single parenthesis encloses all points.
        let is_around = reader.rest.starts_with('(') && reader.rest.rfind('(') == Some(0);
        if is_around {
            reader.take('(');
        }
        let (points, is_open) = reader.points(count, true)?;
        if is_around {
            reader.expect(')')?;
        }
        reader.end().map(|()| Path { is_closed: !is_open, points })
    }

    fn write(&self, out: &mut Vec<u8>) {
        write_path(&self.points, self.is_closed, out);
    }

    fn receive(bytes: &[u8]) -> Result<Path, ValueError> {
        let (first, points) = bytes.split_first().ok_or_else(super::binary::truncated_error)?;
        Ok(Path { is_closed: *first != 0, points: super::binary::points(points, Figure::Path)? })
    }

    fn send(&self, out: &mut Vec<u8>) {
        out.push(self.is_closed.into());
        super::binary::send_points(&self.points, out);
    }
}

impl Shape for Polygon {
    const FIGURE: Figure = Figure::Polygon;

    fn read(text: &str) -> Result<Polygon, ValueError> {
        let mut reader = Reader::new(Figure::Polygon, text);
        let count = reader.count()?;
        let (points, _) = reader.points(count, false)?;
        reader.end().map(|()| Polygon(points))
    }

    fn write(&self, out: &mut Vec<u8>) {
        write_path(&self.0, true, out);
    }

    fn receive(bytes: &[u8]) -> Result<Polygon, ValueError> {
        super::binary::points(bytes, Figure::Polygon).map(Polygon)
    }

    fn send(&self, out: &mut Vec<u8>) {
        super::binary::send_points(&self.0, out);
    }
}

impl Shape for Circle {
    const FIGURE: Figure = Figure::Circle;

    fn read(text: &str) -> Result<Circle, ValueError> {
        let mut reader = Reader::new(Figure::Circle, text);
        let is_round = reader.take('<');
        let is_around = !is_round && reader.rest.strip_prefix('(').is_some_and(|rest| trimmed(rest).starts_with('('));
        if is_around {
            reader.take('(');
        }
        let center = reader.point()?;
        reader.take(',');
        let radius = reader.number()?;
        if is_round && !reader.take('>') || is_around {
            reader.expect(')')?;
        }
        reader.end()?;
        if radius < 0.0 { Err(reader.invalid()) } else { Ok(Circle { center, radius }) }
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.push(b'<');
        write_point(&self.center, out);
        out.push(b',');
        write_number(self.radius, out);
        out.push(b'>');
    }

    fn receive(bytes: &[u8]) -> Result<Circle, ValueError> {
        let [x, y, radius] = super::binary::receive(bytes)?;
        if radius < 0.0 {
            return Err(ValueError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "invalid radius in external \"circle\" value"));
        }
        Ok(Circle { center: Point { x, y }, radius })
    }

    fn send(&self, out: &mut Vec<u8>) {
        super::binary::send(&[self.center.x, self.center.y, self.radius], out);
    }
}
