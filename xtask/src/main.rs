//! Developer tasks, run as `cargo xtask TASK`; without a task it prints them all.

mod architecture;
mod bench;
mod build;
mod cache;
mod chaos;
mod check;
mod client;
mod clients;
mod commands;
mod cross;
mod fuzz;
mod house;
mod libraries;
mod long;
mod mutants;
mod package;
mod packages;
mod previous;
mod sequences;
mod sim;
mod soak;
mod tables;
mod test;
mod ui;
mod vm;
mod workspace;

use std::process::ExitCode;

/// Returns the usage of all tasks.
fn usage() -> String {
    [
        "usage: cargo xtask TASK\n\n",
        check::USAGE,
        test::USAGE,
        long::USAGE,
        "  house                  check the code's layout, dependencies and comments\n",
        "  clippy                 run Clippy on all crates and their tests; each warning is an error\n",
        previous::USAGE,
        ui::USAGE,
        vm::USAGE,
        commands::USAGE,
        tables::USAGE,
        package::USAGE,
        cross::USAGE,
        client::USAGE,
        fuzz::USAGE,
        sim::USAGE,
        mutants::USAGE,
        chaos::USAGE,
        sequences::USAGE,
        soak::USAGE,
        bench::USAGE,
    ]
    .concat()
}

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = args.iter().map(String::as_str).collect();
    let result = match words.as_slice() {
        ["check", options @ ..] => check::run(options),
        ["long", jobs @ ..] => long::run(jobs),
        ["clippy"] => workspace::Workspace::read().and_then(|workspace| build::clippy(&workspace, &[])),
        ["house"] => house::run(),
        ["test", extra @ ..] => test::run(extra),
        ["bench", "control", options @ ..] => bench::run_control(options),
        ["chaos", words @ ..] => chaos::run(words),
        ["bench", "entry", options @ ..] => bench::run_entry(options),
        ["bench", "hollow", options @ ..] => bench::run_hollow(options),
        ["bench", "net", options @ ..] => bench::run_net(options),
        ["bench", "overload", options @ ..] => bench::run_overload(options),
        ["bench", "page", options @ ..] => bench::run_page(options),
        ["bench", "plan", options @ ..] => bench::run_plan(options),
        ["bench", "swarm-host", options @ ..] => bench::run_swarm_host(options),
        ["bench", "volumes", options @ ..] => bench::run_volumes(options),
        ["previous"] => previous::run(),
        ["client", options @ ..] => client::run(options),
        ["commands"] => commands::run(),
        ["cross", options @ ..] => cross::run(options),
        ["fuzz", words @ ..] => fuzz::run(words),
        ["mutants", words @ ..] => mutants::run(words),
        ["package", options @ ..] => package::run(options),
        ["sequences", options @ ..] => sequences::run(options),
        ["soak", options @ ..] => soak::run(options),
        ["sim", options @ ..] => sim::run(options),
        ["tables"] => tables::run(),
        ["ui", options @ ..] => ui::run(options),
        ["vm", filters @ ..] => vm::run(filters),
        ["bench", "swarm", options @ ..] => bench::run(bench::Script::Swarm, options),
        ["bench", "stack", options @ ..] => bench::run(bench::Script::Stack, options),
        ["bench", "engine", options @ ..] => bench::run(bench::Script::Engine, options),
        ["bench", "images", options @ ..] => bench::run(bench::Script::Images, options),
        [] | ["help" | "--help" | "-h"] => {
            print!("{}", usage());
            Ok(ExitCode::SUCCESS)
        }
        _ => Err(format!("unknown task {:?}: `cargo xtask help` lists all", words.join(" "))),
    };
    result.unwrap_or_else(|e| {
        eprintln!("xtask: {e}");
        ExitCode::FAILURE
    })
}
