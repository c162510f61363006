//! Runs a runbook's own script.

use runbook_model::action::Action;
use runbook_model::program::OUTPUT_LIMIT;
use runbook_model::program_values::{LateValues, SecretVariable};

use crate::etcdctl::script_with;
use crate::names::{BadValue, normalize_path};
use crate::quote::words;

pub(super) const SHELL: &str = include_str!("shell.sh");

pub(super) fn compile(
    script: &str,
    check: Option<&str>,
    env: &[(String, String)],
    creates: Option<&str>,
    read_only: bool,
    late: &LateValues,
) -> Result<String, BadValue> {
    let secrets = late.secrets.iter().map(|secret| &secret.variable);
    for key in env.iter().map(|(key, _)| key).chain(secrets) {
        let starts_like_a_name =
            key.chars().next().is_some_and(|c| c.is_ascii_alphabetic() || c == '_');
        if !starts_like_a_name || !key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
            return Err(BadValue::Name {
                what: "variable",
                value: crate::text::escape_line(key.as_bytes()),
            });
        }
    }
    let creates = creates.map(normalize_path).transpose()?.unwrap_or_default();
    let read_only = if read_only { "yes" } else { "" };
    let mut exports = String::new();
    let mut secrets = String::new();
    for secret in &late.secrets {
        let carrier = secret_carrier(secret);
        exports += &format!("export {}=\"${{{carrier}?}}\"; ", secret.variable);
        secrets += &format!("${carrier}\n");
    }
    let runner = match (&late.gives, secrets.is_empty()) {
        (Some(_), _) if late.gives_secret => "withholding_script",
        (Some(_), _) => "giving_script",
        (None, false) => "secret_script",
        (None, true) => "plain_script",
    };
    let quoted = |program: &str| script_with(env, &exports, program);
    Ok(format!(
        "SCRIPT={}\nCHECK={}\nSECRETS=\"{secrets}\"\nVALUE_LIMIT={OUTPUT_LIMIT}\nrun_script {}",
        quoted(script)?,
        check.map(quoted).transpose()?.unwrap_or_default(),
        words([creates.as_str(), read_only, runner])?
    ))
}

/// The environment variable in which a secret reaches a detached program, whose text is on disk.
fn secret_carrier(secret: &SecretVariable) -> String {
    format!("RUNBOOK_SECRET_{}", hex::encode(&secret.secret.parameter))
}

/// Sets the secrets of an action, for the shell that starts its program.
pub(crate) fn export_secrets(action: &Action) -> Result<String, BadValue> {
    let mut exports = String::new();
    if let Action::Shell { late, .. } = action {
        for (secret, text) in late.secrets.iter().filter_map(|s| Some((s, s.text.as_ref()?))) {
            exports += &format!("export {}={}\n", secret_carrier(secret), words([text.expose()])?);
        }
    }
    Ok(exports)
}
