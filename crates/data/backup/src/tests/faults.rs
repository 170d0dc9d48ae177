//! A storage that gives wrong answers: each backup that is reported as good can be restored.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;

use super::*;

/// Random numbers from a seed.
struct Dice(AtomicU64);

impl Dice {
    fn below(&self, limit: usize) -> usize {
        let bytes = noise(self.0.fetch_add(1, Ordering::Relaxed), 2);
        usize::from(u16::from_le_bytes([bytes[0], bytes[1]])) % limit
    }
}

/// Loses, shortens or changes what it stores and returns, and fails, in one of `rate` calls for each kind of fault.
struct Faulty {
    inner: Arc<dyn Storage>,
    dice: Dice,
    rate: usize,
    /// Like another node, it lists no sizes.
    has_sizes: bool,
}

impl Faulty {
    fn strikes(&self) -> bool {
        self.dice.below(self.rate) == 0
    }

    fn fails(&self) -> io::Result<()> {
        if self.strikes() { Err(io::Error::other("503")) } else { Ok(()) }
    }

    /// Each caller changes another bit, so that two faults do not cancel each other.
    fn garbled(&self, mut bytes: Vec<u8>, bit: u8) -> Vec<u8> {
        let middle = bytes.len() / 2;
        if self.strikes() {
            bytes.truncate(middle);
        } else if self.strikes() && middle > 0 {
            bytes[middle] ^= bit;
        }
        bytes
    }
}

impl Storage for Faulty {
    fn read(&self, name: &str, part: Part) -> io::Result<Vec<u8>> {
        self.fails()?;
        if self.strikes() { Err(io::ErrorKind::NotFound.into()) } else { Ok(self.garbled(self.inner.read(name, part)?, 2)) }
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        if !self.strikes() {
            self.inner.write(name, &self.garbled(bytes.to_vec(), 4))?;
        }
        self.fails()
    }

    fn create(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        if self.inner.read(name, Part::All).is_ok() {
            Err(io::ErrorKind::AlreadyExists.into())
        } else {
            self.write(name, bytes)
        }
    }

    fn sizes(&self, path: &str) -> io::Result<BTreeMap<String, Option<u64>>> {
        self.fails()?;
        let mut sizes = if self.strikes() { BTreeMap::new() } else { self.inner.sizes(path)? };
        if !self.has_sizes {
            sizes.values_mut().for_each(|size| *size = None);
        }
        Ok(sizes)
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        Ok(self.sizes(path)?.into_keys().collect())
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        self.fails().and_then(|()| self.inner.delete(name))
    }

    fn clean(&self, path: &str) -> io::Result<()> {
        self.inner.clean(path)
    }
}

/// Damages a pack or the object `format`.
fn damage_stored(bed: &Bed, dice: &Dice) {
    let mut names: Vec<String> = bed.packs().iter().map(|pack| format!("v/packs/{pack}")).collect();
    names.push("v/format".to_owned());
    let name = &names[dice.below(names.len())];
    let Some(bytes) = bed.storage.read(name, Part::All).ok().filter(|bytes| !bytes.is_empty()) else { return };
    match dice.below(3) {
        0 => bed.storage.delete(name).expect("deleted"),
        1 => bed.storage.write(name, &bytes[..dice.below(bytes.len())]).expect("written"),
        _ => damage::change(&*bed.storage, name),
    }
}

/// Makes backups of changing files. Returns how many have succeeded, and how many have failed.
fn run(seed: u64) -> (u32, u32) {
    let (bed, dice) = (Bed::new(), Dice(AtomicU64::new(seed << 32)));
    let (inner, damages_stored) = (Arc::clone(&bed.storage), seed.is_multiple_of(2));
    let faulty = Faulty { inner, dice: Dice(AtomicU64::new(!seed << 32)), rate: 80, has_sizes: seed % 4 < 2 };
    let faulty: Arc<dyn Storage> = Arc::new(faulty);
    let (mut good, mut failed) = (vec![(bed.back_up(), Vec::new())], 0);
    for step in 1..=10 {
        fs::write(bed.at(&dice.below(4).to_string()), noise(seed * 100 + step, dice.below(40_000))).expect("written");
        if damages_stored {
            damage_stored(&bed, &dice);
        }
        let before = bed.storage.list("v/backups").expect("listed");
        let made = BackupWriter::begin(&faulty, "v", KEY, &writer("host1", "1"), Arc::default()).and_then(|mut writer| {
            let sender = TreeSender::new(8 << 10).pass(&bed.at(""), &mut writer)?;
            publish(writer, &sender, step.cast_signed() * 86_400)
        });
        let Ok(backup) = made else {
            // A restore may find a failed backup whose removal has failed, too.
            let left = bed.storage.list("v/backups").expect("listed").into_iter().filter(|name| !before.contains(name));
            left.for_each(|name| bed.storage.delete(&format!("v/backups/{name}")).expect("deleted"));
            failed += 1;
            continue;
        };
        let listed = bed.repository().backups().expect("listed").pop().expect("a backup");
        assert!(listed.time == backup.time && !listed.is_damaged, "seed {seed}, step {step}: {listed:?}");
        let restored = bed.restore(&listed).unwrap_or_else(|e| panic!("seed {seed}, step {step}: {e}"));
        assert_same(&bed.at(""), &restored);
        let mut files = Vec::new();
        tree(&restored, &restored, &mut files);
        good.push((listed, files));
        // It may fail, but must delete none of these backups.
        let _ = Repository::open(Arc::clone(&faulty), "v", KEY)
            .and_then(|repository| repository.prune(&"99d".parse()?, &writer("host1", "1")));
    }
    assert_eq!(bed.repository().backups().expect("listed").len(), good.len(), "seed {seed}");
    for (backup, files) in good.iter().filter(|_| !damages_stored) {
        let (restored, mut found) = (bed.restore(backup).unwrap_or_else(|e| panic!("seed {seed}: {e}")), Vec::new());
        tree(&restored, &restored, &mut found);
        assert!(found == *files, "seed {seed}: the files differ");
    }
    // No fault prevents later backups.
    assert_same(&bed.at(""), &bed.restore(&bed.back_up()).expect("restored"));
    (10 - failed, failed)
}

/// `SKEP_SEEDS=1000` tries more faults.
#[test]
fn each_backup_that_succeeds_can_be_restored() {
    let seeds = std::env::var("SKEP_SEEDS").map_or(12, |seeds| seeds.parse().expect("a number"));
    let (good, failed) = (0..seeds).map(run).fold((0, 0), |sum, run| (sum.0 + run.0, sum.1 + run.1));
    println!("{good} backups succeeded, {failed} failed");
    assert!(good > 10 && failed > 10, "the faults are too frequent or too rare: {good} succeeded, {failed} failed");
}

#[test]
fn group_is_published_completely_or_not_at_all() {
    let bed = Bed::new();
    let verified = |volume| {
        let mut writer = BackupWriter::begin(&bed.storage, volume, KEY, &writer("host1", "1"), Arc::default()).expect("begun");
        let sender = TreeSender::new(8 << 10).pass(&bed.at(""), &mut writer).expect("passed");
        writer.finish(sender.files(), Source::default()).expect("finished")
    };
    let group = vec![verified("v"), verified("log")];
    bed.storage.delete("log/lock").expect("deleted");
    VerifiedBackup::publish(group).expect_err("the second lock is lost");
    assert_eq!(bed.repository().backups().expect("listed"), []);
}

#[test]
fn size_of_a_pack_is_found_without_a_list() {
    let bed = Bed::new();
    bed.storage.write("pack", b"four").expect("written");
    assert_eq!([3, 4, 5].map(|size| pack::has_size(&*bed.storage, "pack", size).expect("read")), [false, true, false]);
}
