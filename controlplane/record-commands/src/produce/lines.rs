//! Cuts the input into lines, however its bytes arrive. It does no I/O.

use crate::separator::Separator;
use bytes::{Buf, Bytes, BytesMut};
use client::records::RECORD_BYTES_MAX;

const UTF8_MARK: &[u8] = "\u{feff}".as_bytes();
const UTF16_MARKS: [&[u8]; 2] = [b"\xff\xfe", b"\xfe\xff"];

pub(super) struct Lines {
    /// Without it, all of the input is one line.
    delimiter: Option<Separator>,
    /// Removes what Windows adds to a text: a byte order mark, and a carriage return at the end of each line.
    is_text: bool,
    buffer: BytesMut,
    /// No delimiter begins in so many bytes of the buffer.
    searched: usize,
    is_first: bool,
    has_ended: bool,
}

impl Lines {
    pub fn text() -> Lines {
        Lines { is_text: true, ..Lines::exact(Some(Separator::of_byte(b'\n'))) }
    }

    pub fn exact(delimiter: Option<Separator>) -> Lines {
        Lines { delimiter, is_text: false, buffer: BytesMut::new(), searched: 0, is_first: true, has_ended: false }
    }

    /// No bytes mean the end of the input.
    pub fn feed(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
        self.has_ended = bytes.is_empty();
    }

    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// The next complete line, without its delimiter.
    pub fn take(&mut self) -> Result<Option<Bytes>, String> {
        if self.is_text && self.is_first && UTF16_MARKS.iter().any(|mark| self.buffer.starts_with(mark)) {
            let advice = r"convert it with `iconv -f UTF-16 -t UTF-8`, or keep its bytes with --delimiter '\n'";
            return Err(format!("the input is UTF-16; {advice}"));
        }
        let width = self.delimiter.as_ref().map_or(0, |delimiter| delimiter.bytes().len());
        let found = self.delimiter.as_ref().and_then(|delimiter| delimiter.find_in(&self.buffer[self.searched..]));
        let length = found.map_or(self.buffer.len(), |found| self.searched + found);
        if length > RECORD_BYTES_MAX {
            return Err(format!("it exceeds {} MiB; split it", RECORD_BYTES_MAX >> 20));
        }
        let has_rest = length > 0 || (self.is_first && self.delimiter.is_none());
        if found.is_none() && !(self.has_ended && has_rest) {
            self.searched = length.saturating_sub(width);
            return Ok(None);
        }
        if self.is_text && self.is_first && found.is_none() && self.buffer.trim_ascii_end().contains(&b'\r') {
            return Err(r"the lines of the input end with CR alone; add --delimiter '\r', or --input whole".to_owned());
        }
        let mut line = self.buffer.split_to(length).freeze();
        self.buffer.advance(found.map_or(0, |_| width));
        self.searched = 0;
        if std::mem::take(&mut self.is_first) && self.is_text && line.starts_with(UTF8_MARK) {
            line.advance(UTF8_MARK.len());
        }
        if self.is_text && line.ends_with(b"\r") {
            line.truncate(line.len() - 1);
        }
        Ok(Some(line))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(mut lines: Lines, input: &[u8], piece: usize) -> Result<Vec<Bytes>, String> {
        let mut found = Vec::new();
        for bytes in input.chunks(piece).chain([&[][..]]) {
            lines.feed(bytes);
            while let Some(line) = lines.take()? {
                found.push(line);
            }
        }
        Ok(found)
    }

    #[test]
    fn the_lines_do_not_depend_on_how_the_bytes_arrive() -> Result<(), String> {
        let input = "\u{feff}a\r\n\nb\rc\n\n\nd".as_bytes();
        for piece in 1..=input.len() {
            assert_eq!(cut(Lines::text(), input, piece)?, ["a", "", "b\rc", "", "", "d"]);
            assert_eq!(
                cut(Lines::exact(Separator::parse(r"\n\n").ok()), input, piece)?,
                ["\u{feff}a\r", "b\rc", "\nd"]
            );
            assert_eq!(cut(Lines::exact(None), input, piece)?, [input]);
            assert!(cut(Lines::text(), b"\xff\xfea\0\n\0", piece).is_err_and(|error| error.contains("UTF-16")));
        }
        assert!(cut(Lines::text(), b"a\rb\r", 9).is_err_and(|error| error.contains("CR alone")));
        assert_eq!(cut(Lines::text(), b"a\n", 9)?, ["a"]);
        assert_eq!(cut(Lines::exact(None), b"", 9)?, [""]);
        Ok(())
    }
}
