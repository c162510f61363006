//! Opens any text in the language server, and uses every feature: no panic, and no position outside
//! of the text.
#![no_main]

#[allow(dead_code)]
#[path = "../../../engine/lsp/tests/lsp/editor.rs"]
mod editor;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let mut editor = editor::Editor::open(&String::from_utf8_lossy(bytes));
    // Any change of the input moves the cursor.
    let sum: usize = bytes.iter().copied().map(usize::from).sum();
    let mut offsets = editor.text.char_indices().map(|(at, _)| at);
    editor.cursor = offsets.nth(sum % (bytes.len() + 1)).unwrap_or(editor.text.len());
    editor.try_everything();
});
