//! State of a host before it is added: reads the report of `probe.sh` and finds everything that would prevent the host from
//! joining.

use skep_units::text::brief;

use super::program::NO_PACKAGE;

/// The script that reports the state of a host.
const SCRIPT: &str = include_str!("probe.sh");
/// Oldest kernel that the daemon supports.
const MIN_KERNEL: (u32, u32) = (5, 12);
/// Free space for the binary, images and the swarm's state, in KiB.
const MIN_FREE: u64 = 2 << 20;
/// Certificates of a new node are valid from one hour before they were issued. Ten minutes are left for clocks that drift.
const MAX_CLOCK_DIFFERENCE: i64 = 50 * 60;
/// Max characters of a line from another program in a problem.
const MAX_QUOTED: usize = 120;
/// Ports that the daemon uses on every host, as `/proc/net/tcp` shows them.
const PORTS: [(&str, u16); 2] = [("0949", 2377), ("1F0A", 7946)];

/// Rights of the user on the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Rights {
    /// The user is root.
    Root,
    /// The user can run `sudo` without a password.
    Sudo,
    /// `sudo` refuses, for example because it requires a password.
    Refused,
    /// The user is not root, and there is no `sudo`.
    #[default]
    None,
}

/// Membership of the host in a swarm.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) enum Membership {
    /// No daemon responds.
    #[default]
    NoDaemon,
    /// The daemon is in no swarm.
    None,
    /// The daemon belongs to a swarm under this node ID, which is empty if the daemon waits for its unlock key.
    Node(String),
}

/// Observed state of a host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct ProbeFacts {
    pub(super) rights: Rights,
    /// The reason for which `sudo` refuses.
    sudo: String,
    /// The first line of a login script's output, which precedes the report.
    greeting: Option<String>,
    pub(super) user: String,
    system: String,
    kernel: String,
    machine: String,
    cpus: u32,
    /// Memory in KiB.
    memory: u64,
    /// Free space under `/var/lib` in KiB.
    free: Option<u64>,
    /// Unix time in seconds.
    clock: Option<i64>,
    lacks: Vec<String>,
    listens: Vec<String>,
    /// Output of the installed binary's `--version`.
    pub(super) installed: Option<String>,
    pub(super) membership: Membership,
    /// True if dockerd is running.
    pub(super) has_docker: bool,
    /// Unreachable ports of managers with the cause.
    pub(super) blocked: Vec<(String, String)>,
}

/// State of the swarm that the host must be compatible with.
#[derive(Debug, Clone)]
pub(super) struct SwarmRequirements {
    /// Unix time of the manager in seconds.
    pub(super) clock: i64,
    /// Architecture of the binary that is copied to hosts. `None` if there is no such binary.
    pub(super) machine: Option<&'static str>,
    /// IDs of all nodes.
    pub(super) nodes: Vec<String>,
    /// True if hosts may leave another swarm to join this one.
    pub(super) leave_other: bool,
}

/// Returns the script for a host that will connect to these managers (`HOST:PORT`).
pub(super) fn script(managers: &[String]) -> String {
    // Only characters of addresses: the text becomes part of a script.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ".:-".contains(c);
    let plain: Vec<&str> = managers.iter().map(String::as_str).filter(|m| m.chars().all(is_plain)).collect();
    format!("managers='{}'\n{SCRIPT}", plain.join(" "))
}

/// Parses the report of the script.
pub(super) fn parse(report: &str) -> ProbeFacts {
    let greeting = report.lines().find(|line| !line.is_empty()).filter(|line| !line.starts_with("rights "));
    let mut facts = ProbeFacts { greeting: greeting.map(|line| brief(line, MAX_QUOTED)), ..ProbeFacts::default() };
    for line in report.lines() {
        let (key, value) = line.split_once(' ').unwrap_or((line, ""));
        let value = value.trim().to_owned();
        match key {
            "rights" => {
                facts.rights = match value.as_str() {
                    "root" => Rights::Root,
                    "sudo" => Rights::Sudo,
                    "refused" => Rights::Refused,
                    _ => Rights::None,
                }
            }
            "sudo" => facts.sudo = brief(&value, MAX_QUOTED),
            "user" => facts.user = value,
            "system" => facts.system = value,
            "kernel" => facts.kernel = value,
            "machine" => facts.machine = value,
            "cpus" => facts.cpus = value.parse().unwrap_or(0),
            "memory" => facts.memory = value.parse().unwrap_or(0),
            "free" => facts.free = value.parse().ok(),
            "clock" => facts.clock = value.parse().ok(),
            "lacks" => facts.lacks.push(value),
            "listens" => facts.listens.push(value),
            "installed" => facts.installed = Some(value),
            "swarm" => facts.membership = membership(&value),
            "docker" => facts.has_docker = true,
            "blocked" => facts.blocked.extend(value.split_once(' ').map(|(to, why)| (to.to_owned(), why.to_owned()))),
            _ => {}
        }
    }
    facts
}

/// Parses the state and the node ID that the daemon reports.
fn membership(text: &str) -> Membership {
    match text.split_once(' ').unwrap_or((text, "")) {
        ("", _) => Membership::NoDaemon,
        ("inactive", _) => Membership::None,
        (_, node) => Membership::Node(node.to_owned()),
    }
}

fn major_minor(kernel: &str) -> Option<(u32, u32)> {
    let mut numbers = kernel.split(|c: char| !c.is_ascii_digit()).map(|n| n.parse().ok());
    Some((numbers.next()??, numbers.next()??))
}

impl ProbeFacts {
    /// Returns the node ID if the host is a member of this swarm.
    pub(super) fn member<'a>(&'a self, swarm: &SwarmRequirements) -> Option<&'a str> {
        match &self.membership {
            Membership::Node(id) if swarm.nodes.contains(id) => Some(id),
            _ => None,
        }
    }

    /// True if the host belongs to another swarm, and not to one whose state is locked.
    pub(super) fn is_elsewhere(&self, swarm: &SwarmRequirements) -> bool {
        matches!(&self.membership, Membership::Node(id) if !id.is_empty() && !swarm.nodes.contains(id))
    }

    /// Describes the host in a few words: `Debian GNU/Linux 12 (bookworm), kernel 6.1, 8 CPUs, 32 GB`.
    pub(super) fn summary(&self) -> String {
        let kernel = major_minor(&self.kernel).map_or_else(|| self.kernel.clone(), |(a, b)| format!("{a}.{b}"));
        let cpus = if self.cpus == 1 { "1 CPU".to_owned() } else { format!("{} CPUs", self.cpus) };
        // Rounded up, because the kernel reserves a part of the memory.
        format!("{}, kernel {kernel}, {cpus}, {} GB", self.system, self.memory.div_ceil(1 << 20))
    }

    /// Returns everything that prevents the host from joining, each with a remedy.
    pub(super) fn problems(&self, swarm: &SwarmRequirements) -> Vec<String> {
        if let Some(greeting) = &self.greeting {
            // It would also precede each response of the daemon.
            return vec![format!(
                "a login script such as ~/.bashrc prints {greeting:?}: let it print only in interactive shells"
            )];
        }
        let mut problems = self.rights_problems();
        if self.member(swarm).is_some() {
            return problems;
        }
        problems.extend(self.system_problems(swarm));
        if let Membership::Node(id) = &self.membership {
            if id.is_empty() {
                // It may belong to this swarm: a locked manager does not know its node ID yet.
                let text = "it is a manager that waits for its unlock key: run `skep swarm unlock` on that host first";
                problems.push(text.to_owned());
            } else if !swarm.leave_other && swarm.nodes.is_empty() {
                // This may be a second computer of the same operator.
                let context = "`skep context create NAME --docker host=ssh://USER@MANAGER` and `skep context use NAME`";
                problems.push(format!(
                    "it already belongs to another swarm: to use that swarm, run {context}. --leave-other ends it"
                ));
            } else if !swarm.leave_other {
                let text =
                    "it belongs to another swarm: run `skep swarm leave --force` on that host first, or use --leave-other";
                problems.push(text.to_owned());
            }
        } else {
            for (_, port) in PORTS.iter().filter(|(hex, _)| self.listens.iter().any(|l| l == hex)) {
                problems.push(format!(
                    "another program uses TCP port {port}; if it is Docker, run `docker swarm leave` on that host"
                ));
            }
        }
        for (manager, cause) in &self.blocked {
            problems.push(format!("it cannot connect to {manager} (TCP): {cause}; open this port in the firewall"));
        }
        problems
    }

    fn rights_problems(&self) -> Vec<String> {
        let user = &self.user;
        match self.rights {
            Rights::Root | Rights::Sudo => Vec::new(),
            Rights::Refused => {
                let (need, rule, file) = if self.sudo.contains("must have a tty") {
                    ("a terminal", format!("Defaults:{user} !requiretty"), "skep-tty")
                } else if self.sudo.contains("password") || self.sudo.contains("authentication") {
                    ("a password", format!("{user} ALL=(ALL) NOPASSWD:ALL"), "skep")
                } else {
                    return vec![format!("user {user} cannot use sudo ({}): correct this, or connect as root", self.sudo)];
                };
                let remedy = format!("run as root on that host: echo '{rule}' > /etc/sudoers.d/{file}");
                vec![format!("user {user} needs {need} for sudo ({}); {remedy}", self.sudo)]
            }
            Rights::None => vec![format!("user {user} is not root, and sudo is not installed: connect as root")],
        }
    }

    fn system_problems(&self, swarm: &SwarmRequirements) -> Vec<String> {
        let mut problems = Vec::new();
        if major_minor(&self.kernel).is_some_and(|found| found < MIN_KERNEL) {
            problems.push(format!("kernel {} is too old: Skep needs {}.{} or newer", self.kernel, MIN_KERNEL.0, MIN_KERNEL.1));
        }
        match swarm.machine {
            _ if self.installed.is_some() => {}
            None => problems.push(format!("it lacks Skep for {}, and {NO_PACKAGE}", self.machine)),
            Some(machine) if machine != self.machine => problems.push(format!(
                "its architecture is {}, but this binary is for {machine}: install Skep for {0} there first, or name its archive with --package",
                self.machine
            )),
            Some(_) => {}
        }
        if !self.lacks.is_empty() {
            problems.push(format!("the kernel lacks modules: {}", self.lacks.join(", ")));
        }
        if let Some(free) = self.free.filter(|free| *free < MIN_FREE) {
            problems.push(format!("only {} MB are free in /var/lib: Skep needs {} GB", free >> 10, MIN_FREE >> 20));
        }
        if let Some(difference) = self.clock.map(|clock| clock - swarm.clock).filter(|d| d.abs() > MAX_CLOCK_DIFFERENCE) {
            let direction = if difference > 0 { "ahead of" } else { "behind" };
            problems.push(format!(
                "its clock is {} minutes {direction} the swarm's: set it, and enable time synchronization (timedatectl set-ntp true)",
                (difference.abs() + 30) / 60
            ));
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEALTHY: &str = "rights root\nuser root\nsystem Debian GNU/Linux 12 (bookworm)\nkernel 6.1.0-18-amd64\nmachine x86_64\n\
                           cpus 8\nmemory 32780000\nfree 9000000\nclock 100000\nlistens 0016\n";

    fn swarm() -> SwarmRequirements {
        SwarmRequirements { clock: 100_000, machine: Some("x86_64"), nodes: vec!["a".to_owned()], leave_other: false }
    }

    fn problems(changes: &str) -> Vec<String> {
        parse(&format!("{HEALTHY}{changes}")).problems(&swarm())
    }

    #[test]
    fn healthy_host_has_no_problems() {
        let facts = parse(HEALTHY);
        assert_eq!(facts.problems(&swarm()), Vec::<String>::new());
        assert_eq!(facts.summary(), "Debian GNU/Linux 12 (bookworm), kernel 6.1, 8 CPUs, 32 GB");
        assert_eq!((facts.membership, facts.installed), (Membership::NoDaemon, None));
    }

    #[test]
    fn all_problems_are_reported_at_once() {
        let found = problems(
            "rights refused\nsudo sudo: a password is required\nuser admin\nkernel 4.19.0\nmachine aarch64\nlacks vxlan\nfree 5000\nclock 107200\nlistens 1F0A\n\
             blocked 10.0.0.1:2377 no response\n",
        );
        for (problem, words) in found.iter().zip([
            "echo 'admin ALL=(ALL) NOPASSWD:ALL'",
            "4.19.0 is too old",
            "install Skep for aarch64",
            "modules: vxlan",
            "only 4 MB",
            "120 minutes ahead of",
            "TCP port 7946",
            "10.0.0.1:2377 (TCP): no response",
        ]) {
            assert!(problem.contains(words), "{problem} lacks {words}");
        }
        assert_eq!(found.len(), 8, "{found:?}");
    }

    #[test]
    fn only_hosts_without_skep_need_a_package() {
        let swarm = SwarmRequirements { machine: None, ..swarm() };
        assert!(parse(HEALTHY).problems(&swarm).concat().ends_with("with --package"));
        assert!(parse(&format!("{HEALTHY}installed skep")).problems(&swarm).is_empty());
    }

    #[test]
    fn refusal_of_sudo_is_quoted_with_its_own_remedy() {
        for (line, remedy) in [
            ("sudo: sorry, you must have a tty to run sudo", "echo 'Defaults:admin !requiretty' > /etc/sudoers.d/skep-tty"),
            ("sudo: /etc/sudoers is world writable", "or connect as root"),
        ] {
            let found = problems(&format!("rights refused\nsudo {line}\nuser admin\n")).concat();
            assert!(found.contains(line) && found.ends_with(remedy) && !found.contains("password"), "{found}");
        }
    }

    #[test]
    fn output_of_a_login_script_is_a_problem() {
        let found = parse(&format!("Welcome\n{HEALTHY}")).problems(&swarm());
        assert!(found.len() == 1 && found[0].contains("~/.bashrc prints \"Welcome\""), "{found:?}");
    }

    #[test]
    fn clock_difference_within_certificate_limit_is_accepted() {
        assert!(problems("clock 97100\n").is_empty());
        assert!(problems("clock 96900\n")[0].contains("52 minutes behind"));
    }

    #[test]
    fn membership_distinguishes_swarms() {
        assert!(problems("installed skep\nswarm inactive\nlistens 0A00").is_empty());
        assert!(problems("installed skep\nswarm active a\nlistens 1F0A\nclock 5").is_empty(), "a member is not checked again");
        let other = problems("installed skep\nswarm active b\nlistens 1F0A");
        assert!(other.len() == 1 && other[0].contains("another swarm"), "{other:?}");
        let locked = problems("installed skep\nswarm locked ");
        assert!(locked.len() == 1 && locked[0].contains("skep swarm unlock") && !locked[0].contains("leave"), "{locked:?}");
    }

    #[test]
    fn host_may_leave_another_swarm_but_not_a_locked_one() {
        let swarm = SwarmRequirements { leave_other: true, ..swarm() };
        let facts = |text: &str| parse(&format!("{HEALTHY}installed skep\n{text}"));
        let other = facts("swarm active b");
        assert!(other.is_elsewhere(&swarm) && other.problems(&swarm).is_empty());
        let locked = facts("swarm locked ");
        assert!(!locked.is_elsewhere(&swarm) && locked.problems(&swarm).len() == 1);
        assert!(!facts("swarm active a").is_elsewhere(&swarm) && !facts("swarm inactive ").is_elsewhere(&swarm));
    }

    #[test]
    fn script_contains_only_plain_addresses() {
        assert!(script(&["10.0.0.1:2377".to_owned(), "'; reboot".to_owned()]).starts_with("managers='10.0.0.1:2377'\n"));
    }

    #[test]
    fn script_reports_this_machine() {
        let run = std::process::Command::new("sh").arg("-c").arg(script(&["127.0.0.1:1".to_owned()])).output().unwrap();
        let text = String::from_utf8_lossy(&run.stdout).into_owned();
        let facts = parse(&text);
        assert!(facts.clock.is_some() && facts.free.is_some() && facts.cpus > 0 && facts.memory > 0, "{text}");
        assert_eq!(facts.machine, std::env::consts::ARCH, "{text}");
        assert_eq!(facts.blocked, [("127.0.0.1:1".to_owned(), "Connection refused".to_owned())], "{text}");
    }
}
