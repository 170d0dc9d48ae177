//! Log driver `gelf`: JSON messages. Over UDP they are compressed and split into chunks, over TCP they end with a zero
//! byte.

use std::io::Write;

use flate2::Compression as Level;
use flate2::write::{GzEncoder, ZlibEncoder};
use serde_json::{Map, Value, json};

use super::{ContainerFacts, LogLine};

/// Maximum size of a datagram in bytes, as in Docker's driver. Every network transports it without fragmentation.
const CHUNK: usize = 1420;
/// Size of a chunk's header.
const HEAD: usize = 12;
/// Maximum number of chunks in a message. Servers reject longer ones.
const MAX_CHUNKS: usize = 128;

/// Encoding of messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GelfCompression {
    /// Over TCP: uncompressed, with a zero byte at the end.
    Stream,
    /// Uncompressed.
    None,
    /// gzip with a compression level.
    Gzip(u32),
    /// zlib with a compression level.
    Zlib(u32),
}

/// Format of the messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Gelf {
    pub(super) compression: GelfCompression,
}

fn message(about: &ContainerFacts, line: &LogLine) -> Vec<u8> {
    let at = line.time.parse::<jiff::Timestamp>().unwrap_or_default();
    let mut out = Map::new();
    for (key, value) in &about.extra {
        out.insert(format!("_{key}"), Value::from(value.as_str()));
    }
    let fields = json!({
        "version": "1.1", "host": about.hostname, "short_message": line.text,
        // The format specifies milliseconds.
        "timestamp": at.as_millisecond() as f64 / 1000.0, "level": if line.stderr { 3 } else { 6 },
        "_container_id": about.id, "_container_name": about.name, "_image_id": about.image_id, "_image_name": about.image,
        "_command": about.command, "_tag": about.tag, "_created": about.created,
    });
    if let Value::Object(fields) = fields {
        out.extend(fields);
    }
    Value::Object(out).to_string().into_bytes()
}

impl Gelf {
    /// Encodes a record as datagrams, or as one message for TCP. Returns nothing if it exceeds the maximum number of
    /// chunks.
    pub(super) fn encode(&self, about: &ContainerFacts, line: &LogLine, id: [u8; 8]) -> Vec<Vec<u8>> {
        let mut plain = message(about, line);
        let packed = match self.compression {
            GelfCompression::Stream => {
                plain.push(0);
                return vec![plain];
            }
            GelfCompression::None => plain,
            GelfCompression::Gzip(level) => {
                let mut to = GzEncoder::new(Vec::new(), Level::new(level));
                // Writing to memory cannot fail.
                let _ = to.write_all(&plain);
                to.finish().unwrap_or_default()
            }
            GelfCompression::Zlib(level) => {
                let mut to = ZlibEncoder::new(Vec::new(), Level::new(level));
                let _ = to.write_all(&plain);
                to.finish().unwrap_or_default()
            }
        };
        if packed.len() <= CHUNK {
            return vec![packed];
        }
        let chunks: Vec<&[u8]> = packed.chunks(CHUNK - HEAD).collect();
        let Some(count) = u8::try_from(chunks.len()).ok().filter(|n| usize::from(*n) <= MAX_CHUNKS) else { return Vec::new() };
        let one = |(number, data): (u8, &&[u8])| [&[0x1e, 0x0f][..], &id, &[number, count], data].concat();
        (0..count).zip(&chunks).map(one).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    fn line(text: &str) -> LogLine {
        LogLine { stderr: true, time: "2026-01-01T00:00:00.25Z".into(), text: text.into(), part: None }
    }

    #[test]
    fn messages_are_compressed_and_split_into_chunks() {
        let about = ContainerFacts {
            name: "web".into(),
            extra: [("zone".to_owned(), "a".to_owned())].into(),
            ..ContainerFacts::default()
        };
        let stream = Gelf { compression: GelfCompression::Stream }.encode(&about, &line("hi"), [0; 8]).remove(0);
        assert_eq!(stream.last(), Some(&0));
        let value: Value = serde_json::from_slice(&stream[..stream.len() - 1]).expect("JSON");
        assert_eq!((&value["short_message"], &value["level"], &value["_zone"]), (&json!("hi"), &json!(3), &json!("a")));
        assert_eq!(value["timestamp"], json!(1_767_225_600.25));
        let packed = Gelf { compression: GelfCompression::Gzip(1) }.encode(&about, &line("hi"), [0; 8]).remove(0);
        let mut text = String::new();
        flate2::read::GzDecoder::new(&packed[..]).read_to_string(&mut text).expect("gzip");
        assert!(text.contains("\"short_message\":\"hi\""));
        let long = line(&"x".repeat(5000));
        let chunks = Gelf { compression: GelfCompression::None }.encode(&about, &long, [7; 8]);
        assert_eq!(chunks.len(), 4);
        assert!(
            chunks
                .iter()
                .enumerate()
                .all(|(i, c)| c[..2] == [0x1e, 0x0f] && c[2..10] == [7; 8] && c[10] == i as u8 && c[11] == 4)
        );
        let whole: Vec<u8> = chunks.iter().flat_map(|c| c[12..].to_vec()).collect();
        assert!(serde_json::from_slice::<Value>(&whole).is_ok());
        let endless = line(&"x".repeat(400_000));
        assert!(Gelf { compression: GelfCompression::None }.encode(&about, &endless, [7; 8]).is_empty());
    }
}
