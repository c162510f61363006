//! The values that runbooks read from the cluster and its hosts.

use std::collections::BTreeMap;

use runbook_etcd::redaction;
use serde::{Deserialize, Serialize};

use super::Scalar;
use crate::cluster::{DEFAULT_QUOTA, MemberProbe, MemberStatus, SilentCause};
use crate::facts::HostFacts;
use crate::guard::{Guard, listed_member, needs, why_unknown};
use crate::host::{HostName, MemberSpec};
use crate::key_restore::{KeyQuery, KeysProblem};
use crate::keys::KeyName;
use crate::program::{OUTPUT_LIMIT, Program, ProgramEnd};
use crate::view::{Needs, View};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Reading {
    /// The function `key`.
    Key(#[cfg_attr(test, schemars(with = "String"))] KeyName),
    OfHost {
        host: HostName,
        value: HostValue,
    },
}

/// A value of a host, or of its member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum HostValue {
    DbSize,
    DbSizeInUse,
    Quota,
    Version,
    Role,
    RaftIndex,
    Alarm,
    Os,
    OsVersion,
    Arch,
    Kernel,
    Cores,
    Memory,
    /// The function `setting`, with the name of a flag.
    Setting(String),
    /// The function `output`.
    Output(Program),
}

const FIELDS: [(&str, HostValue); 13] = [
    ("member.db_size", HostValue::DbSize),
    ("member.db_size_in_use", HostValue::DbSizeInUse),
    ("member.quota", HostValue::Quota),
    ("member.version", HostValue::Version),
    ("member.role", HostValue::Role),
    ("member.raft_index", HostValue::RaftIndex),
    ("member.alarm", HostValue::Alarm),
    ("host.os", HostValue::Os),
    ("host.os_version", HostValue::OsVersion),
    ("host.arch", HostValue::Arch),
    ("host.kernel", HostValue::Kernel),
    ("host.cores", HostValue::Cores),
    ("host.memory", HostValue::Memory),
];

/// The role of a member that doesn't respond.
const UNREACHABLE: &str = "unreachable";

/// Why a reading has no value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoValue {
    /// It couldn't be read.
    Unknown(String),
    /// It was read, but a runbook can't use it.
    Unusable { why: String, help: &'static str },
}

impl Reading {
    /// What a view has to show for it.
    pub fn needs(&self, specs: &BTreeMap<HostName, MemberSpec>) -> Needs {
        let (host, value) = match self {
            Self::OfHost { host, value } => (host, value),
            Self::Key(key) => {
                // Any voter that responds will do.
                let members = specs.keys().cloned().collect();
                let mut needs = needs(&Guard::AnyServing { members }, specs);
                needs.keys.insert(KeyQuery::exact(key.clone()));
                return needs;
            }
        };
        let members = vec![host.clone()];
        let reads_the_same = match value {
            HostValue::DbSize
            | HostValue::DbSizeInUse
            | HostValue::Version
            | HostValue::RaftIndex
            | HostValue::Alarm => Guard::AnyServing { members },
            // If the member doesn't respond, the others say which roles it can't have.
            HostValue::Role => Guard::AnyServing { members: specs.keys().cloned().collect() },
            HostValue::Quota | HostValue::Setting(_) => Guard::BelowQuota { members },
            HostValue::Os
            | HostValue::OsVersion
            | HostValue::Arch
            | HostValue::Kernel
            | HostValue::Cores
            | HostValue::Memory => Guard::Reachable { hosts: members },
            HostValue::Output(program) => {
                Guard::Succeeds { programs: BTreeMap::from([(host.clone(), program.clone())]) }
            }
        };
        needs(&reads_the_same, specs)
    }

    /// # Errors
    /// If the view has no usable value.
    pub fn read(&self, view: &View) -> Result<Scalar, NoValue> {
        match self {
            Self::Key(key) => read_key(key, view),
            Self::OfHost { host, value } => value.read(host, view),
        }
    }

    pub const fn is_output(&self) -> bool {
        matches!(self, Self::OfHost { value: HostValue::Output(_), .. })
    }

    /// If this is the role of an unreachable member, it may still have the given role. Returns that
    /// as a sentence, unless its host or the other members rule the role out.
    pub(super) fn why_role_is_possible(&self, wanted: &str, view: &View) -> Option<String> {
        let Self::OfHost { host, value: HostValue::Role } = self else {
            return None;
        };
        if role(host, view) != Ok(UNREACHABLE) {
            return None;
        }

        let is_learner = listed_member(host, view).map(|member| member.is_learner);
        let mut others = view.cluster.serving().map(|(_, status)| status.role());
        let is_down = matches!(
            view.cluster.members.get(host),
            Some(MemberProbe::Silent { cause: SilentCause::Down, .. })
        );
        let is_possible = match wanted {
            // These are roles of a running process. A stopped learner is still listed as one.
            "leader" | "follower" | "leaderless" if is_down => false,
            "leader" => is_learner != Some(true) && !others.any(|role| role == Some("leader")),
            "follower" | "leaderless" => is_learner != Some(true),
            "learner" => is_learner != Some(false),
            _ => false,
        };
        is_possible
            .then(|| format!("etcd doesn't respond on `{host}`, so its role may be \"{wanted}\""))
    }

    /// Its host, and its name as a runbook writes it.
    pub fn describe(&self) -> (Option<&HostName>, String) {
        match self {
            Self::Key(key) => (None, format!("key(\"{key}\")")),
            Self::OfHost { host, value } => (Some(host), value.name()),
        }
    }
}

impl HostValue {
    /// The field that a runbook writes as `member.quota` or `host.os`, for example.
    pub fn from_field(name: &str) -> Option<Self> {
        let mut fields = FIELDS.into_iter();
        fields.find_map(|(known, value)| (known == name).then_some(value))
    }

    fn name(&self) -> String {
        match self {
            Self::Setting(flag) => format!("setting({flag:?})"),
            Self::Output(program) => format!("output({})", Scalar::Text(program.to_string())),
            field => {
                let found = FIELDS.into_iter().find(|(_, value)| value == field);
                found.map(|(name, _)| name.to_owned()).unwrap_or_default()
            }
        }
    }

    /// # Errors
    /// If the view has no usable value.
    pub fn read(&self, host: &HostName, view: &View) -> Result<Scalar, NoValue> {
        let os = || {
            let facts = facts(host, view)?;
            Ok(facts.os.split_once(' ').unwrap_or((&facts.os, "")))
        };
        Ok(match self {
            Self::DbSize => size(host, status(host, view)?.db_size)?,
            Self::DbSizeInUse => size(host, status(host, view)?.db_size_in_use)?,
            Self::Quota => Scalar::Bytes(quota(host, view)?),
            Self::Version => Scalar::Text(status(host, view)?.version.clone()),
            Self::Role => Scalar::Text(role(host, view)?.to_owned()),
            Self::RaftIndex => raft_index(host, status(host, view)?)?,
            Self::Alarm => Scalar::Text(alarm(status(host, view)?).to_owned()),
            Self::Os => Scalar::Text(os()?.0.to_owned()),
            Self::OsVersion => Scalar::Text(os()?.1.to_owned()),
            Self::Arch => Scalar::Text(facts(host, view)?.arch.clone()),
            Self::Kernel => Scalar::Text(facts(host, view)?.kernel.clone()),
            Self::Cores => Scalar::Int(facts(host, view)?.cores.into()),
            Self::Memory => Scalar::Bytes(facts(host, view)?.memory_bytes),
            Self::Setting(flag) => setting(flag, host, view)?,
            Self::Output(program) => output(program, host, view)?,
        })
    }
}

fn facts<'v>(host: &HostName, view: &'v View) -> Result<&'v HostFacts, NoValue> {
    match view.facts(host) {
        Some(facts) if facts.platform().has_own_host() => Ok(facts),
        Some(_) => Err(NoValue::Unknown(format!("`{host}` is a pod"))),
        None => Err(NoValue::Unknown(why_unknown(host, view))),
    }
}

fn status<'v>(host: &HostName, view: &'v View) -> Result<&'v MemberStatus, NoValue> {
    let status = view.cluster.status(host);
    status.ok_or_else(|| NoValue::Unknown(format!("etcd doesn't respond on `{host}`")))
}

/// A prediction has no size after a compaction or a restore.
fn size(host: &HostName, bytes: i64) -> Result<Scalar, NoValue> {
    if bytes <= 0 {
        let why = format!("the size of `{host}` isn't known");
        return Err(NoValue::Unknown(why));
    }
    Ok(Scalar::Bytes(bytes.unsigned_abs()))
}

/// A member that the plan only predicts has no index.
fn raft_index(host: &HostName, status: &MemberStatus) -> Result<Scalar, NoValue> {
    match i64::try_from(status.raft_applied_index) {
        Ok(index) if index > 0 => Ok(Scalar::Int(index)),
        _ => Err(NoValue::Unknown(format!("the Raft index of `{host}` isn't known"))),
    }
}

/// Every member reports the alarms of all members. CORRUPT is the graver one.
fn alarm(status: &MemberStatus) -> &'static str {
    let has = |kind: &str| {
        let mut alarms = status.alarms.iter();
        alarms.any(|alarm| alarm.member_id == status.member_id && alarm.kind == kind)
    };
    if has("CORRUPT") {
        "corrupt"
    } else if has("NOSPACE") {
        "nospace"
    } else {
        "none"
    }
}

fn quota(host: &HostName, view: &View) -> Result<u64, NoValue> {
    // Before etcd 3.6, only the host knows which quota its member was started with.
    if status(host, view)?.quota.is_none() && view.facts(host).is_none() {
        return Err(NoValue::Unknown(why_unknown(host, view)));
    }
    Ok(view.quota(host).unwrap_or(DEFAULT_QUOTA))
}

fn role(host: &HostName, view: &View) -> Result<&'static str, NoValue> {
    if !view.cluster.members.contains_key(host) {
        let why = format!("the member on `{host}` wasn't queried");
        return Err(NoValue::Unknown(why));
    }
    let status = view.cluster.status(host);
    Ok(status.map_or(UNREACHABLE, |status| status.role().unwrap_or("leaderless")))
}

fn setting(flag: &str, host: &HostName, view: &View) -> Result<Scalar, NoValue> {
    let settings =
        view.installation_on_host(host).and_then(|installation| match installation.process {
            // Its files may have changed since it started.
            Some(_) => installation.running_settings(),
            None => installation.current_settings(),
        });
    let Some(settings) = settings else {
        let why = format!("the settings of the member on `{host}` can't be read");
        return Err(NoValue::Unknown(why));
    };
    let value = settings.get(flag).or_else(|| settings.get(&format!("experimental-{flag}")));
    if !redaction::is_public(flag, value.unwrap_or_default()) {
        return Err(NoValue::Unusable {
            why: format!("the setting `{flag}` may contain a secret, which the plan would show"),
            help: "read it in a shell command with `gives NAME as secret`",
        });
    }
    Ok(value.map_or(Scalar::Unset, |value| Scalar::Text(value.to_owned())))
}

fn output(program: &Program, host: &HostName, view: &View) -> Result<Scalar, NoValue> {
    let Some(end) = facts(host, view)?.program_end(program) else {
        let why = format!("the shell command wasn't run on `{host}`");
        return Err(NoValue::Unknown(why));
    };
    let (problem, help) = match end {
        ProgramEnd::Succeeded { output } if output.len() > OUTPUT_LIMIT => (
            format!("printed more than {OUTPUT_LIMIT} bytes"),
            "print only what you need, as with `| head -n 1`",
        ),
        ProgramEnd::Succeeded { output } => match output_text(output) {
            Some(text) => return Ok(Scalar::Text(text.to_owned())),
            None => {
                ("printed something that isn't text".to_owned(), "encode it, as with `| base64`")
            }
        },
        ProgramEnd::Failed { .. } => {
            (end.to_string(), "if it may fail, add a default, as with `|| echo none`")
        }
        ProgramEnd::PrintedPassword => (end.to_string(), ProgramEnd::PASSWORD_HELP),
        ProgramEnd::TimedOut => (end.to_string(), "do slow work in a step, and only read here"),
    };
    let why = format!("on `{host}`, the shell command {problem}");
    Err(NoValue::Unusable { why, help })
}

/// Output without its last line breaks, if it is UTF-8 without control characters other than line
/// breaks and tabs.
pub fn output_text(output: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(output).ok()?;
    let is_binary = |c: char| c.is_control() && !matches!(c, '\n' | '\r' | '\t');
    (!text.contains(is_binary)).then(|| text.trim_end_matches(['\n', '\r']))
}

fn read_key(key: &KeyName, view: &View) -> Result<Scalar, NoValue> {
    let value = match view.keys.get(&KeyQuery::exact(key.clone())) {
        Some(Ok(keys)) => &keys.value,
        Some(Err(KeysProblem::Kubernetes(_))) => {
            return Err(NoValue::Unusable {
                why: format!("`{key}` holds a Kubernetes object"),
                help: "read it with `kubectl get`",
            });
        }
        Some(Err(KeysProblem::NoAnswer(why) | KeysProblem::Source { why, .. })) => {
            return Err(NoValue::Unknown(format!("`{key}` can't be read: {why}")));
        }
        Some(Err(KeysProblem::TooMany)) | None => {
            return Err(NoValue::Unknown(format!("`{key}` wasn't read")));
        }
    };
    match value {
        None => Ok(Scalar::Unset),
        // Unlike a command's output, a value keeps its final line break.
        Some(bytes) if output_text(bytes).is_some() => {
            Ok(Scalar::Text(String::from_utf8_lossy(bytes).into_owned()))
        }
        Some(_) => Err(NoValue::Unusable {
            why: format!("the value of `{key}` isn't text"),
            help: "read it in a shell command",
        }),
    }
}
