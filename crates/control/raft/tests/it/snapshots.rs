//! Snapshots: written in the background, transferred in parts, and limited in size.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::kit::{Lines, Net, add_voter, config, dir, peer, start, start_with, three, until, write, write_any};
use skep_raft::Raft;

/// Writes enough lines for one snapshot, and waits until it is blocked.
async fn block_a_snapshot(member: &Raft, lines: &Lines) {
    *lines.gate.shut.lock().unwrap() = true;
    for i in 0..60 {
        write(&[member], &format!("{i}")).await;
    }
    until("the start of a snapshot", || lines.gate.waiting.load(Ordering::SeqCst)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_continue_while_a_snapshot_is_written() {
    let net = Arc::new(Net::default());
    let root = tempfile::tempdir().unwrap();
    let (one, lines) = start(&net, root.path(), 1).await;
    one.initialize(&peer(1)).await.unwrap();
    block_a_snapshot(&one, &lines).await;
    // The snapshot is blocked, but everything else continues.
    for i in 0..100 {
        write(&[&one], &format!("meanwhile {i}")).await;
    }
    assert_eq!(lines.count(), 160);
    *lines.gate.shut.lock().unwrap() = false;
    lines.gate.opened.notify_all();
    until("the snapshot", || one.metrics().snapshot > 40).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rotate_key_restarts_a_snapshot_that_is_being_received() {
    let (net, root) = (Arc::new(Net::default()), tempfile::tempdir().unwrap());
    let (one, _) = with_large_snapshot(&net, root.path()).await;
    *net.last_part.lock().unwrap() = Some(2);
    let (two, _) = start(&net, root.path(), 2).await;
    let adding = one.clone();
    tokio::spawn(async move { while adding.add_learner_then_voter(&peer(2)).await.is_err() {} });
    until("the first parts", || net.parts.load(Ordering::Relaxed) > 2).await;
    let new = skep_raft::LogKey::new([9; 32]);
    two.rotate_key(new.clone()).await.unwrap();
    *net.last_part.lock().unwrap() = None;
    until("the snapshot", || two.metrics().snapshot > 600).await;
    assert_eq!(two.keys_in_use().into_iter().collect::<Vec<_>>(), [new.id()]);
}

/// Starts a member whose snapshot has more than six parts, and replaces the start of its log.
async fn with_large_snapshot(net: &Arc<Net>, root: &std::path::Path) -> (skep_raft::Raft, Arc<Lines>) {
    let (one, lines) = start(net, root, 1).await;
    one.initialize(&peer(1)).await.unwrap();
    let large = "x".repeat(1_000_000);
    for i in 0..6 {
        write(&[&one], &format!("{i} {large}")).await;
    }
    for i in 0..650 {
        write(&[&one], &format!("{i}")).await;
    }
    until("a snapshot that replaces some of the log", || one.metrics().snapshot > 600).await;
    (one, lines)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_snapshot_transfer_is_resumed() {
    let (net, root) = (Arc::new(Net::default()), tempfile::tempdir().unwrap());
    let (one, lines) = with_large_snapshot(&net, root.path()).await;
    net.lose_part.store(3, Ordering::Relaxed);
    let (two, got) = start(&net, root.path(), 2).await;
    // Encrypting and decrypting the parts takes long in a debug build on a busy machine.
    let end = std::time::Instant::now() + std::time::Duration::from_secs(120);
    while one.add_learner_then_voter(&peer(2)).await.is_err() {
        assert!(std::time::Instant::now() < end, "it is taken in");
    }
    until("the latecomer catches up", || *got.lines.lock().unwrap() == *lines.lines.lock().unwrap()).await;
    assert!(two.metrics().snapshot > 600 && two.metrics().snapshot_bytes > 6_000_000);
    // The transfer needs more parts than arrive between two losses, so it can only succeed by resuming.
    assert!(net.parts.load(Ordering::Relaxed) > 6);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_stays_small_while_a_member_is_unreachable() {
    let (net, root) = (Arc::new(Net::default()), tempfile::tempdir().unwrap());
    let mut all = Vec::new();
    for id in 1..=3 {
        let mut c = config(id);
        c.segment_bytes = 100_000;
        c.snapshot_bytes = 200_000;
        // Only the size of the log triggers snapshots here.
        c.snapshot_every = 1_000_000;
        all.push(start_with(&net, dir(root.path(), id), c).await);
    }
    all[0].0.initialize(&peer(1)).await.unwrap();
    until("a first leader", || all[0].0.leadership().borrow().is_leader).await;
    for id in 2..=3 {
        add_voter(&all, id).await;
    }
    net.cut.lock().unwrap().insert(3);
    let line = "x".repeat(10_000);
    for i in 0..200 {
        write(&[&all[0].0, &all[1].0], &format!("{i} {line}")).await;
    }
    // Two megabytes were written.
    until("old segments are dropped", || all[..2].iter().all(|(r, _)| r.metrics().log_bytes < 700_000)).await;
    net.cut.lock().unwrap().clear();
    until("the third catches up", || all[2].1.count() == 200).await;
    until("its log is small too", || all[2].0.metrics().log_bytes < 700_000).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rotate_key_reencrypts_everything_during_writes() {
    let (net, root) = (Arc::new(Net::default()), tempfile::tempdir().unwrap());
    let all = three(&net, root.path()).await;
    for i in 0..120 {
        write_any(&all, &format!("{i}")).await;
    }
    let new = skep_raft::LogKey::new([9; 32]);
    let writes = async {
        for i in 0..100 {
            write(&[&all[0].0, &all[1].0, &all[2].0], &format!("meanwhile {i}")).await;
        }
    };
    let rotation = async {
        for (r, _) in &all {
            r.rotate_key(new.clone()).await.unwrap();
        }
    };
    tokio::join!(writes, rotation);
    until("all have all", || all.iter().all(|(_, l)| l.count() == 220)).await;
    for (r, _) in &all {
        assert_eq!(r.keys_in_use().into_iter().collect::<Vec<_>>(), [new.id()]);
        assert_eq!(r.metrics().key, Some(new.id()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rotate_key_waits_for_a_snapshot_with_the_old_key() {
    let (net, root) = (Arc::new(Net::default()), tempfile::tempdir().unwrap());
    let (one, lines) = start(&net, root.path(), 1).await;
    one.initialize(&peer(1)).await.unwrap();
    block_a_snapshot(&one, &lines).await;
    let new = skep_raft::LogKey::new([9; 32]);
    let mut rotation = std::pin::pin!(one.rotate_key(new.clone()));
    let early = tokio::time::timeout(std::time::Duration::from_millis(200), &mut rotation).await;
    *lines.gate.shut.lock().unwrap() = false;
    lines.gate.opened.notify_all();
    assert!(early.is_err(), "the rotation ended while the old key was in use");
    rotation.await.unwrap();
    assert_eq!(one.keys_in_use().into_iter().collect::<Vec<_>>(), [new.id()]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_group_takes_a_snapshot_long_before_the_limits() {
    let net = Arc::new(Net::default());
    let root = tempfile::tempdir().unwrap();
    let (one, _) =
        start_with(&net, dir(root.path(), 1), skep_raft::RaftConfig { snapshot_every: 1_000_000, ..config(1) }).await;
    one.initialize(&peer(1)).await.unwrap();
    for i in 0..2 {
        write(&[&one], &format!("{i} {}", "x".repeat(600_000))).await;
    }
    until("a snapshot", || one.metrics().snapshot > 0).await;
}
