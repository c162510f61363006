//! The choices of a repair as a numbered question.

use runbook_diagnosis::Doubt;

use super::advice::{Advice, Choice};
use super::found;
use super::key_outcome::KeyOutcome;
use crate::style::Style;
use crate::text::paragraph;

#[derive(Clone, Debug)]
pub enum Answer {
    Run(Box<Choice>),
    /// A copy on a host, and the value for `-e` that names it.
    Copy {
        path: String,
        argument: String,
        keys: KeyOutcome,
    },
}

impl Answer {
    /// Follows "it". The plan has the details.
    pub fn effect(&self) -> String {
        match self {
            Self::Run(choice) => choice.remedy.action.clone(),
            Self::Copy { path, .. } => format!("uses the copy {path}"),
        }
    }

    fn keys(&self) -> &KeyOutcome {
        match self {
            Self::Run(choice) => &choice.keys,
            Self::Copy { keys, .. } => keys,
        }
    }

    /// What the operator accepts besides the loss of keys.
    fn other_risks(&self) -> Vec<&String> {
        match self {
            Self::Run(choice) => choice.other_risks().collect(),
            Self::Copy { .. } => Vec::new(),
        }
    }
}

pub struct Question {
    pub answers: Vec<Answer>,
    /// Why the first answer is recommended, if it is.
    recommendation: Option<&'static str>,
    doubt: Option<Doubt>,
}

impl Advice {
    /// For advice whose run can't simply start. None if there is nothing to choose.
    pub fn question(&self) -> Option<Question> {
        let runs = self.run.clone().map(Choice::from).into_iter().chain(self.choices.clone());
        let copies = found::answers(&self.found, &self.choices).filter(|_| self.has_rival);
        let mut answers: Vec<_> = runs.map(Box::new).map(Answer::Run).chain(copies).collect();
        let is_best = |answer: &Answer| match answer {
            Answer::Copy { argument, .. } => Some(argument) == self.best_copy.as_ref(),
            Answer::Run(choice) => choice.remedy.keeps_all && !self.has_rival,
        };
        answers.sort_by_key(|answer| !is_best(answer));
        let (first, others) = answers.split_first()?;
        let recommendation = if others.is_empty() || self.doubt.is_some() {
            None
        } else if is_best(first) {
            Some("it has every write of the other copies that were read")
        } else {
            let has_fewer = |other: &Answer| match (first, other) {
                (Answer::Run(own), Answer::Run(other)) => own.keys.keeps_more_than(&other.keys),
                // A found copy may be of another cluster, so its size recommends nothing.
                (Answer::Copy { .. }, _) | (_, Answer::Copy { .. }) => false,
            };
            others.iter().all(has_fewer).then_some("it keeps the most keys")
        };
        // Who meant the other cluster needs its command, and no answer would lead there.
        self.other_cluster_command.is_none().then_some(Question {
            answers,
            recommendation,
            doubt: self.doubt.clone(),
        })
    }
}

impl Question {
    pub fn text(&self, style: Style) -> String {
        let heading = match &self.doubt {
            Some(doubt) => doubt.question(),
            None => "This needs your decision:".to_owned(),
        };
        let mut lines = vec![style.bold(paragraph("", &heading, style))];
        for (at, answer) in self.answers.iter().enumerate() {
            lines.push(paragraph(&format!("  {} ", at + 1), &answer.effect(), style));
            let keys = answer.keys();
            let outcome = [format!("keeps: {}", keys.keeps()), format!("loses: {}", keys.loses())];
            for text in outcome.iter().chain(answer.other_risks()) {
                lines.push(paragraph("    - ", text, style));
            }
            let why = self.recommendation.filter(|_| at == 0);
            lines.extend(why.map(|why| style.good(paragraph("    recommended: ", why, style))));
        }
        lines.join("\n") + "\n"
    }
}
