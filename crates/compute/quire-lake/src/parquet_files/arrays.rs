//! Carries packed pages from a child process to the node: each buffer is a part of the message, and the last part has the layout.

use arrow::array::{Array, ArrayData, ArrayRef, make_array};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer};
use arrow::datatypes::DataType;
use quire_segment::unpack;
use serde::{Deserialize, Serialize};

use crate::readers::JobError;

/// The Arrow types of packed pages. A page of none of them has its column's type.
fn packed_types() -> [DataType; 6] {
    let coded = |code: DataType| DataType::Dictionary(Box::new(code), Box::new(DataType::Utf8View));
    [DataType::Int8, DataType::Int16, DataType::Int32, DataType::Int64, coded(DataType::UInt8), coded(DataType::UInt16)]
}

#[derive(Serialize, Deserialize)]
struct PageLayout {
    /// A position in [`packed_types`].
    packed_as: Option<usize>,
    array: ArrayLayout,
}

/// An array, whose parts are the bitmap of its NULLs, its buffers, and the parts of its children.
#[derive(Serialize, Deserialize)]
struct ArrayLayout {
    rows: usize,
    has_nulls: bool,
    buffers: usize,
    children: Vec<ArrayLayout>,
}

/// In a child process: takes apart pages of a column that has the Arrow type `data_type`.
pub(super) fn to_parts(pages: &[ArrayRef], data_type: &DataType) -> Result<Vec<Buffer>, JobError> {
    let mut parts = vec![];
    let mut layouts = vec![];
    for page in pages {
        let packed_as = packed_types().iter().position(|packed| packed == page.data_type());
        if packed_as.is_none() && !page.data_type().equals_datatype(data_type) {
            return Err(JobError::damaged(format!("its values are read as {}, not as {data_type}", page.data_type())));
        }
        layouts.push(PageLayout { packed_as, array: take_apart(&page.to_data(), &mut parts) });
    }
    parts.push(Buffer::from_vec(rmp_serde::to_vec(&layouts).map_err(JobError::damaged)?));
    Ok(parts)
}

fn take_apart(array: &ArrayData, parts: &mut Vec<Buffer>) -> ArrayLayout {
    parts.extend(array.nulls().map(|nulls| nulls.inner().sliced()));
    if *array.data_type() == DataType::Boolean {
        parts.push(array.buffers()[0].bit_slice(array.offset(), array.len()));
    } else {
        assert_eq!(array.offset(), 0, "other arrays are sliced by their buffers");
        parts.extend(array.buffers().iter().cloned());
    }
    let children = array.child_data().iter().map(|child| take_apart(child, parts)).collect();
    ArrayLayout { rows: array.len(), has_nulls: array.nulls().is_some(), buffers: array.buffers().len(), children }
}

fn malformed() -> JobError {
    JobError::damaged("its reader has sent malformed values")
}

/// Puts pages together again. Checks that they are valid arrays of these lengths, which unpack to `data_type`.
pub(super) fn from_parts(mut parts: Vec<Vec<u8>>, data_type: &DataType, lengths: &[usize]) -> Result<Vec<ArrayRef>, JobError> {
    let layouts: Vec<PageLayout> = rmp_serde::from_slice(&parts.pop().ok_or_else(malformed)?).map_err(|_| malformed())?;
    if !layouts.iter().map(|layout| layout.array.rows).eq(lengths.iter().copied()) {
        return Err(malformed());
    }
    let packed_types = packed_types();
    let mut buffers = parts.into_iter().map(Buffer::from_vec);
    let mut pages = vec![];
    for layout in layouts {
        let page_type = layout.packed_as.map_or(Some(data_type), |at| packed_types.get(at)).ok_or_else(malformed)?;
        let page = make_array(put_together(&layout.array, page_type, &mut buffers)?);
        if unpack(&page.slice(0, 0), data_type).map_err(JobError::damaged)?.data_type() != data_type {
            return Err(malformed());
        }
        pages.push(page);
    }
    Ok(pages)
}

fn put_together(layout: &ArrayLayout, data_type: &DataType, buffers: &mut dyn Iterator<Item = Buffer>) -> Result<ArrayData, JobError> {
    let mut nulls = None;
    if layout.has_nulls {
        let bitmap = buffers.next().filter(|bitmap| bitmap.len() >= layout.rows.div_ceil(8)).ok_or_else(malformed)?;
        nulls = Some(NullBuffer::new(BooleanBuffer::new(bitmap, 0, layout.rows)));
    }
    let own: Vec<Buffer> = (0..layout.buffers).map_while(|_| buffers.next()).collect();
    let child_types: Vec<&DataType> = match data_type {
        DataType::List(item) => vec![item.data_type()],
        DataType::Struct(fields) => fields.iter().map(|field| field.data_type()).collect(),
        DataType::Dictionary(_, entries) => vec![entries.as_ref()],
        _ => vec![],
    };
    if own.len() != layout.buffers || child_types.len() != layout.children.len() {
        return Err(malformed());
    }
    let mut children = vec![];
    for (child, child_type) in layout.children.iter().zip(child_types) {
        children.push(put_together(child, child_type, buffers)?);
    }
    let builder = ArrayData::builder(data_type.clone()).len(layout.rows).nulls(nulls).buffers(own).child_data(children);
    builder.align_buffers(true).build().map_err(JobError::damaged)
}
