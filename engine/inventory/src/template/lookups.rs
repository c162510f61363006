//! `lookup` and `query`, with the plugins `env`, `file` and `vars`.

use std::sync::Arc;

use minijinja::value::{Kwargs, Rest, from_args};
use minijinja::{Environment, Error, ErrorKind, Value};

use super::scope::HostScope;
use super::{Evaluation, Place};
use crate::files::InventoryFiles as _;
use crate::problem::Problem;
use crate::problem_kind::ProblemKind;
use crate::std_files::StdFiles;
use crate::text::printable;
use crate::value::{Secrecy, is_secret_name};
use crate::vault::is_vault;

pub fn add(environment: &mut Environment<'_>, evaluation: &Arc<Evaluation>, place: &Place) {
    for name in ["lookup", "query", "q"] {
        let (evaluation, place) = (Arc::clone(evaluation), place.clone());
        environment.add_function(name, move |arguments: Rest<Value>| {
            let (plugin, terms, options): (&str, Rest<String>, Kwargs) = from_args(&arguments)?;
            let lookup = Lookup {
                evaluation: &evaluation,
                place: &place,
                options: &options,
            };
            lookup.all(plugin, &terms, name != "lookup")
        });
    }
}

struct Lookup<'a> {
    evaluation: &'a Arc<Evaluation>,
    place: &'a Place,
    options: &'a Kwargs,
}

impl Lookup<'_> {
    fn all(&self, plugin: &str, terms: &[String], wants_list: bool) -> Result<Value, Error> {
        let is_list = self.option("wantlist")?.map_or(wants_list, |v| v.is_true());
        let ignores_errors = self
            .option("errors")?
            .is_some_and(|v| v.as_str() != Some("strict"));
        let found = terms
            .iter()
            .map(|term| match plugin.trim_start_matches("ansible.builtin.") {
                "env" => self.variable_of_environment(term),
                "file" => self.file(term),
                "vars" => self.variable(term),
                other => Err(Error::new(
                    ErrorKind::UnknownFunction,
                    format!("lookup {other} is unknown"),
                )),
            });
        let values: Vec<Value> = match found.collect::<Result<_, _>>() {
            Err(error) if ignores_errors && error.kind() == ErrorKind::InvalidOperation => {
                Vec::new()
            }
            found => found?,
        };
        Ok(match &values[..] {
            _ if is_list => values.into(),
            [] => Value::from(()),
            [one] => one.clone(),
            several => Vec::from_iter(several.iter().map(Value::to_string))
                .join(",")
                .into(),
        })
    }

    fn option(&self, name: &str) -> Result<Option<Value>, Error> {
        self.options.get(name)
    }

    fn variable_of_environment(&self, name: &str) -> Result<Value, Error> {
        if is_secret_name(name) {
            self.evaluation.raise_secrecy(Secrecy::Likely);
        }
        match self
            .evaluation
            .inventory
            .context
            .process
            .environment
            .get(name)
        {
            Some(value) => Ok(value.as_str().into()),
            None => Ok(self.option("default")?.unwrap_or_else(|| "".into())),
        }
    }

    fn variable(&self, name: &str) -> Result<Value, Error> {
        let scope = Value::from_object(HostScope::new(self.evaluation, &self.place.host));
        let value = Some(scope.get_attr(name)?).filter(|value| !value.is_undefined());
        Ok(value.or(self.option("default")?).unwrap_or_default())
    }

    /// Like Ansible, looks in `files` first.
    fn file(&self, name: &str) -> Result<Value, Error> {
        let inventory = &self.evaluation.inventory;
        let wrong = |why: &dyn std::fmt::Display| {
            Error::new(
                ErrorKind::InvalidOperation,
                format!("`{name}` can't be read: {why}"),
            )
        };
        let dir = inventory.context.playbook_dir.as_ref();
        let dir = dir.ok_or_else(|| wrong(&"there are no files here"))?;
        let (files, path) = (
            StdFiles::default(),
            inventory.context.process.expand_home(name),
        );
        let bytes = files.read(&dir.join("files").join(&path));
        let bytes = bytes
            .or_else(|_| files.read(&dir.join(&path)))
            .map_err(|e| wrong(&e))?;
        let mut text = String::from_utf8(bytes).map_err(|_| wrong(&"it isn't UTF-8 text"))?;
        if is_vault(text.as_bytes()) {
            self.evaluation.raise_secrecy(Secrecy::Vault);
            text = match inventory.decrypt(&text) {
                Ok(plain) => plain,
                Err(error) => {
                    let what = format!("the file `{}`", printable(name));
                    let kind = ProblemKind::Vault { what, error };
                    let location = self.place.location.clone();
                    return Ok(self.evaluation.fail(Problem::new(kind, location)));
                }
            };
        }
        let keeps_end = self.option("rstrip")?.is_some_and(|v| !v.is_true());
        let text = if keeps_end { &text } else { text.trim_end() };
        let trims_start = self.option("lstrip")?.is_some_and(|v| v.is_true());
        Ok(if trims_start { text.trim_start() } else { text }.into())
    }
}
