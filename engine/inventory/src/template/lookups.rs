//! What a variable's template can reach: its host's names, and the lookups `env`, `file` and `vars`.

use super::Place;
use super::scope::HostScope;
use crate::files::InventoryFiles as _;
use crate::jinja::{
    Arguments, Budget, Fault, Names as _, Outcome, Surroundings, Value, invalid, short_name,
    unknown,
};
use crate::problem::Location;
use crate::std_files::StdFiles;
use crate::text::printable;
use crate::value::Secrecy;
use crate::vault::is_vault;

/// Steps for opening a file.
const OPENING: usize = 200;

pub struct Template<'a> {
    pub scope: HostScope,
    pub place: &'a Place,
}

impl Surroundings for Template<'_> {
    fn variable(&self, name: &str) -> Outcome<Option<Value>> {
        self.scope.get(name)?.map(Value::forced).transpose()
    }

    fn lookup(&self, mut arguments: Arguments, wants_list: bool) -> Outcome {
        let plugin = arguments.required("")?;
        let terms = arguments.rest();
        let is_list = arguments.flag("wantlist")? || wants_list;
        let ignores_errors = matches!(arguments.or("errors", "strict").text()?, "ignore" | "warn");
        let plugin = match short_name(plugin.text()?) {
            "env" => Self::variable_of_environment,
            "file" => Self::file,
            "vars" => Self::variable_of_host,
            other => return unknown("lookup", other),
        };
        terms.iter().try_for_each(|term| term.defined().map(drop))?;
        let found = terms.iter().map(|term| {
            let mut options = arguments.clone();
            let value = plugin(self, term.text()?, &mut options)?;
            self.budget().measure(&value)?;
            options.finish("lookup").and_then(|()| match value {
                Value::Range(_) => value.mismatch("a list"),
                Value::Blank => value.mismatch("a value"),
                _ => Ok(value.copied()),
            })
        });
        let values: Vec<Value> = match found.collect() {
            Err(Fault::Invalid(_)) if ignores_errors && is_list => Vec::new(),
            Err(Fault::Invalid(_)) if ignores_errors => return Ok(Value::None),
            found => found?,
        };
        let texts: Outcome<Vec<_>> = values.iter().map(Value::text).collect();
        Ok(match (&values[..], texts) {
            ([one], _) if !is_list => one.clone(),
            ([_, ..], Ok(texts)) if !is_list => texts.join(",").into(),
            _ => Value::from_iter(values.clone()),
        })
    }

    fn expand_home(&self, path: &str) -> String {
        let process = &self.scope.evaluation.inventory.context.process;
        in_home_of_user(path).unwrap_or_else(|| process.expand_home(path))
    }

    fn has_template(&self, name: &str) -> bool {
        let dir = &self.scope.evaluation.inventory.context.playbook_dir;
        dir.iter().any(|dir| StdFiles::default().kind(&dir.join(name)).is_some())
    }

    fn budget(&self) -> &Budget {
        &self.scope.evaluation.budget
    }

    fn is_tracing(&self) -> bool {
        self.scope.evaluation.is_tracing
    }

    fn set_choosing(&self, is_choosing: bool) -> bool {
        std::mem::replace(&mut self.scope.evaluation.state().is_choosing, is_choosing)
    }
}

impl Template<'_> {
    /// Notes that a text from outside of the inventory was read.
    fn found(&self, name: String, text: &str) -> Value {
        let place = Place::new(&self.scope.host, &name, &Location::without_text(""));
        self.scope.evaluation.note(&place, Some(text));
        text.into()
    }

    fn variable_of_environment(&self, term: &str, options: &mut Arguments) -> Outcome {
        let evaluation = &self.scope.evaluation;
        let default = options.unless_none("default");
        let Some(name) = term.split_whitespace().next() else {
            return invalid("the lookup `env` needs a name");
        };
        Ok(match evaluation.inventory.context.process.environment.get(name) {
            Some(value) => self.found(format!("${name}"), value),
            None => default.unwrap_or_else(|| "".into()),
        })
    }

    fn variable_of_host(&self, name: &str, options: &mut Arguments) -> Outcome {
        let value = self.variable(name)?.or(options.unless_none("default"));
        Ok(value.unwrap_or_else(|| Value::no_key(name.to_owned())))
    }

    /// Like Ansible, looks in `files` first.
    fn file(&self, name: &str, options: &mut Arguments) -> Outcome {
        let evaluation = &self.scope.evaluation;
        self.budget().spend(OPENING)?;
        let unreadable = |why: &dyn std::fmt::Display| {
            let is_public = evaluation.state().secrecy == Secrecy::Public;
            let name =
                if is_public { format!("`{}`", printable(name)) } else { "a file".to_owned() };
            format!("{name} can't be read: {why}")
        };
        let wrong = |why: &dyn std::fmt::Display| Fault::Invalid(unreadable(why));
        let dir = evaluation.inventory.context.playbook_dir.as_ref();
        let dir = dir.ok_or_else(|| wrong(&"there are no files here"))?;
        let files = StdFiles::default();
        let path = self.expand_home(name);
        let in_files =
            Some(dir.join("files").join(&path)).filter(|path| files.kind(path).is_some());
        let bytes =
            files.read(&in_files.unwrap_or_else(|| dir.join(&path))).map_err(|e| wrong(&e))?;
        self.budget().spend_on_text(bytes.len())?;
        let mut text = String::from_utf8(bytes).map_err(|_| wrong(&"it isn't UTF-8 text"))?;
        if is_vault(text.as_bytes()) {
            text =
                evaluation.decrypt(&text, format!("the file `{}`", printable(name)), self.place)?;
        }
        // Ansible keeps the mark. A password that is set from this value would then differ from the
        // one that `etcd_password_file` reads from the same file.
        if text.starts_with('\u{feff}') {
            let why = "it starts with a byte order mark, so save it as UTF-8 without one";
            return Err(Fault::Unsupported(unreadable(&why)));
        }
        let text = if options.or("rstrip", true).int()? != 0 { text.trim_end() } else { &text };
        let text = if options.or("lstrip", false).int()? != 0 { text.trim_start() } else { text };
        // Encoded, because a path such as `secrets/key.pub` says nothing about its content.
        Ok(self.found(format!("<{}", hex::encode(path)), text))
    }
}

/// Expands `~USER/...` for a local user.
fn in_home_of_user(path: &str) -> Option<String> {
    let path = path.strip_prefix('~')?;
    let user = path.split('/').next().filter(|user| !user.is_empty())?;
    let users = std::fs::read_to_string("/etc/passwd").ok()?;
    let entry = users.lines().find(|line| line.split(':').next() == Some(user))?;
    let home = entry.split(':').nth(5)?;
    Some(match &path[user.len()..] {
        "" => home.to_owned(),
        rest => format!("{}{rest}", home.trim_end_matches('/')),
    })
}
