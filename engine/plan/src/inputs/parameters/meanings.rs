//! Refuses a value that would set parameters with different meanings. `run` lines bring parameters
//! of several runbooks together, and a variable sets all that have its name.

use runbook_dsl::catalogue::Type;
use runbook_dsl::checked::Parameter;
use runbook_model::host::HostName;

use crate::error::{PlanErrorKind, SpannedError};
use crate::request::Request;

/// The error, if `parameter` gets its value from the same variable as an earlier parameter.
pub(crate) fn refusal(
    request: &Request<'_>,
    parameter: &Parameter,
    hosts: &[HostName],
) -> Option<SpannedError> {
    let variable = parameter.variable.as_ref()?;
    let values = request.inventory.values(hosts, variable).ok()?;
    let is_set = |other: &Parameter| {
        let name = &other.name.value;
        if request.arguments.contains_key(name) {
            name == variable
        } else {
            !values.is_empty() && !other.ty.ignores_inventory()
        }
    };
    let all = request.checked.parameters().iter();
    let earlier = all.take_while(|other| other.name.value != parameter.name.value);
    // The author of the outer runbook has chosen the name, and may mean any text by it.
    let is_own_text = |one: &Parameter| one.name.span.source == 0 && *one.ty.item() == Type::Text;
    let first =
        earlier.filter(|other| !is_own_text(other) && !is_own_text(parameter)).find(|other| {
            other.variable == parameter.variable
                && is_set(other)
                && !may_mean_same(&other.ty, &parameter.ty)
        });
    let first = first.filter(|_| is_set(parameter))?;
    let describe = |parameter: &Parameter| {
        let ty = &parameter.ty;
        let doc = &parameter.doc;
        let place = request.checked.line_of(parameter.name.span);
        let doc = if doc.is_empty() { String::new() } else { format!(", \"{doc}\"") };
        format!("a {ty} at {place}{doc}")
    };
    let second = &parameter.name.value;
    let error = PlanErrorKind::Verb {
        why: format!(
            "`{variable}` has two meanings:\n  {}\n  {}",
            describe(first),
            describe(parameter)
        ),
        help: format!(
            "give the second one its own value with `-e {second}=...`, or set one of them in its `run` line: `with {variable} = ...`"
        ),
    };
    Some(SpannedError::from(error).at(parameter.name.span))
}

/// A string can stand for any other text, as in a message that names a version. A backup isn't just
/// text: it's a file that the run writes or restores.
fn may_mean_same(a: &Type, b: &Type) -> bool {
    match (a.item(), b.item()) {
        (Type::Path, Type::Backup) | (Type::Backup, Type::Path) => true,
        (Type::Text, other) | (other, Type::Text) => *other != Type::Backup,
        (Type::Host | Type::HostOf(_), Type::Host | Type::HostOf(_))
        | (Type::Enum(_), Type::Enum(_)) => true,
        (a, b) => a == b,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_show_whether_a_name_may_mean_the_same() {
        let optional = |ty| Type::Optional(Box::new(ty));
        let hosts = Type::List(Box::new(Type::Host));
        for (a, b, expected) in [
            (Type::Int, optional(Type::Int), true),
            (Type::Text, Type::Version, true),
            (Type::Host, Type::HostOf("etcd".to_owned()), true),
            (Type::Text, Type::Backup, false),
            (Type::Path, Type::Backup, true),
            (Type::Host, hosts.clone(), true),
            (Type::Bool, hosts, false),
            (Type::Int, Type::Bytes, false),
        ] {
            assert_eq!(may_mean_same(&a, &b), expected, "{a}, {b}");
            assert_eq!(may_mean_same(&b, &a), expected, "{b}, {a}");
        }
    }
}
