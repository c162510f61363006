//! Checks the `given` lines for the values that conditions read.

use super::{pattern, span_of};
use crate::check::checker::Checker;
use crate::expr::Expr;
use crate::parse::plain;
use crate::span::Node;
use crate::test_spec::{MemberAlarm, TestSetup};

const GIVEN: &str = "write `key \"/ops/freeze\" = \"on\"`, `member.db_size = 1GiB`, `member.db_size_in_use = 1GiB`, `member.quota = 2GiB`, `member.alarm = \"nospace\"` or `member.alarm = \"corrupt\"`; `on etcd2` can follow a member's value";

pub(super) fn is_value(terms: &[Node<Expr>]) -> bool {
    matches!(pattern(terms)[..], ["key", "\"", ..]) || member_field(terms).is_some()
}

fn member_field(terms: &[Node<Expr>]) -> Option<&str> {
    match &terms.first()?.value {
        Expr::Field(of, field) if of.value == Expr::Name("member".to_owned()) => Some(&field.value),
        _ => None,
    }
}

fn alarm(terms: &[Node<Expr>]) -> Option<MemberAlarm> {
    let [_, "=", "\""] = pattern(terms)[..] else {
        return None;
    };
    match plain(&terms[2])?.as_str() {
        "nospace" => Some(MemberAlarm::NoSpace),
        "corrupt" => Some(MemberAlarm::Corrupt),
        _ => None,
    }
}

impl Checker<'_> {
    pub(super) fn add_value(&mut self, terms: &[Node<Expr>], setup: &mut TestSetup) -> Option<()> {
        if setup.members == 0 {
            let message = "this needs a cluster, and the test has none";
            self.report_unknown_fact(span_of(terms), message, "add `given cluster of 3`");
            return None;
        }
        if let ["key", _, "=", "\""] = pattern(terms)[..] {
            let key = self.check_plain_text(&terms[1])?;
            let value = self.check_plain_text(&terms[3])?;
            setup.key_values.insert(key, value);
            return Some(());
        }

        let (own, hosts) = self.split_hosts(terms, setup)?;
        let size = match (&pattern(own)[..], own.last().map(|size| &size.value)) {
            ([_, "=", _], Some(Expr::Bytes(size))) => i64::try_from(*size).ok(),
            _ => None,
        };
        if let (Some("alarm"), Some(alarm)) = (member_field(own), alarm(own)) {
            setup.alarms.extend(hosts.into_iter().map(|host| (host, alarm)));
            return Some(());
        }
        for host in hosts {
            match (member_field(own), size) {
                (Some("db_size"), Some(size)) => {
                    setup.db_sizes.insert(host, size.unsigned_abs());
                }
                (Some("db_size_in_use"), Some(size)) => {
                    setup.sizes_in_use.insert(host, size.unsigned_abs());
                }
                (Some("quota"), Some(size)) => {
                    let variable = (Some(host), "etcd_quota_bytes".to_owned());
                    let value = Node::new(Expr::Int(size), span_of(terms));
                    setup.variables.insert(variable, value);
                }
                _ => {
                    self.report_unknown_fact(span_of(terms), "a test can't set this", GIVEN);
                    return None;
                }
            }
        }
        Some(())
    }
}
