//! Three members in one process with a network that can be interrupted.

use std::sync::Arc;
use std::time::Instant;

use crate::kit::{Net, find_leader, peer, start, three, until, write, write_any};
use skep_raft::{HandleError, ProposeError, Raft};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn group_continues_after_leader_failure() {
    let (net, dir) = (Arc::new(Net::default()), tempfile::tempdir().unwrap());
    let mut all = three(&net, dir.path()).await;
    write_any(&all, "before").await;
    let (at, _) = find_leader(&all).await;
    all.swap(0, at);
    net.cut.lock().unwrap().insert(at as u64 + 1);
    let begin = Instant::now();
    write(&[&all[1].0, &all[2].0], "after").await;
    println!("failover to first write: {:?}", begin.elapsed());
    until("the follower applies it", || all[1].1.lines.lock().unwrap().len() == 2 && all[2].1.lines.lock().unwrap().len() == 2)
        .await;
    assert!(matches!(
        all[0].0.propose(b"minority".to_vec()).await,
        Err(ProposeError::NoQuorum | ProposeError::NotLeader { .. })
    ));
    net.cut.lock().unwrap().clear();
    until("the old leader follows", || {
        !all[0].0.leadership().borrow().is_leader && all[0].1.lines.lock().unwrap().contains(&b"after".to_vec())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restart_of_all_members_keeps_acknowledged_entries() {
    let (net, dir) = (Arc::new(Net::default()), tempfile::tempdir().unwrap());
    let all = three(&net, dir.path()).await;
    for i in 0..130 {
        write(&[&all[0].0, &all[1].0, &all[2].0], &format!("line {i}")).await;
    }
    net.members.lock().unwrap().clear();
    for (r, _) in &all {
        r.shutdown().await;
    }
    drop(all);
    let mut again = Vec::new();
    for id in 1..=3 {
        again.push(start(&net, dir.path(), id).await);
    }
    write(&[&again[0].0, &again[1].0, &again[2].0], "after restart").await;
    until("all have all lines", || {
        again.iter().all(|(_, l)| {
            let l = l.lines.lock().unwrap();
            l.len() == 131 && l[129] == b"line 129" && l[0] == b"line 0"
        })
    })
    .await;
    let leader = &again[find_leader(&again).await.0];
    leader.0.read_barrier().await.unwrap();
    assert_eq!(leader.0.metrics().members.len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_member_receives_snapshot_and_member_can_be_removed() {
    let (net, dir) = (Arc::new(Net::default()), tempfile::tempdir().unwrap());
    let (one, lines) = start(&net, dir.path(), 1).await;
    one.initialize(&peer(1)).await.unwrap();
    for i in 0..700 {
        write(&[&one], &format!("{i}")).await;
    }
    let (two, got) = start(&net, dir.path(), 2).await;
    one.add_learner_then_voter(&peer(2)).await.unwrap();
    until("the latecomer catches up", || *got.lines.lock().unwrap() == *lines.lines.lock().unwrap()).await;
    one.transfer_leader(2).await.unwrap();
    until("leadership moves", || two.leadership().borrow().is_leader).await;
    two.remove(1).await.unwrap();
    write(&[&two], "alone").await;
    assert_eq!(two.metrics().members.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposal_over_the_limit_is_rejected() {
    let (net, dir) = (Arc::new(Net::default()), tempfile::tempdir().unwrap());
    let (one, _) = start(&net, dir.path(), 1).await;
    one.initialize(&peer(1)).await.unwrap();
    until("leader", || one.leadership().borrow().is_leader).await;
    one.propose(vec![0; skep_raft::MAX_PROPOSAL_BYTES]).await.unwrap();
    let e = one.propose(vec![0; skep_raft::MAX_PROPOSAL_BYTES + 1]).await;
    assert!(matches!(e, Err(ProposeError::TooLarge { .. })));
}

/// A leader sends entries before they are on its own disk. After a restart, it must not assign the same indexes again
/// in the same term.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_leader_does_not_continue_its_term() {
    let (net, dir) = (Arc::new(Net::default()), tempfile::tempdir().unwrap());
    let mut all = three(&net, dir.path()).await;
    write_any(&all, "before").await;
    let (at, term) = find_leader(&all).await;
    let leader = at as u64 + 1;
    // No other member can be elected in the meantime.
    net.cut.lock().unwrap().extend((1..=3_u64).filter(|id| *id != leader));
    net.members.lock().unwrap().remove(&leader);
    let (old, _) = all.remove(at);
    old.shutdown().await;
    drop(old);
    let (again, _) = start(&net, dir.path(), leader).await;
    net.cut.lock().unwrap().clear();
    let members = [&again, &all[0].0, &all[1].0];
    write(&members, "after").await;
    let now = members.iter().map(|m| m.leadership().borrow().term).max();
    assert!(now > Some(term), "it led on in term {term}");
}

/// A member whose machine was restored from a backup. The leader must not fail.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_with_older_disk_receives_missing_entries() {
    let (net, dir) = (Arc::new(Net::default()), tempfile::tempdir().unwrap());
    let mut all = three(&net, dir.path()).await;
    write_any(&all, "before").await;
    until("all have it", || all.iter().all(|(_, l)| l.count() == 1)).await;
    let (disk, older) = (dir.path().join("3/log"), dir.path().join("older"));
    let copy = |from: &std::path::Path, to: &std::path::Path| {
        let _ = std::fs::remove_dir_all(to);
        std::fs::create_dir(to).unwrap();
        for f in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
            std::fs::copy(f.path(), to.join(f.file_name())).unwrap();
        }
    };
    let older_end = std::fs::read(dir.path().join("3/log-end")).unwrap();
    copy(&disk, &older);
    for i in 0..20 {
        write_any(&all, &format!("{i}")).await;
    }
    until("all have all", || all.iter().all(|(_, l)| l.count() == 21)).await;
    net.members.lock().unwrap().remove(&3);
    let (three, _) = all.pop().unwrap();
    three.shutdown().await;
    drop(three);
    copy(&older, &disk);
    // Like the segments, it is a new file: the former writer may still have the old one open.
    std::fs::remove_file(dir.path().join("3/log-end")).unwrap();
    std::fs::write(dir.path().join("3/log-end"), older_end).unwrap();
    all.push(start(&net, dir.path(), 3).await);
    let lines = &all[2].1;
    until("it has all again", || lines.count() == 21).await;
    write_any(&all, "after").await;
    until("it follows", || lines.count() == 22).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_snapshot_is_an_error() {
    let (net, dir) = (Arc::new(Net::default()), tempfile::tempdir().unwrap());
    let (one, _) = start(&net, dir.path(), 1).await;
    one.initialize(&peer(1)).await.unwrap();
    for i in 0..700 {
        write(&[&one], &format!("{i}")).await;
    }
    until("a snapshot that replaces some of the log", || one.metrics().snapshot > 600).await;
    write(&[&one], "after").await;
    net.members.lock().unwrap().clear();
    one.shutdown().await;
    drop(one);
    // A snapshot that is still being written would replace the deleted one. It keeps the directory locked.
    until("the files to be closed", || crate::kit::dir(dir.path(), 1).lock().is_ok()).await;
    std::fs::remove_file(dir.path().join("1/snapshot")).unwrap();
    let wire = Arc::new(crate::kit::Wire::new(1, &net));
    let opened = Raft::open(
        crate::kit::config(1),
        crate::kit::dir(dir.path(), 1),
        crate::kit::keys(),
        wire,
        Arc::new(crate::kit::Lines::default()),
    )
    .await;
    let e = opened.err().map(|e| e.to_string()).unwrap_or_default();
    assert!(e.contains("1/snapshot is missing") && e.contains("swarm leave --force"), "{e}");
}

/// The caller verifies the sender of each message, but the message itself also names a member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn message_in_the_name_of_another_member_is_refused() {
    let (net, dir) = (Arc::new(Net::default()), tempfile::tempdir().unwrap());
    let all = three(&net, dir.path()).await;
    write_any(&all, "line").await;
    let (at, _) = find_leader(&all).await;
    let leader = at as u64 + 1;
    let (kind, bytes) = net.latest.lock().unwrap()[&leader].clone();
    let follower = &all[(at + 1) % 3].0;
    assert!(follower.handle(leader, kind, &bytes).await.is_ok());
    let refused = follower.handle(leader + 1, kind, &bytes).await.unwrap_err();
    assert!(matches!(refused, HandleError::Foreign { named, .. } if named == leader), "{refused}");
}
