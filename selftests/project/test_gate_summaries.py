"""The generated comments above the built-in tests."""

import ast

from docs.scripts.gate_summaries import add_summaries, render_files
from rke2_acceptance.procedures.gates import GATES, get_gate

SOURCE = '''\
"""Some gates."""

from rke2_acceptance.api import gate


# Our own remark.
@gate("C.5", claim="the VIP moves")
def test_failover(): ...


@gate("C.9")
def test_of_a_user(): ...
'''
DRILL_SUMMARY = """\
# Our own remark.
# Drill: moves the VIP, with a short API outage. It needs --authorize.
# After: C.1, C.2, C.3 and C.4. A failure cannot be accepted.
@gate("C.5", claim="the VIP moves")
"""


def test_every_built_in_test_has_a_current_summary():
    files = render_files()

    stale = [path for path, text in files.items() if path.read_text("utf-8") != text]
    assert stale == [], "run: python -m docs.scripts.gate_summaries"
    assert sum(text.count("accepted.\n@gate(") for text in files.values()) == len(GATES)


def test_a_summary_changes_no_code_and_keeps_other_comments():
    gates = {"C.5": get_gate("C.5")}

    source = add_summaries(SOURCE, gates)

    assert DRILL_SUMMARY in source
    assert "runbook/tables/phase_c.py" in source
    assert '\n\n\n@gate("C.9")' in source
    assert ast.dump(ast.parse(source)) == ast.dump(ast.parse(SOURCE))
    assert add_summaries(source, gates) == source
