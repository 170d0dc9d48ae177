//! Reads Docker's databases of networks and volumes, which are files of bbolt: a B+ tree of pages, in which every number
//! is little-endian. Pure functions.

/// Marks a page that describes the database.
const MAGIC: u32 = 0xED0C_DAED;
/// Length of a page's header, of an entry in a page, and of a bucket's header.
const HEADER: usize = 16;
/// Types of pages.
const BRANCH: u16 = 1;
const LEAF: u16 = 2;
/// Flag of an entry that contains a bucket.
const BUCKET: u32 = 1;
/// Max height of the tree. Even the smallest pages hold more entries than memory in fewer levels.
const MAX_DEPTH: usize = 32;

/// Keys with their values.
pub(super) type Entries<'a> = Vec<(&'a [u8], &'a [u8])>;

fn bytes<const N: usize>(data: &[u8], at: usize) -> Option<[u8; N]> {
    data.get(at..at.checked_add(N)?)?.try_into().ok()
}

fn u16_at(data: &[u8], at: usize) -> Option<u16> {
    bytes(data, at).map(u16::from_le_bytes)
}

fn u32_at(data: &[u8], at: usize) -> Option<u32> {
    bytes(data, at).map(u32::from_le_bytes)
}

fn u64_at(data: &[u8], at: usize) -> Option<u64> {
    bytes(data, at).map(u64::from_le_bytes)
}

fn size_at(data: &[u8], at: usize) -> Option<usize> {
    usize::try_from(u32_at(data, at)?).ok()
}

/// FNV-1a, the checksum of the pages that describe the database.
fn checksum(data: &[u8]) -> u64 {
    data.iter().fold(0xcbf2_9ce4_8422_2325, |sum, byte| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

/// The state after a transaction. A database has the last two, of which one may be incomplete after a crash.
struct MetaPage {
    page_size: usize,
    root: u64,
    transaction: u64,
}

impl MetaPage {
    /// Reads the page at a position, if it describes the database.
    fn read(data: &[u8], at: usize) -> Option<Self> {
        let meta = data.get(at.checked_add(HEADER)?..)?;
        let is_valid = u32_at(meta, 0)? == MAGIC && checksum(meta.get(..56)?) == u64_at(meta, 56)?;
        let state = Self { page_size: size_at(meta, 8)?, root: u64_at(meta, 16)?, transaction: u64_at(meta, 48)? };
        (is_valid && state.page_size >= HEADER && (at == 0 || at == state.page_size)).then_some(state)
    }
}

struct BoltTree<'a> {
    data: &'a [u8],
    page_size: usize,
    /// Pages that may still be read. Each page has only one parent, so if more are read, the tree is damaged.
    left: usize,
}

impl<'a> BoltTree<'a> {
    fn page(&mut self, id: u64) -> Option<&'a [u8]> {
        self.left = self.left.checked_sub(1)?;
        self.data.get(usize::try_from(id).ok()?.checked_mul(self.page_size)?..)
    }

    /// Adds the entries of a page and of the pages below it, with their flags.
    fn read(&mut self, page: &'a [u8], depth: usize, out: &mut Vec<(u32, &'a [u8], &'a [u8])>) -> Option<()> {
        let (kind, count) = (u16_at(page, 8)?, usize::from(u16_at(page, 10)?));
        for at in (1..=count).map(|number| number * HEADER) {
            if kind == BRANCH && depth < MAX_DEPTH {
                let child = self.page(u64_at(page, at + 8)?)?;
                self.read(child, depth + 1, out)?;
            } else if kind == LEAF {
                let key = at.checked_add(size_at(page, at + 4)?)?;
                let value = key.checked_add(size_at(page, at + 8)?)?;
                let end = value.checked_add(size_at(page, at + 12)?)?;
                out.push((u32_at(page, at)?, page.get(key..value)?, page.get(value..end)?));
            } else {
                return None;
            }
        }
        Some(())
    }
}

/// Returns the entries of a bucket; none if the bucket does not exist. Returns `None` if the database is damaged.
pub(super) fn entries<'a>(data: &'a [u8], bucket: &str) -> Option<Entries<'a>> {
    // The second description is on the second page, whose position depends on the page size in the first one.
    let positions = std::iter::once(0).chain((9..=16).map(|bits| 1 << bits));
    let state = positions.filter_map(|at| MetaPage::read(data, at)).max_by_key(|state| state.transaction)?;
    let mut tree = BoltTree { data, page_size: state.page_size, left: data.len() / state.page_size + 1 };
    let (mut buckets, mut found) = (Vec::new(), Vec::new());
    let root = tree.page(state.root)?;
    tree.read(root, 0, &mut buckets)?;
    let Some((_, _, value)) = buckets.into_iter().find(|(flags, name, _)| flags & BUCKET != 0 && *name == bucket.as_bytes())
    else {
        return Some(Vec::new());
    };
    // A small bucket is stored inline: its only page follows its header.
    let page = match u64_at(value, 0)? {
        0 => value.get(HEADER..)?,
        id => tree.page(id)?,
    };
    tree.read(page, 0, &mut found)?;
    Some(found.into_iter().filter(|(flags, ..)| flags & BUCKET == 0).map(|(_, key, value)| (key, value)).collect())
}
