//! Gives services the host names of their Traefik labels, if the user wants it. The result is stored with the service.

use std::cell::OnceCell;
use std::hash::Hasher;

use skep_options::hosts::{self, traefik};
use skep_state::{Op, ServiceTag, Store};
use skep_types::control::ControlError;
use skep_types::digest::Fnv;
use skep_types::file::{FileKind, FileSpec, StoredFile};
use skep_types::hosts::HostOptions;
use skep_types::object::Meta;
use skep_types::site::{MANAGED, USERS};
use skep_types::spec::ServiceSpec;
use skep_types::{FileId, ServiceId};

use super::hosts::only_scales;
use crate::error::invalid;

/// Reads the labels of services with the middlewares of all others.
pub(super) struct Translator<'a> {
    store: &'a Store,
    /// A service whose stored labels are being replaced.
    replaced: Option<ServiceId>,
    middlewares: OnceCell<traefik::Middlewares>,
}

impl<'a> Translator<'a> {
    pub(super) fn new(store: &'a Store, replaced: Option<ServiceId>) -> Self {
        Self { store, replaced, middlewares: OnceCell::new() }
    }

    /// True if Traefik's labels determine the host names. Skep's own labels have precedence.
    pub(super) fn applies_to(&self, spec: &ServiceSpec) -> bool {
        let reads = self.store.issuer().is_some_and(|issuer| issuer.reads_traefik);
        reads && !spec.labels.contains_key(hosts::HOST) && traefik::has_labels(&spec.labels)
    }

    /// Returns the host names of a service, and the secrets with their users.
    pub(super) fn read(&self, spec: &ServiceSpec) -> Result<(Vec<HostOptions>, Vec<StoredFile>), String> {
        let middlewares = self.middlewares.get_or_init(|| {
            let mut all = traefik::Middlewares::new(compile);
            self.store
                .services_with(ServiceTag::Traefik)
                .filter(|other| Some(other.id) != self.replaced)
                .for_each(|other| all.add(&other.spec.labels));
            all
        });
        let (mut groups, mut secrets) = (Vec::new(), Vec::new());
        for traefik::TraefikHosts { mut options, users } in traefik::read(&spec.labels, &spec.endpoint.ports, middlewares)? {
            if let Some(users) = users {
                let secret = secret(self.store, &users);
                options.rules.auth = Some(secret.spec.name.clone());
                if !secrets.contains(&secret) {
                    secrets.push(secret);
                }
            }
            groups.push(options);
        }
        Ok((groups, secrets))
    }
}

/// Returns the spec with the host names of its Traefik labels, and the secrets that they need. `id` is the id of the service in case of an
/// update.
///
/// # Errors
/// Names everything that the entries do not support.
pub(super) fn translate(
    store: &Store,
    spec: &ServiceSpec,
    id: Option<ServiceId>,
) -> Result<(ServiceSpec, Vec<Op>), ControlError> {
    if let Some(old) = id.and_then(|id| store.service(id)).filter(|old| only_scales(&old.spec, spec)) {
        return Ok((ServiceSpec { traefik: old.spec.traefik.clone(), ..spec.clone() }, Vec::new()));
    }
    let translator = Translator::new(store, id);
    let (traefik, secrets) =
        if translator.applies_to(spec) { translator.read(spec).map_err(invalid)? } else { Default::default() };
    // Also secrets that exist: they could be removed at the same moment.
    let ops = secrets.into_iter().map(|secret| Op::PutFile(Box::new(secret))).collect();
    Ok((ServiceSpec { traefik, ..spec.clone() }, ops))
}

/// Compiles the expression of a redirect. It is short and has no counted repetitions, so it needs little time and memory.
fn compile(regex: &str, replacement: &str) -> Option<traefik::Replace> {
    let regex = regex::Regex::new(regex).ok()?;
    let replacement = replacement.to_owned();
    Some(Box::new(move |text| regex.replace_all(text, replacement.as_str()).into_owned()))
}

/// Returns the secret with a list of users. Equal lists share one.
fn secret(store: &Store, users: &str) -> StoredFile {
    let mut digest = Fnv::default();
    digest.write(users.as_bytes());
    let start = u128::from(digest.finish()) << 64;
    let is_free = |id: &FileId| store.file(*id).is_none_or(|other| *other.spec.data.0 == *users.as_bytes());
    // Two lists practically never have the same digest, and there are more numbers than secrets.
    let id = (0..u128::from(u64::MAX)).map(|number| FileId(start | number)).find(is_free).unwrap_or(FileId(start));
    let spec = FileSpec {
        kind: FileKind::Secret,
        name: format!("{USERS}{id}"),
        labels: [(MANAGED.to_owned(), String::new())].into(),
        data: users.as_bytes().to_vec().into(),
        template: false,
        driver: None,
    };
    StoredFile { id, meta: Meta::default(), spec }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use skep_state::Transaction;
    use skep_types::Time;
    use skep_types::object::Service;
    use skep_types::site::Issuer;
    use skep_types::spec::{Labels, ServiceMode};

    use super::*;

    const USER: &str = "admin:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=";

    fn spec(name: &str, pairs: &[(&str, &str)]) -> ServiceSpec {
        let labels: Labels = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        ServiceSpec { name: name.into(), labels, mode: ServiceMode::Global, ..ServiceSpec::default() }
    }

    fn apply(store: &mut Store, ops: Vec<Op>) {
        store.apply(store.applied() + 1, &Transaction::new(Time(1), vec![], ops)).unwrap();
    }

    #[test]
    fn service_with_labels_that_are_rejected_now_can_be_scaled() {
        let mut stored = spec("web", &[("traefik.http.routers.a.rule", "Host(`a.test`)")]);
        stored.mode = ServiceMode::Replicated { replicas: 1 };
        stored.traefik = hosts::of(&spec("web", &[(hosts::HOST, "a.test")])).expect("valid");
        let mut store = Store::default();
        apply(&mut store, vec![Op::PutIssuer(Box::new(Issuer { reads_traefik: true, ..Issuer::default() }))]);
        apply(&mut store, vec![Op::PutService(Box::new(Service::new(ServiceId(1), stored.clone(), Time(1))))]);
        let id = Some(ServiceId(1));
        assert!(translate(&store, &stored, id).is_err());
        let scaled = ServiceSpec { mode: ServiceMode::Replicated { replicas: 3 }, ..stored };
        let requested = ServiceSpec { traefik: Vec::new(), ..scaled.clone() };
        assert_eq!(translate(&store, &requested, id), Ok((scaled.clone(), Vec::new())));
        assert_eq!(crate::control::hosts::check(&store, &scaled, &skep_options::ServiceOptions::parse(&scaled), id), Ok(()));
    }

    #[test]
    fn labels_count_only_if_the_user_wants_it() {
        let web = spec(
            "web",
            &[
                ("traefik.enable", "true"),
                ("traefik.http.routers.a.rule", "Host(`a.test`)"),
                ("traefik.http.routers.a.middlewares", "auth"),
                ("traefik.http.services.a.loadbalancer.server.port", "80"),
            ],
        );
        let auth = spec("auth", &[("traefik.enable", "true"), ("traefik.http.middlewares.auth.basicauth.users", USER)]);
        let mut store = Store::default();
        apply(&mut store, vec![Op::PutService(Box::new(Service::new(ServiceId(1), auth, Time(1))))]);
        assert_eq!(translate(&store, &web, None), Ok((web.clone(), vec![])));
        apply(&mut store, vec![Op::PutIssuer(Box::new(Issuer { reads_traefik: true, ..Issuer::default() }))]);
        let (found, ops) = translate(&store, &web, None).unwrap();
        assert_eq!(found.traefik[0].names[0].host, "a.test");
        // The entries find the users by the name of the secret.
        let name = found.traefik[0].rules.auth.clone().unwrap();
        apply(&mut store, ops.clone());
        apply(&mut store, vec![Op::PutService(Box::new(Service::new(ServiceId(2), found.clone(), Time(1))))]);
        let file = store.file_by_name(FileKind::Secret, &name).unwrap();
        assert_eq!((&*file.spec.data.0, file.is_managed()), (format!("{USER}\n").as_bytes(), true));
        let removal = Transaction::new(Time(1), vec![], vec![Op::DeleteFile(file.id)]);
        assert!(store.clone().apply(store.applied() + 1, &removal).is_err(), "in use");
        assert_eq!(translate(&store, &found, Some(ServiceId(2))), Ok((found, ops)), "the same again");

        let own = ServiceSpec {
            labels: [web.labels.clone(), [(hosts::HOST.to_owned(), "b.test".to_owned())].into()]
                .into_iter()
                .flatten()
                .collect(),
            ..web
        };
        assert_eq!(translate(&store, &own, None), Ok((own.clone(), vec![])));
    }
}
