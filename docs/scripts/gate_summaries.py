"""Writes a comment above each built-in gate's test, which says what its table declares.

The tables stay the only declaration. The suite never reads these comments, and a gate's digest
ignores them.
"""

import re
import textwrap
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from rke2_acceptance.common.workstation.installation import PACKAGE_DIR
from rke2_acceptance.procedures.gates import Gate, GateScope, get_gate, list_phase_prerequisites
from rke2_acceptance.procedures.gates.sources import locate_built_in_tests

_LINE_LENGTH = 100
_TABLES = sorted((PACKAGE_DIR / "procedures" / "runbook" / "tables").glob("*.py"))
_NOTE_START = "`make docs` generates the comment above each test"
_NOTE = re.compile(rf"(?m)^# {_NOTE_START}.*\n(?:#.*\n)*\n")
# A comment that somebody has written above the summary is kept.
_SUMMARY = re.compile(r"(?m)^# (?:Claim|Drill|Mode): .*\n(?:#.*\n)*(?=@gate\()")
_DECORATOR = re.compile(r'(?m)^@gate\(\s*"(?P<id>[^"]+)"(?P<claim>,\s*claim=)?')
_SCOPES = {
    GateScope.CONTROL_PLANE: "It runs once for each server.",
    GateScope.WORKER: "It runs once for each worker.",
}


def render_files() -> dict[Path, str]:
    """Return the text that each file of built-in tests should have."""
    gates_by_path: dict[Path, dict[str, Gate]] = defaultdict(dict)
    for gate_id, (path, _) in locate_built_in_tests().items():
        gates_by_path[path][gate_id] = get_gate(gate_id)
    return {
        path: add_summaries(path.read_text("utf-8"), gates) for path, gates in gates_by_path.items()
    }


def add_summaries(source: str, gates: Mapping[str, Gate]) -> str:
    """Return the source with a current summary above the test of each of these gates."""

    def add_summary(decorator: re.Match[str]) -> str:
        if decorator["id"] not in gates:
            return decorator[0]
        paragraphs = _summarize(gates[decorator["id"]], has_claim=bool(decorator["claim"]))
        return "".join(map(_format_comment, paragraphs)) + decorator[0]

    source = _SUMMARY.sub("", _NOTE.sub("", source))
    source = _DECORATOR.sub(add_summary, source)
    docstring, imports = source.split('"""\n\n', 1)
    note = _format_comment(_describe_file(list(gates.values())))
    return f'{docstring}"""\n\n{note}\n{imports}'


def _describe_file(gates: Sequence[Gate]) -> str:
    """Return the note that names the table of a file's gates, and what their phase waits for."""
    tables = [
        str(table.relative_to(PACKAGE_DIR.parent))
        for table in _TABLES
        if any(f'id="{gate.id}"' in table.read_text("utf-8") for gate in gates)
    ]
    note = f"{_NOTE_START} from {_join(tables)}."
    phase = gates[0].phase
    if earlier := dict.fromkeys(gate.phase.value for gate in list_phase_prerequisites(phase)):
        note += f" Phase {phase.value} also waits for phase {_join(list(earlier))}."
    return note


def _summarize(gate: Gate, *, has_claim: bool) -> Iterator[str]:
    """Yield the paragraphs of a gate's summary."""
    if not has_claim:
        yield f"Claim: {gate.title}."
    mode = " ".join(_describe_mode(gate))
    acceptance = f"A failure {'can' if gate.acceptable else 'cannot'} be accepted."
    if gate.depends_on:
        yield mode
        yield f"After: {_join(gate.depends_on)}. {acceptance}"
    else:
        yield f"{mode} {acceptance}"


def _describe_mode(gate: Gate) -> Iterator[str]:
    """Yield sentences that say what a gate does to the cluster, and what it needs from a person."""
    if gate.drill:
        yield f"Drill: {gate.impact}. It needs --authorize."
    elif gate.needs_authorization:
        yield "Mode: prepares a drill. It needs --authorize."
    elif gate.attested:
        yield "Mode: a person signs off with --attest."
    elif gate.creates:
        yield "Mode: creates temporary objects."
    else:
        yield "Mode: read-only."
    if gate.also_attested:
        yield "It also needs --attest."
    elif gate.attestable:
        yield "What it cannot measure needs --attest."
    if gate.has_cleanup_stop:
        yield "It can order a CLEANUP STOP."
    if gate.deferrable:
        yield "It may be deferred."
    if gate.scope in _SCOPES:
        yield _SCOPES[gate.scope]


def _join(words: Sequence[str]) -> str:
    """Join words as `a, b and c`."""
    return " and ".join(filter(None, [", ".join(words[:-1]), words[-1]]))


def _format_comment(text: str) -> str:
    """Wrap a paragraph as a comment."""
    lines = textwrap.wrap(text, _LINE_LENGTH - 2, break_long_words=False, break_on_hyphens=False)
    return "".join(f"# {line}\n" for line in lines)


if __name__ == "__main__":
    for target, content in render_files().items():
        target.write_text(content, encoding="utf-8")
