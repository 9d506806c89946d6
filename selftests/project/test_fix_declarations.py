"""No string operation drops the declarations of a `Fix` on its way to the filter of repairs."""

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
SOURCES = {
    "Fix",
    "declare_steps",
    "reword",
    "filter_repair",
    "adapt_advice",
    "list_steps",
    "advise",
    "list_repair_steps",
    "list_shown_repair_steps",
}
ATTRIBUTES = {"hint", "fix"}
CONTAINERS = {"tuple", "list", "sorted", "filter", "next", "fromkeys", "reversed"}
TEXT_FUNCTIONS = {
    *("str", "join", "format", "sub", "sanitize", "shorten", "redact", "Fix", "Diagnose"),
    *("remove_sudo", "replace_paths", "adapt_command"),
}
TEXT_METHODS = {name for name in dir(str) if not name.startswith(("_", "is"))} - {
    "startswith",
    "endswith",
    "count",
    "find",
    "index",
}
LEAVES = (ast.Name, ast.Attribute, ast.Constant, ast.expr_context, ast.alias)
RELEVANT = re.compile(r"(?i)hint|(?<![a-z])fix|steps|advi[cs]e|repair")
REVIEWED = {
    # These copy or set the declarations themselves.
    "diagnosis/commands.py:_adapt_to_kubeconfig",
    "diagnosis/commands.py:adapt_commands",
    "queries/finding_catalog.py:list_repair_steps",
    "queries/findings.py:_escape_quoted_newlines",
    "queries/findings.py:_from_parts",
    "queries/findings.py:_join_repair",
    "queries/findings.py:_join_steps",
    "queries/findings.py:_split_hint",
    "queries/findings.py:declare_steps",
    "rolls/health.py:_describe_problem",
    # These start from text that has no declarations.
    "argocd/repository.py:_describe_failure",
    "backup/errors.py:__init__",
    "cilium/connectivity_history.py:check_no_new_restarts",
    "cilium/release.py:check_agents_prove_installation",
    "examination/gate_causes.py:_add_agent_cause",
    "kube/kubeconfig.py:from_kubeconfig",
    "kube/kubeconfig_files.py:explain_errors",
    "kube/user_credentials.py:_describe_failure",
    "network/findings.py:_build_finding",
    "pods/system_components.py:_build_no_pods_finding",
    "pods/system_components.py:_check_one_ready_pod",
    "pods/system_components.py:check_component_running",
    "pods/system_components.py:check_one_ready_pod_per_node",
    "preflight/path_findings.py:_build_finding",
    "session/discovering.py:_build_undiscovered_cluster",
    # These only print.
    "changes/server_guard.py:_check_servers",
    "commands/init.py:print_problems",
    "commands/ping.py:ping_hosts",
    "discovery/draft.py:_describe_node",
    "leftovers/unfinished_drills.py:_describe_failed_timers",
    "leftovers/unfinished_drills.py:_suggest_next_steps",
    "rolls/command.py:print_status",
    "session/outcomes.py:_summarize",
    "ssh/bastion.py:describe_unknown_host_keys",
}


def get_name(node):
    return getattr(node, "id", None) or getattr(node, "attr", "")


def may_be_fix(node, names):
    """Return whether the expression may be a `Fix`, or a collection that contains one."""
    match node:
        case ast.Name():
            return node.id in names
        case ast.Attribute():
            return node.attr in ATTRIBUTES or (node.attr.isupper() and node.attr in names)
        case ast.Call() if get_name(node.func) not in CONTAINERS:
            return get_name(node.func) in SOURCES or f"{get_name(node.func)}()" in names
        case ast.Call():
            parts = node.args
        case ast.IfExp():
            parts = [node.body, node.orelse]
        case ast.GeneratorExp() | ast.ListComp():
            parts = [node.elt]
        case ast.Tuple() | ast.List() | ast.Dict() | ast.BoolOp() | ast.Starred() | ast.Subscript():
            parts = ast.iter_child_nodes(node)
        case _:
            parts = []
    return any(may_be_fix(part, names) for part in parts)


def find_fix_names(nodes, inherited=()):
    """Return the variables that may hold a `Fix`, and as `name()` the functions that return one."""
    names = set(inherited)
    while True:
        count = len(names)
        for node in nodes:
            match node:
                case (
                    ast.Assign(targets=[ast.Name(id=name)], value=value)
                    | ast.AnnAssign(target=ast.Name(id=name), value=value)
                    | ast.NamedExpr(target=ast.Name(id=name), value=value)
                    | ast.For(target=ast.Name(id=name), iter=value)
                    | ast.comprehension(target=ast.Name(id=name), iter=value)
                ) if may_be_fix(value, names):
                    names.add(name)
                case ast.arg() if node.arg in {*ATTRIBUTES, "steps"}:
                    names.add(node.arg)
                case ast.FunctionDef(body=[*_, ast.Return(value=value)]) if may_be_fix(
                    value, names
                ):
                    names.add(f"{node.name}()")
        if len(names) == count:
            return names


def list_operands(node):
    """Return the expressions from which this node makes a new string."""
    match node:
        case ast.keyword(arg="fix" | "hint", value=ast.Call() as call):
            return [] if get_name(call.func) in SOURCES | CONTAINERS else call.args
        case ast.FormattedValue():
            return [node.value]
        case ast.BinOp(left=left, right=right) | ast.AugAssign(target=left, value=right):
            is_sequence = any(
                isinstance(side, ast.Tuple | ast.List | ast.ListComp) for side in (left, right)
            )
            return [] if is_sequence else [left, right]
        case ast.Call():
            name = get_name(node.func)
            is_method = isinstance(node.func, ast.Attribute) and name in TEXT_METHODS
            operands = [node.func.value] if is_method else []
            return operands + (node.args if name in TEXT_FUNCTIONS else [])
    return []


def loses_declarations(statement, inherited=()):
    """Return whether the code derives text from a `Fix` outside the arguments of `reword`."""
    nodes = [node for node in ast.walk(statement) if not isinstance(node, LEAVES)]
    names = find_fix_names(nodes, inherited)
    calls = [
        node for node in nodes if isinstance(node, ast.Call) and get_name(node.func) == "reword"
    ]
    kept = {part for call in calls for part in ast.walk(call)}
    operands = (operand for node in nodes if node not in kept for operand in list_operands(node))
    return any(may_be_fix(operand, names) for operand in operands)


@pytest.mark.parametrize(
    "expression",
    [
        'f"on a: {step}"',
        '"; ".join(finding.fix)',
        'step + "."',
        'step.replace("a", "b")',
        "remove_sudo(finding.hint)",
        "Fix(step)",
        "finding.copy_with(fix=clean(finding.fix))",
        "[line.strip() for line in finding.fix]",
    ],
)
def test_each_kind_of_loss_is_recognized(expression):
    assert loses_declarations(ast.parse(f"step = Fix('a')\n{expression}"))
    assert not loses_declarations(ast.parse(f"step = Fix('a')\nreword(step, {expression})"))


@pytest.mark.thorough
def test_text_that_is_derived_from_a_fix_keeps_its_declarations():
    layers = ("cluster", "components", "operations", "session")
    directories = [
        ROOT / "tests",
        ROOT / "fixtures",
        *(ROOT / "rke2_acceptance" / name for name in layers),
    ]
    modules = {
        path: ast.parse(text).body
        for directory in directories
        for path in directory.rglob("*.py")
        # A restore decides its own steps, which never reach the filter.
        if path.parent.name != "restore" and RELEVANT.search(text := path.read_text())
    }
    public = {
        name
        for body in modules.values()
        for name in find_fix_names(body)
        if not name.startswith("_")
    }
    losses = set()
    for path, body in modules.items():
        statements = [
            part
            for node in body
            for part in (node.body if isinstance(node, ast.ClassDef) else [node])
        ]
        names = find_fix_names(statements, public)
        losses |= {
            f"{path.parent.name}/{path.name}:{getattr(node, 'name', node.lineno)}"
            for node in statements
            if loses_declarations(node, names)
        }
    assert sorted(losses - REVIEWED) == [], "derive this text with reword()"
