"""Shortens a life that fails."""

from collections.abc import Callable
from dataclasses import replace

from .script import Script


def reduce(script: Script, still_fails: Callable[[Script], bool]) -> Script:
    """Leaves out ever smaller groups of events, and then TLS and the password."""
    size = len(script.events)
    while size := size // 2:
        for start in reversed(range(0, len(script.events), size)):
            shorter = replace(script, events=script.events[:start] + script.events[start + size :])
            if still_fails(shorter):
                script = shorter
    plain = replace(script, setup=replace(script.setup, tls=False, password=False))
    return plain if plain != script and still_fails(plain) else script
