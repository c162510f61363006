//! Edits of files whose text isn't in the plan.

use std::fs;
use std::os::unix::fs::MetadataExt;

use runbook_model::action::FileContent;
use runbook_model::facts::sha256;
use runbook_model::patch::{FilePatch, PatchBase, Piece};

use super::*;

const OLD: &str = "A=tigér\nB=1\nC=last";
const VALUE: &str = "'%s' $(id) \\n\n}\n";

fn set_b(path: &str, value: &str) -> Action {
    let pieces = vec![
        Piece::Kept { start: 0, end: 11 },
        Piece::Text(value.to_owned()),
        Piece::Kept { start: 12, end: OLD.len() },
    ];
    let patch = FilePatch {
        sha256: sha256(OLD.replace('1', value).as_bytes()),
        bases: vec![PatchBase { from: None, sha256: sha256(OLD.as_bytes()), pieces }],
        is_own: false,
        text: None,
    };
    Action::WriteFile {
        path: path.to_owned(),
        content: FileContent::Patched(Box::new(patch)),
        access: Access { mode: 0o440, ..Access::default() },
    }
}

#[tokio::test]
async fn a_patch_is_applied_once_and_can_be_undone() {
    let lab = Lab::local().locked("r1").await;
    let path = lab.path("a 'file'");
    fs::write(&path, OLD).unwrap();
    for number in [1, 2] {
        let outcomes = lab.apply(attempt(number, vec![set_b(&path, VALUE)])).await;
        assert_eq!(outcomes.unwrap(), [done(number == 1)]);
        assert_eq!(fs::read_to_string(&path).unwrap(), OLD.replace('1', VALUE));
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o440);
    }
    let mut undo = order("r1", vec![Action::PutBack { path: path.clone() }]);
    undo.undo = true;
    assert_eq!(lab.apply(undo).await.unwrap(), [done(true)]);
    assert_eq!(fs::read_to_string(&path).unwrap(), OLD);
}

#[tokio::test]
async fn a_file_that_has_changed_is_left_alone() {
    let lab = Lab::local().locked("r1").await;
    let path = lab.path("file");
    let rotated = OLD.replace("tig", "zeb");
    fs::write(&path, &rotated).unwrap();
    let actions = vec![set_b(&path, "1"), set_b(&path, "2")];
    let outcomes = lab.apply(order("r1", actions)).await.unwrap();
    assert_eq!(outcomes[0], done(false));
    assert!(
        matches!(&outcomes[1], Outcome::Failed { reason, .. } if reason.contains("has changed since the plan")),
        "{outcomes:?}"
    );
    assert_eq!(fs::read_to_string(&path).unwrap(), rotated);
}
