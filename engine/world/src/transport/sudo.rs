//! Gives sudo its password, and interprets its errors.

use runbook_model::facts::{HostError, SudoFailure};
use runbook_model::host::HostName;
use runbook_model::secret::SecretText;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::link::OpenShell;

/// Waits for sudo's prompt and answers it once, or waits for the shell if sudo doesn't ask.
pub async fn answer_prompt(
    host: &HostName,
    shell: &mut OpenShell,
    nonce: &str,
    password: &SecretText,
) -> Result<(), HostError> {
    let failed = |errors: &[u8]| {
        let text = runbook_host::text::escape(errors).replace(nonce, "");
        sudo_error(host, &text).unwrap_or_else(|| HostError::Sudo {
            host: host.clone(),
            detail: SudoFailure::Other(runbook_host::text::truncate(text.trim(), 400)),
        })
    };
    let mut answered = false;
    let mut output = Vec::new();
    let mut errors = Vec::new();
    let mut out_byte = [0_u8; 1];
    let mut err_chunk = [0_u8; 512];
    let marker = format!("{nonce}\n");
    let mut has_output = true;
    loop {
        tokio::select! {
            n = shell.output.read(&mut out_byte), if has_output => match n {
                Ok(1..) => output.push(out_byte[0]),
                // The reason may still be on its way.
                _ => has_output = false,
            },
            n = shell.errors.read(&mut err_chunk) => match n {
                Ok(n @ 1..) => errors.extend_from_slice(&err_chunk[..n]),
                _ => return Err(failed(&errors)),
            },
        }
        if output.ends_with(marker.as_bytes()) {
            return Ok(());
        }
        let prompts = errors.windows(nonce.len()).filter(|w| *w == nonce.as_bytes());
        match (prompts.count(), answered) {
            (0, _) | (1, true) => {}
            (1, false) => {
                answered = true;
                let line = format!("{}\n", password.expose());
                let sent = shell.input.write_all(line.as_bytes()).await;
                sent.and(shell.input.flush().await).map_err(|_| failed(&errors))?;
            }
            _ => {
                return Err(HostError::Sudo {
                    host: host.clone(),
                    detail: SudoFailure::WrongPassword,
                });
            }
        }
    }
}

fn needs_terminal(errors: &str) -> bool {
    let lacks_script =
        errors.contains("script: not found") || errors.contains("script: command not found");
    errors.contains("must have a tty") || lacks_script && errors.contains("exec")
}

/// Interprets sudo's error output. None if it isn't from sudo.
pub fn sudo_error(host: &HostName, errors: &str) -> Option<HostError> {
    let password_needed = [
        "a password is required",
        "a terminal is required",
        "no password was provided",
        "no askpass program",
        // sudo-rs
        "interactive authentication is required",
    ];
    if needs_terminal(errors) {
        return Some(HostError::Sudo { host: host.clone(), detail: SudoFailure::NeedsTerminal });
    }
    let last = errors.lines().rev().find(|l| l.contains("sudo"))?;
    if password_needed.iter().any(|text| errors.contains(text)) {
        return Some(HostError::SudoPassword { host: host.clone() });
    }
    let refused = [
        "is not in the sudoers file",
        "is not allowed to",
        "may not run sudo",
        "unknown user",
        "not found",
        "No such file",
        "incorrect password",
        "a password",
        // sudo-rs
        "I'm afraid I can't do that",
        "incorrect authentication attempt",
        "Authentication failed",
        // Its flags are wrong.
        "usage: sudo",
        "invalid option",
        "unrecognized option",
    ];
    refused.iter().any(|r| errors.contains(r)).then(|| HostError::Sudo {
        host: host.clone(),
        detail: SudoFailure::Other(runbook_host::text::truncate(last.trim(), 400)),
    })
}
