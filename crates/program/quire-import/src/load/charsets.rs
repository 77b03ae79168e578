//! The encodings in which a text file can be read: those of `encoding_rs`, and the Latin code pages of DOS, which it lacks.

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Read};

use encoding_rs::{Encoding, UTF_8};

use super::lines::Lines;

/// The code page of DOS in the United States.
const CP437: Charset = Charset::Dos {
    name: "cp437",
    upper_half: "ÇüéâäàåçêëèïîìÄÅÉæÆôöòûùÿÖÜ¢£¥₧ƒáíóúñÑªº¿⌐¬½¼¡«»░▒▓│┤╡╢╖╕╣║╗╝╜╛┐\
                 └┴┬├─┼╞╟╚╔╩╦╠═╬╧╨╤╥╙╘╒╓╫╪┘┌█▄▌▐▀αßΓπΣσµτΦΘΩδ∞φε∩≡±≥≤⌠⌡÷≈°∙·√ⁿ²■\u{a0}",
};
/// The code page of DOS in Western Europe.
pub(super) const CP850: Charset = Charset::Dos {
    name: "cp850",
    upper_half: "ÇüéâäàåçêëèïîìÄÅÉæÆôöòûùÿÖÜø£Ø×ƒáíóúñÑªº¿®¬½¼¡«»░▒▓│┤ÁÂÀ©╣║╗╝¢¥┐\
                 └┴┬├─┼ãÃ╚╔╩╦╠═╬¤ðÐÊËÈıÍÎÏ┘┌█▄¦Ì▀ÓßÔÒõÕµþÞÚÛÙýÝ¯´\u{ad}±‗¾¶§÷¸°¨·¹³²■\u{a0}",
};
/// The code page of DOS in Central Europe.
const CP852: Charset = Charset::Dos {
    name: "cp852",
    upper_half: "ÇüéâäůćçłëŐőîŹÄĆÉĹĺôöĽľŚśÖÜŤťŁ×čáíóúĄąŽžĘę¬źČş«»░▒▓│┤ÁÂĚŞ╣║╗╝Żż┐\
                 └┴┬├─┼Ăă╚╔╩╦╠═╬¤đĐĎËďŇÍÎě┘┌█▄ŢŮ▀ÓßÔŃńňŠšŔÚŕŰýÝţ´\u{ad}˝˛ˇ˘§÷¸°¨˙űŘř■\u{a0}",
};

#[derive(Clone, Copy, Debug)]
pub(super) enum Charset {
    Standard(&'static Encoding),
    /// A code page that extends ASCII by the characters of the bytes from 128 to 255.
    Dos {
        name: &'static str,
        upper_half: &'static str,
    },
}

impl Charset {
    pub(super) fn for_label(label: &str) -> Option<Charset> {
        let name = label.to_lowercase().replace("ibm", "cp");
        let dos = [CP437, CP850, CP852].into_iter().find(|page| page.name() == name);
        dos.or_else(|| Encoding::for_label_no_replacement(label.as_bytes()).map(Charset::Standard))
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Charset::Standard(encoding) => encoding.name(),
            Charset::Dos { name, .. } => name,
        }
    }

    pub(super) fn decode(self, bytes: &[u8]) -> String {
        match self {
            Charset::Standard(encoding) => encoding.decode_without_bom_handling(bytes).0.into_owned(),
            Charset::Dos { upper_half, .. } => {
                let characters: Vec<char> = (0..128_u8).map(char::from).chain(upper_half.chars()).collect();
                bytes.iter().map(|byte| characters[usize::from(*byte)]).collect()
            }
        }
    }

    pub(super) fn read_lines(self, bytes: Box<dyn Read>) -> Lines {
        match self {
            Charset::Standard(encoding) => Lines::new(bytes, encoding),
            Charset::Dos { .. } => {
                let reader = DosReader { page: self, bytes: BufReader::new(bytes), decoded: VecDeque::new() };
                Lines::new(Box::new(reader), UTF_8)
            }
        }
    }
}

/// Converts text in a code page to UTF-8.
struct DosReader {
    page: Charset,
    bytes: BufReader<Box<dyn Read>>,
    decoded: VecDeque<u8>,
}

impl Read for DosReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.decoded.is_empty() {
            let buffer = self.bytes.fill_buf()?;
            let length = buffer.len();
            self.decoded = self.page.decode(buffer).into_bytes().into();
            self.bytes.consume(length);
        }
        self.decoded.read(out)
    }
}
