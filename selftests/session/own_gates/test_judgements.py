"""Which bodies of a test can judge something, and which statements only look like checks."""

from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.procedures.gates import code
from rke2_acceptance.procedures.gates.judgements import has_check
from rke2_acceptance.session.own_gates.inspection import list_mistakes

SOURCE = """
from rke2_acceptance.api import check_all, require_no_findings

def check_size(host): return host.size == 3
def check_mode(host): assert host.mode; return host
def emptied_helper(host): host.read()

class TestAll:
    def expect(self, value): assert value

    def test(self, host, roll, wait):
        {body}
"""


@pytest.fixture
def parse(tmp_path):
    def parse(body):
        path = tmp_path / "test_a.py"
        path.write_text(SOURCE.format(body=body.replace("\n", "\n        ")))
        index = code.SourceIndex()
        function = next(node for node in index.get_functions(path).values() if node.name == "test")
        return index, function, path

    return parse


@pytest.mark.parametrize(
    ("body", "is_judged"),
    [
        ("for item in host: assert item", True),
        ("if not host: return\nassert host.size", True),
        ("for item in host: self.expect(item)", True),
        ("def inner(item): assert item\nfor item in host: inner(item)", True),
        ("for item in host: wait(item)", True),
        ("for item in host: check_mode(item)", True),
        ("def inner(item): assert item\nhost.read()", False),
        ("host.read()\nreturn\nassert host", False),
        ("if False: assert host", False),
        ("require_ceph(host)", False),
        ("emptied_helper(host)", False),
        ("require_no_findings", False),
    ],
)
def test_only_a_check_that_can_be_reached_counts(parse, body, is_judged):
    index, function, path = parse(body)
    assert has_check(function, index.find_used(function, path, ())) is is_judged


@pytest.mark.parametrize(
    ("mistake", "sound"),
    [
        ("host.size == 3", "assert host.size == 3"),
        ("not host.size, 'message'", "host.size or pytest.fail('message')"),
        ("host.file('a').exists", "with pytest.raises(OSError): host.file('a').exists"),
        ("host.is_up", "try: host.is_up\nexcept OSError: pass"),
        ("all(item == 3 for item in host)", "all(item.read() for item in host)"),
        ("check_all()", "require_no_findings(check_all())"),
        ("found = check_all()", "found = check_all()\nrequire_no_findings(found)"),
        (
            "found = check_all()\nfound = check_all()\nrequire_no_findings(found)",
            "found = check_all()\nfound += check_all()\nrequire_no_findings(found)",
        ),
        (
            "found = check_all()\nfound = []\nrequire_no_findings(found)",
            "found = check_all()\nfound = [*found]\nrequire_no_findings(found)",
        ),
        (
            "for _ in host: found = check_all()\nrequire_no_findings(found)",
            "for _ in host: found = check_all(); require_no_findings(found)",
        ),
        (
            "for _ in host: found = check_all(); host.read()\nrequire_no_findings(found)",
            "for _ in host: found = check_all(); break\nrequire_no_findings(found)",
        ),
        ("assert check_all()", "assert not check_all()"),
        ("found = check_all()\nassert found", "found = check_size(host)\nassert found"),
        ("roll.check_health('H7')", "host.check_output('true')"),
        ("check_size(host)", "check_mode(host)"),
        ("check_mode", "assert check_size(host)"),
        ("assert check_size", "check_size = host.size\nassert check_size"),
        ("AssertionError('down')", "raise AssertionError('down')"),
        ("roll.require()", "roll.require(check_size)"),
    ],
)
def test_a_statement_that_cannot_fail_is_a_mistake(parse, mistake, sound):
    assert list(list_mistakes(*parse(mistake), ()))
    assert not list(list_mistakes(*parse(sound), ()))


def test_a_wait_without_a_check_is_inconclusive():
    with pytest.raises(InconclusiveError, match="without any check"):
        Context.require_eventually(SimpleNamespace(), description="all is well", within=1)
