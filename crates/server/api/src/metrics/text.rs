//! The text formats of Prometheus and OpenMetrics.

use std::fmt::{Display, Write};

use skep_types::metrics::Durations;

/// Format of a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MetricsFormat {
    /// Prometheus' own format.
    Prometheus,
    /// OpenMetrics, in which the name of a counter's family lacks the suffix `_total`, and the page has an end mark.
    OpenMetrics,
}

impl MetricsFormat {
    /// Chooses the format for the value of an `Accept` header. Without a preference, it is Prometheus' own format.
    pub(super) fn accepted(accept: &str) -> Self {
        let quality = |name: &str| {
            let weight = |range: &str| {
                let mut parts = range.split(';').map(str::trim);
                let is_meant = parts.next().is_some_and(|found| found.eq_ignore_ascii_case(name));
                let q = parts.find_map(|part| part.strip_prefix("q=")).map_or(1.0, |q| q.trim().parse().unwrap_or(0.0));
                is_meant.then_some(q)
            };
            accept.split(',').filter_map(weight).fold(0.0, f64::max)
        };
        let wanted = quality("application/openmetrics-text");
        if wanted > 0.0 && wanted >= quality("text/plain") { Self::OpenMetrics } else { Self::Prometheus }
    }

    /// Returns the value of the `Content-Type` header.
    pub(super) fn content_type(self) -> &'static str {
        match self {
            Self::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }
}

/// Type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MetricKind {
    Counter,
    Gauge,
    Histogram,
}

/// Adds labels without the braces around them.
pub(super) fn add_labels(text: &mut String, labels: &[(&str, &str)]) {
    for (name, value) in labels {
        if !text.is_empty() && !text.ends_with('{') {
            text.push(',');
        }
        text.push_str(name);
        text.push_str("=\"");
        for c in value.chars() {
            match c {
                '\\' => text.push_str("\\\\"),
                '"' => text.push_str("\\\""),
                '\n' => text.push_str("\\n"),
                c => text.push(c),
            }
        }
        text.push('"');
    }
}

/// A page of metrics.
#[derive(Debug)]
pub(super) struct MetricsPage {
    text: String,
    format: MetricsFormat,
}

impl MetricsPage {
    pub(super) fn new(format: MetricsFormat) -> Self {
        Self { text: String::new(), format }
    }

    /// Returns the complete text.
    pub(super) fn finish(mut self) -> String {
        if self.format == MetricsFormat::OpenMetrics {
            self.text.push_str("# EOF\n");
        }
        self.text
    }

    /// Begins a metric.
    pub(super) fn metric(&mut self, name: &str, kind: MetricKind, help: &str) {
        let family = match (self.format, kind) {
            (MetricsFormat::OpenMetrics, MetricKind::Counter) => name.strip_suffix("_total").unwrap_or(name),
            _ => name,
        };
        let kind = match kind {
            MetricKind::Counter => "counter",
            MetricKind::Gauge => "gauge",
            MetricKind::Histogram => "histogram",
        };
        // Writing to a string cannot fail.
        let _ = writeln!(self.text, "# HELP {family} {help}\n# TYPE {family} {kind}");
    }

    /// Adds a value.
    pub(super) fn value(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
        self.value_of("", name, labels, value);
    }

    /// Adds a value of an object. `object` contains its labels in their final form, because they are the same for many values.
    pub(super) fn value_of(&mut self, object: &str, name: &str, labels: &[(&str, &str)], value: impl Display) {
        self.text.push_str(name);
        if !object.is_empty() || !labels.is_empty() {
            self.text.push('{');
            self.text.push_str(object);
            add_labels(&mut self.text, labels);
            self.text.push('}');
        }
        let _ = writeln!(self.text, " {value}");
    }

    /// Adds a metric with a single value.
    pub(super) fn single(&mut self, name: &str, kind: MetricKind, help: &str, value: impl Display) {
        self.metric(name, kind, help);
        self.value(name, &[], value);
    }

    /// Adds a metric with a value for each state.
    pub(super) fn states<'a>(&mut self, name: &str, help: &str, values: impl IntoIterator<Item = (&'a str, u64)>) {
        self.metric(name, MetricKind::Gauge, help);
        for (state, value) in values {
            self.value(name, &[("state", state)], value);
        }
    }

    /// Adds the values of a histogram.
    pub(super) fn durations(&mut self, name: &str, labels: &[(&str, &str)], durations: &Durations) {
        let mut all = String::new();
        add_labels(&mut all, labels);
        let bucket = format!("{name}_bucket");
        let mut below = 0;
        for (bound, count) in Durations::BOUNDS.iter().zip(durations.counts) {
            below += count;
            let bound = match self.format {
                MetricsFormat::Prometheus => bound.to_string(),
                // With a decimal point, as the standard requires.
                MetricsFormat::OpenMetrics => format!("{bound:?}"),
            };
            self.value_of(&all, &bucket, &[("le", &bound)], below);
        }
        self.value_of(&all, &bucket, &[("le", "+Inf")], durations.total);
        self.value_of(&all, &format!("{name}_sum"), &[], durations.seconds);
        self.value_of(&all, &format!("{name}_count"), &[], durations.total);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn labels_are_escaped() {
        let mut page = MetricsPage::new(MetricsFormat::Prometheus);
        page.metric("a_info", MetricKind::Gauge, "help");
        page.value("a_info", &[("os", "My \"OS\"\\2\n"), ("b", "")], 1);
        page.value_of("id=\"/\"", "a_info", &[("c", "d")], 0.5);
        let expected = "# HELP a_info help\n# TYPE a_info gauge\na_info{os=\"My \\\"OS\\\"\\\\2\\n\",b=\"\"} 1\na_info{id=\"/\",c=\"d\"} 0.5\n";
        assert_eq!(page.finish(), expected);
    }

    #[test]
    fn buckets_are_cumulative() {
        let mut durations = Durations::default();
        durations.add(Duration::from_millis(7));
        durations.add(Duration::from_secs(60));
        let lines = |format| {
            let mut page = MetricsPage::new(format);
            page.durations("a_seconds", &[("action", "start")], &durations);
            page.finish().lines().map(str::to_owned).collect::<Vec<_>>()
        };
        let text = lines(MetricsFormat::Prometheus);
        assert_eq!(text[0], "a_seconds_bucket{action=\"start\",le=\"0.005\"} 0");
        assert_eq!(text[1], "a_seconds_bucket{action=\"start\",le=\"0.01\"} 1");
        assert_eq!(text[10], "a_seconds_bucket{action=\"start\",le=\"10\"} 1");
        assert_eq!(text[11], "a_seconds_bucket{action=\"start\",le=\"+Inf\"} 2");
        assert_eq!(text[12], "a_seconds_sum{action=\"start\"} 60.007");
        assert_eq!(lines(MetricsFormat::OpenMetrics)[10], "a_seconds_bucket{action=\"start\",le=\"10.0\"} 1");
    }

    #[test]
    fn openmetrics_differs_in_the_names_of_counters_and_at_the_end() {
        let mut page = MetricsPage::new(MetricsFormat::OpenMetrics);
        page.single("a_total", MetricKind::Counter, "help", 1);
        // A gauge of dockerd that has the suffix nevertheless.
        page.single("b_total", MetricKind::Gauge, "help", 2);
        let expected =
            "# HELP a help\n# TYPE a counter\na_total 1\n# HELP b_total help\n# TYPE b_total gauge\nb_total 2\n# EOF\n";
        assert_eq!(page.finish(), expected);
    }

    #[test]
    fn format_follows_the_accept_header() {
        let prometheus = "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.3,*/*;q=0.1";
        for accept in [prometheus, "application/openmetrics-text"] {
            assert_eq!(MetricsFormat::accepted(accept), MetricsFormat::OpenMetrics, "{accept}");
        }
        for accept in
            ["", "*/*", "text/html", "text/plain, application/openmetrics-text;q=0.5", "application/openmetrics-text;q=x"]
        {
            assert_eq!(MetricsFormat::accepted(accept), MetricsFormat::Prometheus, "{accept}");
        }
    }
}
