//! Maintenance commands that Docker does not have: `swarm status`, `backup`, `restore` and `renew`. Each sends one
//! request to Skep's own API. They never access the daemon's files directly.

use std::io::{Read, Write};
use std::path::Path;

use bytes::Bytes;
use serde_json::{Value, json};
use skep_own_api::swarm::{RenewBody, Renewed, SwarmReport};
use skep_pki::{BackupError, UnlockKey, read_backup};

use super::failures;
use super::status::{failed_data, recovery, table};
use crate::app::{App, Failure};
use crate::client::escape;
use crate::commands::protect::key::{draw, write_new};
use crate::commands::volume::backup::key;
use crate::grammar::Matches;
use crate::output::human::cause;
use crate::output::{begin_report, print, print_bytes, print_json, warn};
use crate::platform;
use crate::response::typed;

/// The header with the key of a backup.
const KEY_HEADER: &str = "X-Skep-Unlock-Key";

pub(super) async fn status(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let is_json = begin_report(matches)?;
    let client = app.unversioned();
    let mut report = SwarmReport { status: client.get_as("/skep/v1/swarm/status").await?, ..SwarmReport::default() };
    // Without a leader, the status is still useful.
    report.failures = client.get_as("/skep/v1/swarm/failures").await.ok();
    if report.failures.is_some() {
        report.recovery = client.get_as("/skep/v1/recovery").await.ok();
        report.data = client.get_as("/skep/v1/swarm/data").await.ok();
    }
    if is_json {
        return print_json(&report).map(|()| 0);
    }
    let text = table(&report.status) + &failures::table(&report.failures.unwrap_or_default());
    print(&(text + &failed_data(&report.data.unwrap_or_default()) + &recovery(&report.recovery.unwrap_or_default())))
        .map(|()| 0)
}

/// Returns the key in a key file as the value of a header. The file of `skep protect` has one that workers do not get.
fn key_of(path: &str) -> Result<String, Failure> {
    let (file, _) = key(path, false)?;
    Ok(if file.stacks_key.is_empty() { file.key } else { file.stacks_key }.split_whitespace().collect())
}

/// Checks that a backup is complete and encrypted, and that the given key opens it. A manager of 0.3.0 ignores that key.
fn check(backup: &[u8], key: Option<&str>) -> Result<(), String> {
    let key = key.map(UnlockKey::for_backup).transpose().map_err(|error| format!("--key: {error}"))?;
    match read_backup(backup, key.as_ref()) {
        Ok((head, _)) if !head.sealed => {
            Err("this manager cannot encrypt its secrets: upgrade it, or run the command there".to_owned())
        }
        // Only a later release can check its own format.
        Ok(_) | Err(BackupError::Locked | BackupError::Newer(_)) => Ok(()),
        Err(BackupError::WrongKey) => {
            Err("this manager can only encrypt with the unlock key: upgrade it, or omit --key".to_owned())
        }
        Err(error) => Err(format!("{error}: repeat the command")),
    }
}

pub(super) async fn backup(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let path = matches.text("key");
    let new = path.filter(|path| !Path::new(path).exists());
    let key = if new.is_some() { Some(draw()?) } else { path.map(key_of).transpose()? };
    let headers = Vec::from_iter(key.as_deref().map(|key| (KEY_HEADER, key)));
    let bytes = app.unversioned().exchange("GET", "/skep/v1/swarm/backup", &headers, Bytes::new()).await?;
    check(&bytes, key.as_deref()).map_err(|cause| Failure::new(format!("back up the swarm: {cause}")))?;
    if let Some((path, key)) = new.zip(key) {
        let content = format!("SKEP_BACKUP_STACKS_KEY='{key}'\nSKEP_BACKUP_KEY='{}'\n", draw()?);
        // The backup may go to the standard output.
        warn(&write_new(Path::new(path), &content)?);
    }
    save(Path::new(matches.arg(0)), &bytes)?;
    Ok(0)
}

pub(super) async fn restore(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let bytes = load(Path::new(matches.arg(0)))?;
    let path = format!(
        "/skep/v1/swarm/restore?advertise-addr={}&listen-addr={}",
        escape(matches.text_or_empty("advertise-addr")),
        escape(matches.text_or_empty("listen-addr"))
    );
    let key = match (matches.text("key"), matches.text("unlock-key")) {
        (Some(_), Some(_)) => return Err(Failure::new("conflicting options: use either --key or --unlock-key")),
        (Some(path), None) => key_of(path)?,
        (None, Some(key)) => key.to_owned(),
        (None, None) => std::env::var("SKEP_UNLOCK_KEY").unwrap_or_default(),
    };
    let given = [(KEY_HEADER, key.as_str())];
    let headers: &[(&str, &str)] = if key.is_empty() { &[] } else { &given };
    let answer = app.unversioned().exchange("POST", &path, headers, bytes.into()).await?;
    let id: Value = serde_json::from_slice(&answer).unwrap_or_default();
    print(&format!(
        "Swarm restored: current node ({}) is now its only manager. Nodes that do not return by themselves need its address: skep swarm renew ADDRESS\n\
         Services with volumes wait until you choose their files. When the nodes are back, run: skep why\n",
        id.as_str().unwrap_or_default()
    ))?;
    Ok(0)
}

pub(super) async fn renew(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let body = RenewBody {
        join_token: matches.text_or_empty("token").to_owned(),
        remote_addr: matches.arg(0).to_owned(),
        advertise_addr: matches.text_or_empty("advertise-addr").to_owned(),
    };
    let answer = app.unversioned().call("POST", "/skep/v1/swarm/renew", Some(&json!(body))).await?;
    let renewed: Renewed = typed("the renewal", answer)?;
    renewed.warnings.iter().for_each(|warning| warn(&format!("WARNING: {warning}")));
    print("Certificate renewed.\n")?;
    if !body.remote_addr.is_empty() || !body.advertise_addr.is_empty() {
        print("This node is connected to the managers.\n")?;
    }
    Ok(0)
}

/// Writes a backup that only its owner can read. An incomplete file is removed.
fn save(file: &Path, bytes: &[u8]) -> Result<(), Failure> {
    let fail = |e: std::io::Error| Failure::new(format!("write {}: {e}", file.display()));
    if file == Path::new("-") {
        return print_bytes(bytes);
    }
    let mut out = platform::private_file().open(file).map_err(fail)?;
    out.write_all(bytes).and_then(|()| out.sync_all()).map_err(|e| {
        // An incomplete backup could be mistaken for a complete one.
        let _ = std::fs::remove_file(file);
        fail(e)
    })
}

fn load(file: &Path) -> Result<Vec<u8>, Failure> {
    let fail = |e: std::io::Error| Failure::new(format!("open {}: {}", file.display(), cause(&e)));
    if file == Path::new("-") {
        let mut bytes = Vec::new();
        return std::io::stdin().lock().read_to_end(&mut bytes).map(|_| bytes).map_err(fail);
    }
    std::fs::read(file).map_err(fail)
}

#[cfg(test)]
mod tests {
    use skep_pki::{BackupHead, write_backup};

    use super::*;

    #[test]
    fn backup_must_be_complete_and_open_with_the_given_key() {
        let text = "0123456789abcdef".repeat(2);
        let backup = |key: Option<&UnlockKey>| {
            let [time, cluster, version, sha256] = Default::default();
            write_backup(BackupHead { time, cluster, version, sealed: false, length: 0, sha256 }, b"tables", key, [7; 24])
        };
        let (own, locked) = (backup(UnlockKey::for_backup(&text).ok().as_ref()), backup(Some(&UnlockKey::new([1; 32]))));
        assert_eq!([check(&own, Some(&text)), check(&locked, None)], [Ok(()), Ok(())]);
        for (bytes, error) in
            [(&locked[..], "omit --key"), (&backup(None), "cannot encrypt"), (&own[..own.len() - 1], "damaged")]
        {
            assert!(check(bytes, Some(&text)).is_err_and(|found| found.contains(error)), "{error}");
        }
    }
}
