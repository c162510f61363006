//! Gives the items of an evaluated list or mapping the spelling that they were written with.
//! Templates follow Ansible, which reads `007` as 7. But in a list of names, that is another name.

use runbook_model::host::HostName;
use serde_json::Value as Json;

use super::MAX_DEPTH;
use crate::inventory::Inventory;
use crate::syntax::yaml_scalar;
use crate::value::{Var, VarValue};

impl Inventory {
    pub(super) fn with_spelling(&self, host: &HostName, var: &Var, typed: Json) -> VarValue {
        let is_collection = typed.is_array() || typed.is_object();
        let written = is_collection.then(|| self.respell(host, var.written(), &typed));
        VarValue { typed, written }
    }

    /// `value` is what `written` evaluates to.
    fn respell(&self, host: &HostName, written: &Json, value: &Json) -> Json {
        match (self.follow(host, written), value) {
            (Json::Array(written), Json::Array(items)) if written.len() == items.len() => {
                let pairs = written.iter().zip(items);
                pairs.map(|(written, item)| self.respell(host, written, item)).collect()
            }
            (Json::Object(written), Json::Object(fields)) => {
                // A field that evaluates to `omit` is missing.
                let respelled = written.iter().filter_map(|(key, written)| {
                    let item = fields
                        .get(key)
                        .or_else(|| fields.get(&yaml_scalar::plain(key).to_string()))?;
                    Some((key.clone(), self.respell(host, written, item)))
                });
                let respelled: serde_json::Map<_, _> = respelled.collect();
                if respelled.len() < fields.len() {
                    return value.clone();
                }
                respelled.into()
            }
            (Json::String(text), _)
                if !crate::value::is_template(text) && !value.is_array() && !value.is_object() =>
            {
                text.as_str().into()
            }
            _ => value.clone(),
        }
    }

    /// What a template such as `{{ app.flags }}` stands for, as it was written.
    fn follow<'a>(&'a self, host: &HostName, written: &'a Json) -> &'a Json {
        let target = |written: &&Json| {
            let path = written.as_str()?.strip_prefix("{{")?.strip_suffix("}}")?;
            let mut names = path.trim().split('.');
            let root = self.var(host, names.next()?)?.written();
            names.try_fold(root, |value, name| value.get(name))
        };
        let chain = std::iter::successors(Some(written), |written: &&'a Json| target(written));
        chain.take(MAX_DEPTH).last().unwrap_or(written)
    }
}
