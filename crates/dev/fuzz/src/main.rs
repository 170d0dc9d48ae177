//! Runs fuzz targets (`skep-fuzz [TARGET…] [--seconds N | --inputs N] [--seed S]`), or repeats a single input
//! (`skep-fuzz TARGET --input FILE`).
//!
//! Each input is written to a file before it is processed. If the whole process dies, for example because of a stack
//! overflow, the file contains the responsible input. The input of a panic is kept, too.

use std::os::unix::fs::FileExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use skep_fuzz::mutate::Mutator;
use skep_fuzz::{TARGETS, Target, find};

/// Time limit for a single input. Slower inputs are failures, because they could block a manager.
const TIME_LIMIT: Duration = Duration::from_secs(10);

/// Suffix of the file with the current input.
const RUNNING: &str = ".running";

/// Command line arguments.
struct Arguments {
    targets: Vec<&'static Target>,
    seconds: u64,
    /// Number of inputs for each target, instead of a time.
    inputs: Option<u64>,
    seed: u64,
    input: Option<PathBuf>,
    dir: PathBuf,
}

/// Parses the command line.
fn read() -> Result<Arguments, String> {
    let mut arguments =
        Arguments { targets: Vec::new(), seconds: 60, inputs: None, seed: 1, input: None, dir: PathBuf::from("target/fuzz") };
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{word} needs a value"));
        let number = |text: String| text.parse::<u64>().map_err(|e| format!("{text}: {e}"));
        match word.as_str() {
            "--seconds" => arguments.seconds = number(value()?)?,
            "--inputs" => arguments.inputs = Some(number(value()?)?),
            "--seed" => arguments.seed = number(value()?)?,
            "--input" => arguments.input = Some(value()?.into()),
            "--dir" => arguments.dir = value()?.into(),
            name => {
                let all = || TARGETS.iter().map(|t| t.name).collect::<Vec<_>>().join(", ");
                arguments
                    .targets
                    .push(find(name).ok_or_else(|| format!("unknown target {name:?}: the targets are {}", all()))?);
            }
        }
    }
    if arguments.targets.is_empty() {
        arguments.targets.extend(TARGETS);
    }
    Ok(arguments)
}

/// Runs a target until its inputs or its time are used up, or an input fails. Returns the file with the failing input, if there is one.
fn fuzz(target: &Target, arguments: &Arguments, limit: Duration) -> Result<Option<PathBuf>, String> {
    let Arguments { seed, inputs, dir, .. } = arguments;
    let fail = |path: &Path, e: std::io::Error| format!("write {}: {e}", path.display());
    let at_work = dir.join(format!("{}{RUNNING}", target.name));
    let file = std::fs::File::create(&at_work).map_err(|e| fail(&at_work, e))?;
    let mut mutator = Mutator::new(target, *seed);
    let (begin, mut count) = (Instant::now(), 0u64);
    let mut found = None;
    while inputs.map_or(begin.elapsed() < limit, |inputs| count < inputs) && found.is_none() {
        let input = mutator.input();
        // Write the length first instead of truncating the file, which would be slower than everything else.
        let kept = [&(input.len() as u64).to_le_bytes()[..], &input].concat();
        file.write_all_at(&kept, 0).map_err(|e| fail(&at_work, e))?;
        let started = Instant::now();
        let whole = catch_unwind(AssertUnwindSafe(|| (target.run)(&input))).is_ok();
        count += 1;
        if !whole || started.elapsed() > TIME_LIMIT {
            let kept = dir.join(format!("{}-{seed}-{count}", target.name));
            std::fs::write(&kept, &input).map_err(|e| fail(&kept, e))?;
            let what = if whole { "takes too long" } else { "panics" };
            eprintln!("{} {what} on {}: {:?}", target.name, kept.display(), String::from_utf8_lossy(&input));
            found = Some(kept);
        }
    }
    // The file remains only if an input ends the process.
    let _ = std::fs::remove_file(&at_work);
    println!("{:>14}: {count} inputs in {:.1} s", target.name, begin.elapsed().as_secs_f64());
    Ok(found)
}

fn run() -> Result<bool, String> {
    let arguments = read()?;
    if let Some(path) = &arguments.input {
        let mut bytes = std::fs::read(path).map_err(|e| format!("read {}: {e}", path.display()))?;
        if path.to_string_lossy().ends_with(RUNNING) {
            let (length, input) = bytes.split_at(bytes.len().min(8));
            let length = length.try_into().map_or(0, u64::from_le_bytes);
            bytes = input[..usize::try_from(length).unwrap_or(0).min(input.len())].to_vec();
        }
        arguments.targets.iter().for_each(|t| (t.run)(&bytes));
        return Ok(true);
    }
    std::fs::create_dir_all(&arguments.dir).map_err(|e| format!("create {}: {e}", arguments.dir.display()))?;
    let share = Duration::from_secs(arguments.seconds) / u32::try_from(arguments.targets.len()).unwrap_or(u32::MAX);
    let mut whole = true;
    for target in &arguments.targets {
        whole &= fuzz(target, &arguments, share)?.is_none();
    }
    Ok(whole)
}

fn main() -> ExitCode {
    match run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(e) => {
            eprintln!("skep-fuzz: {e}");
            ExitCode::FAILURE
        }
    }
}
