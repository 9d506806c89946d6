"""A repair that suits only some clusters declares its premise, and the facts decide about it."""

import ast
import re
from unittest.mock import Mock

import pytest

from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.cluster.queries.findings import Finding, Fix, Level
from rke2_acceptance.cluster.queries.known_causes import list_causes
from rke2_acceptance.common.findings.catalog import load_catalog
from rke2_acceptance.common.findings.repairs import Effect, Premise
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.common.workstation.installation import PACKAGE_DIR, SUITE_DIR
from rke2_acceptance.components.nodes.start_rules.host_facts import (
    APPARMOR_SWITCH,
    SELINUX_SWITCH,
    HostFacts,
)
from rke2_acceptance.operations.diagnosis.examination.pod_reduction import reduce_messages
from rke2_acceptance.operations.diagnosis.premises import get_host_premises
from rke2_acceptance.operations.diagnosis.repair_filter import filter_findings
from rke2_acceptance.operations.diagnosis.step_rules import Situation, filter_repair
from rke2_acceptance.records.applylog.explanations import join_restart
from selftests.operations.health.harness import load_example, merge

PREMISES_BY_WORDS = {
    r"(?i)selinux|restorecon|semanage|ausearch": {Premise.SELINUX},
    r"(?i)apparmor": {Premise.APPARMOR},
    r"fapolicyd|firewalld|firewall-cmd|\b(dnf|yum) ": {Premise.RED_HAT},
    r"VXLAN|Geneve|\b8472\b|\b(the|its) tunnel": {Premise.TUNNEL},
    r"rke2-(cilium|canal|calico|flannel)\b": {Premise.PACKAGED_CNI},
    r"HelmChartConfig|valuesContent|(?i:upgrade) RKE2 (for|to get)": {
        Premise.PACKAGED_CNI,
        Premise.PACKAGED_DNS,
        Premise.PACKAGED_NGINX,
        Premise.HELM_CONTROLLER,
    },
    # No premise covers these, so no repair may use them.
    r"\b(apt|apt-get|zypper|ufw)\b|newer kernel": set(),
}
PROVEN_BY_THE_FINDING = {
    "apparmor-parser",
    "firewalld",
    "kube-proxy-not-replaced",
    "network-manager",
    "selinux",
    "vmxnet3",
    "vxlan-port-taken",
    "H13.firewalld",
    "H19.failed",
    "H19.loop",
    "cilium/lan.py",
    "preflight/comparisons.py",
}
"""The repairs whose line or measurement itself shows what they assume."""
STEPS = [Fix(f"use {premise}.", Effect.HARMLESS, premise=premise) for premise in Premise]


def lacks_premise(text, premise=None):
    return any(
        re.search(words, text) and premise not in premises
        for words, premises in PREMISES_BY_WORDS.items()
    )


def list_repairs_in_source(source):
    """Yield the text and the premise of each repair, with the texts of the variables in it."""
    nodes = list(ast.walk(ast.parse(source)))
    values = {}
    for node in nodes:
        match node:
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                values.setdefault(name, []).append(node.value)

    def get_text(node, seen=()):
        match node:
            case ast.Constant(value=str(text)):
                return text
            case ast.Name(id=name) if name not in seen:
                return " ".join(get_text(value, (*seen, name)) for value in values.get(name, ()))
            case None | ast.Call():
                return ""
        return " ".join(get_text(child, seen) for child in ast.iter_child_nodes(node))

    for node in nodes:
        match node:
            case ast.Call(func=ast.Name(id="Fix" | "declare_steps")):
                names = [
                    keyword.value.attr for keyword in node.keywords if keyword.arg == "premise"
                ]
                yield " ".join(map(get_text, node.args)), Premise[names[0]] if names else None
            case ast.keyword(arg="fix" | "hint"):
                yield get_text(node.value), None


def test_the_catalogues_declare_their_premises():
    undeclared = {code for code, entry in load_catalog().items() if lacks_premise(entry.repair)}
    for cause in list_causes():
        # A meaning that names both security modules assumes neither.
        meaning = cause.meaning.replace("SELinux or AppArmor", "")
        texts = (Fix(meaning), Fix(cause.diagnose), *cause.list_steps())
        if any(lacks_premise(text, text.premise) for text in texts):
            undeclared.add(cause.name)
    assert undeclared - PROVEN_BY_THE_FINDING == set()


@pytest.mark.thorough
def test_the_repairs_in_the_source_declare_their_premises():
    undeclared = set()
    for directory in (PACKAGE_DIR / "components", PACKAGE_DIR / "operations", SUITE_DIR / "tests"):
        for path in directory.rglob("*.py"):
            source = path.read_text()
            repairs = list_repairs_in_source(source) if lacks_premise(source) else ()
            if any(lacks_premise(text, premise) for text, premise in repairs):
                undeclared.add(f"{path.parent.name}/{path.name}")
    assert undeclared - PROVEN_BY_THE_FINDING == set()


@pytest.mark.parametrize(
    ("source", "is_undeclared"),
    [
        ("text = 'open UDP 8472'\nFix(text)", True),
        ("Finding('', fix=[f'dnf install {name}'])", True),
        ("Fix('open UDP 8472', premise=Premise.SELINUX)", True),
        ("Fix('open UDP 8472', premise=Premise.TUNNEL)", False),
    ],
)
def test_an_undeclared_premise_is_recognized(source, is_undeclared):
    (repair,) = list_repairs_in_source(source)
    assert lacks_premise(*repair) is is_undeclared


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        ((2, f"{SELINUX_SWITCH}:1"), ["Relabel it."]),
        ((2, f"{SELINUX_SWITCH}:0"), []),
        ((2, f"{APPARMOR_SWITCH}:Y"), []),
        ((127, ""), ["If SELinux is enforcing on the node, relabel it."]),
    ],
)
def test_a_step_is_stated_or_left_out_or_remains_a_condition(answer, expected):
    steps = [Fix("relabel it.", premise=Premise.SELINUX), Fix("Start it.", Effect.STARTS)]
    situation = Situation(premises=get_host_premises(HostFacts({"kernel": answer})))
    printed = filter_repair(steps, situation)
    assert printed == (*expected, "Start it.")
    assert filter_repair(printed, situation) == printed


def test_a_restart_does_not_become_part_of_a_condition():
    steps = (STEPS[0], Fix("Then restart RKE2.", Effect.STOPS_NODE))
    assert join_restart(steps) == steps


ROCKY = {"status": {"nodeInfo": {"osImage": "Rocky Linux 9.4 (Blue Onyx)"}}}
NATIVE = {"data": {"routing-mode": "native"}}


@pytest.mark.parametrize(
    ("changes", "stated", "conditional"),
    [
        ([], {"tunnel"}, {"apparmor"}),
        (
            [merge("Node", ROCKY, labels={"kubernetes.io/os": "linux"})],
            {"tunnel", "red-hat"},
            {"selinux"},
        ),
        ([merge("Node", ROCKY, name="rke-cp01")], {"tunnel"}, {"selinux", "apparmor", "red-hat"}),
        (
            [merge("ConfigMap", NATIVE, namespace="kube-system", name="cilium-config")],
            {"native-routing"},
            {"apparmor"},
        ),
    ],
)
def test_the_facts_of_the_cluster_decide(lab, changes, stated, conditional):
    printed = {}

    def check(ctx):
        (finding,) = filter_findings([Finding("failed", fix=STEPS)], ctx)
        printed.update({step.premise: step for step in finding.fix})

    lab._run({"H17": check}, changes)
    printed.pop(Premise.PACKAGED_NGINX, None)
    conditions = {premise for premise, step in printed.items() if step.startswith("If ")}
    assert conditions == conditional | {"helm-controller"}
    assert printed.keys() - conditions == stated | {"own-cni", "packaged-dns"}


@pytest.mark.parametrize(
    ("level", "may_send", "sends"),
    [(Level.WARN, True, False), (Level.FAIL, False, False), (Level.FAIL, True, True)],
)
def test_only_a_failure_sends_requests_and_no_answer_leaves_the_condition(level, may_send, sends):
    client = Mock(get_cached=lambda _: None, send=Mock(side_effect=InconclusiveError("forbidden")))
    ctx = Context(load_example("load-balancer"), client, "", None, {})
    finding = Finding("failed", level=level, fix=STEPS[:1])
    assert filter_findings([finding], ctx, may_send=may_send) == [finding]
    assert client.send.called is sends


@pytest.mark.parametrize(
    "message",
    [
        "exec /app/start: permission denied",
        "exec /app/start: operation not permitted",
        "exec /app/start: exec format error",
        "failed to probe helper: load program: operation not permitted",
        "open /host/proc/sys/net/core/bpf_jit_enable: permission denied",
    ],
)
def test_the_same_error_from_another_fault_gets_no_known_cause(message):
    assert reduce_messages([message])[0].cause is None
