//! The program that `cargo xtask bench` builds and starts. Not part of the released binary.

#![deny(unsafe_code)]

mod child;
mod control;
mod files;
mod hosts;
mod load;
mod member;
mod net;
mod numbers;
mod plan;
mod tables;
mod transport;
mod watch;

use std::process::ExitCode;

const USAGE: &str = "usage: skep-bench control DIRECTORY [--seconds N] [--kills N] | skep-bench tables DIRECTORY [--smoke] | \
                     skep-bench watch [--seconds N] | skep-bench net [--rounds N] [--millis N] [--only WORDS] | skep-bench plan [--smoke | --only PART]";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = args.iter().map(String::as_str).collect();
    if let Some(code) = words.split_first().and_then(|(name, options)| hosts::run(name, options)) {
        return code;
    }
    let result = match words.as_slice() {
        ["plan", options @ ..] => plan::run(options),
        ["control", dir, options @ ..] => control::run(dir.as_ref(), options),
        ["tables", dir, options @ ..] => tables::run(dir.as_ref(), options),
        ["net", options @ ..] => net::bench(options),
        ["watch", options @ ..] => watch::run(options),
        // Started for encrypted networks on kernels without WireGuard.
        ["wireguard", ..] => return ExitCode::from(u8::from(skep_linux::wireguard::main(&args[1..]) != 0)),
        // Started by the `net` benchmark.
        ["entry", ..] => return ExitCode::from(u8::from(skep_entry::main(&args[1..], skep_linux::entry_filter::apply) != 0)),
        // Started by the `control` benchmark.
        ["member", dir, number] => member::run(dir.as_ref(), number),
        _ => Err(USAGE.to_owned()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("skep-bench: {e}");
            ExitCode::FAILURE
        }
    }
}
