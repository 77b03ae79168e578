//! `cash_words`: an amount of money in English words.

use arrow::array::AsArray;
use datafusion::logical_expr::ScalarUDF;
use quire_values::money::of_bytes;

use crate::functions::base::overloads::{Function, Kind, ResultType, each1, form};

const SMALL: [&str; 20] = [
    "zero",
    "one",
    "two",
    "three",
    "four",
    "five",
    "six",
    "seven",
    "eight",
    "nine",
    "ten",
    "eleven",
    "twelve",
    "thirteen",
    "fourteen",
    "fifteen",
    "sixteen",
    "seventeen",
    "eighteen",
    "nineteen",
];
const TENS: [&str; 8] = ["twenty", "thirty", "forty", "fifty", "sixty", "seventy", "eighty", "ninety"];
/// What follows each group of three digits, from the lowest. The blank at the end stays also if no group follows, as in PostgreSQL.
const GROUPS: [&str; 6] = ["", " thousand ", " million ", " billion ", " trillion ", " quadrillion "];

pub(super) fn udf() -> ScalarUDF {
    let words = form(&[Kind::Money], ResultType::Is(Kind::Text), |call| {
        call.texts(each1(call.arrays[0].as_fixed_size_binary(), |bytes| Ok(Some(in_words(of_bytes(bytes))))))
    });
    Function::udf("cash_words", vec![words])
}

fn in_words(amount: i64) -> String {
    let (dollars, cents) = (amount.unsigned_abs() / 100, amount.unsigned_abs() % 100);
    let mut whole = String::from(if amount < 0 { "minus " } else { "" });
    for (power, name) in GROUPS.iter().enumerate().rev() {
        let group = dollars / 1000u64.pow(power as u32) % 1000;
        if group > 0 || (dollars == 0 && power == 0) {
            whole.push_str(&below_thousand(group as usize));
            whole.push_str(name);
        }
    }
    whole[..1].make_ascii_uppercase();
    let plural = |count: u64| if count == 1 { "" } else { "s" };
    format!("{whole} dollar{} and {} cent{}", plural(dollars), below_thousand(cents as usize), plural(cents))
}

fn below_thousand(number: usize) -> String {
    match (number / 100, number % 100) {
        (0, small @ ..20) => SMALL[small].to_string(),
        (0, rest) if rest.is_multiple_of(10) => TENS[rest / 10 - 2].to_string(),
        (0, rest) => format!("{} {}", TENS[rest / 10 - 2], SMALL[rest % 10]),
        (hundreds, 0) => format!("{} hundred", SMALL[hundreds]),
        (hundreds, small @ ..20) => format!("{} hundred and {}", SMALL[hundreds], SMALL[small]),
        (hundreds, rest) => format!("{} hundred {}", SMALL[hundreds], below_thousand(rest)),
    }
}
