"""Reads from the source the words that an acceptance compares, for each finding of a gate.

These are the finding's `identity` if it has one, and otherwise its whole message without the hint.
The search follows variables and constants within a module, but not the results of functions, and
it ignores texts of a single word.
Run this module with a checkout's path to print the wordings of that release.
"""

import ast
import sys
from collections import defaultdict
from pathlib import Path

from rke2_acceptance.procedures.gates import GATES

_SOURCE_DIRECTORIES = (
    "tests",
    "rke2_acceptance/components",
    "rke2_acceptance/drills",
    "rke2_acceptance/cluster/queries",
    "rke2_acceptance/cluster/transport",
    "rke2_acceptance/operations/disruption",
)
_NEVER_ACCEPTED_PACKAGES = {"restore_drill", "backup"}
_MESSAGE_KEYWORDS = ("observed", "where", "expected", "details")
_OTHER_KEYWORDS = {"hint", "diagnose", "fix", "subjects", "cause", "code", "symptom_of", "level"}
_HINT_TYPES = {"Hint", "Diagnose", "Fix"}
_MESSAGE_FUNCTIONS = {"Unknown", "copy_with", "format_findings", "identify", "require_no_findings"}
_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


def list_wordings(root):
    """Return by wording the file that has it, for the code that acceptable gates may reach."""
    definitions = defaultdict(list)
    gate_tests = []
    acceptable_ids = {gate.id for gate in GATES if gate.acceptable}
    for directory in _SOURCE_DIRECTORIES:
        for path in sorted((root / directory).rglob("*.py")):
            if path.parent.name in _NEVER_ACCEPTED_PACKAGES:
                continue
            module = ast.parse(path.read_text("utf-8"))
            constants = _index_assignments(module.body)
            for name, node in _list_definitions(module.body):
                definition = (str(path.relative_to(root)), node, constants)
                definitions[name].append(definition)
                if _get_gate_id(node) in acceptable_ids:
                    gate_tests.append(definition)
    wordings = {}
    for path, node, constants in _list_reachable(gate_tests, definitions):
        for wording in describe_wordings(node, constants):
            wordings[wording] = min(path, wordings.get(wording, path))
    return wordings


def format_lines(wordings):
    """Return the lines of the golden file."""
    return sorted(f"{path} | {wording}" for wording, path in wordings.items())


def describe_wordings(definition, constants):
    """Yield the wording of each finding, assertion and yielded text in a definition."""
    nodes = list(ast.walk(definition))
    variables = constants | _index_assignments(nodes)
    for node in nodes:
        parts = {
            name: [text for text in _list_texts(value, variables, set()) if " " in text.strip()]
            for name, value in _get_compared_parts(node).items()
        }
        if any(parts.values()):
            yield "; ".join(f"{name} {texts}" for name, texts in parts.items())


def _list_definitions(statements):
    """Yield each function and assignment by name. A class stands for its special methods."""
    for node in statements:
        if isinstance(node, _FUNCTIONS):
            yield node.name, node
        elif isinstance(node, ast.ClassDef):
            for name, member in _list_definitions(node.body):
                yield node.name if name.startswith("__") else name, member
        else:
            yield from ((name, node) for name in _index_assignments([node]))


def _get_gate_id(node):
    """Return the id in a test's `@gate` decorator, or None."""
    for decorator in getattr(node, "decorator_list", ()):
        if isinstance(decorator, ast.Call) and _get_name(decorator.func) == "gate":
            return getattr(decorator.args[0], "value", None)
    return None


def _list_reachable(start, definitions):
    """Return these definitions, and all whose names they mention, directly or indirectly."""
    reachable = list(start)
    names = set()
    for _, node, _ in reachable:
        for name in set(map(_get_name, ast.walk(node))) - names:
            names.add(name)
            reachable += definitions.get(name, ())
    return reachable


def _get_name(node):
    """Return the name of a variable or an attribute, or an empty string."""
    return node.id if isinstance(node, ast.Name) else getattr(node, "attr", "")


def _index_assignments(nodes):
    """Return the expressions that these statements assign to each name."""
    values = defaultdict(list)
    for node in nodes:
        if isinstance(node, ast.Assign | ast.AnnAssign | ast.AugAssign) and node.value:
            for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
                is_pairwise = isinstance(target, ast.Tuple) and isinstance(node.value, ast.Tuple)
                pairs = zip(target.elts, node.value.elts, strict=False) if is_pairwise else ()
                for name, value in pairs or [(target, node.value)]:
                    if isinstance(name, ast.Name):
                        values[name.id].append(value)
    return dict(values)


def _get_compared_parts(node):
    """Return the expressions that an acceptance compares, if the node builds a finding."""
    if isinstance(node, ast.Assert) and node.msg:
        return {"observed": node.msg}
    if isinstance(node, ast.Yield) and isinstance(node.value, ast.Constant | ast.JoinedStr):
        return {"observed": node.value}
    if not _builds_finding(node):
        return {}
    keywords = {keyword.arg: keyword.value for keyword in node.keywords}
    if "level" in keywords and _get_name(keywords["level"]) == "WARN":
        return {}
    if "identity" in keywords:
        return {"identity": keywords["identity"]}
    if _get_name(node.func) == "identify":
        keywords["observed"] = keywords.get("summary", ast.Tuple(elts=[]))
    parts = {"observed": ast.Tuple(elts=[*node.args, keywords.pop("observed", ast.Tuple(elts=[]))])}
    return parts | {name: keywords[name] for name in _MESSAGE_KEYWORDS if name in keywords}


def _builds_finding(node):
    """Return whether the node is a call that makes a finding, or an error with one."""
    if not isinstance(node, ast.Call):
        return False
    name = _get_name(node.func)
    if name == "partial" and node.args:
        name = _get_name(node.args[0])
    return name in _MESSAGE_FUNCTIONS or name.endswith(
        ("Finding", "_finding", "InconclusiveError", "CheckFailedError", "inconclusive_error")
    )


def _list_texts(node, variables, visited):
    """Yield the literal texts in an expression, with `{}` in place of each inserted value."""
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        yield node.value
    elif isinstance(node, ast.JoinedStr):
        yield "".join(
            part.value if isinstance(part, ast.Constant) else "{}" for part in node.values
        )
        for part in node.values:
            if isinstance(part, ast.FormattedValue):
                yield from _list_texts(part.value, variables, visited)
    elif isinstance(node, ast.Name) and node.id not in visited:
        visited.add(node.id)
        for value in variables.get(node.id, ()):
            # The arguments of a query say nothing about the words of its result.
            if not isinstance(value, ast.Call | ast.Yield | ast.YieldFrom):
                yield from _list_texts(value, variables, visited)
    elif not _is_left_out(node):
        for child in ast.iter_child_nodes(node):
            yield from _list_texts(child, variables, visited)


def _is_left_out(node):
    """Return whether the node is advice, a condition, or a finding with a wording of its own."""
    if isinstance(node, ast.keyword):
        return node.arg in _OTHER_KEYWORDS
    is_hint = isinstance(node, ast.Call) and _get_name(node.func) in _HINT_TYPES
    return is_hint or isinstance(node, ast.Compare) or _builds_finding(node)


if __name__ == "__main__":
    print(*format_lines(list_wordings(Path(sys.argv[1]))), sep="\n")
