//! Lets a value stand where a constant can. A text may be a version, and a host may be in a group: the
//! planner confirms that when it knows the value.

use super::typing::{is_hosts, is_textual};
use crate::catalogue::{Function, Type};
use crate::checked::Conversion;
use crate::expr::{Expr, TextPart};
use crate::span::Node;

/// The value as one of the type `wanted`. None if no value of the type `found` can be one.
pub(super) fn convert(wanted: &Type, found: &Type, value: &Node<Expr>) -> Option<Node<Expr>> {
    let is_list = matches!(wanted, Type::List(_));
    let is_same_shape = match found {
        Type::List(_) => is_list,
        Type::Map(_) | Type::Optional(_) => false,
        _ => !is_list,
    };
    let is_text = is_same_shape && *found.item() == Type::Text;
    let (conversion, more) = match wanted.item() {
        _ if matches!(wanted, Type::Map(_)) => return None,
        Type::Text | Type::Path if is_same_shape && is_textual(found.item()) => {
            return Some(value.clone());
        }
        Type::Version if is_text => (Conversion::Version, Vec::new()),
        Type::Sha256 if is_text => (Conversion::Sha256, Vec::new()),
        Type::Url if is_text => (Conversion::Url, Vec::new()),
        Type::Enum(words) if is_text => {
            (Conversion::Word, words.iter().cloned().map(text).collect())
        }
        host @ (Type::Host | Type::HostOf(_)) if is_text || is_hosts(found) => {
            let conversion = if is_list { Conversion::Hosts } else { Conversion::Host };
            (conversion, group_of(host, value).into_iter().collect())
        }
        _ => return None,
    };
    Some(conversion.around(value, more))
}

fn text(word: String) -> Expr {
    Expr::Text(vec![TextPart::Literal(word)])
}

/// The safety rules see from this argument that a guard on the group covers the hosts.
fn group_of(host: &Type, value: &Node<Expr>) -> Option<Expr> {
    let Type::HostOf(group) = host else {
        return None;
    };
    let function = Node::new(Function::Group.as_str().to_owned(), value.span);
    let group = Node::new(Expr::Name(group.clone()), value.span);
    Some(Expr::Call(function, vec![group]))
}
