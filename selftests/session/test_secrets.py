"""No secret reaches a file that the suite writes, its console, or a command line."""

import pytest

from rke2_acceptance.gates import Phase
from selftests.passed import pass_all_before
from selftests.session.planting import ENVIRONMENT, Planted, forms

WRONG = {
    "programs": (
        "stderr-noise: {{host: 'rke-cp*', text: '{told}', command: .}}",
        "exit-status: {{host: 'rke-cp*', command: etcdctl, rc: 1}}",
    ),
    "the API": ("api-answers: {{request: readyz, status: 500, body: '{told}'}}",),
    "units": (
        "keepalived-failed: {{node: rke-cp01}}",
        "stderr-noise: {{host: 'rke-cp*', text: '{told}', command: systemctl}}",
    ),
    "a flood": (
        "flood: {{host: rke-cp02, bytes: 3000000, command: 'get nodes'}}",
        "stderr-noise: {{host: rke-cp02, text: '{told}', command: 'get nodes'}}",
    ),
    "a link that breaks": (
        "link-cut: {{host: rke-cp02, command: etcdctl, where: node, times: 9}}",
        "stderr-noise: {{host: rke-cp02, text: '{told}', command: etcdctl}}",
    ),
    "what colleagues left": ("latch-set: {{text: '{told}'}}", "stop-file: {{text: '{told}'}}"),
}
"""Faults, and what then tells the text of an error."""

RED = "  - keepalived-absent: {node: rke-cp01}"


@pytest.fixture
def planted(tmp_path):
    planted = Planted(tmp_path)
    planted.plant_the_labs()
    return planted


def test_the_search_finds_each_of_them(planted):
    pass_all_before(planted.reports, Phase.B)
    ended = planted.run("--gate=B.4", f"--scenario={planted.scenario()}")
    assert planted.found(ended) == []
    for where, value in planted.values.items():
        (planted.folder / "tmp" / "leak").write_bytes(max(forms(value)))
        assert planted.found(ended) == [f"tmp/leak: {where}"]


def test_nothing_is_told_by_red_gates(planted):
    pass_all_before(planted.reports, Phase.B)
    ended = planted.run("-m", "gate_b", f"--scenario={planted.scenario(RED)}", "-vv")
    assert ended.status == 1, ended.text
    assert "[redacted]" in ended.text
    assert "[redacted]" in (planted.reports / "junit.xml").read_text()
    assert planted.found(ended) == []


def test_nothing_is_told_by_a_plan(planted):
    scenario = planted.scenario()
    every = " or ".join(each.marker for each in Phase)
    ended = planted.run(f"--scenario={scenario}", "--plan", "-m", every, "--authorize=Ada")
    assert ended.status == 0, ended.text
    assert planted.found(ended) == []


@pytest.mark.thorough
@pytest.mark.parametrize("faults", WRONG.values(), ids=WRONG)
def test_nothing_is_told_by_what_goes_wrong(planted, faults):
    """Errors that quote a secret: of programs, of the API, of journals, of what cannot be read."""
    told = (
        f"token: {planted.plant('an error text')}, asked with "
        f"{planted.plant(ENVIRONMENT['ARGOCD_REPO_TOKEN'])}"
    )
    scenario = planted.scenario("\n".join(f"  - {each.format(told=told)}" for each in faults))
    where = ("-m", "gate_0 or gate_b or gate_c", "--authorize=Ada Lovelace", "-v")
    ended = planted.run(f"--scenario={scenario}", *where)
    assert ended.status == 1, ended.text
    assert planted.found(ended) == []
