//! Backups and restores beside those of restic, each with its defaults. Both read the same files from the cache, and a restore includes
//! the sync.

use std::path::Path;
use std::time::Instant;

use skep_e2e::testbed::Testbed;

use super::median;
use super::store::{ObjectStore, program};

const ROUNDS: usize = 3;
/// Name, script that fills the directory with `$MB` megabytes, and the file in which one block changes.
const KINDS: [(&str, &str, &str); 3] = [
    ("large", "openssl rand -hex $((MB << 19)) > file", "file"),
    (
        "small",
        "for dir in $(seq $((MB / 10 + 1))); do mkdir $dir; openssl rand -hex 2000000 | split -a 3 -b 4000 - $dir/; done",
        "1/aaa",
    ),
    (
        "database",
        "chown nobody . && setpriv --reuid nobody --clear-groups sh -c 'cd /proc/self/cwd; D=$(mktemp -d); initdb -A trust -D $D/pg && \
         pg_ctl -D $D/pg -l $D/log -o \"-k $D -h \\\"\\\"\" start && pgbench -h $D -iq -s $((MB / 30 + 1)) postgres && pg_ctl -D $D/pg stop && \
         mv $D/pg . && rm -r $D'",
        "pg/global/1262",
    ),
];

/// `only` selects kinds of files and of targets.
pub(super) fn compare(bin: &Path, megabytes: u64, only: &[&str]) -> bool {
    let bed = Testbed::bare(1, &[]);
    let (store, disk) = (ObjectStore::start(&bed), bed.disk().display());
    let start = format!(
        "{} export MB={megabytes} PATH={}:$PATH RESTIC_PASSWORD_FILE=$PWD/key RESTIC_CACHE_DIR={disk}/cache; restic() {{ {} -q \"$@\"; }}; set -e;",
        store.exports(),
        bin.display(),
        program("restic").display()
    );
    let sh = |line: &str| bed.sh("manager", &format!("{start} {line}")).ok();
    let time = |line: &str| {
        sh("sync");
        let began = Instant::now();
        sh(line);
        began.elapsed().as_secs_f64()
    };
    sh("openssl rand -hex 32 > key");
    let is_wanted = |name: &str| only.is_empty() || only.contains(&name);
    println!("| Files | Target | Operation | Skep | restic | Ratio |\n|---|---|---|---|---|---|");
    for (name, fill, changed) in KINDS.into_iter().filter(|(name, ..)| is_wanted(name)) {
        let files = sh(&format!("skep volume create {name} > /dev/null; skep volume inspect -f '{{{{.Mountpoint}}}}' {name}"));
        sh(&format!("cd {files}; {fill}"));
        let in_bucket = store.bucket.display();
        let targets = [
            ("directory", format!("{in_bucket}/"), format!("{in_bucket}/")),
            ("s3", "s3://backups/".to_owned(), format!("s3:{}/backups/", store.url)),
        ];
        for (kind, own, other) in targets.into_iter().filter(|(kind, ..)| is_wanted(kind)) {
            let round = |number: usize| {
                let [skep, restic] = ["skep", "restic"].map(|program| format!("{name}-{kind}-{program}-{number}"));
                sh(&format!("[ {kind} = s3 ] || mkdir {own}{skep}; restic -r {other}{restic} init"));
                let backups = [
                    format!("skep volume backup {name} --to {own}{skep} --key key"),
                    format!("restic -r {other}{restic} backup {files}"),
                ];
                let first = backups.each_ref().map(|line| time(line));
                let sizes = [&skep, &restic].map(|prefix| store.usage(prefix).1 as f64 / 1e6);
                sh(&format!("openssl rand 100 | dd of={files}/{changed} conv=notrunc"));
                let later = backups.each_ref().map(|line| time(line));
                let restores = [
                    format!("skep volume restore {name} --from {own}{skep} --key key --to {disk}/own"),
                    format!("restic -r {other}{restic} restore latest --target {disk}/other; sync -f {disk}"),
                ];
                let restored = restores.map(|line| time(&line));
                sh(&format!(
                    "diff -r {files} {disk}/own; rm -r {disk}/own {disk}/other {in_bucket}/{skep} {in_bucket}/{restic}"
                ));
                [first, sizes, later, restored]
            };
            let rounds: [_; ROUNDS] = std::array::from_fn(round);
            for (index, what) in
                ["first backup, s", "stored, MB", "backup after one change, s", "restore, s"].iter().enumerate()
            {
                let [own, other] = [0, 1].map(|side| median(rounds.iter().map(|round| round[index][side]).collect()));
                println!("| {name} | {kind} | {what} | {own:.2} | {other:.2} | {:.2} |", other / own);
            }
        }
    }
    true
}
