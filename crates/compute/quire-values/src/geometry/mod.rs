//! The geometric types: their text and binary formats, casts, and spatial relations. As in PostgreSQL, coordinates that differ by at most
//! 1e-6 are equal.

use quire_types::Figure;

use crate::ValueError;

mod text;

mod binary;

mod near;

mod lines;
pub use lines::{Line, Point, Segment};

mod areas;
pub use areas::{Circle, Path, Polygon, Rectangle, is_as_large, is_no_larger, is_smaller};

/// The maximum number of points in a path or polygon. Processing that many takes about a second. PostgreSQL is limited only by memory.
pub(crate) const POINTS_MAX: usize = 1 << 20;

/// The text and binary input and output of a geometric type.
pub trait Shape: Sized {
    const FIGURE: Figure;

    fn read(text: &str) -> Result<Self, ValueError>;

    /// Appends a geometric value in PostgreSQL's text format, which is also its stored form.
    fn write(&self, out: &mut Vec<u8>);

    fn receive(bytes: &[u8]) -> Result<Self, ValueError>;

    fn send(&self, out: &mut Vec<u8>);

    fn text(&self) -> String {
        let mut out = vec![];
        self.write(&mut out);
        String::from_utf8_lossy(&out).into_owned()
    }
}

/// Evaluates an expression with `$shape` bound to the Rust type of a geometric type.
macro_rules! of_figure {
    ($figure:expr, $shape:ident => $of:expr) => {
        of_figure!($figure, $shape => $of, Point: Point, Lseg: Segment, Line: Line, Box: Rectangle, Path: Path, Polygon: Polygon, Circle: Circle)
    };
    ($figure:expr, $shape:ident => $of:expr, $($name:ident: $type:ty),+) => {
        match $figure {
            $(Figure::$name => {
                type $shape = $type;
                $of
            })+
        }
    };
}

/// Parses a geometric value in any accepted notation, and returns its stored text.
pub(crate) fn canonical(text: &str, figure: Figure) -> Result<String, ValueError> {
    of_figure!(figure, S => S::read(text).map(|shape| shape.text()))
}

/// Decodes a geometric value from its binary format, and returns its stored text.
pub(crate) fn read_binary(bytes: &[u8], figure: Figure) -> Result<String, ValueError> {
    of_figure!(figure, S => S::receive(bytes).map(|shape| shape.text()))
}

/// Appends a stored geometric value in PostgreSQL's binary format.
pub(crate) fn write_binary(value: &str, figure: Figure, out: &mut Vec<u8>) {
    of_figure!(figure, S => if let Ok(shape) = S::read(value) { shape.send(out) })
}

/// The default number of vertices when a circle is converted to a polygon.
pub const CORNERS: i32 = 12;

/// Whether PostgreSQL has a cast from one geometric type to the other.
pub(crate) fn has_cast(from: Figure, to: Figure) -> bool {
    use Figure::{Box, Circle, Lseg, Path, Point, Polygon};
    from == to
        || matches!(
            (from, to),
            (Box | Circle | Lseg | Polygon, Point)
                | (Box, Lseg | Polygon | Circle)
                | (Point | Circle | Polygon, Box)
                | (Polygon, Path | Circle)
                | (Path | Circle, Polygon)
        )
}

/// Casts a stored geometric value to another geometric type. The cast must exist.
pub(crate) fn converted(value: &str, from: Figure, to: Figure) -> Result<String, ValueError> {
    let area = |area: Rectangle| match to {
        Figure::Point => area.center().text(),
        Figure::Lseg => Segment(area.high, area.low).text(),
        Figure::Polygon => Polygon(area.corners().to_vec()).text(),
        Figure::Circle => area.circle().text(),
        _ => area.text(),
    };
    Ok(match (from, to) {
        (Figure::Box, _) => area(Rectangle::read(value)?),
        (Figure::Lseg, _) => Segment::read(value)?.middle().text(),
        (Figure::Point, _) => Point::read(value).map(|point| Rectangle { high: point, low: point })?.text(),
        (Figure::Path, _) => Path::read(value)?.polygon()?.text(),
        (Figure::Circle, Figure::Point) => Circle::read(value)?.center.text(),
        (Figure::Circle, Figure::Box) => Circle::read(value)?.square().text(),
        (Figure::Circle, _) => Circle::read(value)?.polygon(CORNERS)?.text(),
        (Figure::Polygon, Figure::Point) => Polygon::read(value)?.circle().center.text(),
        (Figure::Polygon, Figure::Box) => Polygon::read(value)?.around().text(),
        (Figure::Polygon, Figure::Path) => Path { is_closed: true, points: Polygon::read(value)?.0 }.text(),
        (Figure::Polygon, _) => Polygon::read(value)?.circle().text(),
        (Figure::Line, _) => value.to_string(),
    })
}

#[cfg(test)]
mod tests;
