"""There is one type of finding."""

import ast

import pytest

from selftests.project.tree import modules, parsed

# These only describe how the JSON output and the state of the webhook spell a finding.
FILE_FORMATS = {"records:Finding", "records:OpenFinding", "records:_RequiredFields"}
TEXT_FIELDS = {"observed", "message", "summary", "text"}
CLASSIFYING_FIELDS = {"code", "level", "severity", "urgency"}
PLACE_FIELDS = {"where", "subject", "location", "node"}


def list_finding_types(tree):
    """Return the classes that look like a finding, by name or by fields, but extend none."""
    names = []
    for node in ast.walk(tree):
        if not isinstance(node, ast.ClassDef):
            continue
        fields = {ast.unparse(item.target) for item in node.body if isinstance(item, ast.AnnAssign)}
        has_fields = all(
            fields & group for group in (TEXT_FIELDS, CLASSIFYING_FIELDS, PLACE_FIELDS)
        )
        extends_one = any(ast.unparse(base).endswith("Finding") for base in node.bases)
        if (node.name.endswith("Finding") or has_fields) and not extends_one:
            names.append(node.name)
    return names


@pytest.mark.thorough
def test_there_is_no_second_finding_type():
    found = [
        f"{module.removeprefix('rke2_acceptance.').partition('.')[0]}:{name}"
        for module, path in modules().items()
        for name in list_finding_types(parsed(path))
    ]
    assert sorted(found) == sorted(["cluster:Finding", *FILE_FORMATS]), "extend `Finding` instead"


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("class NetworkFinding: ...", ["NetworkFinding"]),
        ("class Defect:\n code: str\n node: str\n message: str", ["Defect"]),
        ("class LateFinding(Finding): ...", []),
    ],
)
def test_a_second_finding_type_would_be_noticed(source, expected):
    assert list_finding_types(ast.parse(source)) == expected
