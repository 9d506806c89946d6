"""A fixture for an operator's own test directory outside the checkout."""

import json
from textwrap import dedent
from xml.etree import ElementTree as ET

import pytest

from selftests.session.suite import suite


class Folder:
    """A directory with custom checks, in which the suite can be run."""

    def __init__(self, path):
        self.path = path

    def write(self, source, name="test_mine.py"):
        """Write a Python file that imports pytest and continues with this source."""
        (self.path / name).write_text(f"import pytest\n{dedent(source)}")

    def run(self, *arguments, faults=(), replies=(), objects=(), **kwargs):
        """Run pytest in the directory, and store each test's verdict and summary in `outcomes`."""
        if faults or replies:
            scenario = {"name": "own", "faults": faults, "replies": replies, "objects": objects}
            (self.path / "own.yaml").write_text(json.dumps(scenario))
            arguments += ("--scenario=own.yaml",)
        junit = self.path / "junit.xml"
        result = suite(
            "-p", "no:hypothesispytest", f"--junitxml={junit}", *arguments, cwd=self.path, **kwargs
        )
        assert "Traceback" not in result.text, result.text
        assert "bug in this suite" not in result.text, result.text
        self.outcomes = {}
        for case in ET.parse(junit).iter("testcase") if junit.exists() else ():
            if properties := {
                element.get("name"): element.get("value") for element in case.iter("property")
            }:
                self.outcomes[case.get("name")] = (properties["verdict"], properties["summary"])
        return result

    @property
    def verdicts(self):
        return {name: verdict for name, (verdict, _) in self.outcomes.items()}

    def decides(self, cases, head="", **kwargs):
        """Run all cases as tests on rke-cp01 in one session, and check their outcomes.

        A case is the body of a test, its expected verdict, and texts that its summary must contain.
        """
        tests = (
            f"def test_{n}(host, get_host, kube, request):\n {case[0]}\n"
            for n, case in enumerate(cases)
        )
        self.write("\n".join([head, "pytestmark = pytest.mark.nodes('rke-cp01')", *tests]))
        result = self.run("--lab", **kwargs)
        assert len(self.outcomes) == len(cases), result.text
        mismatches = [
            f"{body}: {actual} {summary}"
            for (body, verdict, *texts), (actual, summary) in zip(
                cases, self.outcomes.values(), strict=True
            )
            if actual != verdict or not all(text in summary for text in texts)
        ]
        assert not mismatches, "\n".join(mismatches)
        return result


@pytest.fixture
def folder(tmp_path):
    return Folder(tmp_path)
