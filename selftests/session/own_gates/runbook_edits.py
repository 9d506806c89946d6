"""The edits that an owner makes to the text of a phase's file."""

import re

from selftests.project.tree import ROOT


def move_test(text, gate_id, *, above):
    blocks = text.rstrip().split("\n\n\n")

    def find(name):
        return next(block for block in blocks if re.search(rf'@gate\(\s*"{name}",', block))

    moved = find(gate_id)
    blocks.remove(moved)
    blocks.insert(blocks.index(find(above)), moved)
    return "\n\n\n".join(blocks) + "\n"


def read_example(heading):
    """Return the file, the old text and the new text of an example in the manual."""
    page = (ROOT / "docs/runbook/changing.md").read_text()
    path, diff = re.search(
        rf"(?s)## {heading}\n.*?`(tests/.*?)`.*?```diff\n(.*?)```", page
    ).groups()
    lines = diff.splitlines(keepends=True)
    old, new = ("".join(line[1:] for line in lines if line[0] != sign) for sign in "+-")
    return path, old, new
