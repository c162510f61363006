-- Edits the file that `runbook new` writes, and checks what Neovim then shows. editors.rs runs this.

local PATIENCE_MS = 60000
local own = vim.api.nvim_get_current_buf()

local function text(buffer)
  return table.concat(vim.api.nvim_buf_get_lines(buffer or own, 0, -1, true), "\n")
end

-- Waits until what `look` returns contains a text.
local function expect(wanted, look)
  local function found() return vim.inspect(look()):find(wanted, 1, true) ~= nil end
  assert(vim.wait(PATIENCE_MS, found, 10), wanted .. " is not in " .. vim.inspect(look()))
end

local function go_to(pattern)
  vim.api.nvim_set_current_buf(own)
  vim.fn.cursor(1, 1)
  assert(vim.fn.search(pattern) > 0, pattern)
end

local function ask(method)
  local params = vim.lsp.util.make_position_params(0, "utf-16")
  return vim.lsp.buf_request_sync(own, "textDocument/" .. method, params, PATIENCE_MS)
end

local function code_action(title)
  vim.ui.select = function(items, options, choose)
    choose(vim.tbl_filter(function(item) return options.format_item(item) == title end, items)[1])
  end
  vim.lsp.buf.code_action()
end

local messages = {}
vim.lsp.handlers["window/showMessage"] = function(_, shown) table.insert(messages, shown.message) end

local function everything_shown() return { messages, vim.tbl_map(text, vim.api.nvim_list_bufs()) } end
local function diagnostics() return vim.diagnostic.get(own) end
local function diagnostic_count() return #diagnostics() .. " problems" end

local function session()
  -- The inventory has three members.
  expect('cluster: 2/3 healthy, can lose 0"', function() return vim.lsp.codelens.get(own) end)

  -- The emoji has another length in Neovim's columns than in the protocol's.
  vim.cmd([[%s/"Restart etcd" on members/"Restart 😀" on membres/]])
  expect("`membres` is not defined", diagnostics)
  code_action("Change to `members`")
  expect('😀" on members rolling', text)
  expect("0 problems", diagnostic_count)

  go_to([[group(\zsetcd]])
  expect("etcd1, etcd2, etcd3", function() return ask("completion") end)
  go_to("quorum-safe")
  vim.lsp.buf.hover()
  expect("Holds when the cluster keeps quorum", everything_shown)
  expect("Restart 😀", function() return ask("documentSymbol") end)

  go_to([[reachable(\zsmembers]])
  vim.lsp.buf.rename("all-voters")
  expect("expect cluster-healthy(all-voters)", text)
  expect("Restart the members", text)
  vim.lsp.buf.definition()
  expect("target all-voters", vim.api.nvim_get_current_line)

  vim.cmd("%s/service etcd/service     etcd/")
  local format = vim.lsp.buf.format or vim.lsp.buf.formatting
  format()
  expect("service etcd restarted", text)

  vim.cmd("write")
  for command, output in pairs({ check = "own.etcdrb: good", test = "2 tests passed", plan = "refused by cluster-healthy" }) do
    go_to("^runbook")
    code_action("runbook " .. command)
    expect(output, everything_shown)
  end

  go_to("edition")
  vim.fn.append(".", 'let greeting = "hello"')
  go_to("service etcd")
  vim.fn.append(".", 'template "motd.j2" to "/etc/motd"')
  go_to("greeting")
  expect("motd.j2 uses it", function() return ask("prepareRename") end)

  -- This library is in the binary.
  vim.fn.append(0, 'import "lib/members.etcdrb"')
  go_to("on failure")
  vim.fn.append(".", "verify-members(all-voters)")
  go_to("verify-members")
  vim.lsp.buf.definition()
  expect("procedure verify-members", vim.api.nvim_get_current_line)
end

local passed, problem = xpcall(session, debug.traceback)
io.stderr:write(passed and "\nsession passed\n" or problem)
vim.cmd(passed and "qall!" or "cquit")
