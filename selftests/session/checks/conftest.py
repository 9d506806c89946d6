"""An operator's folder outside the checkout."""

import json
from textwrap import dedent
from xml.etree import ElementTree as ET

import pytest

from selftests.session.suite import suite


class Folder:
    def __init__(self, path):
        self.path = path

    def write(self, source, name="test_mine.py"):
        (self.path / name).write_text(f"import pytest\n{dedent(source)}")

    def run(self, *arguments, faults=(), replies=(), objects=(), **more):
        """`pytest …` there; `decided` then has verdict and summary by test."""
        if faults or replies:
            scenario = {"name": "own", "faults": faults, "replies": replies, "objects": objects}
            (self.path / "own.yaml").write_text(json.dumps(scenario))
            arguments += ("--scenario=own.yaml",)
        junit = self.path / "junit.xml"
        ended = suite(
            "-p", "no:hypothesispytest", f"--junitxml={junit}", *arguments, cwd=self.path, **more
        )
        assert "Traceback" not in ended.text, ended.text
        assert "bug in this suite" not in ended.text, ended.text
        self.decided = {}
        for case in ET.parse(junit).iter("testcase") if junit.exists() else ():
            if told := {each.get("name"): each.get("value") for each in case.iter("property")}:
                self.decided[case.get("name")] = (told["verdict"], told["summary"])
        return ended

    @property
    def verdicts(self):
        return {name: verdict for name, (verdict, _) in self.decided.items()}

    def decides(self, cases, head="", **more):
        """One run of all cases: the body of a test on rke-cp01, its verdict, what it must say."""
        tests = (
            f"def test_{n}(host, get_host, kube, request):\n {case[0]}\n"
            for n, case in enumerate(cases)
        )
        self.write("\n".join([head, "pytestmark = pytest.mark.nodes('rke-cp01')", *tests]))
        ended = self.run("--lab", **more)
        assert len(self.decided) == len(cases), ended.text
        wrong = [
            f"{body}: {found} {summary}"
            for (body, verdict, *words), (found, summary) in zip(
                cases, self.decided.values(), strict=True
            )
            if found != verdict or not all(word in summary for word in words)
        ]
        assert not wrong, "\n".join(wrong)
        return ended


@pytest.fixture
def folder(tmp_path):
    return Folder(tmp_path)
