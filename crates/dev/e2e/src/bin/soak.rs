//! Runs the soak test. `cargo xtask soak` builds and starts it.

use std::fs::File;
use std::process::ExitCode;
use std::time::Duration;

fn run() -> Result<(), String> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [minutes, path] = words.as_slice() else { return Err("usage: soak MINUTES FILE".to_owned()) };
    let minutes: u32 = minutes.parse().map_err(|e| format!("invalid minutes {minutes:?}: {e}"))?;
    let mut figures = File::create(path).map_err(|e| format!("create {path}: {e}"))?;
    println!("The figures of each cycle are in {path}");
    let findings = skep_e2e::soak::run(Duration::from_secs(60) * minutes, &mut figures).map_err(|e| format!("soak: {e}"))?;
    if findings.is_empty() { Ok(()) } else { Err(findings.join("\n")) }
}

fn main() -> ExitCode {
    run().inspect_err(|text| eprintln!("{text}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
