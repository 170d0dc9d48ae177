//! Instructions that `docker commit` and `docker import` apply to the configuration of a new image.

use crate::config::apply;
use crate::fault::Fault;
use crate::image::RunConfig;
use crate::instruction::single;
use crate::lines::name_and_arguments;
use crate::words::{Lexer, Spent, Variables};

/// Instructions that need no container.
const ALLOWED: [&str; 11] =
    ["CMD", "ENTRYPOINT", "ENV", "EXPOSE", "HEALTHCHECK", "LABEL", "ONBUILD", "STOPSIGNAL", "USER", "VOLUME", "WORKDIR"];

impl RunConfig {
    /// Applies the instructions of `--change`, in order.
    ///
    /// # Errors
    /// An instruction is invalid or needs a container.
    pub fn change(&mut self, changes: &[String]) -> Result<(), Fault> {
        let (mut has_own_cmd, spent, lexer) = (false, Spent::default(), Lexer::new('\\'));
        for text in changes {
            let name = name_and_arguments(text).0;
            if !ALLOWED.iter().any(|allowed| name.eq_ignore_ascii_case(allowed)) {
                return Err(Fault::new(format!("{name} is not a valid change command")));
            }
            let variables = Variables::of(&self.env);
            apply(self, &mut has_own_cmd, &single(text)?.kind, |text| lexer.expand(text, &variables, &spent))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(config: &mut RunConfig, changes: &[&str]) -> Result<(), Fault> {
        config.change(&changes.iter().map(|c| (*c).to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn changes_expand_variables() {
        let mut run = RunConfig { env: vec!["PATH=/usr/bin".to_owned(), "PORTS=80 90/udp".to_owned()], ..RunConfig::default() };
        changed(&mut run, &["ENV PATH=/opt:$PATH A=\"x $PATH\" B='$PATH'", "ENV OLD form of ${A:-it}", "EXPOSE $PORTS"])
            .expect("valid");
        assert_eq!(run.env, ["PATH=/opt:/usr/bin", "PORTS=80 90/udp", "A=x /usr/bin", "B=$PATH", "OLD=form of x /usr/bin"]);
        assert_eq!(run.exposed_ports.keys().collect::<Vec<_>>(), ["80/tcp", "90/udp"]);
        changed(&mut run, &["WORKDIR /a", "WORKDIR b/../c", "USER ${NOBODY:-me}", "LABEL a=1 \"b c\"=\"2 3\""]).expect("valid");
        assert_eq!((run.working_dir.as_str(), run.user.as_str(), run.labels["b c"].as_str()), ("/a/c", "me", "2 3"));
    }

    #[test]
    fn changes_accept_every_instruction_of_docker() {
        let mut run = RunConfig { cmd: vec!["old".to_owned()], ..RunConfig::default() };
        changed(&mut run, &["ENTRYPOINT [\"/x\"]", "ONBUILD RUN true", "STOPSIGNAL SIGINT", "VOLUME /a /b"]).expect("valid");
        assert_eq!((run.cmd.len(), run.on_build.as_slice(), run.volumes.len()), (0, &["RUN true".to_owned()][..], 2));
        changed(&mut run, &["CMD echo $HOME", "ENTRYPOINT y"]).expect("valid");
        assert_eq!(run.cmd, ["/bin/sh", "-c", "echo $HOME"]);
        changed(&mut run, &["HEALTHCHECK --interval=5s --retries=2 CMD curl -f localhost"]).expect("valid");
        let health = run.healthcheck.clone().expect("set");
        assert_eq!((health.interval, health.retries, health.test[0].as_str()), (5_000_000_000, 2, "CMD-SHELL"));
        changed(&mut run, &["HEALTHCHECK NONE"]).expect("valid");
        assert_eq!(run.healthcheck.expect("set").test, ["NONE"]);
    }

    #[test]
    fn invalid_changes_are_rejected() {
        for (change, text) in [
            ("RUN true", "RUN is not a valid change command"),
            ("shell [\"a\"]", "shell is not a valid change command"),
            ("ONBUILD FROM x", "FROM isn't allowed as an ONBUILD trigger"),
            ("EXPOSE 70000", "invalid containerPort: 70000"),
            ("ENV A", "ENV must have two arguments"),
            ("ENV A=1 B", "can't find = in \"B\""),
            ("CMD", "CMD requires at least one argument"),
            ("USER ${x", "missing"),
            ("STOPSIGNAL NOPE", "invalid signal: NOPE"),
            ("", " is not a valid change command"),
        ] {
            let error = changed(&mut RunConfig::default(), &[change]).expect_err(change).to_string();
            assert!(error.contains(text), "{change}: {error}");
        }
    }
}
