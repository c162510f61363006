//! Runs the programs of steps `on here`: as the operator, with the operator's environment and
//! working directory. Nothing is stored, because the run may go on from another machine.

use std::io;
use std::path::Path;
use std::process::Output;

use runbook_host::text::HeadTail;
use runbook_model::action::{Action, Outcome};
use runbook_model::program::OUTPUT_LIMIT;
use runbook_model::program_values::{LateValues, ProgramReport, given_value};
use runbook_model::secret::{MASK, SecretText};
use runbook_run::world::Progress;

use super::orders::OrderExecutor;
use crate::real::local_shell;

impl OrderExecutor<'_> {
    pub(crate) async fn run_here(&self) -> Vec<Outcome> {
        let mut outcomes = vec![Outcome::NotStarted; self.order.actions.len()];
        for (at, action) in self.order.actions.iter().enumerate() {
            let _ = self.progress.send(Progress::Started(at));
            if action.is_needless_after(&outcomes[..at]) {
                outcomes[at] = Outcome::Done { changed: false };
                continue;
            }
            outcomes[at] = self.run_action_here(at).await.unwrap_or_else(|error| Outcome::Failed {
                status: None,
                reason: error.to_string(),
                output: String::new(),
            });
            if !matches!(outcomes[at], Outcome::Done { .. }) {
                break;
            }
        }
        outcomes
    }

    async fn run_action_here(&self, at: usize) -> io::Result<Outcome> {
        let Action::Shell { script, env, creates, check, read_only, late } =
            &self.order.actions[at]
        else {
            return Err(io::Error::other("only programs can run on the control node"));
        };
        let exists = |path: &String| Path::new(path).symlink_metadata().is_ok();
        if creates.as_ref().is_some_and(exists)
            || self.check_here(check.as_deref(), env, late).await? == Some(true)
        {
            return Ok(Outcome::Done { changed: false });
        }
        let merge = if late.gives.is_some() { "" } else { "exec >&2; " };
        let ended = self.shell_here(&format!("{merge}{script}"), env, late).await?;
        let mut printed = HeadTail::new(OUTPUT_LIMIT);
        let value = late.gives.as_ref().and_then(|_| given_value(&ended.stdout));
        let mut secrets: Vec<_> =
            late.secrets.iter().filter_map(|secret| secret.text.as_ref()).collect();
        let is_secret = value.as_ref().is_some_and(|value| {
            late.gives_secret || masked(value.expose(), &secrets) != value.expose()
        });
        secrets.extend(value.as_ref().filter(|_| is_secret));
        printed.push(masked(&String::from_utf8_lossy(&ended.stderr), &secrets).as_bytes());
        let output = printed.escaped();
        let status = ended.status.code();
        for line in output.lines() {
            let _ = self.progress.send(Progress::Line(line.to_owned()));
        }
        let reason = match status {
            None => "the script was killed".to_owned(),
            Some(code @ 1..) => format!("the script exited with status {code}"),
            _ if ended.stdout.len() > OUTPUT_LIMIT => format!(
                "the script gave more than {OUTPUT_LIMIT} bytes: print only what later steps need"
            ),
            _ if !creates.iter().all(exists) => format!(
                "the script succeeded, but didn't create `{}`",
                creates.as_deref().unwrap_or_default()
            ),
            _ if !read_only
                && self.check_here(check.as_deref(), env, late).await? == Some(false) =>
            {
                "the script succeeded, but its `check` still fails".to_owned()
            }
            _ => {
                let report = ProgramReport { action: at, output, value, is_secret, kept: None };
                self.world.state.reports.keep(self.host, self.order, report);
                return Ok(Outcome::Done { changed: !read_only });
            }
        };
        Ok(Outcome::Failed { status: status.filter(|code| *code != 0), reason, output })
    }

    /// Whether the check succeeds, if there is one.
    async fn check_here(
        &self,
        check: Option<&str>,
        env: &[(String, String)],
        late: &LateValues,
    ) -> io::Result<Option<bool>> {
        let Some(check) = check else { return Ok(None) };
        Ok(Some(self.shell_here(check, env, late).await?.status.success()))
    }

    async fn shell_here(
        &self,
        script: &str,
        env: &[(String, String)],
        late: &LateValues,
    ) -> io::Result<Output> {
        let mut command = local_shell::command(script, env);
        for secret in &late.secrets {
            let missing = || {
                io::Error::other(format!("the secret `{}` wasn't given", secret.secret.parameter))
            };
            command.env(&secret.variable, secret.text.as_ref().ok_or_else(missing)?.expose());
        }
        local_shell::run(command, self.deadline.at()).await?.ok_or_else(|| {
            let limit_s = self.order.timeout_ms.div_ceil(1000);
            io::Error::other(format!("it was stopped after its time limit of {limit_s} s"))
        })
    }
}

fn masked(text: &str, secrets: &[&SecretText]) -> String {
    let lines =
        secrets.iter().flat_map(|secret| secret.expose().lines()).filter(|line| !line.is_empty());
    lines.fold(text.to_owned(), |text, line| text.replace(line, MASK))
}
