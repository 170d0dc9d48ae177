//! Decompression of archives. Formats are recognised by their first bytes, not by file names.

use std::io::{self, BufRead, BufReader, Read};

use bzip2::bufread::MultiBzDecoder;
use flate2::bufread::MultiGzDecoder;
use lzma_rust2::XzReader;
use zstd::stream::raw::{Decoder, Operation};

/// Buffer size of the decompressors in bytes. Larger buffers measured no faster.
const BUFFER: usize = 128 * 1024;
/// Max window of a stream in bytes: the part of the output that its decompressor keeps in memory. The highest presets of `xz`
/// and `zstd` need this much.
const MAX_WINDOW: u64 = 128 << 20;
/// Max window for streams that have been very small so far. Otherwise, some kilobytes could fill the memory.
const MAX_EARLY_WINDOW: u64 = 32 << 20;
/// Size in bytes from which a stream may use [`MAX_WINDOW`].
const EARLY: u64 = 1 << 20;
/// Max memory in KiB of the `xz` decompressor besides the window, for its buffers.
const XZ_BUFFERS: u64 = 1 << 10;
/// Max memory in KiB for the dictionary of an xz stream. The highest preset of `xz` needs 65 MiB.
const MAX_XZ_MEMORY: u64 = 68 << 10;

/// Compression format of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// Not compressed, or in a format that container engines do not support.
    None,
    /// gzip
    Gzip,
    /// bzip2
    Bzip2,
    /// xz
    Xz,
    /// Zstandard
    Zstd,
}

impl Compression {
    /// Length of the longest byte sequence by which a format is recognised.
    pub const MAX_MAGIC: u64 = 6;

    /// Returns the format of a stream that begins with these bytes.
    #[must_use]
    pub fn of(head: &[u8]) -> Self {
        match head {
            [0x1f, 0x8b, ..] => Self::Gzip,
            [b'B', b'Z', b'h', ..] => Self::Bzip2,
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => Self::Xz,
            [0x28, 0xb5, 0x2f, 0xfd, ..] => Self::Zstd,
            // A skippable frame, with which `pzstd` begins its output.
            [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Self::Zstd,
            _ => Self::None,
        }
    }
}

/// Decompresses a stream in any format of [`Compression`]. Other streams pass unchanged. Concatenated streams are read
/// to the end of the last one.
///
/// # Errors
/// The stream cannot be read.
pub fn decompress<'a>(reader: impl Read + Send + 'a) -> io::Result<Box<dyn Read + Send + 'a>> {
    decompress_within(reader, MAX_WINDOW)
}

/// Like [`decompress`], but reading fails if the decompressor has to keep more than `window` bytes of the stream in memory.
/// Some formats need up to twice the memory.
///
/// # Errors
/// As for [`decompress`].
pub fn decompress_within<'a>(mut reader: impl Read + Send + 'a, window: u64) -> io::Result<Box<dyn Read + Send + 'a>> {
    let mut start = Vec::new();
    (&mut reader).take(Compression::MAX_MAGIC).read_to_end(&mut start)?;
    let format = Compression::of(&start);
    let reader = BufReader::with_capacity(BUFFER, io::Cursor::new(start).chain(reader));
    Ok(match format {
        Compression::None => Box::new(reader),
        Compression::Gzip => Box::new(MultiGzDecoder::new(reader)),
        Compression::Bzip2 => Box::new(MultiBzDecoder::new(reader)),
        Compression::Xz => {
            let memory = MAX_XZ_MEMORY.min((window >> 10) + XZ_BUFFERS);
            Box::new(XzReader::new_mem_limit(reader, true, u32::try_from(memory).unwrap_or(u32::MAX)))
        }
        Compression::Zstd => {
            Box::new(ZstdReader { source: reader, decoder: Decoder::new()?, max_window: window, window: 0, frame: None })
        }
    })
}

/// Decompresses a Zstandard stream, which may consist of several frames.
struct ZstdReader<R> {
    source: R,
    decoder: Decoder<'static>,
    max_window: u64,
    /// Window of the current frame in bytes.
    window: u64,
    /// Its bytes that were read, and those that they have given. `None` between frames.
    frame: Option<(u64, u64)>,
}

fn too_large(window: u64) -> io::Error {
    io::Error::other(format!("zstd: the stream needs a window of {window} bytes: compress it with level 19 or lower"))
}

impl<R: BufRead> ZstdReader<R> {
    /// Reads the first bytes of a frame, up to those that determine its window, which the library does not tell.
    fn frame_head(&mut self) -> io::Result<Vec<u8>> {
        let mut head = vec![0; 5];
        self.source.read_exact(&mut head)?;
        if head[..4] != [0x28, 0xb5, 0x2f, 0xfd] {
            return Ok(head);
        }
        let descriptor = head[4];
        let is_single = descriptor & 0x20 != 0;
        let size = match descriptor >> 6 {
            0 => usize::from(is_single),
            bits => 1 << bits,
        };
        let dictionary = [0, 1, 2, 4][usize::from(descriptor & 3)];
        head.resize(5 + usize::from(!is_single) + dictionary + size, 0);
        self.source.read_exact(&mut head[5..])?;
        self.window = if is_single {
            // The window is the whole content.
            let content = head[head.len() - size..].iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
            content + if size == 2 { 256 } else { 0 }
        } else {
            let base = 1u64 << (10 + (head[5] >> 3));
            base + base / 8 * u64::from(head[5] & 7)
        };
        if self.window > self.max_window { Err(too_large(self.window)) } else { Ok(head) }
    }
}

impl<R: BufRead> Read for ZstdReader<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        while !buf.is_empty() && (self.frame.is_some() || !self.source.fill_buf()?.is_empty()) {
            let Some((read, written)) = self.frame else {
                let head = self.frame_head()?;
                self.decoder.run_on_buffers(&head, &mut [])?;
                self.frame = Some((0, 0));
                continue;
            };
            let step = self.decoder.run_on_buffers(self.source.fill_buf()?, buf)?;
            self.source.consume(step.bytes_read);
            let (read, written) = (read + step.bytes_read as u64, written + step.bytes_written as u64);
            self.frame = (step.remaining > 0).then_some((read, written));
            // A small stream must not fill a large window.
            if read < EARLY && self.window.min(written) > MAX_EARLY_WINDOW {
                return Err(too_large(self.window));
            } else if step.bytes_written > 0 {
                return Ok(step.bytes_written);
            } else if step.bytes_read == 0 && self.frame.is_some() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(0)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::process::{Command, Stdio};

    use super::*;

    /// Compresses bytes with a program, or returns `None` if it is not installed.
    fn compress(program: &str, bytes: &[u8]) -> Option<Vec<u8>> {
        let mut child = Command::new(program).arg("-c").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().ok()?;
        let mut input = child.stdin.take().expect("piped");
        let copy = bytes.to_vec();
        let writer = std::thread::spawn(move || input.write_all(&copy));
        let output = child.wait_with_output().expect("the compressor runs");
        writer.join().expect("no panic").expect("all input is read");
        Some(output.stdout)
    }

    #[test]
    fn decompress_reads_concatenated_streams_of_every_format() {
        let text: Vec<u8> = (0..300_000u32).flat_map(|n| (n / 7).to_le_bytes()).collect();
        let (first, second) = text.split_at(700_001);
        for (program, format) in [
            ("cat", Compression::None),
            ("gzip", Compression::Gzip),
            ("bzip2", Compression::Bzip2),
            ("xz", Compression::Xz),
            ("zstd", Compression::Zstd),
        ] {
            let compressed = if program == "cat" {
                text.clone()
            } else {
                let Some(start) = compress(program, first) else { continue };
                [start, compress(program, second).expect("installed")].concat()
            };
            assert_eq!(Compression::of(&compressed), format);
            let mut out = Vec::new();
            decompress(&compressed[..]).expect("readable").read_to_end(&mut out).expect(program);
            assert!(out == text, "{program}: {} bytes", out.len());
            if program != "cat" {
                let cut = &compressed[..compressed.len() / 3];
                assert!(decompress(cut).expect("readable").read_to_end(&mut Vec::new()).is_err(), "{program}, truncated");
            }
        }
    }

    /// Max size in bytes of a block in a Zstandard stream.
    const ZSTD_BLOCK: u64 = 128 << 10;

    /// A Zstandard stream with a window of 2^`log` bytes, which consists of `blocks` blocks of equal bytes.
    fn zstd_bomb(log: u8, blocks: usize) -> Vec<u8> {
        let block = |is_last: u32| ((128u32 << 10 << 3) | 1 << 1 | is_last).to_le_bytes();
        let mut bytes = vec![0x28, 0xb5, 0x2f, 0xfd, 0, (log - 10) << 3];
        for number in 1..=blocks {
            bytes.extend_from_slice(&block(u32::from(number == blocks))[..3]);
            bytes.push(0);
        }
        bytes
    }

    #[test]
    fn small_streams_cannot_fill_a_large_window() {
        let read = |log: u8, blocks: usize| {
            let bytes = zstd_bomb(log, blocks);
            let size = io::copy(&mut decompress(&bytes[..]).expect("readable"), &mut io::sink());
            size.map_err(|e| e.to_string())
        };
        assert_eq!(read(23, 1_000), Ok(1_000 * ZSTD_BLOCK));
        assert_eq!(read(27, 100), Ok(100 * ZSTD_BLOCK), "the window is not full");
        assert!(read(27, 1_000).expect_err("full").contains("window of 134217728 bytes"));
        assert!(read(31, 1).expect_err("never supported").contains("window of 2147483648 bytes"));
        let bomb = zstd_bomb(23, 1);
        let mut small = decompress_within(&bomb[..], 1 << 20).expect("readable");
        assert!(small.read(&mut [0]).is_err());
    }

    #[test]
    fn zstd_block_cannot_exceed_its_size() {
        let block = |kind: u32, is_last: bool, content: &[u8]| {
            let head = u32::try_from(content.len()).unwrap() << 3 | kind << 1 | u32::from(is_last);
            [&head.to_le_bytes()[..3], content].concat()
        };
        let read = |matches: u8| {
            // No literals, and equal matches of 65,539 bytes. Each takes two bytes.
            let copies = [&[0, matches, 0x54, 0, 0, 52][..], &vec![0; 2 * usize::from(matches)], &[1]].concat();
            let bytes = [vec![0x28, 0xb5, 0x2f, 0xfd, 0, 13 << 3], block(0, false, &[7; 8]), block(2, true, &copies)].concat();
            io::copy(&mut decompress(&bytes[..]).expect("readable"), &mut io::sink()).ok()
        };
        assert_eq!([1, 2, 127].map(read), [Some(8 + 65_539), None, None]);
    }

    #[test]
    fn zstd_skips_frames_without_content() {
        let Some(frame) = compress("zstd", b"text") else { return };
        let skipped =
            [&[0x50, 0x2a, 0x4d, 0x18, 3, 0, 0, 0, 1, 2, 3][..], &frame, &[0x51, 0x2a, 0x4d, 0x18, 0, 0, 0, 0]].concat();
        let mut out = Vec::new();
        decompress(&skipped[..]).expect("readable").read_to_end(&mut out).expect("skippable frames");
        assert_eq!(out, b"text");
    }
}
