//! The options that only Skep has. They are labels, because Docker's command line has no flags for them and drops unknown fields of a spec.
//! All names begin with `skep.`; unknown ones are rejected, so that a typo is noticed. Only this crate reads their values. It is pure.
//!
//! ```text
//! skep.rebalance=yes    rebalances: true
//! skep.volume.wait=1d   volume_wait: Some(86400s)
//! ```

pub mod backup;
pub mod calendar;
pub mod encryption;
pub mod hosts;
mod labels;
pub mod migrations;
pub mod protect;
pub mod scale;
pub mod schedule;
mod spelling;
pub mod standby;
pub mod table;
pub mod volume;

use std::borrow::Cow;

use skep_types::file::{FileKind, StoredFile};
use skep_types::hosts::HostOptions;
use skep_types::object::Service;
use skep_types::spec::{Labels, ServiceSpec};
use skep_types::standby::StandbySettings;

use self::backup::Backup;
pub use self::labels::*;
use self::scale::Scale;
use self::schedule::Schedule;
pub use self::spelling::value;

/// Labels of services whose value is the name of a secret or config.
pub const FILE_LABELS: [(&str, FileKind); 4] = [
    (backup::SECRET, FileKind::Secret),
    (hosts::AUTH, FileKind::Secret),
    (hosts::CERTIFICATE, FileKind::Secret),
    (hosts::PAUSE, FileKind::Config),
];

/// A group of labels: absent, valid, or the text that names its invalid label.
pub type Group<T> = Result<Option<T>, String>;

/// The options of a service. An invalid group has no effect, and does not affect the others.
#[derive(Debug, Clone, PartialEq)]
pub struct ServiceOptions {
    /// Host names, in groups with the same rules. Only Traefik's labels can result in several.
    pub hosts: Result<Vec<HostOptions>, String>,
    /// The schedule of a job.
    pub schedule: Group<Schedule>,
    /// Autoscaling.
    pub scale: Group<Scale>,
    /// Scheduled backups.
    pub backup: Group<Backup>,
    /// Standbys.
    pub standby: Group<StandbySettings>,
    /// The check of all names, and of the options that consist of one label.
    others: Result<(), String>,
}

impl ServiceOptions {
    /// The options of a service without labels.
    pub const NONE: Self = Self {
        hosts: Ok(Vec::new()),
        schedule: Ok(None),
        scale: Ok(None),
        backup: Ok(None),
        standby: Ok(None),
        others: Ok(()),
    };

    /// Reads the labels of a service, together with the options that the swarm gives it.
    #[must_use]
    pub fn of(service: &Service) -> Self {
        service.protection.as_ref().map_or_else(|| Self::parse(&service.spec), |given| Self::with(&service.spec, &given.labels))
    }

    /// Reads the labels of a spec, and those of `given` that it lacks.
    #[must_use]
    pub fn with(spec: &ServiceSpec, given: &Labels) -> Self {
        let mut completed = spec.clone();
        completed.labels = given.clone().into_iter().chain(completed.labels).collect();
        Self::parse(&completed)
    }

    /// Reads all groups.
    #[must_use]
    pub fn parse(spec: &ServiceSpec) -> Self {
        if !spec.labels.keys().any(|key| key.starts_with("skep.")) {
            return Self { hosts: Ok(spec.traefik.clone()), ..Self::NONE };
        }
        let spec = &*match spelling::canonical(&spec.labels) {
            Cow::Borrowed(_) => Cow::Borrowed(spec),
            Cow::Owned(labels) => Cow::Owned(ServiceSpec { labels, ..spec.clone() }),
        };
        Self {
            hosts: hosts::of(spec),
            schedule: Schedule::read(spec),
            scale: Scale::read(spec),
            backup: Backup::read(spec),
            standby: standby::read(spec),
            others: check_values(&without_kept(&spec.labels, &spec.labels)),
        }
    }

    /// Returns the texts that name invalid labels. A stored service has some if another release has accepted them.
    pub fn errors(&self) -> impl Iterator<Item = &str> {
        let all = [
            self.hosts.as_ref().err(),
            self.schedule.as_ref().err(),
            self.scale.as_ref().err(),
            self.backup.as_ref().err(),
            self.standby.as_ref().err(),
            self.others.as_ref().err(),
        ];
        all.into_iter().flatten().map(String::as_str)
    }

    /// Returns the valid host names.
    #[must_use]
    pub fn hosts(&self) -> &[HostOptions] {
        self.hosts.as_deref().unwrap_or_default()
    }

    /// Returns the schedule, if the labels are valid.
    #[must_use]
    pub fn schedule(&self) -> Option<&Schedule> {
        self.schedule.as_ref().ok()?.as_ref()
    }

    /// Returns the settings of autoscaling, if the labels are valid.
    #[must_use]
    pub fn scale(&self) -> Option<&Scale> {
        self.scale.as_ref().ok()?.as_ref()
    }

    /// Returns the settings of backups, if the labels are valid.
    #[must_use]
    pub fn backup(&self) -> Option<&Backup> {
        self.backup.as_ref().ok()?.as_ref()
    }

    /// Returns the settings of standbys, if the labels are valid.
    #[must_use]
    pub fn standby(&self) -> Option<&StandbySettings> {
        self.standby.as_ref().ok()?.as_ref()
    }
}

/// True if the tasks, the host names or the backups of a service need a secret or config.
#[must_use]
pub fn uses_file(service: &Service, file: &StoredFile) -> bool {
    let (spec, kind, name) = (&service.spec, file.spec.kind, &file.spec.name);
    spec.task.container.files.iter().any(|used| used.id == file.id)
        || hosts::uses_file(spec, kind, name)
        || kind == FileKind::Secret && backup::used_secret(service) == Some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(pairs: &[(&str, &str)]) -> Labels {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn example_in_the_documentation_is_correct() {
        let labels = labels(&[(REBALANCE, "yes"), (VOLUME_WAIT, "1d")]);
        assert_eq!(check_service(&labels), Ok(()));
        for line in
            [format!("=yes    rebalances: {}", rebalances(&labels)), format!("=1d   volume_wait: {:?}", volume_wait(&labels))]
        {
            assert!(include_str!("lib.rs").contains(&line), "{line}");
        }
    }

    #[test]
    fn invalid_group_is_named_and_leaves_the_others_in_effect() {
        let labels = labels(&[(hosts::HOST, "a.test."), (SCALE_MAX, "many"), (DEADLINE, "soon"), ("Skep.host.allow", "x")]);
        let options = ServiceOptions::parse(&ServiceSpec { labels, ..ServiceSpec::default() });
        assert_eq!((options.hosts()[0].names[0].host.as_str(), options.scale()), ("a.test", None));
        let named: Vec<_> = options.errors().filter_map(|error| error.split(':').next()).collect();
        assert_eq!(named, ["label skep.scale.max=many", "label skep.update.deadline=soon"]);
    }
}
