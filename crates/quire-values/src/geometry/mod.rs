//! Geometric types: what a value says, how it is written, and how figures lie to each other. As in PostgreSQL, what is nearer than a
//! millionth is in one place.

use quire_types::Figure;

use crate::ValueError;

mod text;

mod binary;

mod near;

mod lines;
pub use lines::{Line, Point, Segment};

mod areas;
pub use areas::{Circle, Path, Polygon, Rectangle, is_as_large, is_no_larger, is_smaller};

/// Points of one value. PostgreSQL's bound is its memory; so many take a second to look through.
pub(crate) const POINTS_MAX: usize = 1 << 20;

/// What each of the types can do.
pub trait Shape: Sized {
    const FIGURE: Figure;

    fn read(text: &str) -> Result<Self, ValueError>;

    /// As PostgreSQL prints it, which is how it is kept.
    fn write(&self, out: &mut Vec<u8>);

    fn receive(bytes: &[u8]) -> Result<Self, ValueError>;

    fn send(&self, out: &mut Vec<u8>);

    fn text(&self) -> String {
        let mut out = vec![];
        self.write(&mut out);
        String::from_utf8_lossy(&out).into_owned()
    }
}

/// Does the same for each type, whose shape is called so within.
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

/// A value as it is kept, of any spelling.
pub(crate) fn canonical(text: &str, figure: Figure) -> Result<String, ValueError> {
    of_figure!(figure, S => S::read(text).map(|shape| shape.text()))
}

/// What is kept of a value's binary form.
pub(crate) fn read_binary(bytes: &[u8], figure: Figure) -> Result<String, ValueError> {
    of_figure!(figure, S => S::receive(bytes).map(|shape| shape.text()))
}

/// The binary form of a value as it is kept.
pub(crate) fn write_binary(value: &str, figure: Figure, out: &mut Vec<u8>) {
    of_figure!(figure, S => if let Ok(shape) = S::read(value) { shape.send(out) })
}

/// Corners of the polygon that a circle becomes where nothing is said.
pub const CORNERS: i32 = 12;

/// Whether PostgreSQL has a cast from one to the other.
pub(crate) fn becomes(from: Figure, to: Figure) -> bool {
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

/// A value as it is kept, cast to another type, to which there is a cast.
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
