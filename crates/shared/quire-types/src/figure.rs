//! The geometric types.

/// One of PostgreSQL's geometric types.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum Figure {
    Point,
    /// A line segment between two points.
    Lseg,
    /// An infinite line.
    Line,
    /// A rectangle.
    Box,
    /// A sequence of connected line segments.
    Path,
    /// The area within a closed path.
    Polygon,
    Circle,
}

impl Figure {
    /// All geometric types.
    pub const ALL: [Figure; 7] = [Figure::Point, Figure::Lseg, Figure::Line, Figure::Box, Figure::Path, Figure::Polygon, Figure::Circle];

    /// Returns the geometric type's SQL name.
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

    /// Looks up a geometric type by its SQL name.
    pub fn named(name: &str) -> Option<Figure> {
        Figure::ALL.into_iter().find(|figure| figure.name() == name)
    }
}
