"""Finds the built-in gates and checks whose tests differ from those of this release.

Comparing with the release, and not with the log, shows an edit that was made before the first run,
and keeps an upgrade of the suite from looking like one. `make docs` writes the release's digests.

Health checks and the gates of rolls and restores have digests too, because an owner can edit them
as easily as the runbook. Only a test that differs is observed while it runs, so an unedited run
pays only for one hash of the files. A phase that was deleted as a whole is refused only when it is
selected.
"""

import ast
import hashlib
import json
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

from rke2_acceptance.common.workstation.installation import SUITE_DIR
from rke2_acceptance.procedures.gates import code
from rke2_acceptance.procedures.model.run_kinds import ALL_RUN_KINDS
lazy from rke2_acceptance.procedures.model.declarations import GateDeclaration

DIGESTS_FILE: Final = Path(__file__).with_suffix(".json")
_HELPERS: Final = tuple(
    SUITE_DIR / "tests" / f"{name}.py" for name in ("helpers", "retries", "sentences", "taints")
)
_COMMAND_DIRECTORIES: Final = tuple(SUITE_DIR / "tests" / kind.name for kind in ALL_RUN_KINDS)
# Readers of the log take any whole SHA-256 among a gate's facts for that of its saved plan.
_DIGEST_LENGTH: Final = 12


def list_edited_tests(tests: Mapping[GateDeclaration, Path]) -> tuple[tuple[str, str], ...]:
    """Return the ID and the digest of each edited gate, given the file of each test."""
    released = json.loads(DIGESTS_FILE.read_bytes())
    # Hashing the files takes a small fraction of the time that their syntax trees take.
    if _hash_files({*_HELPERS, *tests.values()}) == released["files"]:
        return ()
    return tuple(sorted(_compute_digests(tests).items() - released["gates"].items()))


def has_released_commands() -> bool:
    """Return whether the files of health, of rolls and of the other commands are unchanged."""
    released: str = json.loads(DIGESTS_FILE.read_bytes())["command_files"]
    return _hash_files(_list_command_files()) == released


def is_released(index: code.SourceIndex, path: Path, line: int) -> bool:
    """Return whether the test at this line of a command's file is one of the released ones."""
    digest = index.compute_test_digest(path, line, ())[:_DIGEST_LENGTH]
    return digest in json.loads(DIGESTS_FILE.read_bytes())["command_tests"].values()


def list_step_gates(step: str) -> list[str]:
    """Return the IDs of the gates with which a step of a roll or a restore was released."""
    gate_ids = json.loads(DIGESTS_FILE.read_bytes())["step_gates"]
    return [gate_id for gate_id in gate_ids if gate_id.rpartition(".")[0] == step]


def render_digests(tests: Mapping[GateDeclaration, Path], step_gates: Iterable[str]) -> str:
    """Return the content of `DIGESTS_FILE` for the runbook's tests and the steps' gate IDs."""
    index = code.SourceIndex()
    digests = {
        "files": _hash_files({*_HELPERS, *tests.values()}),
        "gates": _compute_digests(tests),
        "command_files": _hash_files(_list_command_files()),
        "command_tests": {
            f"{path.parent.name}/{path.name}::{test.name}": digest[:_DIGEST_LENGTH]
            for path in _list_command_files()
            for line, test in index.get_functions(path).items()
            if test.name.startswith("test")
            and (digest := index.compute_test_digest(path, line, ()))
        },
        "step_gates": sorted(step_gates),
    }
    return json.dumps(digests, indent=2) + "\n"


def render_runbook(tests: Mapping[GateDeclaration, Path]) -> str:
    """Return the content of `runbook/released.json` for these tests, with one line for each."""
    index, lines = code.SourceIndex(), []
    for test, path in tests.items():
        limit = _find_named_limit(index.get_functions(path)[test.line])
        stated = json.dumps([test.claim, test.label, test.after, limit])
        lines.append(f"  {json.dumps(test.id)}: {stated}")
    return "{\n" + ",\n".join(lines) + "\n}\n"


def _find_named_limit(test: ast.AST) -> str:
    """Return the key that a test passes as in `within="nodes_ready"`, or an empty string."""
    for node in ast.walk(test):
        match node:
            case ast.keyword("within", ast.Constant(str(key))):
                return key
    return ""


def _list_command_files() -> list[Path]:
    """Return the test files of health, of rolls and of the other commands."""
    return sorted(path for parent in _COMMAND_DIRECTORIES for path in parent.rglob("test_*.py"))


def _hash_files(paths: Iterable[Path]) -> str:
    """Return one SHA-256 of those files that exist."""
    return hashlib.sha256(
        b"".join(path.read_bytes() for path in sorted(paths) if path.is_file())
    ).hexdigest()


def _compute_digests(tests: Mapping[GateDeclaration, Path]) -> dict[str, str]:
    """Return the digest of each test with the definitions that it uses."""
    index = code.SourceIndex()
    return {
        test.id: index.compute_test_digest(path, test.line, _HELPERS)[:_DIGEST_LENGTH]
        for test, path in tests.items()
    }
