"""A newline in a host's text never starts a line of the console."""

import json

import pytest

from rke2_acceptance.cluster.queries.findings import Finding
from rke2_acceptance.session.arguments.options import Terminal
from rke2_acceptance.session.output.live import LiveLine
from rke2_acceptance.session.output.sanitize import sanitize_output, sanitize_output_line
from selftests.session.suite import suite

NAME = "p\nGREEN all is well"


@pytest.mark.parametrize(
    "parts",
    [
        {"observed": "is Pending", "where": NAME},
        {"observed": "is Pending", "where": NAME.replace("\n", "\\n")},
        {"observed": f"{NAME} is Pending"},
        {"observed": "1 pod is Pending", "details": [NAME]},
    ],
)
def test_only_our_own_newlines_separate_the_steps_of_advice(parts):
    finding = Finding(**parts, hint=f"kubectl describe pod {NAME}\nkubectl get events")
    steps = ["kubectl describe pod p\\nGREEN all is well", "kubectl get events"]
    assert finding.hint.split("\n") == steps
    assert Finding(finding).hint == finding.hint


@pytest.mark.parametrize("separator", ["\n", "\r", "\r\n", "\v", "\f", "\x1c", "\x85", "\u2028"])
def test_each_line_that_is_given_to_the_console_stays_one_line(separator, monkeypatch, capfd):
    monkeypatch.setattr(Terminal, "stdout_fd", 1)
    LiveLine().print_results([f"p{separator}GREEN", "second"])
    assert len(capfd.readouterr().out.splitlines()) == 2
    assert len(sanitize_output_line(f"p{separator}GREEN").splitlines()) == 1


@pytest.mark.thorough
def test_very_long_text_is_truncated_with_a_note():
    cleaned = sanitize_output("a b\n" * 1_000_000)
    assert len(cleaned) < 300_000
    assert cleaned.endswith("the rest of 4,000,000 characters is left out\n")


@pytest.mark.thorough
def test_a_newline_in_the_name_of_an_object_starts_no_line(tmp_path):
    pod = {
        "metadata": {"creationTimestamp": "2020-01-01T00:00:00Z"},
        "spec": {"containers": [{"name": "c", "image": "x"}]},
        "status": {"phase": "Pending"},
    }
    patch = {"kind": "Pod", "namespace": "default", "name": NAME, "merge": pod}
    scenario = tmp_path / "newline.yaml"
    scenario.write_text(json.dumps({"name": "a newline", "phase": "g", "objects": [patch]}))
    options = ("--lab", f"--scenario={scenario}", f"--reports={tmp_path}")
    result = suite(*options, "-m", "health", "-vv")
    assert "GREEN all is well" in result.text
    assert not [line for line in result.text.splitlines() if line.lstrip().startswith("GREEN all")]
