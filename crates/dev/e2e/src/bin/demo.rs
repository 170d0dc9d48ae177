//! `skep whoami` without the rest of Skep, as the program of the tests' demo images.

use std::error::Error;
use std::time::Duration;

use skep_cli::whoami::{self, WhoamiOptions};

fn main() -> Result<(), Box<dyn Error>> {
    let mut options = WhoamiOptions { port: skep_playground::demo::DEMO_PORT, slow_shutdown: Duration::ZERO };
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let mut words = arguments.iter().flat_map(|word| word.splitn(2, '='));
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{word} needs a value"));
        match word {
            "whoami" => {}
            "--port" => options.port = value()?.parse()?,
            "--slow-shutdown" => options.slow_shutdown = skep_units::duration::parse_positive(value()?)?,
            _ => return Err(format!("unexpected argument '{word}' found").into()),
        }
    }
    Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(whoami::run(options))?)
}
