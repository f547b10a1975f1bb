//! The bytes of a bundle: a tar archive with gzip. All that enters it passes `secrets`.

use super::secrets::{hide_in_json, hide_in_urls};
use client::ClientResult;
use flate2::write::GzEncoder;
use serde::Serialize;
use serde_json::{Value, json};
use std::io;

const CONTENTS: &str = "contents.json";

/// A file in the archive, or one that is missing.
#[derive(Clone, Serialize)]
pub(super) struct Part {
    pub name: String,
    /// `None` if the archive lacks the file.
    pub size_bytes: Option<u64>,
    /// Why the file is missing or incomplete.
    pub note: Option<String>,
}

pub(super) struct Archive {
    tar: tar::Builder<GzEncoder<Vec<u8>>>,
    /// All files lie in this folder.
    folder: String,
    time: jiff::Timestamp,
    parts: Vec<Part>,
}

impl Archive {
    pub fn new(folder: String, time: jiff::Timestamp) -> Archive {
        Archive {
            tar: tar::Builder::new(GzEncoder::new(Vec::new(), flate2::Compression::default())),
            folder,
            time,
            parts: Vec::new(),
        }
    }

    /// An error of the cluster becomes the note of the part. Only an error of the archive is returned.
    pub fn add_json(&mut self, name: &str, content: ClientResult<Value>) -> io::Result<()> {
        let text = content.map(|mut value| {
            hide_in_json(&mut value);
            format!("{value:#}\n")
        });
        self.add(name, text)
    }

    pub fn add_text(&mut self, name: &str, content: ClientResult<String>) -> io::Result<()> {
        self.add(name, content.map(|text| hide_in_urls(&text)))
    }

    /// The last part lacks something.
    pub fn note_gap(&mut self, reason: &str) {
        if let Some(part) = self.parts.last_mut() {
            part.note.get_or_insert_with(|| hide_in_urls(reason));
        }
    }

    fn add(&mut self, name: &str, content: ClientResult<String>) -> io::Result<()> {
        let size_bytes = content.as_ref().ok().map(|text| text.len() as u64);
        self.parts.push(Part { name: name.to_owned(), size_bytes, note: None });
        let text = match content {
            Ok(text) => text,
            Err(error) => {
                self.note_gap(&error.to_string());
                return Ok(());
            }
        };
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(self.time.as_second().unsigned_abs());
        self.tar.append_data(&mut header, format!("{}/{name}", self.folder), text.as_bytes())
    }

    /// Adds the list of the parts, and returns it with the bytes of the file.
    pub fn finish(mut self) -> io::Result<(Vec<Part>, Vec<u8>)> {
        let contents = json!({ "written_at": format!("{:.0}", self.time), "parts": self.parts });
        self.add_json(CONTENTS, Ok(contents))?;
        Ok((self.parts, self.tar.into_inner()?.finish()?))
    }
}
