//! Sparse files in the formats of GNU tar. The archive has only the parts with data, and a map of their positions.

use std::io::{self, Read};

use crate::reader::Records;

/// Size of an archive's blocks. The map of PAX version 1.0 fills whole blocks.
const BLOCK: usize = 512;
/// Max number of parts with data. Their map takes 4 MiB of memory, and a file with more parts has at least 2 GiB.
pub(crate) const MAX_PARTS: usize = 1 << 18;

/// Description of a sparse file.
#[derive(Debug, Default)]
pub(crate) struct Sparse {
    /// Path of the file. The entry itself may have another one, for programs that do not know the format.
    pub(crate) path: Option<Vec<u8>>,
    /// Size of the whole file in bytes.
    pub(crate) size: u64,
    /// Offsets and lengths in turn. `None` if they are in front of the data (PAX version 1.0).
    pub(crate) map: Option<Vec<u64>>,
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("sparse file: {why}"))
}

fn number(text: &[u8]) -> io::Result<u64> {
    std::str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or_else(|| invalid("malformed number"))
}

impl Sparse {
    /// Returns the description of a sparse file, or `None` for other entries.
    pub(crate) fn of(records: &Records) -> io::Result<Option<Self>> {
        let (mut found, mut map, mut is_inside) = (None::<Self>, Vec::new(), false);
        for (key, value) in records.iter() {
            let Some(key) = key.strip_prefix(b"GNU.sparse.") else { continue };
            let sparse = found.get_or_insert_default();
            match key {
                b"major" => is_inside = value == b"1",
                b"name" => sparse.path = Some(value.to_vec()),
                b"size" | b"realsize" => sparse.size = number(value)?,
                b"map" => map = value.split(|b| *b == b',').map(number).collect::<io::Result<_>>()?,
                // Version 0.0 has a record for each number.
                b"offset" | b"numbytes" => map.push(number(value)?),
                _ => {}
            }
        }
        Ok(found.map(|sparse| Self { map: (!is_inside).then_some(map), ..sparse }))
    }

    /// Returns offset and length of each part. `data` is the content of the entry; the map is removed from it.
    pub(crate) fn parts<R: Read>(&self, data: &mut R) -> io::Result<impl Iterator<Item = (u64, u64)> + use<R>> {
        let map = match &self.map {
            Some(map) => map.clone(),
            None => read_map(data)?,
        };
        let mut end = 0;
        for part in map.chunks(2) {
            let [offset, length] = part else { return Err(invalid("incomplete map")) };
            let next = offset.checked_add(*length).filter(|next| *offset >= end && *next <= self.size);
            end = next.ok_or_else(|| invalid("its parts overlap or exceed its size"))?;
        }
        let mut map = map.into_iter();
        Ok(std::iter::from_fn(move || map.next().zip(map.next())))
    }
}

/// Reads the map in front of the data: the number of parts, then offset and length of each, one number a line.
fn read_map(data: &mut impl Read) -> io::Result<Vec<u64>> {
    let (mut map, mut line, mut expected) = (Vec::new(), Vec::new(), None);
    loop {
        let mut block = [0; BLOCK];
        data.read_exact(&mut block)?;
        for byte in block {
            if byte != b'\n' {
                line.push(byte);
                continue;
            }
            let value = number(&line)?;
            line.clear();
            match expected {
                None => {
                    expected =
                        Some(usize::try_from(value).ok().filter(|n| *n <= MAX_PARTS).ok_or_else(|| invalid("too many parts"))?)
                }
                Some(_) => map.push(value),
            }
            if expected.is_some_and(|parts| map.len() == 2 * parts) {
                return Ok(map);
            }
        }
        if line.len() > BLOCK {
            return Err(invalid("malformed map"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(size: u64, map: Option<Vec<u64>>, mut data: &[u8]) -> io::Result<Vec<(u64, u64)>> {
        Ok(Sparse { path: None, size, map }.parts(&mut data)?.collect())
    }

    #[test]
    fn maps_are_read_from_records_and_from_the_data() {
        assert_eq!(parts(7, Some(vec![1, 2, 4, 1, 7, 0]), b"").expect("valid"), [(1, 2), (4, 1), (7, 0)]);
        assert_eq!(parts(2, Some(vec![]), b"").expect("only a hole"), []);
        let mut inside = b"1\n2\n3\n".to_vec();
        inside.resize(BLOCK, 0);
        assert_eq!(parts(5, None, &inside).expect("valid"), [(2, 3)]);
    }

    #[test]
    fn malformed_maps_are_rejected() {
        for map in [vec![0], vec![0, 9], vec![2, 1, 1, 1], vec![u64::MAX, 2]] {
            assert!(parts(4, Some(map.clone()), b"").is_err(), "{map:?}");
        }
        for head in ["99999999999\n", "x\n", "1\n"] {
            let mut inside = head.as_bytes().to_vec();
            inside.resize(BLOCK, 0);
            assert!(parts(4, None, &inside).is_err(), "{head}");
        }
    }
}
