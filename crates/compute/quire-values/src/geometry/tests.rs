use quire_types::Figure;

use super::{canonical, converted, has_cast, read_binary, write_binary};

#[test]
fn figures_have_many_forms() {
    for (figure, text, expected) in [
        (Figure::Point, " ( 1 , -2.50 ) ", "(1,-2.5)"),
        (Figure::Point, "1e3,nan", "(1000,NaN)"),
        (Figure::Lseg, "1,2,3,4", "[(1,2),(3,4)]"),
        (Figure::Lseg, "((1,2),(3,4))", "[(1,2),(3,4)]"),
        (Figure::Line, "{1,2,3}", "{1,2,3}"),
        (Figure::Line, "[(0,0),(1,1)]", "{1,-1,0}"),
        (Figure::Box, "(0,1),(2,0)", "(2,1),(0,0)"),
        (Figure::Path, "1,2,3,4", "((1,2),(3,4))"),
        (Figure::Path, "[(1,2),(3,4)]", "[(1,2),(3,4)]"),
        (Figure::Path, "( (1,2) , (3,4) )", "((1,2),(3,4))"),
        (Figure::Polygon, "(1,2),(3,4),(5,6)", "((1,2),(3,4),(5,6))"),
        (Figure::Circle, "<(1,2),3>", "<(1,2),3>"),
        (Figure::Circle, "((1,2),3)", "<(1,2),3>"),
        (Figure::Circle, "1,2,3", "<(1,2),3>"),
    ] {
        assert_eq!(canonical(text, figure).as_deref(), Ok(expected), "{text}");
        let mut bytes = vec![];
        write_binary(expected, figure, &mut bytes);
        assert_eq!(read_binary(&bytes, figure).as_deref(), Ok(expected), "{text}");
        assert!(read_binary(&bytes[1..], figure).is_err(), "{text}");
    }
}

#[test]
fn what_is_no_figure_is_refused() {
    for (figure, text, code) in [
        (Figure::Point, "(1,2", "22P02"),
        (Figure::Point, "(1,2)x", "22P02"),
        (Figure::Point, "(1e400,2)", "22003"),
        (Figure::Box, "[(1,2),(3,4)]", "22P02"),
        (Figure::Line, "{0,0,1}", "22P02"),
        (Figure::Path, "(1,2),3", "22P02"),
        (Figure::Path, "", "22P02"),
        (Figure::Circle, "<(1,2),-1>", "22P02"),
    ] {
        assert_eq!(canonical(text, figure).map_err(|error| error.code), Err(code), "{text}");
    }
}

#[test]
fn every_cast_gives_its_type() {
    let values = [
        (Figure::Point, "(1,2)"),
        (Figure::Lseg, "[(0,0),(2,2)]"),
        (Figure::Box, "(2,2),(0,0)"),
        (Figure::Path, "((0,0),(2,0),(2,2))"),
        (Figure::Polygon, "((0,0),(2,0),(2,2),(0,2))"),
        (Figure::Circle, "<(1,1),2>"),
    ];
    for (from, value) in values {
        for to in Figure::ALL.into_iter().filter(|to| *to != from && has_cast(from, *to)) {
            let given = converted(value, from, to).expect("there is such a cast");
            assert_eq!(canonical(&given, to).as_deref(), Ok(given.as_str()), "{from:?} to {to:?}");
        }
    }
}
