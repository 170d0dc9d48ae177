//! The processor that the programs of an image need. Its configuration can name another one: a build gives the requested platform also to a
//! base image or a copied program that exists for only one.

use std::fs::File;
use std::io::Read;
use std::path::{Component, Path, PathBuf};

use skep_dockerfile::RunConfig;

/// Numbers of processors in the header of an ELF file, each with the architectures of its family.
const MACHINES: [(&[u16], [&str; 2]); 2] = [(&[62, 3], ["amd64", "386"]), (&[183, 40], ["arm64", "arm"])];
/// Max symbolic links in a path, as in Linux.
const MAX_LINKS: usize = 40;

/// Returns the file that a container has at a path. `layers` are the top one first. The result is always inside one of them.
fn locate(layers: &[PathBuf], path: &Path) -> Option<PathBuf> {
    let mut path = path.to_owned();
    'links: for _ in 0..MAX_LINKS {
        // The directories that make up each one on the way.
        let mut way = vec![(PathBuf::from("/"), layers.to_vec())];
        let mut parts = path.components();
        while let Some(part) = parts.next() {
            let Component::Normal(name) = part else {
                way.truncate(way.len().saturating_sub(usize::from(part == Component::ParentDir)).max(1));
                continue;
            };
            let (shown, directories) = way.last()?;
            let entries = directories.iter().map(|directory| directory.join(name));
            let found = Vec::from_iter(entries.filter_map(|entry| Some((entry.symlink_metadata().ok()?, entry))));
            let (kind, top) = found.first()?;
            if kind.is_symlink() {
                path = shown.join(top.read_link().ok()?).join(parts.as_path());
                continue 'links;
            }
            if !kind.is_dir() {
                return (kind.is_file() && parts.next().is_none()).then(|| top.clone());
            }
            let merged = found.into_iter().take_while(|(kind, _)| kind.is_dir()).map(|(_, entry)| entry);
            way.push((shown.join(name), merged.collect()));
        }
        break;
    }
    None
}

fn family(file: &Path) -> Option<[&'static str; 2]> {
    let mut header = [0; 20];
    File::open(file).ok()?.read_exact(&mut header).ok()?;
    let machine = u16::from_le_bytes([header[18], header[19]]);
    MACHINES.iter().find(|(numbers, _)| header.starts_with(b"\x7fELF") && numbers.contains(&machine)).map(|(_, names)| *names)
}

/// Returns the command or the shell of an image if it is a program for another processor, and that processor.
pub(crate) fn foreign_program(layers: &[PathBuf], config: &RunConfig, architecture: &str) -> Option<(String, &'static str)> {
    let command = config.entrypoint.first().or(config.cmd.first()).map(String::as_str);
    let search = config.env.iter().find_map(|variable| variable.strip_prefix("PATH=")).unwrap_or_default();
    command.into_iter().chain(["/bin/sh"]).find_map(|program| {
        let places = if program.contains('/') { &config.working_dir } else { search };
        let file = places.split(':').find_map(|place| locate(layers, &Path::new(place).join(program)))?;
        family(&file).filter(|names| !names.contains(&architecture)).map(|names| (program.to_owned(), names[0]))
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn command_and_shell_are_found_through_layers_and_links() {
        let dir = tempfile::tempdir().unwrap();
        let at = |path: &str| dir.path().join(path);
        let program = |path: &str, machine: u8| {
            std::fs::create_dir_all(at(path).parent().unwrap()).unwrap();
            std::fs::write(at(path), [&b"\x7fELF"[..], &[0; 14], &[machine, 0]].concat()).unwrap();
        };
        program("base/usr/bin/dash", 183);
        program("base/usr/bin/tool", 183);
        program("top/usr/bin/tool", 62);
        program("outside", 62);
        let links =
            [("usr/bin", "base/bin"), ("../bin/dash", "base/usr/bin/sh"), ("loop", "top/loop"), ("../outside", "top/up")];
        links.iter().for_each(|(to, link)| symlink(to, at(link)).unwrap());
        symlink(at("outside"), at("top/absolute")).unwrap();
        let foreign = |command: &str, architecture: &str| {
            let config =
                RunConfig { cmd: vec![command.to_owned()], env: vec!["PATH=/x:/bin".to_owned()], ..RunConfig::default() };
            foreign_program(&[at("top"), at("base")], &config, architecture).map(|(program, own)| format!("{program} {own}"))
        };
        assert_eq!(foreign("tool", "arm64").as_deref(), Some("tool amd64"));
        assert_eq!(foreign("tool", "amd64").as_deref(), Some("/bin/sh arm64"));
        for command in ["dash", "missing", "/loop", "/up", "/absolute", "/usr"] {
            assert_eq!(foreign(command, "arm64"), None, "{command}");
        }
    }
}
