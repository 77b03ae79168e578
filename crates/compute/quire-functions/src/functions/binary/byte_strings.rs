//! Concatenating, searching and trimming values of `bytea`.

use datafusion::logical_expr::ScalarUDF;

use crate::functions::base::column_builders::int4s;
use crate::functions::base::overloads::Kind::{Bytea, Int4};
use crate::functions::base::overloads::{Function, ResultType, each2, form};
use crate::functions::base::result_limits::requested;

pub(super) fn udfs() -> [ScalarUDF; 5] {
    let concatenation = form(&[Bytea, Bytea], ResultType::Is(Bytea), |call| {
        call.blobs(each2(call.bytes(0), call.bytes(1), |left, right| {
            call.room.fits(requested(Some(left.len() + right.len()))?)?;
            Ok(Some([left, right].concat()))
        }))
    });
    let position = form(&[Bytea, Bytea], ResultType::Is(Int4), |call| {
        int4s(each2(call.bytes(0), call.bytes(1), |bytes, part| Ok(Some(memchr::memmem::find(bytes, part).map_or(0, |at| at as i32 + 1)))))
    });
    [
        Function::udf("byteacat", vec![concatenation]),
        Function::udf("quire_bytea_position", vec![position]),
        trim::<true, true>("quire_bytea_btrim"),
        trim::<true, false>("quire_bytea_ltrim"),
        trim::<false, true>("quire_bytea_rtrim"),
    ]
}

fn trim<const START: bool, const END: bool>(name: &'static str) -> ScalarUDF {
    let trimmed = form(&[Bytea, Bytea], ResultType::Is(Bytea), |call| {
        call.blobs(each2(call.bytes(0), call.bytes(1), |bytes, set| {
            let mut is_trimmed = [false; 256];
            set.iter().for_each(|byte| is_trimmed[usize::from(*byte)] = true);
            let rest = &bytes[bytes.iter().take_while(|byte| START && is_trimmed[usize::from(**byte)]).count()..];
            Ok(Some(rest[..rest.len() - rest.iter().rev().take_while(|byte| END && is_trimmed[usize::from(**byte)]).count()].to_vec()))
        }))
    });
    Function::udf(name, vec![trimmed])
}
