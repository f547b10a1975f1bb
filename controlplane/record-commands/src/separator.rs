//! The bytes between two fields or records, as users type them.

/// It is never empty.
#[derive(Clone, Debug)]
pub(super) struct Separator(Vec<u8>);

impl Separator {
    pub fn of_byte(byte: u8) -> Separator {
        Separator(vec![byte])
    }

    pub fn parse(text: &str) -> Result<Separator, &'static str> {
        const ADVICE: &str = r"write at least one character; \t, \n, \r, \0 and \\ are the only escapes";
        let mut typed = text.bytes();
        let mut bytes = Vec::new();
        while let Some(byte) = typed.next() {
            bytes.push(match (byte == b'\\').then(|| typed.next()) {
                None | Some(Some(b'\\')) => byte,
                Some(Some(b't')) => b'\t',
                Some(Some(b'n')) => b'\n',
                Some(Some(b'r')) => b'\r',
                Some(Some(b'0')) => 0,
                Some(_) => return Err(ADVICE),
            });
        }
        if bytes.is_empty() { Err(ADVICE) } else { Ok(Separator(bytes)) }
    }

    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    pub fn find_in(&self, bytes: &[u8]) -> Option<usize> {
        match self.bytes() {
            [byte] => memchr::memchr(*byte, bytes),
            several => memchr::memmem::find(bytes, several),
        }
    }
}
