"""What a life prints, and how it fails."""

import textwrap
import time

BEGAN = time.monotonic()


class Violation(Exception):
    """runbook broke one of the four rules. `kind` has no details, so that two lives can fail in the same way."""

    def __init__(self, rule: int, kind: str, details: str) -> None:
        self.kind = f"rule {rule}: {kind}"
        super().__init__(details)


def note(text: str) -> None:
    print(f"{time.monotonic() - BEGAN:6.1f}  {text}", flush=True)


def quote(text: str) -> None:
    print(textwrap.indent(text.rstrip(), "        | ", lambda _: True), flush=True)
