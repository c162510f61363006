"""Asks the real Ansible for the values of generated templates.

    templates.py                    compares its answers with templates.jsonl.gz
    templates.py --update           writes that file
    templates.py FIRST COUNT FILE   writes the answers for other seeds; the test reads them with TEMPLATES=FILE

The first line has the inventory. Each other line has a template and its value, or no value if Ansible fails.
"""

import contextlib
import gzip
import io
import json
import os
import pathlib
import random
import re
import sys
import tempfile
from collections.abc import Iterator

from ansible.errors import AnsibleError, AnsibleValueOmittedError
from ansible.inventory.manager import InventoryManager
from ansible.parsing.dataloader import DataLoader
from ansible.plugins.loader import init_plugin_loader
from ansible.template import Templar, trust_as_template
from ansible.vars.hostvars import HostVars
from ansible.vars.manager import VariableManager
from template_forms import EVERYDAY, FORMS, INVENTORY, LEAVES, WHOLE

COUNT = 3000
ANSWERS = pathlib.Path(__file__).with_name("templates.jsonl.gz")
ENVIRONMENT = {"STAGE": "prod", "EMPTY": "", "HOME": "/home/ops"}


def fill(form: str, depth: int, draw: random.Random) -> str:
    """Replaces each `@K` by an expression of the kind K. Now and then it has another kind, or is undefined."""
    def expression(hole: re.Match[str]) -> str:
        kind = hole[1]
        if kind == "A" or draw.random() < .07:
            kind = draw.choice("TTNNLLMBRUU")
        if depth == 0 or kind not in FORMS or draw.random() < .35:
            return draw.choice(LEAVES[kind])
        form = draw.choice(FORMS[kind if draw.random() < .8 else "A"]).replace("@=", f"@{kind}")
        return f"({fill(form, depth - 1, draw)})"
    return re.sub(r"@([A-Z])", expression, form)


def template(seed: int) -> str:
    draw = random.Random(seed)
    if draw.random() < .25:
        return fill(draw.choice(WHOLE), 1, draw)
    return "{{ " + fill(draw.choice(FORMS[draw.choice("TTTNLLLMB")]), draw.choice([0, 1, 1, 2]), draw) + " }}"


def answers(seeds: range) -> Iterator[dict[str, object]]:
    yield {"inventory": INVENTORY, "environment": ENVIRONMENT}
    init_plugin_loader()
    loader = DataLoader()
    with tempfile.TemporaryDirectory() as directory:
        path = pathlib.Path(directory, "hosts.yml")
        path.write_text(INVENTORY)
        inventory = InventoryManager(loader, [str(path)])
        manager = VariableManager(loader, inventory)
        HostVars(inventory, manager, loader)
        with contextlib.redirect_stderr(io.StringIO()):
            variables = manager.get_vars(host=inventory.get_host("e1.example"))
        os.environ.update(ENVIRONMENT)
        for text in [*EVERYDAY, *map(template, seeds)]:
            answer: dict[str, object] = {"template": text, "everyday": text in EVERYDAY}
            try:
                with contextlib.redirect_stderr(io.StringIO()):
                    value = Templar(loader, variables).template(trust_as_template(text))
                # Python prints some objects with their addresses.
                printed = re.sub(r"(?i)0x[0-9a-f]{10,}", "ADDRESS", json.dumps(value, allow_nan=False, ensure_ascii=False))
                answer["value"] = json.loads(printed.encode())
            except AnsibleValueOmittedError:
                answer["value"] = "(omitted)"
            except (AnsibleError, TypeError, ValueError):
                assert text not in EVERYDAY, text
            yield answer


def lines(seeds: range) -> bytes:
    return "".join(json.dumps(answer) + "\n" for answer in answers(seeds)).encode()


def main() -> None:
    match sys.argv[1:]:
        case [first, count, file]:
            pathlib.Path(file).write_bytes(gzip.compress(lines(range(int(first), int(first) + int(count)))))
        case ["--update"]:
            ANSWERS.write_bytes(gzip.compress(lines(range(COUNT)), mtime=0))
        case _:
            pairs = zip(lines(range(COUNT)).splitlines(), gzip.decompress(ANSWERS.read_bytes()).splitlines(), strict=True)
            differing = [now.decode() for now, saved in pairs if now != saved]
            print(f"{len(differing)} templates have another answer than the saved one")
            sys.exit("\n".join(differing) or 0)


main()
