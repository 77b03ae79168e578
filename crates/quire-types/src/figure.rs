//! The geometric types.

/// What a geometric type has values of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum Figure {
    /// A point.
    Point,
    /// A segment between two points.
    Lseg,
    /// A line without ends.
    Line,
    /// A rectangle.
    Box,
    /// Segments one after the other.
    Path,
    /// The area within a closed path.
    Polygon,
    /// A circle.
    Circle,
}

impl Figure {
    /// All of them.
    pub const ALL: [Figure; 7] = [Figure::Point, Figure::Lseg, Figure::Line, Figure::Box, Figure::Path, Figure::Polygon, Figure::Circle];

    /// The type's name.
    pub fn name(self) -> &'static str {
        match self {
            Figure::Point => "point",
            Figure::Lseg => "lseg",
            Figure::Line => "line",
            Figure::Box => "box",
            Figure::Path => "path",
            Figure::Polygon => "polygon",
            Figure::Circle => "circle",
        }
    }

    /// The inverse of [`Figure::name`].
    pub fn named(name: &str) -> Option<Figure> {
        Figure::ALL.into_iter().find(|figure| figure.name() == name)
    }
}
