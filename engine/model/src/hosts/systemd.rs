//! Names of systemd's units. Facts and actions name a service without `.service`.

/// The other kinds of units that `service` works on. Stopping a mount or a target could stop a member
/// without any guard.
const OTHER_KINDS: [&str; 3] = [".timer", ".socket", ".path"];

/// `chrony.service` for `chrony`, and `fstrim.timer` as it is.
pub fn unit_name(service: &str) -> String {
    if OTHER_KINDS.iter().any(|kind| service.ends_with(kind)) {
        service.to_owned()
    } else {
        format!("{service}.service")
    }
}

/// The name in facts and actions for a unit, unless `service` can't work on its kind.
pub fn service_name(unit: &str) -> Option<&str> {
    let service = unit.strip_suffix(".service").unwrap_or(unit);
    (unit_name(service) == unit).then_some(service)
}
