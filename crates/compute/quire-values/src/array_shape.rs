//! The shape of an array: up to six dimensions, each with any lower bound.
//!
//! An array's type does not record the shape, so the value must. An array is stored as the flat list of its elements. A plain array, which
//! has one dimension with lower bound 1, needs nothing more. Any other array has a trailer of extra items, whose null flags encode the
//! shape and then a marker. So equal arrays are equal lists, and lists sort by their elements. A plain array that happens to end like the
//! marker also gets a trailer, so the encoding is unambiguous.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, UInt32Array, make_array, new_empty_array, new_null_array};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::take;
use arrow::datatypes::DataType;
use quire_error::sqlstate;
use quire_types::{concatenated, with_few_buffers};

use crate::ValueError;

/// The maximum number of dimensions of an array, as in PostgreSQL.
pub const DIMENSIONS_MAX: usize = 6;
/// The maximum number of elements of an array, as in PostgreSQL.
pub const ITEMS_MAX: usize = 134_217_727;

/// The bit pattern that ends the trailer in which a stored array records its dimensions. The trailer consists of list items: a NULL for
/// each 1 bit, highest bit first. The bits are those of the golden ratio, which an array is unlikely to end with by chance.
const MARK: u64 = 0x9e37_79b9;
const MARK_BITS: usize = 32;
/// The width in bits of the length field in a stored array's shape trailer. The field precedes the end marker, and holds the bit length of
/// the encoded shape.
const COUNT_BITS: usize = 9;
/// The width in bits of the length prefix of each number in an array's encoded dimensions.
const LENGTH_BITS: usize = 5;
/// The minimum length of a stored array's list that can end with a trailer that records the array's shape.
pub const MARKED_MIN: usize = MARK_BITS + COUNT_BITS;

/// One dimension of an array: its lower bound and its length.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Dimension {
    /// The dimension's lower bound: the subscript of its first element.
    pub first: i32,
    /// The number of subscripts in the dimension. Never 0 within a `Shape`.
    pub length: i32,
}

impl Dimension {
    /// Returns the upper bound of an array dimension.
    #[inline]
    pub fn last(self) -> i32 {
        self.first + (self.length - 1)
    }
}

/// The dimensions of an array, outermost first. An empty array has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shape {
    count: usize,
    dimensions: [Dimension; DIMENSIONS_MAX],
}

impl Shape {
    /// Returns the shape of a one-dimensional array with lower bound 1.
    pub fn list(length: usize) -> Shape {
        let mut shape = Shape { count: usize::from(length > 0), ..Shape::default() };
        shape.dimensions[0] = if length > 0 { Dimension { first: 1, length: length as i32 } } else { Dimension::default() };
        shape
    }

    /// Creates an array shape from its dimensions. Fails with 54000 if there are too many dimensions or elements, or if an upper bound
    /// overflows.
    pub fn new(dimensions: &[Dimension]) -> Result<Shape, ValueError> {
        if dimensions.len() > DIMENSIONS_MAX {
            return Err(too_many_dimensions(dimensions.len()));
        }
        let items = dimensions.iter().try_fold(1u64, |items, dimension| {
            let items = items.checked_mul(u64::try_from(dimension.length).ok()?)?;
            (items <= u64::from(u32::MAX)).then_some(items)
        });
        let items = items.filter(|items| *items <= ITEMS_MAX as u64).ok_or_else(too_many_items)?;
        if let Some(large) = dimensions.iter().find(|dimension| dimension.first.checked_add(dimension.length).is_none()) {
            return Err(ValueError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, format!("array lower bound is too large: {}", large.first)));
        }
        let mut shape = Shape::default();
        if items > 0 {
            shape.count = dimensions.len();
            shape.dimensions[..dimensions.len()].copy_from_slice(dimensions);
        }
        Ok(shape)
    }

    /// Returns the array's dimensions, outermost first.
    #[inline]
    pub fn dimensions(&self) -> &[Dimension] {
        &self.dimensions[..self.count]
    }

    /// Returns the total number of elements in all dimensions.
    #[inline]
    pub fn items(&self) -> usize {
        let lengths = self.dimensions().iter().map(|dimension| dimension.length as usize);
        if self.count == 0 { 0 } else { lengths.product() }
    }

    /// Whether the array is empty, or has one dimension with lower bound 1. Such an array is stored as a bare list, without a trailer that
    /// records its shape.
    #[inline]
    pub fn is_plain(&self) -> bool {
        self.count == 0 || self.count == 1 && self.dimensions[0].first == 1
    }

    /// Returns the flat index of the element with these subscripts. Returns `None` if a subscript is out of bounds, or their number differs
    /// from the number of dimensions.
    pub fn place(&self, numbers: &[i64]) -> Option<usize> {
        if numbers.len() != self.count || self.count == 0 {
            return None;
        }
        self.dimensions().iter().zip(numbers).try_fold(0, |place, (dimension, number)| {
            let at = usize::try_from(number - i64::from(dimension.first)).ok().filter(|at| *at < dimension.length as usize)?;
            Some(place * dimension.length as usize + at)
        })
    }

    /// Splits the stored list of one array into its shape and its elements.
    pub fn split(items: &ArrayRef) -> (Shape, ArrayRef) {
        match Shape::read(items, 0, items.len()) {
            Some((shape, after)) => (shape, items.slice(0, items.len() - after)),
            None => (Shape::list(items.len()), items.clone()),
        }
    }

    /// Decodes the trailer of NULL and non-NULL items that records an array's shape, for the list at `from` in `items`. Returns the shape
    /// and the number of items in the trailer, or `None` if the list has no trailer.
    fn read(items: &ArrayRef, from: usize, length: usize) -> Option<(Shape, usize)> {
        if !is_marked(items, from, length) {
            return None;
        }
        let end = from + length - MARKED_MIN;
        let count = number(&mut bits(items, end, COUNT_BITS), COUNT_BITS)? as usize;
        let elements = (end - from).checked_sub(count)?;
        let shape = Shape::decode(&mut bits(items, end - count, count))?;
        // A list whose trailer does not fit its elements was stored before trailers existed.
        (elements > 0 && shape.items() == elements).then_some((shape, length - elements))
    }

    /// Builds the extra list items that are stored after an array's elements `items` to record its shape. Returns `None` if the shape needs
    /// no such trailer.
    fn after(&self, items: &ArrayRef) -> Option<ArrayRef> {
        if self.is_plain() && !is_marked(items, 0, items.len()) {
            return None;
        }
        let mut bits = self.encode();
        write_number(bits.len() as u64, COUNT_BITS, &mut bits);
        write_number(MARK, MARK_BITS, &mut bits);
        // The zero of any type is a valid value, and remains valid after a cast.
        let zeros = new_null_array(items.data_type(), bits.len()).to_data();
        let valid: Vec<bool> = bits.into_iter().map(|bit| !bit).collect();
        let data = zeros.into_builder().nulls(Some(NullBuffer::from(valid))).build();
        Some(make_array(data.expect("values of any type may be NULL or not")))
    }

    /// Encodes the shape as bits that sort as PostgreSQL sorts arrays with equal elements: by the number of dimensions, then their lengths,
    /// then their lower bounds.
    fn encode(&self) -> Vec<bool> {
        let mut bits = vec![];
        write_number(self.count as u64 - 1, 3, &mut bits);
        self.dimensions().iter().for_each(|dimension| write_sized(dimension.length as u64, false, &mut bits));
        for dimension in self.dimensions() {
            // 0, 1 or 2 for a lower bound below, at or above 1.
            let from_one = i64::from(dimension.first) - 1;
            write_number((from_one.signum() + 1) as u64, 2, &mut bits);
            if from_one != 0 {
                write_sized(from_one.unsigned_abs(), from_one < 0, &mut bits);
            }
        }
        bits
    }

    fn decode(bits: &mut impl Iterator<Item = bool>) -> Option<Shape> {
        let count = 1 + number(bits, 3)? as usize;
        let mut dimensions = [Dimension::default(); DIMENSIONS_MAX];
        let dimensions = dimensions.get_mut(..count)?;
        for dimension in dimensions.iter_mut() {
            dimension.length = i32::try_from(sized(bits, false)?).ok()?;
        }
        for dimension in dimensions.iter_mut() {
            let from_one = match number(bits, 2)? {
                0 => -i64::try_from(sized(bits, true)?).ok()?,
                1 => 0,
                _ => i64::try_from(sized(bits, false)?).ok()?,
            };
            dimension.first = i32::try_from(1 + from_one).ok()?;
        }
        Shape::new(dimensions).ok()
    }
}

/// Creates the error for an array with too many dimensions (54000).
pub fn too_many_dimensions(count: usize) -> ValueError {
    let message = format!("number of array dimensions ({count}) exceeds the maximum allowed ({DIMENSIONS_MAX})");
    ValueError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message)
}

/// Creates the error for an array with too many elements (54000).
pub fn too_many_items() -> ValueError {
    ValueError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, format!("array size exceeds the maximum allowed ({ITEMS_MAX})"))
}

fn is_marked(items: &ArrayRef, from: usize, length: usize) -> bool {
    let end = from + length;
    length >= MARKED_MIN && items.is_null(end - 1) && number(&mut bits(items, end - MARK_BITS, MARK_BITS), MARK_BITS) == Some(MARK)
}

fn bits(items: &ArrayRef, from: usize, count: usize) -> impl Iterator<Item = bool> {
    (from..from + count).map(|at| items.is_null(at))
}

/// Appends the lowest `count` bits of a number, most significant first.
fn write_number(number: u64, count: usize, bits: &mut Vec<bool>) {
    bits.extend((0..count).rev().map(|bit| number >> bit & 1 == 1));
}

fn number(bits: &mut impl Iterator<Item = bool>, count: usize) -> Option<u64> {
    (0..count).try_fold(0, |number, _| Some(number << 1 | u64::from(bits.next()?)))
}

/// Appends a positive number with a prefix that gives its bit length. `is_reversed` inverts the bits, so that larger numbers sort first.
fn write_sized(number: u64, is_reversed: bool, bits: &mut Vec<bool>) {
    let below = number.ilog2() as usize;
    let from = bits.len();
    write_number(below as u64, LENGTH_BITS, bits);
    write_number(number, below, bits);
    bits[from..].iter_mut().for_each(|bit| *bit ^= is_reversed);
}

fn sized(bits: &mut impl Iterator<Item = bool>, is_reversed: bool) -> Option<u64> {
    let mut bits = bits.map(|bit| bit ^ is_reversed);
    let below = number(&mut bits, LENGTH_BITS)? as usize;
    Some(1 << below | number(&mut bits, below)?)
}

/// A column of SQL arrays in decoded form: flat lists of their elements, and their dimensions.
#[derive(Clone, Debug)]
pub struct Arrays {
    /// The flat elements of each array.
    pub lists: ListArray,
    /// The shape of each row's array. `None` if all arrays have one dimension with lower bound 1.
    shapes: Option<Vec<Shape>>,
}

impl Arrays {
    /// Decodes a column of stored arrays. If all have one dimension with lower bound 1, this only inspects null flags and copies nothing.
    pub fn of(lists: &ListArray) -> Arrays {
        if !has_marks(lists) {
            return Arrays { lists: lists.clone(), shapes: None };
        }
        let (mut shapes, mut places, mut lengths) = (vec![], vec![], vec![]);
        for row in 0..lists.len() {
            let from = lists.value_offsets()[row] as usize;
            let length = if lists.is_valid(row) { lists.value_length(row) as usize } else { 0 };
            let (shape, after) = Shape::read(lists.values(), from, length).unwrap_or((Shape::list(length), 0));
            shapes.push(shape);
            places.extend((from..from + length - after).map(|place| place as u32));
            lengths.push(length - after);
        }
        let items = take(lists.values(), &UInt32Array::from(places), None).expect("the places are those of elements");
        Arrays { lists: listed(lists, lengths, items), shapes: Some(shapes) }
    }

    /// Combines lists of elements with their shapes. Without shapes, all arrays have one dimension with lower bound 1.
    pub fn new(lists: ListArray, shapes: Option<Vec<Shape>>) -> Arrays {
        Arrays { lists, shapes }
    }

    /// Returns arrays with the same shapes and other elements.
    pub fn with_lists(&self, lists: ListArray) -> Arrays {
        Arrays { lists, shapes: self.shapes.clone() }
    }

    /// Returns the shape of the array in a row. A NULL array has the empty shape.
    pub fn shape(&self, row: usize) -> Shape {
        match &self.shapes {
            Some(shapes) => shapes[row],
            None if self.lists.is_null(row) => Shape::default(),
            None => Shape::list(self.lists.value_length(row) as usize),
        }
    }

    /// Whether all arrays have one dimension with lower bound 1.
    #[inline]
    pub fn are_plain(&self) -> bool {
        self.shapes.is_none()
    }

    /// Encodes SQL arrays in their stored form: flat lists, which end with a trailer that records the dimensions where needed.
    pub fn into_stored(self) -> ListArray {
        if self.shapes.is_none() && !has_marks(&self.lists) {
            return self.lists;
        }
        let lists = with_few_buffers(&(Arc::new(self.lists.clone()) as ArrayRef)).expect("they are lists");
        let (mut parts, mut lengths) = (vec![], vec![]);
        for row in 0..self.lists.len() {
            if self.lists.is_null(row) {
                lengths.push(0);
                continue;
            }
            let items = lists.as_list::<i32>().value(row);
            let after = self.shape(row).after(&items);
            lengths.push(items.len() + after.as_ref().map_or(0, |after| after.len()));
            parts.push(items);
            parts.extend(after);
        }
        let items =
            if parts.is_empty() { new_empty_array(&self.lists.value_type()) } else { concatenated(&parts).expect("they are of one type") };
        listed(&self.lists, lengths, items)
    }
}

/// Builds a list column from `items` and `lengths`, with the field and the nulls of `lists`.
fn listed(lists: &ListArray, lengths: Vec<usize>, items: ArrayRef) -> ListArray {
    let DataType::List(field) = lists.data_type() else { unreachable!("lists are of that type") };
    ListArray::new(field.clone(), OffsetBuffer::from_lengths(lengths), items, lists.nulls().cloned())
}

/// Whether any list in a column of stored arrays ends with the marker of a trailer that records the array's dimensions.
fn has_marks(lists: &ListArray) -> bool {
    let items = lists.values();
    let is_marked =
        |row: usize| lists.is_valid(row) && is_marked(items, lists.value_offsets()[row] as usize, lists.value_length(row) as usize);
    items.null_count() > 0 && (0..lists.len()).any(is_marked)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{Array, ArrayRef, BooleanArray, Int32Array, LargeBinaryArray, ListArray, StringViewArray};
    use arrow::buffer::OffsetBuffer;
    use arrow::datatypes::Field;

    use super::{Arrays, Dimension, MARK, MARK_BITS, Shape};

    fn lists(items: ArrayRef, lengths: &[usize]) -> ListArray {
        let field = Arc::new(Field::new("item", items.data_type().clone(), true));
        ListArray::new(field, OffsetBuffer::from_lengths(lengths.iter().copied()), items, None)
    }

    #[test]
    fn arrays_of_any_type_come_back_as_they_were_arranged() {
        let dimension = |first, length| Dimension { first, length };
        let shapes = [
            Shape::list(2),
            Shape::new(&[dimension(-7, 2)]).expect("a shape"),
            Shape::new(&[dimension(1, 2), dimension(1, 1)]).expect("a shape"),
            Shape::new(&[dimension(1, 1), dimension(i32::MIN, 1), dimension(i32::MAX - 2, 2)]).expect("a shape"),
        ];
        let items: [ArrayRef; 4] = [
            Arc::new(Int32Array::from(vec![Some(1), None, None, Some(2), None, Some(0), Some(7), Some(8)])),
            Arc::new(BooleanArray::from(vec![true; 8])),
            Arc::new(StringViewArray::from(vec![
                Some(""),
                None,
                Some("a"),
                Some("b"),
                None,
                None,
                Some("a text that is not short"),
                Some(""),
            ])),
            Arc::new(LargeBinaryArray::from_opt_vec([None, Some(b"\x01".as_slice())].repeat(4))),
        ];
        for items in items {
            let flat = lists(items, &[2, 2, 2, 2]);
            let kept = Arrays::new(flat.clone(), Some(shapes.to_vec())).into_stored();
            // A plain array is stored unchanged.
            assert_eq!(&kept.value(0), &flat.value(0));
            let back = Arrays::of(&kept);
            assert_eq!(back.lists, flat);
            assert_eq!((0..4).map(|row| back.shape(row)).collect::<Vec<_>>(), shapes);
            let (shape, one) = Shape::split(&kept.value(3));
            assert_eq!((shape, &one), (shapes[3], &flat.value(3)));
        }
    }

    #[test]
    fn a_list_like_the_mark_is_kept_as_what_it_is() {
        let like_the_mark = (0..MARK_BITS).rev().map(|bit| (MARK >> bit & 1 == 0).then_some(5));
        let items = [Some(1); 20].into_iter().chain(like_the_mark);
        let flat = lists(Arc::new(items.collect::<Int32Array>()), &[20 + MARK_BITS]);
        let kept = Arrays::new(flat.clone(), None).into_stored();
        assert!(kept.value_length(0) > flat.value_length(0));
        assert_eq!(Arrays::of(&kept).lists, flat);
        // This list was stored before trailers existed.
        assert_eq!(Arrays::of(&flat).lists, flat);
    }

    #[test]
    fn shapes_sort_as_in_postgres() {
        let dimension = |first, length| Dimension { first, length };
        let ascending = [
            vec![dimension(i32::MIN, 4)],
            vec![dimension(-7, 4)],
            vec![dimension(0, 4)],
            vec![dimension(1, 4)],
            vec![dimension(2, 4)],
            vec![dimension(900, 4)],
            vec![dimension(1, 1), dimension(1, 4)],
            vec![dimension(0, 2), dimension(1, 2)],
            vec![dimension(1, 2), dimension(-1, 2)],
            vec![dimension(1, 2), dimension(1, 2)],
            vec![dimension(1, 4), dimension(0, 1)],
        ];
        let encoded: Vec<_> = ascending.iter().map(|dimensions| Shape::new(dimensions).expect("a shape").encode()).collect();
        assert!(encoded.is_sorted());
        let decoded: Vec<_> =
            encoded.into_iter().map(|bits| Shape::decode(&mut bits.into_iter()).expect("a shape").dimensions().to_vec()).collect();
        assert_eq!(decoded, ascending);
    }
}
