//! Access of a team to the web page. Links and sessions are part of the cluster object, so all managers accept them.

use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::Time;
use skep_types::control::{Code, ControlError, ControlResponse};
use skep_types::object::Cluster;
use skep_types::page::{MAX_LIFETIME, PageAccess, PageRequest, PageRole, PageSession};

use crate::control::DecisionError;
use crate::error::rpc;
use crate::shared::Shared;
use crate::tokens::same;

/// Max links and sessions. They are part of the cluster object, which is written whenever a link is opened.
const MAX_ACCESS: usize = 200;

/// Removes an access, and all links and sessions that were created in it, directly or indirectly.
fn remove_with_created(all: &mut Vec<PageAccess>, id: &str) {
    let mut ended = vec![id.to_owned()];
    while let Some(id) = ended.pop() {
        ended.extend(all.iter().filter(|access| access.creator == id).map(|access| access.id.clone()));
        all.retain(|access| access.id != id);
    }
}

/// Returns the end of a new link: after its lifetime, but not after the session in which it is created.
fn link_end(all: &[PageAccess], creator: &str, end: Time) -> Result<Time, ControlError> {
    if creator.is_empty() {
        return Ok(end);
    }
    let session = all.iter().find(|access| access.id == creator && access.session.is_some());
    match session {
        Some(session) if session.role == PageRole::Admin => Ok(end.min(session.expires_at)),
        Some(_) => Err(ControlError::new(Code::PermissionDenied, "viewers cannot create links to the web page")),
        None => Err(ControlError::new(Code::PermissionDenied, "the session that creates this link has ended")),
    }
}

/// Executes a request on the list. `random` becomes the id of a new link. Returns the entries for the response.
fn apply(
    all: &mut Vec<PageAccess>,
    request: &PageRequest,
    now: Time,
    random: [u8; 32],
) -> Result<Vec<PageAccess>, ControlError> {
    all.retain(|access| access.expires_at > now);
    match request {
        PageRequest::List => Ok(all.clone()),
        PageRequest::CreateLink { link, role, lifetime, creator } => {
            if lifetime.is_zero() || *lifetime > MAX_LIFETIME {
                let text = "a link to the web page must be valid for some time, at most a year";
                return Err(ControlError::new(Code::InvalidArgument, text));
            }
            if all.len() >= MAX_ACCESS {
                let text = format!("already {MAX_ACCESS} links and sessions of the web page: remove some with `skep ui rm`");
                return Err(ControlError::new(Code::FailedPrecondition, text));
            }
            let expires_at = link_end(all, creator, now.after(*lifetime))?;
            let created = PageAccess {
                id: hex::encode(&random[..5]),
                role: *role,
                created_at: now,
                expires_at,
                link: Some(*link),
                session: None,
                creator: creator.clone(),
            };
            all.push(created.clone());
            Ok(vec![created])
        }
        PageRequest::OpenLink { link, keys, address } => {
            let found = all.iter_mut().find(|access| access.link.as_ref().is_some_and(|own| same(own, link)));
            let Some(access) = found else { return Err(ControlError::new(Code::NotFound, "this link was used or is too old")) };
            access.link = None;
            access.session = Some(PageSession { keys: *keys, opened_at: now, address: address.clone() });
            Ok(vec![access.clone()])
        }
        PageRequest::Remove { id } => {
            let missing =
                || ControlError::new(Code::NotFound, format!("no link or session {id:?}: `skep ui sessions` lists them"));
            let found = all.iter().find(|access| access.id == *id).cloned().ok_or_else(missing)?;
            remove_with_created(all, id);
            Ok(vec![found])
        }
    }
}

/// Executes a request and stores the result.
pub(crate) async fn answer(shared: &Shared, request: PageRequest) -> Result<ControlResponse, ControlError> {
    let random = shared.clock.random();
    let decision = shared.decide(|store| -> Result<_, DecisionError> {
        let c = store.cluster().ok_or_else(|| rpc(Code::Internal, "the swarm is not set up yet"))?;
        let now = shared.clock.now();
        let mut new = Cluster::clone(c);
        let shown = apply(&mut new.page_access, &request, now, random)?;
        let op = Op::PutCluster(Box::new(new));
        let transaction = Transaction::new(now, vec![(ObjectKey::Cluster, c.meta.version)], vec![op]);
        Ok((transaction, ControlResponse::PageAccess(shown)))
    });
    Ok(decision.await?)
}

/// Returns the session with these keys.
pub(crate) fn find(store: &Store, keys: &[[u8; 32]; 2], now: Time) -> Option<PageAccess> {
    let has_keys = |s: &PageSession| same(&s.keys[0], &keys[0]) & same(&s.keys[1], &keys[1]);
    let mut all = store.cluster()?.page_access.iter().filter(|access| access.expires_at > now);
    all.find(|access| access.session.as_ref().is_some_and(has_keys)).cloned()
}

/// Lists the access without a change of the tables.
pub(crate) fn list(store: &Store, now: Time) -> Result<ControlResponse, ControlError> {
    let mut all = store.cluster().map(|c| c.page_access.clone()).unwrap_or_default();
    apply(&mut all, &PageRequest::List, now, [0; 32]).map(ControlResponse::PageAccess)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::Duration;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn create(all: &mut Vec<PageAccess>, link: u8, now: Time) -> Result<PageAccess, ControlError> {
        create_in("", all, link, PageRole::Viewer, HOUR, now)
    }

    fn create_in(
        creator: &str,
        all: &mut Vec<PageAccess>,
        link: u8,
        role: PageRole,
        lifetime: Duration,
        now: Time,
    ) -> Result<PageAccess, ControlError> {
        let request = PageRequest::CreateLink { link: [link; 32], role, lifetime, creator: creator.to_owned() };
        apply(all, &request, now, [link; 32]).map(|mut created| created.remove(0))
    }

    fn open(all: &mut Vec<PageAccess>, link: u8, now: Time) -> Result<PageAccess, ControlError> {
        let request = PageRequest::OpenLink { link: [link; 32], keys: [[7; 32], [8; 32]], address: "10.0.0.9".into() };
        apply(all, &request, now, [0; 32]).map(|mut opened| opened.remove(0))
    }

    #[test]
    fn link_opens_one_session_before_its_end() {
        let (mut all, start) = (Vec::new(), Time(5));
        let created = create(&mut all, 1, start).unwrap();
        assert_eq!(created.expires_at, start.after(HOUR));
        let opened = open(&mut all, 1, Time(6)).unwrap();
        assert_eq!((opened.id.as_str(), opened.role), (created.id.as_str(), PageRole::Viewer));
        assert_eq!(opened.session.unwrap().keys, [[7; 32], [8; 32]]);
        assert_eq!(open(&mut all, 1, Time(7)).unwrap_err().code, Code::NotFound, "used twice");
        create(&mut all, 2, start).unwrap();
        assert_eq!(open(&mut all, 2, start.after(HOUR)).unwrap_err().code, Code::NotFound, "too old");
        assert!(all.is_empty(), "the session has ended, too");
    }

    #[test]
    fn removed_access_ends() {
        let mut all = Vec::new();
        let link = create(&mut all, 1, Time(1)).unwrap();
        apply(&mut all, &PageRequest::Remove { id: link.id.clone() }, Time(2), [0; 32]).unwrap();
        assert!(open(&mut all, 1, Time(3)).is_err());
        assert!(apply(&mut all, &PageRequest::Remove { id: link.id }, Time(2), [0; 32]).is_err());
    }

    /// A colleague with access for an hour must not be able to extend it with another link.
    #[test]
    fn access_ends_with_the_session_that_created_it() {
        let mut all = Vec::new();
        create_in("", &mut all, 1, PageRole::Admin, HOUR, Time(1)).unwrap();
        let session = open(&mut all, 1, Time(2)).unwrap();
        let created = create_in(&session.id, &mut all, 2, PageRole::Admin, MAX_LIFETIME, Time(3)).unwrap();
        assert_eq!((created.expires_at, created.creator.as_str()), (session.expires_at, session.id.as_str()));
        let short = create_in(&session.id, &mut all, 3, PageRole::Viewer, HOUR / 2, Time(3)).unwrap();
        assert_eq!(short.expires_at, Time(3).after(HOUR / 2));
        let second = open(&mut all, 2, Time(4)).unwrap();
        create_in(&second.id, &mut all, 4, PageRole::Admin, HOUR, Time(5)).unwrap();
        create(&mut all, 5, Time(6)).unwrap();
        apply(&mut all, &PageRequest::Remove { id: session.id.clone() }, Time(7), [0; 32]).unwrap();
        assert_eq!(all.iter().map(|access| access.link).collect::<Vec<_>>(), [Some([5; 32])], "only the host's link remains");
        assert_eq!(
            create_in(&session.id, &mut all, 6, PageRole::Admin, HOUR, Time(8)).unwrap_err().code,
            Code::PermissionDenied
        );
    }

    #[test]
    fn viewers_create_no_links() {
        let mut all = Vec::new();
        create(&mut all, 1, Time(1)).unwrap();
        let viewer = open(&mut all, 1, Time(2)).unwrap();
        assert!(create_in(&viewer.id, &mut all, 2, PageRole::Viewer, HOUR, Time(3)).is_err());
    }

    #[test]
    fn number_and_lifetime_are_limited() {
        let mut all = Vec::new();
        for link in 0..MAX_ACCESS {
            create(&mut all, link as u8, Time(1)).unwrap();
        }
        assert!(create(&mut all, 0, Time(1)).unwrap_err().message.contains("skep ui rm"));
        assert!(create(&mut all, 0, Time(1).after(HOUR)).is_ok());
        for lifetime in [Duration::ZERO, MAX_LIFETIME + HOUR] {
            let request = PageRequest::CreateLink { link: [1; 32], role: PageRole::Admin, lifetime, creator: String::new() };
            assert!(apply(&mut all, &request, Time(1), [0; 32]).is_err());
        }
    }
}
