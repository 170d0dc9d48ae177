//! Commands to try with a new playground.

use std::path::Path;

use skep_cli::output::say;
use skep_playground::context::CONTEXT;
use skep_playground::state::PlaygroundState;
use skep_playground::swarm::Playground;
use skep_playground::{PlaygroundConfig, PlaygroundError};

/// Published port of the web service.
pub(super) const WEB_PORT: u16 = 8080;
/// Width of the commands, so that the comments are below each other.
const WIDTH: usize = 42;

/// True if the user can start this program by its name.
fn is_installed(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|dir| dir.join(program).is_file())
}

/// Returns the name or path with which the user can call Skep.
fn skep(binary: &Path) -> String {
    if is_installed("skep") {
        return "skep".to_owned();
    }
    shortest(binary, &std::env::current_dir().unwrap_or_default())
}

/// Returns the path of a program as it is typed in a directory: `target/release/skep` in a checkout.
fn shortest(program: &Path, dir: &Path) -> String {
    match program.strip_prefix(dir) {
        // The shell would search a name without a slash in PATH.
        Ok(short) if short.components().count() == 1 => format!("./{}", short.display()),
        Ok(short) => short.display().to_string(),
        Err(_) => program.display().to_string(),
    }
}

fn hint(command: &str, comment: &str) {
    if comment.is_empty() {
        say(format_args!("  {command}"));
    } else {
        say(format_args!("  {command:WIDTH$}  # {comment}"));
    }
}

/// Returns the option for a host that does not have its public address.
fn advertise(place: &PlaygroundConfig, host: &skep_playground::host::PlaygroundHost) -> String {
    let is_translated = place.network.has_router(host) && !place.network.is_at_home(host);
    if is_translated { format!(" --advertise-addr {}", host.address) } else { String::new() }
}

/// Prints commands to try. `has_context` is true if the user has a context for the playground.
pub(super) async fn print(playground: &Playground, has_context: bool) -> Result<(), PlaygroundError> {
    let (place, hosts) = (&playground.place, &playground.hosts);
    let (Some(first), Some(last)) = (hosts.first(), hosts.last()) else { return Ok(()) };
    let skep = skep(&place.binary);
    let docker = if is_installed("docker") { "docker" } else { &skep };
    let client = playground.client(first);
    // If the first host is off, the swarm may still exist.
    let swarm = client.call("GET", "/swarm", None).await.is_ok() || PlaygroundState::read(place)?.managers != Some(0);
    say(format_args!("Try:"));
    if has_context {
        hint(&format!("{docker} context use {CONTEXT}"), &format!("{docker} now talks to the host {}", first.name));
    } else {
        hint(&format!("export DOCKER_HOST=unix://{}", first.socket(place).display()), "");
    }
    if swarm {
        hint(&format!("{docker} node ls"), "");
    } else {
        hint(
            &format!("{docker} swarm init{}", advertise(place, first)),
            "prints a join command with a token for the other hosts:",
        );
        for host in hosts.iter().skip(1) {
            let join = format!("{docker} swarm join{} --token TOKEN {}:2377", advertise(place, host), first.address);
            hint(&format!("{skep} playground exec {} {join}", host.name), "");
        }
    }
    if client.call("GET", "/services/web", None).await.is_ok() {
        hint(&format!("{docker} service ps web"), "");
        let visited = if place.network.is_at_home(last) { first } else { last };
        hint(&format!("curl http://{}:{WEB_PORT}", visited.address), "every host answers, and reports your address");
        hint(&format!("{docker} service scale web=6"), "");
    }
    if swarm && hosts.len() > 1 {
        hint(&format!("{skep} playground kill {}", last.name), "power off: its tasks move to other hosts in seconds");
        hint(&format!("{skep} playground start {}", last.name), "");
    }
    hint(&format!("{skep} playground down"), "removes everything");
    for chain in playground.lan.obstacles() {
        say(format_args!(""));
        say(format_args!(
            "This machine's firewall drops forwarded packets by default (chain {chain}). If the hosts cannot pull images, use:"
        ));
        allow(place, &chain).iter().for_each(|command| hint(command, ""));
    }
    Ok(())
}

/// Returns commands that let packets from and to the hosts pass a chain, given as `family table chain`.
fn allow(place: &PlaygroundConfig, chain: &str) -> Vec<String> {
    let link = &place.bridge;
    match chain {
        // The tables of iptables, Docker and ufw.
        "ip filter FORWARD" => ["-i", "-o"].map(|way| format!("sudo iptables -I FORWARD {way} {link} -j ACCEPT")).into(),
        _ if chain.starts_with("inet firewalld ") => vec![format!("sudo firewall-cmd --zone=trusted --add-interface={link}")],
        _ => ["iifname", "oifname"].map(|way| format!("sudo nft insert rule {chain} {way} {link} accept")).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn program_in_a_checkout_has_a_short_path() {
        let typed = |dir: &str| shortest(Path::new("/home/ann/skep/target/release/skep"), Path::new(dir));
        assert_eq!(typed("/home/ann/skep"), "target/release/skep");
        assert_eq!(typed("/home/ann/skep/target/release"), "./skep");
        assert_eq!(typed("/tmp"), "/home/ann/skep/target/release/skep");
    }

    #[test]
    fn firewalls_get_commands_of_their_own_program() {
        let place = PlaygroundConfig::standard("skep".into());
        assert_eq!(allow(&place, "ip filter FORWARD")[0], "sudo iptables -I FORWARD -i skep-lan -j ACCEPT");
        assert_eq!(
            allow(&place, "inet firewalld filter_FORWARD"),
            ["sudo firewall-cmd --zone=trusted --add-interface=skep-lan"]
        );
        assert_eq!(allow(&place, "inet fw forward")[1], "sudo nft insert rule inet fw forward oifname skep-lan accept");
    }
}
