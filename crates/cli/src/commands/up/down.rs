//! `down` and `up --down`: removes a stack, or with `--dry-run` lists what would be removed.

use super::preview::PreviewRequest;
use super::{HAS_CHANGES, address, check_manager, files, preview, run};
use crate::app::{App, Failure};
use crate::commands::stack::managed::ManagedDeploy;
use crate::commands::stack::remove::StackObjects;
use crate::grammar::{Arity, Command, Matches};
use crate::output::print;

/// Options that only affect a deploy.
const DEPLOY_FLAGS: [&str; 10] =
    ["build", "build-here", "detach", "for", "from", "no-build", "pull", "wait", "with-external", "with-registry-auth"];

const FLAGS: &str = "
    --dry-run bool Only show what would be removed. Exit code 2 if there is something
    --preview string Remove the preview with this name, with its volumes";

/// `down`.
pub(in crate::commands) const DOWN: Command = Command::new(
    "down",
    "[OPTIONS] [STACK]",
    "Remove the stack of a Compose file. Its volumes stay",
    Arity::AtMost(1),
    &[files::FLAGS, FLAGS],
    |a, m| Box::pin(down(a, m)),
)
.with_examples(&["down", "down --dry-run"]);

/// Removes the stack that the files and the options name.
pub(super) async fn down(app: &App, matches: &Matches) -> Result<u8, Failure> {
    if matches.args().len() > 1 {
        return Err(Failure::new("--down removes a whole stack: for single services, use skep service rm"));
    }
    let preview = PreviewRequest::read(matches)?;
    let files = files::load(matches, matches.args().first().map(String::as_str))
        .map_err(|e| Failure::new(format!("{}\nWithout its files, use: skep stack rm STACK", e.message)))?;
    let name = preview.as_ref().map_or_else(|| files.name.clone(), |preview| preview.stack(&files.name));
    check_manager(app).await?;
    let existing = address::services(app.client().await?, &name).await?;
    match preview {
        Some(_) => preview::check_stack(&name, &existing)?,
        None if existing.is_empty() => super::check_new_name(app, matches, &files).await?,
        None => {}
    }
    if matches.on("dry-run") {
        dry_run(app, &name, preview.is_some()).await
    } else {
        remove(app, &name, preview.is_some()).await
    }
}

/// Rejects options that would have no effect together with `--down`.
pub(super) fn check_options(matches: &Matches) -> Result<(), Failure> {
    match DEPLOY_FLAGS.into_iter().find(|flag| matches.given(flag)) {
        Some(flag) if matches.on("down") => {
            Err(Failure::new(format!("conflicting options: --{flag} has no effect with --down. Nothing was removed")))
        }
        _ => Ok(()),
    }
}

/// Removes the stack, and the volumes of a preview.
pub(in crate::commands) async fn remove(app: &App, stack: &str, is_preview: bool) -> Result<u8, Failure> {
    // Its later steps would create services again.
    ManagedDeploy::of(app, stack).await?.cancel().await?;
    let result = run(app, &["stack", "rm", "--detach=false", stack]).await?;
    if is_preview {
        preview::remove_volumes(app, stack).await?;
    }
    Ok(result)
}

/// Prints the objects that [`remove`] would remove. Returns the exit code of `--dry-run`.
async fn dry_run(app: &App, stack: &str, is_preview: bool) -> Result<u8, Failure> {
    skep_compose::check_name(stack)?;
    let mut objects = StackObjects::read(app.client().await?, stack).await?.names();
    if is_preview {
        objects.extend(preview::volumes(app, stack).await?);
    }
    if objects.is_empty() {
        print(&format!("Stack {stack} has nothing to remove\n"))?;
        return Ok(0);
    }
    let lines: String = objects.iter().map(|object| format!("  - {object}\n")).collect();
    let volumes = if is_preview { "" } else { "Its volumes stay\n" };
    print(&format!("Stack {stack}:\n{lines}{volumes}"))?;
    Ok(HAS_CHANGES)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails for a new option of `up` until someone has decided what it means for `--down`.
    #[test]
    fn each_option_affects_down_or_is_rejected() {
        let effective = ["down", "dry-run", "preview", "yes"];
        for flag in crate::grammar::flags::Flag::table(super::super::FLAGS) {
            let matches = crate::commands::tests::read(&format!("up --down --{}=1", flag.name));
            assert_eq!(check_options(&matches).is_ok(), effective.contains(&flag.name), "--{}", flag.name);
        }
        assert!(check_options(&crate::commands::tests::read("up --no-build")).is_ok());
    }
}
