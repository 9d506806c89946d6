"""Failed gates and their error messages leak no secret, and the search finds a leak."""

import pytest

from rke2_acceptance.procedures.gates import Phase
from selftests.passed import pass_all_before
from selftests.secrets.planting import ENVIRONMENT, Planted, forms

pytestmark = pytest.mark.thorough


ERROR_FAULTS = {
    "commands": (
        "stderr-noise: {{host: 'rke-cp*', text: '{message}', command: .}}",
        "exit-status: {{host: 'rke-cp*', command: etcdctl, rc: 1}}",
    ),
    "the API": ("api-answers: {{request: readyz, status: 500, body: '{message}'}}",),
    "units": (
        "keepalived-failed: {{node: rke-cp01}}",
        "stderr-noise: {{host: 'rke-cp*', text: '{message}', command: systemctl}}",
    ),
    "a flood": (
        "flood: {{host: rke-cp02, bytes: 3000000, command: 'get nodes'}}",
        "stderr-noise: {{host: rke-cp02, text: '{message}', command: 'get nodes'}}",
    ),
    "a link that breaks": (
        "link-cut: {{host: rke-cp02, command: etcdctl, where: node, times: 9}}",
        "stderr-noise: {{host: rke-cp02, text: '{message}', command: etcdctl}}",
    ),
    "latch and stop file": ("latch-set: {{text: '{message}'}}", "stop-file: {{text: '{message}'}}"),
}
"""Faults that make the suite report an error message which contains a secret."""

FAILING_FAULT = "  - keepalived-absent: {node: rke-cp01}"


@pytest.fixture
def planted(tmp_path):
    planted = Planted(tmp_path)
    planted.plant_the_labs()
    return planted


def test_the_leak_search_finds_every_planted_secret(planted):
    pass_all_before(planted.reports, Phase.B)
    result = planted.run("--gate=B.4", f"--scenario={planted.scenario()}")
    assert planted.found(result) == []
    for location, value in planted.values.items():
        (planted.folder / "tmp" / "leak").write_bytes(max(forms(value)))
        assert planted.found(result) == [f"tmp/leak: {location}"]


def test_failed_gates_leak_no_secret(planted):
    pass_all_before(planted.reports, Phase.B)
    result = planted.run("-m", "gate_b", f"--scenario={planted.scenario(FAILING_FAULT)}", "-vv")
    assert result.status == 1, result.text
    assert "[redacted]" in result.text
    assert "[redacted]" in (planted.reports / "junit.xml").read_text()
    assert planted.found(result) == []


def test_a_plan_leaks_no_secret(planted):
    scenario = planted.scenario()
    all_phases = " or ".join(phase.marker for phase in Phase)
    result = planted.run(f"--scenario={scenario}", "--plan", "-m", all_phases, "--authorize=Ada")
    assert result.status == 0, result.text
    assert planted.found(result) == []


@pytest.mark.parametrize("faults", ERROR_FAULTS.values(), ids=ERROR_FAULTS)
def test_error_messages_leak_no_secret(planted, faults):
    """Secrets are redacted from errors of commands, the API, journals and parsers."""
    message = (
        f"token: {planted.plant('an error text')}, asked with "
        f"{planted.plant(ENVIRONMENT['ARGOCD_REPO_TOKEN'])}"
    )
    scenario = planted.scenario(
        "\n".join(f"  - {fault.format(message=message)}" for fault in faults)
    )
    options = ("-m", "gate_0 or gate_b or gate_c", "--authorize=Ada Lovelace", "-v")
    result = planted.run(f"--scenario={scenario}", *options)
    assert result.status == 1, result.text
    assert planted.found(result) == []


def test_a_secret_on_the_line_after_its_key_reaches_no_output(planted):
    secret = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYKEY"
    planted.values["the S3 secret key"] = secret
    entry = f"etcd-s3-secret-key:\\n  {secret}"
    fault = f'  - config-line: {{node: rke-cp02, key: etcd-s3-secret-key, text: "{entry}"}}'
    pass_all_before(planted.reports, Phase.B)
    result = planted.run("--gate=B.8", f"--scenario={planted.scenario(fault)}")
    assert result.status == 0, result.text
    assert planted.found(result) == []
