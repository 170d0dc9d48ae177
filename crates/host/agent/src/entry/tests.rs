//! Follows data planes with an entry that only counts its calls.

use std::sync::Mutex;

use skep_types::FileId;
use skep_types::entry::EntryCertificate;
use skep_types::file::{FileKind, FileSpec, StoredFile};
use skep_types::object::Meta;

use super::*;

fn plane(files: &[u128]) -> DataPlane {
    let certificate = |id: &u128| EntryCertificate { names: vec![format!("app{id}.test")], file: FileId(*id) };
    let view = EntryView { certificates: files.iter().map(certificate).collect(), ..EntryView::default() };
    DataPlane { node: Some(NodeId(1)), entry: Some(SharedPart::new(view)), ..DataPlane::default() }
}

fn file(id: u128) -> Arc<StoredFile> {
    let (name, labels, data) = ("certificate".to_owned(), Default::default(), b"pem".to_vec().into());
    let spec = FileSpec { kind: FileKind::Secret, name, labels, data, template: false, driver: None };
    Arc::new(StoredFile { id: FileId(id), meta: Meta::default(), spec })
}

/// The number of certificates in each configuration; `None` if there was no entry.
type Calls = Arc<Mutex<Vec<Option<usize>>>>;

/// Starts the task with an entry that needs `delay` for each configuration.
fn start(delay: Duration) -> (Calls, TaskFiles, watch::Sender<EntryTarget>, watch::Receiver<u64>) {
    let (calls, stored) = (Calls::default(), TaskFiles::default());
    let (target, wanted) = watch::channel(EntryTarget::default());
    let (done, confirmed) = watch::channel(0);
    let seen = Arc::clone(&calls);
    let apply = move |config: Option<EntryConfig>| {
        seen.lock().unwrap().push(config.map(|config| config.files.len()));
        tokio::time::sleep(delay)
    };
    tokio::spawn(follow(apply, stored.clone(), wanted, done, Lag::default()));
    (calls, stored, target, confirmed)
}

#[tokio::test(start_paused = true)]
async fn missing_certificates_do_not_delay_the_others() {
    let (calls, stored, target, mut confirmed) = start(Duration::ZERO);
    stored.put(file(1));
    target.send_replace(EntryTarget::new(1, &plane(&[1, 2])));
    confirmed.wait_for(|number| *number == 1).await.unwrap();
    assert_eq!(*calls.lock().unwrap(), [Some(1)]);
    // The secret of a task changes nothing.
    stored.put(file(9));
    stored.put(file(2));
    while calls.lock().unwrap().len() < 2 {
        tokio::task::yield_now().await;
    }
    assert_eq!(calls.lock().unwrap()[1], Some(2));
    target.send_replace(EntryTarget::new(2, &plane(&[1, 2])));
    confirmed.wait_for(|number| *number == 2).await.unwrap();
    assert_eq!(calls.lock().unwrap().len(), 2, "the entry already has this configuration");
}

#[tokio::test(start_paused = true)]
async fn data_plane_without_host_names_ends_the_entry_of_an_earlier_daemon() {
    let (calls, _stored, target, mut confirmed) = start(Duration::ZERO);
    target.send_replace(EntryTarget::new(1, &DataPlane::default()));
    confirmed.wait_for(|number| *number == 1).await.unwrap();
    assert_eq!(*calls.lock().unwrap(), [None]);
}

#[tokio::test(start_paused = true)]
async fn broken_entry_delays_the_confirmation_only_for_a_limited_time() {
    let (_calls, _stored, target, mut confirmed) = start(Duration::from_secs(3600));
    let begin = tokio::time::Instant::now();
    target.send_replace(EntryTarget::new(1, &plane(&[])));
    confirmed.wait_for(|number| *number == 1).await.unwrap();
    assert_eq!(begin.elapsed(), WAIT);
}

#[tokio::test(start_paused = true)]
async fn configuration_is_repeated_and_reported_until_the_entry_has_it() {
    let (target, wanted) = watch::channel(EntryTarget::default());
    let (done, confirmed) = watch::channel(0);
    let (applied, mut has_routes) = watch::channel(false);
    let lag = Lag::default();
    let recovery = tokio::time::Instant::now() + 6 * ATTEMPT;
    let apply = move |_| {
        let applied = applied.clone();
        async move {
            tokio::time::sleep_until(recovery).await;
            applied.send_replace(true);
        }
    };
    tokio::spawn(follow(apply, TaskFiles::default(), wanted, done, lag.clone()));
    target.send_replace(EntryTarget::new(1, &plane(&[])).unconfirmed());
    tokio::time::sleep(3 * ATTEMPT).await;
    assert!(lag.warnings()[0].starts_with("its entry has not confirmed"));
    tokio::time::timeout(9 * ATTEMPT, has_routes.changed()).await.unwrap().unwrap();
    assert_eq!((lag.warnings().len(), *confirmed.borrow()), (0, 0));
}
