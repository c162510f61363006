//! `runbook lsp` in Neovim, with the settings from docs/guides/editors.md.

use std::path::Path;

use crate::support::Sandbox;

#[runbook_test::needs(tools)]
#[test]
fn works_in_neovim() {
    let sandbox = Sandbox::new();
    let (_, settings) =
        include_str!("../../docs/guides/editors.md").split_once("```lua\n").unwrap();
    sandbox.write("init.lua", settings.split_once("```").unwrap().0.as_bytes());
    sandbox.write("session.lua", include_bytes!("neovim.lua"));
    sandbox.write("motd.j2", b"{{ greeting }}\n");
    assert_eq!(sandbox.runbook(&["new", "own.etcdrb"]).code, 0);
    let bin = Path::new(env!("CARGO_BIN_EXE_runbook")).parent().unwrap();
    let output = crate::environment::isolated("nvim")
        .args(["--headless", "-n", "-u", "init.lua", "own.etcdrb", "-S", "session.lua"])
        .current_dir(sandbox.path())
        .env("PATH", format!("{}:{}", bin.display(), crate::support::PATH))
        .env("HOME", sandbox.path())
        .env("TMPDIR", sandbox.path())
        .env("RUNBOOK_INVENTORY", "local.inv")
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && said.contains("session passed"), "{said}");
}
