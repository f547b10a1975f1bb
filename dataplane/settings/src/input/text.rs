//! Reads a text file as editors on any system save it.

use base::FileError;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The largest file of settings. One with all of Kafka's settings and their documentation has less than 1 MiB.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Reads a file of settings. `doing` begins the message of an error.
pub fn read_settings_file(doing: &'static str, path: &Path) -> Result<String, FileError> {
    let read = || {
        let mut bytes = Vec::new();
        File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(io::Error::other(format!("a file of settings has at most {} MiB", FILE_BYTES_MAX >> 20)));
        }
        let text = decode(&bytes);
        if text.contains('\0') {
            return Err(io::Error::other("this is not a text file; save it as UTF-8"));
        }
        Ok(text)
    };
    read().map_err(FileError::on(doing, path))
}

/// The text without a byte order mark, and with LF at the end of each line.
fn decode(bytes: &[u8]) -> String {
    let text = match bytes {
        [0xFF, 0xFE, rest @ ..] => utf_16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => utf_16(rest, u16::from_be_bytes),
        _ => {
            let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
            bytes.split_inclusive(|byte| matches!(byte, b'\n' | b'\r')).map(utf_8_or_latin_1).collect()
        }
    };
    text.replace("\r\n", "\n").replace('\r', "\n")
}

fn utf_16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    let units: Vec<u16> = bytes.as_chunks::<2>().0.iter().copied().map(unit).collect();
    String::from_utf16_lossy(&units)
}

/// Decides for each line, so that a comment in Latin-1 does not change a path in UTF-8.
fn utf_8_or_latin_1(line: &[u8]) -> String {
    str::from_utf8(line).map_or_else(|_| line.iter().copied().map(char::from).collect(), str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_and_line_end_gives_the_same_text() {
        let text = "# Größe\na=é\n";
        let wide = |bytes: fn(u16) -> [u8; 2]| format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect();
        let files: [Vec<u8>; 7] = [
            format!("\u{feff}{text}").into(),
            text.replace('\n', "\r\n").into(),
            text.replace('\n', "\r").into(),
            b"# Gr\xf6\xdfe\na=\xe9\n".into(),
            b"# Gr\xf6\xdfe\na=\xc3\xa9\n".into(),
            wide(u16::to_le_bytes),
            wide(u16::to_be_bytes),
        ];
        for bytes in files {
            assert_eq!(decode(&bytes), text, "{bytes:x?}");
        }
    }

    #[test]
    fn a_binary_or_huge_file_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (length, reason) in [(100, "not a text file"), (FILE_BYTES_MAX + 1, "at most 16 MiB")] {
            file.as_file().set_len(length).unwrap();
            let error = read_settings_file("reading", file.path()).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
