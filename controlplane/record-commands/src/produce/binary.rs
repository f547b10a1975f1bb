//! Notices binary data at the start of an input that is about to be cut into lines.

const SEARCHED_BYTES: usize = 64 << 10;

pub(super) const WARNING: &str = "warning: the input looks binary, and is cut into a record at each line end; \
    add --input whole to send it as one value, or --input text to silence this";

#[derive(Default)]
pub(super) struct BinaryWatch {
    seen: usize,
    has_control: bool,
    has_line_end: bool,
}

impl BinaryWatch {
    /// Takes the next bytes of the input. Returns true at most once.
    pub fn notices(&mut self, bytes: &[u8]) -> bool {
        // `Lines` refuses UTF-16 with its own advice.
        if self.seen == 0 && matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) {
            self.seen = SEARCHED_BYTES;
        }
        let searched = &bytes[..bytes.len().min(SEARCHED_BYTES - self.seen)];
        let had_noticed = self.has_control && self.has_line_end;
        self.seen += searched.len();
        // A text may have tabs, page breaks, and the escapes of colours.
        self.has_control |= searched.iter().any(|byte| matches!(byte, 0..=8 | 0x0e..=0x1a | 0x1c..=0x1f));
        self.has_line_end |= if self.has_control { bytes } else { searched }.contains(&b'\n');
        self.has_control && self.has_line_end && !had_noticed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings(input: &[u8], piece: usize) -> usize {
        let mut watch = BinaryWatch::default();
        input.chunks(piece).filter(|bytes| watch.notices(bytes)).count()
    }

    #[test]
    fn only_binary_data_with_a_line_end_gives_one_warning() {
        for piece in [2, 100] {
            assert_eq!(warnings(b"\0\0\0\0\x07\0\x0a\x05Alice\x0a\x01", piece), 1);
            assert_eq!(warnings(b"\x0a\x05Alice", piece), 1);
            assert_eq!(warnings(b"\0\0\0\0\x07\x02", piece), 0);
            assert_eq!(warnings(b"caf\xe9\t\x1b[1mbold\r\n\x0c\n", piece), 0);
            assert_eq!(warnings(b"\xff\xfea\0\n\0", piece), 0);
        }
    }
}
