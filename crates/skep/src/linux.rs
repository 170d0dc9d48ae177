//! The program on Linux: selects the daemon, one of its helpers, or the client.

use std::path::Path;
use std::process::ExitCode;

use crate::{commands, daemon};

pub(crate) fn main(is_static: bool, args: &[String]) -> ExitCode {
    if is_static {
        skep_linux::environment::use_builtin_lookups();
    }
    // The shim and its helpers come first: they must stay small and run before any thread is started.
    match args.get(1).map(String::as_str) {
        Some("spawner") => return ExitCode::from(u8::from(skep_linux::shim::spawner::main() != 0)),
        Some("wireguard") => return ExitCode::from(u8::from(skep_linux::wireguard::main(&args[2..]) != 0)),
        Some("container-files") => return ExitCode::from(u8::from(skep_linux::reach::main() != 0)),
        Some("leftovers") => return ExitCode::from(u8::from(skep_linux::leftovers::main(&args[2..]) != 0)),
        Some("entry") if args.get(2).is_some_and(|word| word == "run") => return daemon::run_entry(&args[3..]),
        Some(skep_journal::control::COMMAND) => return skep_volume_fs::main(&args[2..], skep_wire::dial_journal),
        Some("playground-host") => return commands::enter_host(&args[2..]),
        _ => {}
    }
    let name = args.first().and_then(|a| Path::new(a).file_name()).map(|n| n.to_string_lossy().into_owned());
    if name.as_deref() == Some("dockerd") {
        return daemon::main(&args[1..], true);
    }
    if args.get(1).map(String::as_str) == Some("daemon") {
        return daemon::main(&args[2..], false);
    }
    if commands::own(args.get(1).map(String::as_str)) {
        return commands::main(args);
    }
    crate::client(args)
}
