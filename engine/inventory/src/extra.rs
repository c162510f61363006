//! `-e`: a runbook's parameters, and variables that override the inventory's.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use runbook_model::secret::SecretText;
use serde_json::Value;

use crate::config::unquote;
use crate::connection;
use crate::files::InventoryFiles;
use crate::inventory::Inventory;
use crate::load::{parse_vars, read_text};
use crate::member::{FOREIGN_VARIABLES, VARIABLES, near_miss};
use crate::problem::{Errors, InputText, Location, Problem};
use crate::problem_kind::ProblemKind;
use crate::secret_flow::{SecretFlow, walk};
use crate::text::{nearest, printable};
use crate::value::{
    Layer, Origin, Secrecy, UNSAFE_KEY, VAULT_KEY, Var, Vars, has_url_password, is_secret_name,
    marked,
};

/// Ansible's variables that make no difference to runbook.
const WITHOUT_EFFECT: [&str; 12] = [
    "ansible_python_interpreter",
    "ansible_pipelining",
    "ansible_ssh_pipelining",
    "ansible_ssh_retries",
    "ansible_ssh_use_tty",
    "ansible_ssh_transfer_method",
    "ansible_scp_extra_args",
    "ansible_sftp_extra_args",
    "ansible_control_path",
    "ansible_remote_tmp",
    "ansible_shell_type",
    "ansible_shell_executable",
];

/// The parameters of a runbook, and whether each is a secret.
pub type Parameters = BTreeMap<String, bool>;

/// What `-e` has set.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Arguments {
    /// For the runbook. A name that nothing knows is among them, for the planner to report.
    pub parameters: BTreeMap<String, Value>,
    /// Inventory variables that may be stored.
    pub variables: BTreeMap<String, Value>,
    /// The names of the other inventory variables.
    pub secret_variables: Vec<String>,
}

/// The names that one `-e` may set, and their values. Empty for a file.
pub fn inline_pairs(text: &str) -> Vec<(String, Value)> {
    if text.trim_start().starts_with('{') {
        let fields = crate::syntax::yaml::parse_yaml(text).ok();
        let fields = fields.as_ref().and_then(Value::as_object).cloned();
        return fields.into_iter().flatten().collect();
    }
    let whole = text.split_once('=').filter(|_| !text.starts_with('@'));
    let pairs = pairs(text).or(whole.map(|pair| vec![pair])).unwrap_or_default();
    pairs.iter().map(|(name, value)| (name.trim().to_owned(), unquote(value).into())).collect()
}

impl Inventory {
    /// Names the `secret` parameters of the other runbooks in a sequence of runs. They are plain
    /// variables to this runbook, but stay secrets. Call it before [`Self::add_extra_vars`].
    pub fn inherit_secrets(&mut self, names: impl IntoIterator<Item = String>) {
        self.inherited_secrets.extend(names);
    }

    /// The texts that `-e` gives to the inherited secrets, for masking what programs print.
    pub fn inherited_secret_texts(&self) -> Vec<SecretText> {
        let mut texts = Vec::new();
        for name in &self.inherited_secrets {
            let Some(var) = self.extra.get(name) else {
                continue;
            };
            walk(name, var.written(), &mut |_, part| {
                texts.extend(part.as_str().map(|text| SecretText::new(text.to_owned())));
            });
        }
        texts
    }

    /// Applies the values of `-e`; later ones win. `parameters` is None if no runbook is involved.
    ///
    /// # Errors
    /// A value can't be read, or nothing uses its name.
    pub fn add_extra_vars(
        &mut self,
        given: &[String],
        parameters: Option<&Parameters>,
        files: &dyn InventoryFiles,
    ) -> Result<Arguments, Errors> {
        let reader = ExtraReader { inventory: self, parameters };
        let mut vars = Vars::new();
        for text in given {
            vars.extend(reader.read(text, files)?);
        }
        Arc::make_mut(&mut self.extra).extend(vars.clone());
        let secrets = parameters.into_iter().flatten().filter(|(_, is_secret)| **is_secret);
        let secrets = secrets.map(|(name, _)| name).chain(&self.inherited_secrets);
        self.secret_flow = Arc::new(SecretFlow::new(secrets.cloned().collect()).into());
        if !vars.is_empty() {
            self.trace_secrets(self.hosts());
        }
        let reader = ExtraReader { inventory: self, parameters };
        let mut arguments = Arguments::default();
        let mut problems = Vec::new();
        let (unused, used): (Vec<_>, Vec<_>) =
            vars.iter().partition(|(name, var)| reader.is_for_other_tool(name, var));
        problems.extend(reader.unused_warning(&unused));
        for (name, var) in used {
            problems.extend(reader.sort(name, var, &mut arguments).err());
        }
        let (warnings, errors): (Vec<_>, _) =
            problems.into_iter().partition(|p| p.kind.is_warning());
        Arc::make_mut(&mut self.warnings).extend(warnings);
        Errors::unless_empty(errors, arguments)
    }

    /// Whether a variable of this name can make a difference.
    pub fn uses(&self, name: &str) -> bool {
        let is_in_template = |var: &Var| {
            let text = var.unevaluated.as_ref().map(Value::to_string).unwrap_or_default();
            let mut words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
            words.any(|word| word == name)
        };
        is_own_variable(name)
            || self
                .extra
                .get(name)
                .is_some_and(|var| self.secrecy_by_use(name, &var.value) != Secrecy::Public)
            || self.all_vars().any(|vars| {
                vars.contains_key(name) && vars[name].origin.layer != Layer::Extra
                    || vars.values().any(is_in_template)
            })
    }
}

pub(crate) fn is_own_variable(name: &str) -> bool {
    own_variables().any(|known| known == name)
}

fn own_variables<'a>() -> impl Iterator<Item = &'a str> {
    let others = [&VARIABLES[..], &FOREIGN_VARIABLES, &WITHOUT_EFFECT].concat();
    connection::variables().map(|name| -> &'a str { name }).chain(others)
}

struct ExtraReader<'a> {
    inventory: &'a Inventory,
    parameters: Option<&'a Parameters>,
}

impl ExtraReader<'_> {
    fn is_parameter(&self, name: &str) -> bool {
        self.parameters.is_some_and(|all| all.contains_key(name))
    }

    fn known_names(&self) -> impl Iterator<Item = &str> {
        let parameters = self.parameters.into_iter().flat_map(Parameters::keys);
        parameters.map(String::as_str).chain(own_variables())
    }

    /// A file that is shared with Ansible sets more than runbook needs.
    fn is_for_other_tool(&self, name: &str, var: &Var) -> bool {
        var.origin.location.file() != "-e"
            && !self.is_parameter(name)
            && !self.inventory.uses(name)
            && near_miss(name, self.known_names()).is_none()
    }

    /// One line for all names. The name that is most like a known one comes first.
    fn unused_warning(&self, unused: &[(&String, &Var)]) -> Option<Problem> {
        // A command that doesn't know its runbook's parameters yet can't tell what is unused.
        if self.parameters.is_some_and(Parameters::is_empty) {
            return None;
        }
        let mut unused = unused.to_vec();
        unused.sort_by_cached_key(|(name, _)| nearest(name, self.known_names()).is_none());
        let shown = unused.iter().take(3);
        let shown: Vec<_> = shown.map(|(name, _)| format!("`{}`", printable(name))).collect();
        let reason = match unused.len() - shown.len() {
            0 => format!("nothing uses {}", shown.join(", ")),
            more => format!("nothing uses {} and {more} more", shown.join(", ")),
        };
        let location = unused.first()?.1.origin.location.clone();
        Some(Problem::new(ProblemKind::Ignored { reason }, location))
    }

    fn read(&self, text: &str, files: &dyn InventoryFiles) -> Result<Vars, Problem> {
        let location = Location::without_text("-e");
        let origin = Origin { layer: Layer::Extra, location: location.clone() };
        if let Some(path) = text.strip_prefix('@') {
            let context = &self.inventory.context;
            let path = context.process.expand_home(path);
            let input = read_text(Path::new(&path), files, &context.vaults)?;
            // Which of its values are secrets can't be known if it has an error.
            return parse_vars(&input, &Layer::Extra, &mut Vec::new())
                .inspect_err(|problem| problem.location.hide_all());
        }
        if text.trim_start().starts_with(['{', '[']) {
            // Errors must not quote it: which of its values are secrets isn't known yet.
            let vars = parse_vars(&InputText::new("-e", text), &Layer::Extra, &mut Vec::new());
            let mut vars = vars.map_err(|problem| Problem { location, ..problem })?;
            vars.values_mut().for_each(|var| var.origin = origin.clone());
            return Ok(vars);
        }
        let pairs = self.split(text).ok_or_else(|| {
            let text = printable(text);
            Problem::new(ProblemKind::ExtraWithoutValue { text }, location)
        })?;
        let var = |value: &str| Var::new(Value::from(value).into(), origin.clone());
        Ok(pairs.iter().map(|(name, value)| (name.trim().to_owned(), var(value))).collect())
    }

    /// A parameter's value may have spaces and quotes in it. So it only ends before words that set
    /// other known names, or nearly known ones.
    fn split<'t>(&self, text: &'t str) -> Option<Vec<(&'t str, &'t str)>> {
        let (first, whole) = text.split_once('=')?;
        let is_meant = |(name, _): &(&str, &str)| {
            self.is_parameter(name)
                || self.inventory.uses(name)
                || nearest(name, self.known_names()).is_some()
        };
        let pairs = pairs(text).filter(|pairs| {
            !self.is_parameter(first.trim()) || pairs.len() > 1 && pairs.iter().all(is_meant)
        });
        Some(match pairs {
            Some(pairs) => pairs.iter().map(|(name, value)| (*name, unquote(value))).collect(),
            None => vec![(first, whole)],
        })
    }

    /// Decides whom a value is for.
    fn sort(&self, name: &str, var: &Var, arguments: &mut Arguments) -> Result<(), Problem> {
        let problem = |kind| Err(Problem::new(kind, var.origin.location.clone()));
        let is_encrypted = var.secrecy == Secrecy::Vault || var.value.get(VAULT_KEY).is_some();
        if let Some(is_secret) = self.parameters.and_then(|all| all.get(name)) {
            if is_encrypted && !is_secret {
                return problem(ProblemKind::SecretShown { name: name.to_owned() });
            }
            if !is_secret && self.inventory.secrecy_by_use(name, &var.value) == Secrecy::Password {
                return problem(ProblemKind::PasswordShown { name: name.to_owned() });
            }
            if !is_secret && has_url_password(&var.value) {
                return problem(ProblemKind::UrlPasswordShown { name: name.to_owned() });
            }
            arguments.parameters.insert(name.to_owned(), self.decrypted(name, var)?);
            return Ok(());
        }
        if self.inventory.uses(name) {
            match is_encrypted
                || may_hold_secret(name)
                || self.inventory.has_secret(name, &var.value)
            {
                true => arguments.secret_variables.push(name.to_owned()),
                false => {
                    drop(arguments.variables.insert(name.to_owned(), var.marked().into_owned()))
                }
            }
            return Ok(());
        }
        let suggestion = nearest(name, self.known_names());
        match suggestion {
            _ if self.parameters.is_some()
                && suggestion.as_ref().is_none_or(|s| self.is_parameter(s)) =>
            {
                arguments.parameters.insert(name.to_owned(), Value::Null);
                Ok(())
            }
            suggestion => problem(ProblemKind::UnknownExtra { name: printable(name), suggestion }),
        }
    }

    /// A parameter's value is data, even if it looks like a template.
    fn decrypted(&self, name: &str, var: &Var) -> Result<Value, Problem> {
        let Some(text) = var.value.get(VAULT_KEY).and_then(Value::as_str) else {
            let value = var.written();
            return Ok(marked(value, UNSAFE_KEY).map_or_else(|| value.clone(), Value::from));
        };
        self.inventory.decrypt(text).map(Value::from).map_err(|error| {
            let what = format!("`{name}`");
            Problem::new(ProblemKind::Vault { what, error }, var.origin.location.clone())
        })
    }
}

/// Options for ssh can contain a password, as in a `ProxyCommand`.
fn may_hold_secret(name: &str) -> bool {
    is_secret_name(name) || name.ends_with("_args")
}

/// `a=1 b='x y' c={{ d }}`, with the quotes still around the values. None unless each word is a pair.
fn pairs(text: &str) -> Option<Vec<(&str, &str)>> {
    let mut quote = None;
    let mut braces = 0_usize;
    let words = text.split(|c: char| {
        match (quote, c) {
            (Some(open), c) if c == open => quote = None,
            (None, '"' | '\'') => quote = Some(c),
            (None, '{') => braces += 1,
            (None, '}') => braces = braces.saturating_sub(1),
            _ => {}
        }
        c.is_whitespace() && quote.is_none() && braces == 0
    });
    let is_name = |name: &str| name.chars().all(|c| c.is_alphanumeric() || "_-".contains(c));
    let pair =
        |word| str::split_once(word, '=').filter(|(name, _)| !name.is_empty() && is_name(name));
    words.filter(|word| !word.is_empty()).map(pair).collect()
}
