//! Metrics of the engine and of the swarm, with the names of dockerd's metrics, and Skep's own metrics.

use std::collections::BTreeMap;

use skep_engine_api::{ContainerCount, HostInfo};
use skep_types::metrics::{Durations, EngineMeasurements, ResponseCounts, ServiceCounts, SwarmCounts};

use super::text::{MetricKind, MetricsPage};
use crate::host::system::ENGINE_VERSION;

impl MetricsPage {
    /// Adds the properties of the host.
    pub(super) fn host(&mut self, host: &HostInfo) {
        let name = "engine_daemon_engine_info";
        self.metric(name, MetricKind::Gauge, "The information related to the engine and the OS it is running on");
        let labels = [
            ("architecture", host.architecture.as_str()),
            ("commit", host.version.as_str()),
            ("daemon_id", host.id.as_str()),
            ("graphdriver", "overlay2"),
            ("kernel", host.kernel.as_str()),
            ("os", host.os.as_str()),
            ("os_type", "linux"),
            ("version", ENGINE_VERSION),
        ];
        self.value(name, &labels, 1);
        let help = "The number of cpus that the host system of the engine has";
        self.single("engine_daemon_engine_cpus_cpus", MetricKind::Gauge, help, host.cpus);
        let help = "The number of bytes of memory that the host system of the engine has";
        self.single("engine_daemon_engine_memory_bytes", MetricKind::Gauge, help, host.memory);
    }

    /// Adds the number of containers by state.
    pub(super) fn container_states(&mut self, count: ContainerCount) {
        let states = [("paused", count.paused), ("running", count.running), ("stopped", count.stopped)];
        let states = states.map(|(state, count)| (state, count as u64));
        self.states("engine_daemon_container_states_containers", "The count of containers in various states", states);
    }

    fn actions(&mut self, name: &str, help: &str, actions: &BTreeMap<&'static str, Durations>) {
        self.metric(name, MetricKind::Histogram, help);
        for (action, durations) in actions {
            self.durations(name, &[("action", action)], durations);
        }
    }

    /// Adds the measurements of the engine.
    pub(super) fn engine(&mut self, engine: &EngineMeasurements) {
        let help = "The number of seconds it takes to process each container action";
        self.actions("engine_daemon_container_actions_seconds", help, &engine.containers);
        let help = "The number of seconds it takes to process each network action";
        self.actions("engine_daemon_network_actions_seconds", help, &engine.networks);
        let help = "The total number of health checks";
        self.single("engine_daemon_health_checks_total", MetricKind::Counter, help, engine.checks);
        let help = "The total number of failed health checks";
        self.single("engine_daemon_health_checks_failed_total", MetricKind::Counter, help, engine.failed_checks);
        let help = "Number of times that Skep restored its network state after another program had changed it";
        self.single("skep_mesh_drift_total", MetricKind::Counter, help, engine.repairs);
    }

    /// Adds the responses of this node's entry.
    pub(super) fn responses(&mut self, responses: &ResponseCounts) {
        if responses.is_empty() {
            return;
        }
        let name = "skep_entry_requests_total";
        self.metric(name, MetricKind::Counter, "Number of requests for host names that this node has answered");
        for (service, counts) in responses {
            for (code, count) in ["1xx", "2xx", "3xx", "4xx", "5xx"].into_iter().zip(counts) {
                self.value(name, &[("service", service), ("code", code)], *count);
            }
        }
    }

    /// Adds what a manager knows about the swarm.
    pub(super) fn swarm(&mut self, swarm: &SwarmCounts) {
        let help = "Indicates if this manager node is a leader";
        self.single("swarm_manager_leader", MetricKind::Gauge, help, u8::from(swarm.is_leader));
        self.states("swarm_manager_nodes", "The number of nodes", swarm.nodes.iter().map(|(s, n)| (*s, *n)));
        let tasks = swarm.tasks.iter().map(|(s, n)| (*s, *n));
        self.states("swarm_manager_tasks_total", "The number of tasks in the cluster", tasks);
        for (kind, count) in
            [("services", swarm.services), ("networks", swarm.networks), ("secrets", swarm.secrets), ("configs", swarm.configs)]
        {
            let name = format!("swarm_manager_{kind}_total");
            self.single(&name, MetricKind::Gauge, &format!("The number of {kind} in the cluster"), count);
        }
        let durations = [
            ("swarm_raft_transaction_latency_seconds", "Raft transaction latency.", &swarm.durations.transactions),
            (
                "swarm_dispatcher_scheduling_delay_seconds",
                "Scheduling delay is the time a task takes to go from NEW to RUNNING state.",
                &swarm.durations.scheduling,
            ),
        ];
        for (name, help, durations) in durations {
            self.metric(name, MetricKind::Histogram, help);
            self.durations(name, &[], durations);
        }
        let name = "skep_leader_loop_seconds";
        self.metric(name, MetricKind::Histogram, "Time that a loop of the leader works between two waits");
        for (label, durations) in &swarm.durations.loops {
            self.durations(name, &[("loop", label)], durations);
        }
        self.services(&swarm.by_service);
    }

    fn services(&mut self, services: &[ServiceCounts]) {
        if services.is_empty() {
            return;
        }
        let name = "skep_service_replicas";
        self.metric(name, MetricKind::Gauge, "Number of tasks that a service should have, of those that run, and its limits");
        for (service, (wanted, running)) in services.iter().filter_map(|s| Some((s, s.replicas?))) {
            self.value(name, &[("service", &service.name), ("kind", "wanted")], wanted);
            self.value(name, &[("service", &service.name), ("kind", "running")], running);
            if let Some((min, max)) = service.limits {
                self.value(name, &[("service", &service.name), ("kind", "min")], min);
                self.value(name, &[("service", &service.name), ("kind", "max")], max);
            }
        }
        let name = "skep_update_state";
        self.metric(name, MetricKind::Gauge, "State of the latest update of a service; the value is always 1");
        for (service, state) in services.iter().filter_map(|s| Some((s, s.update?))) {
            self.value(name, &[("service", &service.name), ("state", state)], 1);
        }
        let jobs: Vec<_> = services.iter().filter_map(|s| Some((s.name.as_str(), s.runs.as_ref()?))).collect();
        let name = "skep_schedule_last_success_timestamp_seconds";
        self.metric(name, MetricKind::Gauge, "End of the latest successful run of a scheduled job");
        for (job, time) in jobs.iter().filter_map(|(job, runs)| Some((job, runs.last_success?))) {
            self.value(name, &[("service", job)], time.unix_seconds());
        }
        let name = "skep_schedule_successes_total";
        self.metric(name, MetricKind::Counter, "Number of successful runs of a scheduled job");
        for (job, runs) in &jobs {
            self.value(name, &[("service", job)], runs.successes);
        }
        let name = "skep_schedule_last_outcome";
        self.metric(name, MetricKind::Gauge, "Outcome of the latest run of a scheduled job; the value is always 1");
        for (job, outcome) in jobs.iter().filter_map(|(job, runs)| Some((job, runs.last_outcome?))) {
            self.value(name, &[("service", job), ("outcome", outcome)], 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use skep_types::Time;
    use skep_types::metrics::JobRuns;

    use super::super::text::MetricsFormat;
    use super::*;

    #[test]
    fn services_and_jobs_have_their_own_metrics() {
        let web = ServiceCounts { replicas: Some((3, 2)), limits: Some((1, 5)), update: Some("paused"), ..named("web") };
        let runs = JobRuns { successes: 4, last_success: Some(Time(9_000_000_000)), last_outcome: Some("failed") };
        let backup = ServiceCounts { runs: Some(runs), ..named("backup") };
        let mut page = MetricsPage::new(MetricsFormat::Prometheus);
        page.services(&[web, backup]);
        let page = page.finish();
        let values: Vec<&str> = page.lines().filter(|line| !line.starts_with('#')).collect();
        let expected = [
            "skep_service_replicas{service=\"web\",kind=\"wanted\"} 3",
            "skep_service_replicas{service=\"web\",kind=\"running\"} 2",
            "skep_service_replicas{service=\"web\",kind=\"min\"} 1",
            "skep_service_replicas{service=\"web\",kind=\"max\"} 5",
            "skep_update_state{service=\"web\",state=\"paused\"} 1",
            "skep_schedule_last_success_timestamp_seconds{service=\"backup\"} 9",
            "skep_schedule_successes_total{service=\"backup\"} 4",
            "skep_schedule_last_outcome{service=\"backup\",outcome=\"failed\"} 1",
        ];
        assert_eq!(values, expected);
    }

    fn named(name: &str) -> ServiceCounts {
        ServiceCounts { name: name.to_owned(), ..ServiceCounts::default() }
    }
}
