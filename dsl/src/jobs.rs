//! The shipped runbooks, as people ask for them: `deploy`, `replace etcd2`, `scale`. They aren't
//! statements of the language, so each place where one is tried leads to its `run` line.

use crate::ast::{Item, Param, TopLevelItem};
use crate::check::Loader;
use crate::checked::SourceText;
use crate::codes::Code;
use crate::diagnostic::Diagnostic;

/// A shipped runbook.
#[derive(Clone, Debug)]
pub struct Job {
    /// Such as `replace.etcdrb`.
    pub file: String,
    pub about: String,
    parameters: Vec<JobParameter>,
}

#[derive(Clone, Debug)]
struct JobParameter {
    name: String,
    is_list: bool,
    is_required: bool,
    /// Whether it takes hosts or a backup, which a job works on.
    is_object: bool,
}

/// The files of the shipped runbooks that a word may mean.
pub fn files_for(word: &str) -> Vec<String> {
    let name = word.trim_end_matches(".etcdrb").replace(['_', ' '], "-");
    let names = match name.as_str() {
        "scale" | "resize" => vec!["scale-up", "scale-down"],
        other => vec![other],
    };
    names.iter().map(|name| format!("{name}.etcdrb")).collect()
}

impl Job {
    /// None unless the text is a valid runbook.
    pub fn read(file: &str, text: &str) -> Option<Self> {
        let lines = crate::parse(text).ok()?.lines;
        let runbook = lines.iter().find_map(|line| match &line.value {
            TopLevelItem::Runbook(runbook) => Some(runbook),
            _ => None,
        })?;

        let mut job = Self { file: file.to_owned(), about: String::new(), parameters: Vec::new() };
        for line in &runbook.block.lines {
            match &line.value {
                Item::About(text) => job.about = crate::parse::plain(text).unwrap_or_default(),
                Item::Param(param) => job.parameters.push(JobParameter::from(param)),
                _ => {}
            }
        }
        Some(job)
    }

    fn required(&self) -> impl Iterator<Item = &JobParameter> {
        self.parameters.iter().filter(|parameter| parameter.is_required)
    }

    /// The line that runs it from another runbook. `words` are what follows the job's name, as the
    /// file in `restore FILE` does. They go to its first parameter.
    pub fn run_line(&self, mut words: &[&str]) -> String {
        let mut parameters: Vec<_> = self.required().collect();
        if parameters.is_empty() && !words.is_empty() {
            parameters.extend(self.parameters.iter().take(1).filter(|first| first.is_object));
        }

        let arguments = parameters.into_iter().map(|parameter| {
            let name = &parameter.name;
            let placeholder = name.to_uppercase();
            let values = match std::mem::take(&mut words) {
                // `backup to FILE`
                [label, values @ ..] if label == name && !values.is_empty() => values,
                [] => &[placeholder.as_str()],
                values => values,
            };
            if parameter.is_list {
                format!("{name} = [\"{}\"]", values.join("\", \""))
            } else {
                format!("{name} = \"{}\"", values[0])
            }
        });
        match arguments.collect::<Vec<_>>().join(", ").as_str() {
            "" => format!("run \"{}\"", self.file),
            arguments => format!("run \"{}\" with {arguments}", self.file),
        }
    }

    /// The command that runs it.
    pub fn command(&self) -> String {
        let arguments = self
            .required()
            .map(|parameter| format!(" -e {}={}", parameter.name, parameter.name.to_uppercase()));
        format!("runbook exec {} -i INV{}", self.file, arguments.collect::<String>())
    }

    /// For `runbook explain`.
    pub fn explain(&self) -> String {
        let Self { file, about, .. } = self;
        let names: Vec<_> = self.parameters.iter().map(|p| p.name.as_str()).collect();
        let parameters = if names.is_empty() {
            format!("`runbook view {file}` prints its steps.")
        } else {
            format!(
                "Its parameters are `{}`.\n`runbook exec {file} --help` describes them.",
                names.join("`, `")
            )
        };
        format!(
            "runbook `{file}`\n\n{about}\n\nAs a command:\n    {}\nAs a line of your own runbook:\n    {}\n\n{parameters}\n",
            self.command(),
            self.run_line(&[])
        )
    }
}

impl From<&Param> for JobParameter {
    fn from(param: &Param) -> Self {
        let ty = param.ty.value.name.value.as_str();
        Self {
            name: param.name.value.clone(),
            is_list: ty == "list",
            is_object: matches!(ty, "list" | "host" | "backup"),
            is_required: param.default.is_none() && !param.ty.value.optional,
        }
    }
}

/// A better error for a line that starts with the name of a shipped runbook.
pub(crate) fn explain_line(
    problem: &Diagnostic,
    source: &SourceText,
    loader: &dyn Loader,
) -> Option<Diagnostic> {
    let span = problem.span();
    let word = source.text.get(span.bytes())?;
    let rest = source.text.get(span.end..)?.lines().next().unwrap_or_default();
    let place = match problem.code() {
        Code::UnknownStatement | Code::UnknownProcedure => "write",
        // In a step, `start` is about a service.
        Code::UnknownVerb if word != "start" => "write, outside of any step,",
        _ => return None,
    };
    // Ansible has a module named `replace`, whose arguments are more than a name.
    let is_name_char = |c: char| c.is_ascii_alphanumeric() || "-_./:, ".contains(c);
    let is_module = rest.starts_with(':') || (word == "replace" && rest.contains(['=', '/']));
    if is_module {
        return None;
    }

    let load = |name: &str| {
        let read = |file: String| {
            let found = loader.import(&format!("embedded:{file}"), &source.name).ok()?;
            Job::read(&file, &found.text)
        };
        files_for(name).into_iter().filter_map(read).collect::<Vec<_>>()
    };
    let arguments = rest.trim_matches([' ', '(', ')', '"', '}']);
    let mut words: Vec<_> = arguments.split([' ', ',']).filter(|word| !word.is_empty()).collect();
    if !arguments.chars().all(is_name_char) {
        words.clear();
    }
    // `scale up`
    let mut jobs =
        words.first().map(|second| load(&format!("{word}-{second}"))).unwrap_or_default();
    if jobs.is_empty() {
        jobs = load(word);
    } else {
        words.remove(0);
    }

    let file = &jobs.first()?.file;
    let lines: Vec<_> = jobs.iter().map(|job| format!("`{}`", job.run_line(&words))).collect();
    let mut help = format!(
        "{place} {}; `runbook exec {file} --help` lists the parameters",
        lines.join(" or ")
    );
    if crate::catalogue::Verb::parse(word).is_some() {
        help.push_str(&format!(". The verb `{word}` belongs in a step"));
    }
    let found = Diagnostic::new(problem.code(), problem.message(), span);
    Some(found.label("the name of a shipped runbook").help(help))
}
