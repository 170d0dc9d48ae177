//! Due times of proofs, and the copies of services.

use skep_state::{Op, Transaction};
use skep_types::NetworkId;
use skep_types::spec::{Mount, MountKind, ServiceSpec};

use super::*;

const HOUR: i64 = 3_600_000_000_000;

#[test]
fn each_nightly_backup_is_proved_and_large_ones_less_often() {
    let after = |outcome, hours: i64, size: u64| {
        let item = BackupItem { proof: Some(Proof { at: Time(0), outcome }), ..BackupItem::default() };
        due_after_backup(&item, size, Time(hours * HOUR)).map(|due| due.0 / HOUR)
    };
    assert_eq!(due_after_backup(&BackupItem::default(), 0, Time(0)), Some(Time(0).after(FIRST)));
    assert_eq!([1, 23].map(|hours| after(ProofOutcome::Started, hours, 0)), [None, Some(23)]);
    assert_eq!([23, 47].map(|hours| after(ProofOutcome::Started, hours, 60 << 30)), [None, Some(47)]);
    assert_eq!([0, 5].map(|hours| after(ProofOutcome::Failed(String::new()), hours, 60 << 30)), [Some(1), Some(5)]);
    let waiting = BackupItem { proof_due: Some(Time(1)), ..BackupItem::default() };
    assert_eq!(due_after_backup(&waiting, 0, Time(HOUR)), Some(Time(1)), "frequent backups do not put it off");
}

#[test]
fn copy_of_a_service_has_nothing_of_the_production() {
    let service = |id, name: &str, mounts: &[(MountKind, &str)]| {
        let host = format!("{name}.test");
        let labels = [(STACK_LABEL, "shop"), ("skep.host", &host)].map(|(key, value)| (key.to_owned(), value.to_owned()));
        let mut spec = ServiceSpec { name: name.to_owned(), labels: labels.into(), ..ServiceSpec::default() };
        let mount =
            |(kind, source): &(MountKind, &str)| Mount { kind: *kind, source: (*source).to_owned(), ..Mount::default() };
        spec.task.container.mounts = mounts.iter().map(mount).collect();
        Op::PutService(Box::new(Service::new(ServiceId(id), spec, Time(0))))
    };
    let ops = vec![
        service(1, "db", &[(MountKind::Volume, "rows"), (MountKind::Volume, "cache"), (MountKind::Bind, "/etc/localtime")]),
        service(2, "web", &[(MountKind::Volume, "uploads"), (MountKind::Bind, "/var/run/docker.sock")]),
        service(3, "worker", &[]),
    ];
    let mut store = Store::default();
    store.apply(1, &Transaction::new(Time(1), vec![], ops)).expect("created");
    let copies = ["rows", "uploads"].map(|name| (name.to_owned(), services::copy_of(name))).into();
    let trial = Trial::new(&store, &members(&store, store.service(ServiceId(1)).expect("db")), &copies, NetworkId(9), Time(0));
    let [copy] = <[_; 1]>::try_from(trial.services()).expect("only the database").map(|one| one.spec.expect("a spec"));
    let sources = Vec::from_iter(copy.task.container.mounts.iter().map(|mount| mount.source.as_str()));
    assert_eq!(sources, ["skep-proof_rows", "skep-proof_cache"]);
    assert!(!copy.labels.contains_key("skep.host") && is_of_proof(&copy.labels), "{copy:?}");
    assert_eq!((copy.task.networks[0].target, &copy.task.networks[0].aliases), (NetworkId(9), &vec!["db".to_owned()]));
    let cause = "web needs the bind mount of /var/run/docker.sock".to_owned();
    assert_eq!(trial.judge(&store, None, "uploads"), ProofOutcome::Restored(cause));
    assert!(!trial.judge(&store, None, "rows").has_passed());
}

#[test]
fn proof_that_could_not_run_is_repeated_once() {
    let item = BackupItem { proof_due: Some(Time(1)), ..BackupItem::default() };
    let state = skep_types::backup::BackupSchedule { items: [("pg".to_owned(), item)].into(), ..Default::default() };
    let mut service = Service { backup: Some(Box::new(state)), ..Service::new(ServiceId(1), ServiceSpec::default(), Time(0)) };
    let results = [("pg".to_owned(), ProofOutcome::Skipped("no leader".to_owned()))].into();
    let due = [1, 2].map(|hours| {
        service = with_results(&service, &results, Time(hours * HOUR)).expect("a change");
        service.backup.as_ref().and_then(|state| state.items["pg"].proof_due)
    });
    assert_eq!(due, [Some(Time(2 * HOUR)), None]);
}
