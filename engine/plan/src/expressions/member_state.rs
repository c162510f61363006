//! What a runbook can read of a member besides its inventory variables: what `status` shows.

use runbook_etcd::{flag_of, flags};
use runbook_model::condition::HostValue;
use runbook_model::host::MemberSpec;

use crate::error::{PlanResult, closest_match, quoted, refuse};
use crate::eval::EvalScope;
use crate::value::Value;

/// The fields of `member` that only a member that responds has.
pub(crate) const REPORTED: [&str; 6] =
    ["db_size", "db_size_in_use", "quota", "version", "raft_index", "alarm"];

const ROLE: &str = "role";

/// The fields with paths, and the usual names of those files.
const TLS_FILES: [(&str, &str); 5] = [
    ("ca_file", "ca.crt"),
    ("cert_file", "server.crt"),
    ("key_file", "server.key"),
    ("peer_cert_file", "peer.crt"),
    ("peer_key_file", "peer.key"),
];

pub(crate) fn field_names() -> impl Iterator<Item = &'static str> {
    REPORTED.into_iter().chain([ROLE]).chain(TLS_FILES.map(|(field, _)| field))
}

/// None unless `name` is one of the [`field_names`].
pub(crate) fn field(scope: &EvalScope<'_>, spec: &MemberSpec, name: &str) -> Option<Value> {
    if let Some((_, file)) = TLS_FILES.iter().find(|(field, _)| *field == name) {
        return Some(tls_file(scope, spec, file));
    }
    let value = HostValue::from_field(&format!("member.{name}"))?;
    let Some(observed) = scope.observed.or(scope.view) else {
        return Some(Value::Unknown("the member wasn't queried yet".to_owned()));
    };
    let read = value.read(&spec.host, observed);
    if read.is_err() && observed.cluster.status(&spec.host).is_none() {
        let member = &spec.name;
        return Some(Value::Unknown(format!(
            "`{member}` doesn't respond; a step with `on unreachable skip` leaves it out"
        )));
    }
    Value::from_reading(read).ok()
}

fn tls_file(scope: &EvalScope<'_>, spec: &MemberSpec, file: &str) -> Value {
    let certificate = file.replace(".key", ".crt");
    let is_used =
        spec.certificate_files().iter().any(|(_, path)| *path == spec.pki_file(&certificate));
    // Before the probe, the inventory may not say that the member has TLS.
    if scope.view.is_some() && !is_used {
        return Value::Unknown(format!(
            "`{}` doesn't use TLS there; choose hosts with `when member.scheme == \"https\"`",
            spec.name
        ));
    }
    Value::Text(match (file, spec.self_signed(&certificate)) {
        ("ca.crt", _) => {
            spec.self_signed("server.crt").cloned().unwrap_or_else(|| spec.pki_file(file))
        }
        (_, Some(own)) if file == certificate => own.clone(),
        (_, Some(own)) => own.replace("/cert.pem", "/key.pem"),
        (_, None) => spec.pki_file(file),
    })
}

/// The flag that the argument of `setting` names.
pub(crate) fn flag(name: &str) -> PlanResult<String> {
    let flag = flag_of(name).unwrap_or_else(|| name.trim_start_matches('-').to_owned());
    check_known_setting(&flag)?;
    Ok(flag)
}

/// The function `setting`.
pub(crate) fn setting(scope: &EvalScope<'_>, name: &str) -> PlanResult<Value> {
    let setting = HostValue::Setting(flag(name)?);
    match scope.observed.or(scope.view).zip(scope.host) {
        Some((view, host)) => Value::from_reading(setting.read(host, view)),
        None => Ok(Value::Unknown("the member's settings can't be read".to_owned())),
    }
}

pub(crate) fn check_known_setting(flag: &str) -> PlanResult<()> {
    if flags::is_known(flag) {
        return Ok(());
    }
    let help = match closest_match(flag, flags::all()) {
        Some(near) => format!("did you mean `{near}`?"),
        None => "`etcd --help` lists the settings".to_owned(),
    };
    refuse(format!("etcd has no setting {}", quoted(flag)), help)
}
