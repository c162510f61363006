//! `runbook keys get`.

use std::io::{IsTerminal as _, Write as _};

use clap::{Args, ValueEnum};
use runbook_keys::Keyspace;
use runbook_kubernetes::Decoder;
use runbook_kubernetes::to_json;
use runbook_model::advice::command::KEYS;
use runbook_model::keys::KeyName;
use runbook_operations::context::{Context, Failure, exit};
use runbook_snapshot::KeyVersion;

use super::source::{Source, SourceArgs};
use super::value::{Shown, ValueArgs, undecodable};
use super::version_json;
use crate::command::CommandResult;
use crate::ui::output::print;

#[derive(Args, Clone, Debug)]
pub struct GetArgs {
    /// The whole key, as `runbook keys list` prints it
    key: KeyName,
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    values: ValueArgs,
    /// Output format
    #[arg(long, value_enum, default_value_t = ValueFormat::Human)]
    format: ValueFormat,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ValueFormat {
    /// YAML for Kubernetes' objects, and escaped text for other values
    #[value(alias = "yaml", alias = "table")]
    Human,
    /// The value with its revisions
    Json,
    /// The stored bytes, for a file or a pipe
    Raw,
}

pub fn run(args: &GetArgs, context: &Context) -> CommandResult {
    if args.format == ValueFormat::Raw && std::io::stdout().is_terminal() {
        return Err(Failure::with_message(
            exit::USAGE,
            "`--format raw` doesn't write to a terminal, which the bytes could control",
            "redirect the output to a file".to_owned(),
        ));
    }
    args.source.read(context, |source, keyspace| {
        let key = &args.key.0;
        let version = find(&args.key, source, keyspace)?;
        if args.format == ValueFormat::Raw {
            // The stored bytes are only decrypted on request.
            let without_key = Decoder::default();
            let is_requested = args.source.names_encryption_config();
            let decoder = if is_requested { keyspace.decoder } else { &without_key };
            return print_bytes(&args.values.raw(
                Keyspace { decoder, ..keyspace },
                key,
                &version,
            )?);
        }
        let shown = args.values.show(keyspace, key, &version)?;
        match &shown {
            Shown::Undecodable(error) => return Err(undecodable(key, error)),
            Shown::Object { has_hidden: true, .. } => {
                eprintln!("the Secret's values are hidden; --show-secrets shows them");
            }
            _ => {}
        }
        if args.format == ValueFormat::Human {
            return print(&shown.text());
        }
        let mut json = version_json(key, &version);
        shown.add_to(&mut json);
        print(&(to_json(&json, true) + "\n"))
    })
}

fn find(key: &KeyName, source: &Source, keyspace: Keyspace<'_>) -> Result<KeyVersion, Failure> {
    let summary = keyspace.key(&key.0)?;
    if let Some(version) = summary.as_ref().and_then(|summary| summary.live()) {
        return Ok(*version);
    }
    let help = match summary.and_then(|summary| summary.deleted_at) {
        Some(at) if at > keyspace.history.oldest_revision() => {
            format!("it was deleted at revision {at}: add `--revision {}`", at - 1)
        }
        Some(at) => format!("it was deleted at revision {at}: use an earlier backup"),
        None => format!(
            "{keys} lists the keys; an earlier backup may have this one",
            keys = KEYS.with("list PREFIX")
        ),
    };
    let message = format!("{} has no key `{key}` at revision {}", source.name, keyspace.revision);
    Err(Failure::input(message, help))
}

fn print_bytes(bytes: &[u8]) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}
