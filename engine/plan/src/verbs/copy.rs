//! `copy`.

use runbook_model::action::Action;
use runbook_model::facts::{FileKind, ProbeRequest};

use super::{
    ActionDraft, VerbCall, VerbContext, Work, access, digest_only, file, refuse, with_content,
};
use crate::error::{PlanResult, quoted};
use crate::request::FileDigest;
use crate::{host_files, paths};

pub(super) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let source = call.text("path")?;
    if let Some(source) = source.as_ref().filter(|path| !path.starts_with('/')) {
        return refuse(format!("{} isn't an absolute path on the host", quoted(source)), FROM_HERE);
    }
    let mut request = super::download::needs(call)?;
    // Later steps have to know the settings that the copy gives a member.
    let dest = call.text("dest")?.unwrap_or_default();
    let has_settings = call.member.is_some_and(|spec| spec.has_settings_in(&dest));
    let query = if has_settings { with_content } else { digest_only };
    request.files.extend(source.map(query));
    request.merge(&file::upload_needs(call)?);
    Ok(request)
}

const FROM_HERE: &str =
    "`copy` takes a single file on the host; for one on the control node, use `upload`";

pub(super) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let source = call.required_text("path")?;
    let dest = call.required_text("dest")?;
    paths::check_absolute(&source)?;
    let found = file::editable(context, &dest)?;
    let original = access::current(context.facts, &source);
    let may_appear = original.kind == FileKind::Absent && context.may_file_appear();
    if !may_appear && !matches!(original.kind, FileKind::File | FileKind::Link) {
        return refuse(format!("`{}` has no file {}", call.host, quoted(&source)), FROM_HERE);
    }
    let wanted = access::wanted(context)?;
    let is_same = original.sha256.is_some() && original.sha256 == found.sha256;
    let is_known =
        original.kind == FileKind::File && !original.secret && !context.may_have_new_files();
    let digest = original
        .sha256
        .filter(|_| is_known)
        .map(|sha256| FileDigest { size: original.size, sha256 });
    let result = wanted.applied_to(&host_files::root_access(original.mode));
    let copy = ActionDraft {
        summary: format!("copy {source} to {dest}"),
        change: file::digest_change(Some(&found), &source, digest.as_ref(), &result),
        undo: host_files::restore_previous(&dest),
        action: Action::CopyOver { source, dest: dest.clone(), access: wanted },
    };
    let replaced = (!is_same).then_some(&found);
    let mut work = file::replace_foreign_file(context, &dest, replaced, None);
    if is_known && !is_same {
        work.requires.extend(file::space_guard(context, &dest, original.size));
    }
    work.actions.extend(file::put_in_place(context, &dest, 0o755, copy));
    Ok(work)
}
