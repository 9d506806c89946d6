"""Writes docs/development/api.md from the docstrings of the API. `make docs` runs it."""

import ast
import inspect
import re
from collections.abc import Iterable, Iterator
from functools import cache
from importlib import import_module
from pathlib import Path

from rke2_acceptance import api

TARGET = Path(__file__).parents[1] / "development" / "api.md"
_PAGE_HEADER = """\
<!-- `make docs` generates this page from the docstrings, with docs/scripts/api_reference.py. -->

# API reference

Gates, drills and checks import these names from `rke2_acceptance.api`. **Every other module is
internal** and may change, and so is each member that neither this page nor
[Writing a check](writing-a-check.md) describes.
`pytest --lab --fixtures` describes the fixtures.
"""
SECTIONS = {
    "Declaring gates and checks": (
        "gate phase Gate GateScope Phase check Context HealthContext Check Measurement Cluster Node"
    ),
    "Querying a cluster": (
        "Observer query Query HostCommand CommandResult require_executed require_success "
        "Client parse_stdout ParseError JsonModel as_json or_unknown Unknown require_known"
    ),
    "Findings and verdicts": (
        "Finding Findings Level Urgency Diagnose Fix Effect require_no_findings check_all "
        "combine_findings CheckFailedError InconclusiveError"
    ),
    "Plain assertions": (
        "explain_failure soft_assertions assert_eventually assert_pods_ready "
        "assert_one_ready_pod_per_node assert_pods_on_inventory_nodes"
    ),
    "Waiting": "Wait WaitPolicy check_eventually",
    "Temporary objects": "Sandbox",
    "Drills": (
        "Drill CommandDrill run_drill DrillContext DrillMessages Step StepMode Undo NoUndo "
        "AllowedGap AvailabilityMonitor make_placeholder_node"
    ),
}
_DESCRIBED_MEMBERS = {
    "Gate": (
        "id phase title section stop drill needs_authorization attested creates depends_on "
        "requires blocks_next_phase about_cluster"
    ),
    "Context": (
        "cluster client limits check now wait query record warn isolate for_each_node evaluate "
        "require require_eventually"
    ),
    "HealthContext": "leave_out applies measure_growth measure_duration require",
    "Cluster": (
        "name versions bastion network nodes limits images names has admin_host "
        "api_endpoint etcd_nodes api_servers control_planes workers first_control_plane node"
    ),
    "Node": "name role address vip_priority runs_etcd runs_api_server data_dir ip_addresses",
    "HostCommand": "host command limit secret stdin is_literal",
    "Finding": (
        "observed where expected hint cause code details level urgency diagnose fix symptom_of "
        "may_be_effect namespace notify suspects subjects identity copy_with id"
    ),
    "Sandbox": (
        "namespace build_server_pod_spec build_idle_pod_spec start create wait_until_ready "
        "adopt_namespaces"
    ),
    "CommandDrill": "context node fault_command undo_command probe hold timeout",
    "DrillContext": (
        "cluster client run add_note record_fact or_placeholder read_stdout evaluate require "
        "wait_until_passes pause require_throughout change"
    ),
    "Undo": "node command effect after run gate command_timeout retry_interval stops_steps",
    "Step": "title node argv timeout mode script",
    "AllowedGap": "cause at within longest",
    "AvailabilityMonitor": "mark",
    "Fix": "__new__ effects requires otherwise edits premise",
}
"""The public members of these classes. The other classes have no internal members."""
_SUPPORTING_TYPES_HEADER = """\
## Supporting types

`api` also exports the types that its signatures mention, so that you can use them in annotations
and arguments. Their docstrings describe them. Any further types that they mention are internal.
"""
_PLAIN_TEXT = {"Hint": "str", "NO_HINT": "''"}
_ATTRIBUTES = re.compile(r"\n\nAttributes:(?:\n .*)+")
_Function = ast.FunctionDef | ast.AsyncFunctionDef


@cache
def render() -> str:
    """Return the whole page."""
    parts = [_PAGE_HEADER]
    for title, names in SECTIONS.items():
        parts.append(f"## {title}\n")
        parts += (f"### `{name}`\n\n{_describe(name)}\n" for name in names.split())
    supporting_types = _format_names(list_supporting_types())
    return "\n".join([*parts, _SUPPORTING_TYPES_HEADER, f"{supporting_types}\n"])


def list_described_names() -> list[str]:
    """Return the names that have a section of their own."""
    return " ".join(SECTIONS.values()).split()


def list_supporting_types() -> list[str]:
    """Return the other names that `api` exports."""
    return sorted(set(api.__all__) - set(list_described_names()))


def locate(module: str, name: str) -> tuple[str, str] | None:
    """Return the package's module that defines a name which `module` uses, and its name there."""
    for node in ast.walk(ast.Module(parse_module(module), [])):
        for alias in node.names if isinstance(node, ast.ImportFrom) else ():
            if name == (alias.asname or alias.name):
                is_ours = node.module.startswith("rke2_acceptance.")
                return locate(node.module, alias.name) if is_ours else None
    return (module, name) if name in map(get_name, parse_module(module)) else None


def _format_names(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def _describe(name: str) -> str:
    """Return the signature and the docstring of a name, and for a class its public members."""
    module, _ = locate(api.__name__, name)
    value = getattr(api, name)
    node, docstring = find_definition(parse_module(module), name)
    parts = [f"`{_format_signature(node)}`"] if not isinstance(node, ast.ClassDef) else []
    docstring = docstring or inspect.getdoc(value) or ""
    parts.append(_to_markdown(_ATTRIBUTES.sub("", docstring)))
    if isinstance(node, ast.ClassDef):
        parts += _render_members(value)
    return "\n\n".join(filter(None, parts))


def _render_members(cls: type) -> Iterator[str]:
    """Yield the paragraphs about a class's members, without those that a described base has."""
    described_classes = [getattr(api, name) for name in list_described_names()]
    bases = [base for base in cls.__mro__[1:] if base in described_classes]
    inherited = bases[0].__mro__ if bases else ()
    members = {}
    for owner in reversed(cls.__mro__):
        if owner not in inherited:
            members.update(list_members(owner))
    described = _DESCRIBED_MEMBERS.get(cls.__name__, "").split() or list(members)
    if bases:
        yield f"It extends [`{bases[0].__name__}`](#{bases[0].__name__.lower()})."
    yield "\n".join(members[name] for name in described)


def list_members(cls: type) -> Iterator[tuple[str, str]]:
    """Yield the name and a list item for each public field and method that the class defines."""
    if not cls.__module__.startswith("rke2_acceptance."):
        return
    definition, class_docstring = find_definition(parse_module(cls.__module__), cls.__name__)
    body, section = definition.body, _ATTRIBUTES.search(class_docstring)
    attributes = dict(
        re.findall(r"(?m)^ {4}(\w+): (.*(?:\n {8}.*)*)", section[0] if section else "")
    )
    for name in dict.fromkeys(filter(None, map(get_name, body))):
        if not name.startswith("_") or name in {"__new__", "__call__"}:
            node, docstring = find_definition(body, name)
            summary = " ".join((docstring or attributes.get(name, "")).split("\n\n")[0].split())
            yield name, f"- `{_format_signature(node)}`{summary and ': '}{summary}"


@cache
def parse_module(module: str) -> list[ast.stmt]:
    """Return the statements of a module, with each hint as the plain text that `api` accepts."""
    tree = ast.parse(inspect.getsource(import_module(module)))
    for node in ast.walk(tree):
        if isinstance(node, ast.Name):
            node.id = _PLAIN_TEXT.get(node.id, node.id)
    return tree.body


def get_name(node: ast.stmt) -> str:
    """Return the name that a statement defines, or an empty string."""
    match node:
        case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) | ast.ClassDef(name):
            return name
        case ast.AnnAssign(ast.Name(name)) | ast.Assign([ast.Name(name)]):
            return name
        case ast.TypeAlias(ast.Name(name)):
            return name
    return ""


def find_definition(body: list[ast.stmt], name: str) -> tuple[ast.stmt, str]:
    """Return the statement that defines the name, and its docstring."""
    index = max(index for index, node in enumerate(body) if get_name(node) == name)
    node = body[index]
    if isinstance(node, _Function | ast.ClassDef):
        return node, ast.get_docstring(node) or ""
    return node, ast.get_docstring(ast.Module(body[index + 1 :], [])) or ""


def _format_signature(node: ast.stmt) -> str:
    """Return a function's signature, or the declaration of a field or a constant."""
    if isinstance(node, _Function):
        if "property" in ast.unparse(ast.Tuple(node.decorator_list)):
            return f"{node.name}: {ast.unparse(node.returns)}"
        parameters = re.sub(r"^(self|cls)(, )?", "", ast.unparse(node.args))
        return f"{node.name}({parameters}) -> {ast.unparse(node.returns)}"
    return re.sub(r" = field\(.*", "", ast.unparse(node))


def _to_markdown(docstring: str) -> str:
    """Return a docstring with its `Args:` and `Raises:` sections as lists."""
    blocks = []
    for block in docstring.split("\n\n"):
        heading, _, entries = block.partition("\n")
        if re.fullmatch(r"\w+:", heading):
            items = (" ".join(item.split()) for item in re.split(r"\n(?= {4}\S)", entries))
            lines = (re.sub(r"^([\w*]+):", r"`\1`:", item) for item in items)
            blocks.append("\n".join([heading, "", *(f"- {line}" for line in lines)]))
        else:
            blocks.append(block if block.startswith(" ") else " ".join(block.split()))
    return "\n\n".join(blocks)


if __name__ == "__main__":
    TARGET.write_text(render(), encoding="utf-8")
