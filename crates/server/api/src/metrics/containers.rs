//! Metrics of the host and its containers, with the names and labels of cAdvisor.

use skep_types::Time;
use skep_types::container::ContainerInfo;
use skep_types::metrics::{DiskCounters, HostCounters, ResourceCounters};
use skep_types::usage::MemoryUsage;

use super::text::{MetricKind, MetricsPage, add_labels};

/// Labels of containers that become labels of their metrics. With all labels, the page would be several times as large.
const LABELS: [&str; 8] = [
    "com.docker.swarm.service.name",
    "com.docker.swarm.service.id",
    "com.docker.swarm.task.name",
    "com.docker.swarm.task.id",
    "com.docker.swarm.node.id",
    "com.docker.stack.namespace",
    "com.docker.compose.project",
    "com.docker.compose.service",
];

/// Reads a value of a disk.
type DiskValue = fn(&DiskCounters) -> u64;

/// A metric with one value for each container: name, type, help and value.
type Single = (&'static str, MetricKind, &'static str, fn(&ResourceCounters) -> f64);

/// Metrics of containers and of the host.
const COMMON: [Single; 7] = [
    ("container_cpu_usage_seconds_total", MetricKind::Counter, "Cumulative cpu time consumed in seconds.", |c| {
        seconds(c.cpu.total)
    }),
    ("container_cpu_user_seconds_total", MetricKind::Counter, "Cumulative user cpu time consumed in seconds.", |c| {
        seconds(c.cpu.user)
    }),
    ("container_cpu_system_seconds_total", MetricKind::Counter, "Cumulative system cpu time consumed in seconds.", |c| {
        seconds(c.cpu.system)
    }),
    ("container_memory_usage_bytes", MetricKind::Gauge, "Current memory usage in bytes, including all memory.", |c| {
        c.memory.used as f64
    }),
    ("container_memory_working_set_bytes", MetricKind::Gauge, "Current working set in bytes.", |c| {
        c.memory.without_cache() as f64
    }),
    ("container_memory_cache", MetricKind::Gauge, "Number of bytes of page cache memory.", |c| {
        stat(&c.memory, ["total_cache", "cache", "file"])
    }),
    ("container_memory_rss", MetricKind::Gauge, "Size of RSS in bytes.", |c| stat(&c.memory, ["total_rss", "rss", "anon"])),
];

/// Metrics that only containers have.
const LIMITED: [Single; 3] = [
    ("container_cpu_cfs_periods_total", MetricKind::Counter, "Number of elapsed enforcement period intervals.", |c| {
        c.cpu.periods as f64
    }),
    ("container_cpu_cfs_throttled_periods_total", MetricKind::Counter, "Number of throttled period intervals.", |c| {
        c.cpu.throttled as f64
    }),
    (
        "container_cpu_cfs_throttled_seconds_total",
        MetricKind::Counter,
        "Total time duration the container has been throttled.",
        |c| seconds(c.cpu.throttled_time),
    ),
];

/// Name, direction, position in the counters and what is counted.
const NETWORK: [(&str, bool, usize, &str); 8] = [
    ("container_network_receive_bytes_total", true, 0, "bytes received"),
    ("container_network_receive_packets_total", true, 1, "packets received"),
    ("container_network_receive_errors_total", true, 2, "errors encountered while receiving"),
    ("container_network_receive_packets_dropped_total", true, 3, "packets dropped while receiving"),
    ("container_network_transmit_bytes_total", false, 0, "bytes transmitted"),
    ("container_network_transmit_packets_total", false, 1, "packets transmitted"),
    ("container_network_transmit_errors_total", false, 2, "errors encountered while transmitting"),
    ("container_network_transmit_packets_dropped_total", false, 3, "packets dropped while transmitting"),
];

fn seconds(nanoseconds: u64) -> f64 {
    nanoseconds as f64 / 1e9
}

/// Returns the first of these counters that the kernel has. Their names depend on the version of control groups.
fn stat(memory: &MemoryUsage, names: [&str; 3]) -> f64 {
    names.iter().find_map(|name| memory.stats.get(*name)).copied().unwrap_or(0) as f64
}

/// Returns the labels that identify a container.
fn labels(info: &ContainerInfo) -> String {
    let mut text = String::new();
    let id = format!("/docker/{}", info.id);
    add_labels(&mut text, &[("id", &id), ("name", &info.name), ("image", &info.config.image)]);
    for name in LABELS {
        if let Some(value) = info.config.labels.get(name) {
            add_labels(&mut text, &[(&format!("container_label_{}", name.replace('.', "_")), value)]);
        }
    }
    text
}

impl MetricsPage {
    /// Adds metrics with one value for each object.
    fn singles(&mut self, metrics: &[Single], all: &[(String, &ResourceCounters)]) {
        for (name, kind, help, value) in metrics {
            self.metric(name, *kind, help);
            // cAdvisor has this label, because it can also report single CPUs.
            let cpu: &[(&str, &str)] = if *name == "container_cpu_usage_seconds_total" { &[("cpu", "total")] } else { &[] };
            for (labels, counters) in all {
                self.value_of(labels, name, cpu, value(counters));
            }
        }
    }

    fn disks(&mut self, all: &[(String, &ResourceCounters)]) {
        let metrics: [(&str, &str, DiskValue); 4] = [
            ("container_fs_reads_total", "reads completed", |disk| disk.reads),
            ("container_fs_reads_bytes_total", "bytes read", |disk| disk.read_bytes),
            ("container_fs_writes_total", "writes completed", |disk| disk.writes),
            ("container_fs_writes_bytes_total", "bytes written", |disk| disk.written_bytes),
        ];
        for (name, what, value) in metrics {
            self.metric(name, MetricKind::Counter, &format!("Cumulative count of {what}"));
            for (labels, counters) in all {
                for disk in &counters.disks {
                    self.value_of(labels, name, &[("device", &disk.device)], value(disk));
                }
            }
        }
    }

    fn networks(&mut self, all: &[(String, &ResourceCounters)]) {
        for (name, is_received, at, what) in NETWORK {
            self.metric(name, MetricKind::Counter, &format!("Cumulative count of {what}"));
            for (labels, counters) in all {
                for (interface, usage) in &counters.networks {
                    let values = if is_received { usage.received } else { usage.sent };
                    self.value_of(labels, name, &[("interface", interface)], values[at]);
                }
            }
        }
    }

    /// Adds the counters of the host and its containers.
    pub(super) fn resources(&mut self, counters: &HostCounters, now: Time) {
        let containers: Vec<(String, &ContainerInfo, &ResourceCounters)> =
            counters.containers.iter().map(|(info, counters)| (labels(info), info, counters)).collect();
        let limited: Vec<_> = containers.iter().map(|(labels, _, counters)| (labels.clone(), *counters)).collect();
        let mut all = vec![("id=\"/\"".to_owned(), &counters.host)];
        all.extend(limited.iter().cloned());
        self.singles(&COMMON, &all);
        self.singles(&LIMITED, &limited);
        self.disks(&all);
        self.networks(&all);
        let name = "container_last_seen";
        self.metric(name, MetricKind::Gauge, "Last time a container was seen by the exporter");
        all.iter().for_each(|(labels, _)| self.value_of(labels, name, &[], now.unix_seconds()));
        let name = "container_start_time_seconds";
        self.metric(name, MetricKind::Gauge, "Start time of the container since unix epoch in seconds.");
        containers.iter().for_each(|(labels, info, _)| self.value_of(labels, name, &[], info.started_at.unix_seconds()));
        let name = "container_spec_memory_limit_bytes";
        self.metric(name, MetricKind::Gauge, "Memory limit for the container. 0 means unlimited.");
        containers.iter().for_each(|(labels, info, _)| self.value_of(labels, name, &[], info.host.memory));
        let name = "container_tasks_state";
        self.metric(name, MetricKind::Gauge, "Number of processes in given state");
        for (labels, _, counters) in &containers {
            let processes = counters.processes;
            let states = [
                ("running", processes.running),
                ("sleeping", processes.sleeping),
                ("stopped", processes.stopped),
                ("uninterruptible", processes.uninterruptible),
            ];
            states.into_iter().for_each(|(state, count)| self.value_of(labels, name, &[("state", state)], count));
        }
    }
}

#[cfg(test)]
mod tests {
    use skep_types::usage::{CpuUsage, NetworkUsage};

    use super::super::text::MetricsFormat;
    use super::*;

    #[test]
    fn containers_have_the_labels_of_cadvisor() {
        let mut info = ContainerInfo { id: "f00".to_owned(), name: "web.1.x".to_owned(), ..ContainerInfo::default() };
        info.config.image = "nginx:1".to_owned();
        let own = [("com.docker.swarm.service.name", "web"), ("com.docker.stack.namespace", "shop"), ("secret", "no")];
        info.config.labels = own.into_iter().map(|(k, v)| (k.to_owned(), v.to_owned())).collect();
        let resources = ResourceCounters {
            cpu: CpuUsage { total: 2_500_000_000, ..CpuUsage::default() },
            disks: vec![DiskCounters { device: "/dev/sda".to_owned(), reads: 3, ..DiskCounters::default() }],
            networks: [("eth0".to_owned(), NetworkUsage { received: [1, 2, 3, 4], sent: [5, 6, 7, 8] })].into(),
            ..ResourceCounters::default()
        };
        let counters = HostCounters { host: resources.clone(), containers: vec![(info, resources)] };
        let mut page = MetricsPage::new(MetricsFormat::Prometheus);
        page.resources(&counters, Time(7_900_000_000));
        let page = page.finish();
        let labels = "id=\"/docker/f00\",name=\"web.1.x\",image=\"nginx:1\",container_label_com_docker_swarm_service_name=\"web\",container_label_com_docker_stack_namespace=\"shop\"";
        for line in [
            format!("container_cpu_usage_seconds_total{{{labels},cpu=\"total\"}} 2.5"),
            "container_cpu_usage_seconds_total{id=\"/\",cpu=\"total\"} 2.5".to_owned(),
            format!("container_fs_reads_total{{{labels},device=\"/dev/sda\"}} 3"),
            format!("container_network_transmit_packets_total{{{labels},interface=\"eth0\"}} 6"),
            "container_network_receive_bytes_total{id=\"/\",interface=\"eth0\"} 1".to_owned(),
            format!("container_last_seen{{{labels}}} 7"),
            format!("container_tasks_state{{{labels},state=\"running\"}} 0"),
        ] {
            assert!(page.lines().any(|found| found == line), "{line} is not in\n{page}");
        }
    }
}
