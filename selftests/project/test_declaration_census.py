"""The census of the steps that start, restart or reboot a node. Each must declare that.

The filter of repairs decides by declarations alone, so it would print an undeclared restart
although etcd cannot spare the server.
"""

import ast
import re
import textwrap

import pytest

from rke2_acceptance.cluster.queries.known_causes import list_causes
from rke2_acceptance.common.findings.catalog import load_catalog
from rke2_acceptance.common.findings.repairs import NODE_STOPS, RKE2_STARTS, Effect
from selftests.project.test_data_loss_census import NOT_FILTERED, WARNINGS, format_string
from selftests.project.tree import ROOT, modules, parsed

KEYWORD = re.compile(r"role|playbook|rollout|upgrade|[Ss]tart|boot|enable")
IMPERATIVE = r"(?:^|[.,:;] |\b(?:and|or|then|otherwise) )"
NODE = (
    r"(?:RKE2|rke2-(?:server|agent)|\{\w*\}(?=[,.]|$)|(?:the|this|that|one|each|every) "
    r"(?:other |stopped |etcd )*(?:servers?|members|nodes?|unit|host|machine))(?![\w'-])"
)
KINDS = {
    "role": (
        (
            rf"{IMPERATIVE}(?:re-?run|re-?apply|apply|run) (?:the (?:rke2-\w+ )?role(?! \w+_)"
            r"|the (?:control-plane|workers'|\{\}) playbook)|role's variables,? and apply"
        ),
        {Effect.APPLIES_ROLE, Effect.STARTS_RKE2},
    ),
    "rollout": (
        rf"{IMPERATIVE}(?:finish|continue|complete|resume) the (?:rollout|upgrade)",
        {Effect.CONTINUES_ROLLOUT},
    ),
    "start": (
        rf"{IMPERATIVE}start {NODE}|systemctl (?:start|enable --now) (?:--no-block )?(?:rke2|\{{)",
        RKE2_STARTS | NODE_STOPS,
    ),
    "restart": (rf"{IMPERATIVE}restart {NODE}|systemctl restart (?:rke2|\{{)", NODE_STOPS),
    "reboot": (rf"{IMPERATIVE}reboot (?:it\b|{NODE})|(?:sudo|systemctl) reboot", NODE_STOPS),
}
"""The words of each kind of step, and the effects of which it must declare one."""
NO_ADVICE = "It is a step that a drill performs, or describes one."
OWN_RULES = "An undo, a recovery, a roll or the steps for joining again have their own rules."
EXEMPT = {
    "components.control_plane.outage.build_server_start_step": NO_ADVICE,
    "components.workers.reboot_drill.fault_steps": NO_ADVICE,
    "components.workers.reboot_drill._find_refusal": NO_ADVICE,
    "operations.diagnosis.examination.gate_causes._add_keepalived_cause": "It is another role.",
    "operations.health.checks.certificates._list_rotation_steps": "Its caller declares them.",
    "operations.health.checks.removed_members._describe_rejoin": OWN_RULES,
    "operations.health.checks.versions._check_all": "They inherit the effects of their codes.",
    "operations.roll_checks.certificates.format_rotation": "Its caller declares them.",
    "procedures.runbook.recovery.FREEZE_ADVICE": OWN_RULES,
    "procedures.runbook.recovery._SERVERS": OWN_RULES,
    "procedures.runbook.recovery._WORKERS": OWN_RULES,
    "records.report.rolls._NODE_CHANGES": OWN_RULES,
    "session.changes.server_guard._check_servers": OWN_RULES,
    "session.changes.leftovers.describe_stop": OWN_RULES,
    "session.own_gates.halves.format_advice": NO_ADVICE,
}
"""The functions and constants whose texts need no declaration beside them, and why."""


def list_undeclared(text, effects):
    """Return the kinds of steps that the text advises, and that these effects do not declare."""
    if not KEYWORD.search(text):
        return []
    advice = WARNINGS.sub("", text)
    return [
        kind
        for kind, (words, sufficient) in KINDS.items()
        if re.search(words, advice, re.IGNORECASE) and sufficient.isdisjoint(effects)
    ]


def list_effects(tree):
    """Return the effects that some code names."""
    attributes = (node for node in ast.walk(tree) if isinstance(node, ast.Attribute))
    return {Effect[node.attr] for node in attributes if getattr(node.value, "id", "") == "Effect"}


def list_texts(tree, scope=None, name=""):
    """Yield each text with the name and the code of its `Fix`, or else of its function."""
    for node in ast.iter_child_nodes(tree):
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            continue
        if text := format_string(node):
            yield text, name, scope
        elif isinstance(node, ast.FunctionDef):
            yield from list_texts(node, node, node.name)
        elif isinstance(node, ast.Call) and getattr(node.func, "id", "") == "Fix":
            yield from list_texts(node, node, name)
        elif scope is None and isinstance(node, ast.Assign | ast.AnnAssign):
            target = node.target if isinstance(node, ast.AnnAssign) else node.targets[0]
            yield from list_texts(node, node, ast.unparse(target))
        else:
            yield from list_texts(node, scope, name)


def find_undeclared(tree):
    """Return the names of the functions and constants that have an undeclared step."""
    return {
        name
        for text, name, scope in list_texts(tree)
        if list_undeclared(text, ()) and list_undeclared(text, list_effects(scope or tree))
    }


def test_every_step_of_the_catalogues_declares_what_it_starts_or_stops():
    steps = [(code, entry.repair, entry.effects) for code, entry in load_catalog().items()]
    steps += [
        (cause.name, step, step.effects) for cause in list_causes() for step in cause.list_steps()
    ]
    undeclared = {name: kinds for name, *step in steps if (kinds := list_undeclared(*step))}
    assert undeclared == {}


def test_every_step_in_the_source_declares_what_it_starts_or_stops():
    undeclared = {
        f"{module.removeprefix('rke2_acceptance.')}.{name}"
        for module, path in modules().items()
        if module.startswith("rke2_acceptance.") and not NOT_FILTERED.match(module)
        for name in find_undeclared(parsed(path))
    }
    assert undeclared - EXEMPT.keys() == set(), "declare the step's effect in its `Fix`"


@pytest.mark.parametrize(
    ("text", "effect"),
    [
        ("compare with the facts, re-run the rke2-server role", "APPLIES_ROLE"),
        ("Correct the role's variables and apply it again.", "APPLIES_ROLE"),
        ("finish the rollout without downgrading a server", "CONTINUES_ROLLOUT"),
        ("Correct the file, and start RKE2.", "STARTS_RKE2"),
        ("Start the stopped members.", "STARTS_SERVERS"),
        ("on {name}: sudo systemctl start {unit}", "STARTS_RKE2"),
        ("Then restart rke2-server.", "STOPS_NODE"),
        ("on {name}: sudo systemctl restart {unit}", "STOPS_NODE"),
        ("Remove the annotation, and reboot it.", "STOPS_NODE"),
        ("on {name}: sudo reboot", "STOPS_NODE"),
    ],
)
def test_a_step_is_found_unless_it_declares_its_effect(text, effect):
    def find(declaration):
        source = f"""
            def advise():
                other = Fix("Wait.", Effect.{effect})
                return Fix(f"{text}"{declaration})
        """
        return find_undeclared(ast.parse(textwrap.dedent(source)))

    assert find("") == find(", Effect.HARMLESS") == find(", Effect.STARTS") == {"advise"}
    assert find(f", Effect.{effect}") == set()


@pytest.mark.parametrize(
    "text",
    [
        "Do not restart RKE2 while etcd is full.",
        "Restart the node's Cilium pod.",
        "Correct the rke2-server role's variables.",
        "Apply the keepalived role.",
    ],
)
def test_other_advice_needs_no_such_declaration(text):
    assert list_undeclared(text, ()) == []


def test_no_stop_clause_of_a_roll_tells_the_operator_to_restart_a_node():
    """A card prints that clause as it is, even if the filter has withheld the restart."""
    sources = [path.read_text("utf-8") for path in (ROOT / "tests" / "roll").glob("test_*.py")]
    clauses = re.findall(r'stop="([^"]+)"', "".join(sources))
    order = re.compile(r"(?:^|\. )(?:Start|Restart|Reboot|Rotate) (?:RKE2|the node)")
    assert clauses
    assert list(filter(order.search, clauses)) == []
