"""No known cause advises a disruptive step unless its preconditions were measured to hold."""

import re
from pathlib import Path

import pytest

from rke2_acceptance.cluster.queries import known_causes
from rke2_acceptance.cluster.queries.known_causes import Log, load_known_lines
from rke2_acceptance.common.findings.repairs import Precondition
from rke2_acceptance.operations.diagnosis.examination.advice import interpret_line
from rke2_acceptance.operations.diagnosis.examination.reduction import DecisiveLine, Strength
from rke2_acceptance.operations.diagnosis.step_rules import Situation, filter_repair

KNOWN = load_known_lines()
CAUSES = KNOWN.causes
MEMBER_IS_REPLACEABLE = {
    Precondition.MEMBER_IS_DOWN,
    Precondition.PEERS_HAVE_QUORUM,
    Precondition.PORTS_ARE_NOT_BLOCKED,
}
NODE_IS_DISPENSABLE = {Precondition.NODE_IS_DOWN, Precondition.ETCD_CAN_SPARE_NODE}
DISRUPTIONS = {
    r"\b(delete|remove|move|wipe) (\S+ ){0,2}(node(?!['-])|members?|server/db|database)\b": [
        MEMBER_IS_REPLACEABLE
    ],
    r"killall|\b(reboot|drain|kill|crictl rm)\b|\brestart the (host|machine|node)": [
        MEMBER_IS_REPLACEABLE,
        NODE_IS_DISPENSABLE,
    ],
    r"\b(move|wipe|mv|rm)\b|\b(delete|remove|restart|evict) (\S+ ){0,3}(pods?|volume|claim)\b": [
        MEMBER_IS_REPLACEABLE,
        {Precondition.NODE_IS_DOWN},
        {Precondition.POD_LACKS_NETWORK, Precondition.CNI_POD_IS_REPLACEABLE},
        {Precondition.POD_LACKS_NETWORK, Precondition.ADDRESSES_HAVE_LEAKED},
    ],
    r"helm rollback|delete that secret": [{Precondition.INSTALLER_IS_IDLE}],
    r"--cluster-reset|helm uninstall|rke2-uninstall|rollout restart": [],
}
"""The words of each kind of disruption, and the sets of preconditions of which it needs one."""


def advise(cause, measured):
    line = DecisiveLine(Log.JOURNAL, "", Strength.KNOWN_EXIT, cause, 1)
    steps = interpret_line(line, "rke2-server").fix
    return " ".join(filter_repair(steps, Situation(measured=measured, endangered_mounts=())))


def find_unsafe_steps(text, measured):
    advised = re.sub(r"do not [^.]*", "", text.lower())
    return [
        match[0]
        for words, alternatives in DISRUPTIONS.items()
        if (match := re.search(words, advised))
        and not any(required <= measured for required in alternatives)
    ]


@pytest.mark.parametrize("name", CAUSES)
def test_a_disruptive_step_is_printed_only_with_its_preconditions(name):
    cause = CAUSES[name]
    declared = set(cause.disruptive.requires) if cause.disruptive else set()
    text = advise(cause, declared | {Precondition.ETCD_CAN_SPARE_NODE})
    assert find_unsafe_steps(text, declared) == []
    assert "is not shown" not in text
    for missing in declared:
        text = advise(cause, set(Precondition) - {missing})
        assert "is not shown" in text
        assert find_unsafe_steps(text, set()) == []


@pytest.mark.parametrize(
    "text",
    ["Move the directory aside.", "Delete its Node.", "Restart the CNI's pods.", "Then reboot."],
)
def test_a_disruptive_step_is_recognized(text):
    assert find_unsafe_steps(text, set())


def test_every_entry_of_every_file_is_loaded_once():
    files = set(Path(known_causes.__file__).parent.glob("*.yaml"))
    texts = [path.read_text() for path in files if path.stem != "line_patterns"]
    names = re.findall(r"(?m)^(?!default_logs:)([\w-]+):", "\n".join(texts))
    assert sorted(names) == sorted(CAUSES)


def test_every_cause_has_a_source_and_complete_texts():
    assert len({cause.meaning for cause in KNOWN.causes.values()}) >= 40
    for cause in CAUSES.values():
        assert re.fullmatch(r"[\w.-]+/[\w.-]+(#\d+|:\S+)|SUSE KB \d{9}", cause.source)
        assert cause.meaning.format(program="etcd")
        assert cause.repair.endswith(".")
        assert cause.if_member_runs in {"", *KNOWN.causes}
        assert cause.disruptive is None or cause.disruptive.requires


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("reset-setting-left", "two clusters"),
        ("file-is-directory", "rmdir"),
        ("etcd-duplicate-name", "etcdctl member list"),
        ("etcd-unhealthy-cluster", "under an earlier name"),
        ("etcd-quota", "another snapshot"),
        ("system-image", ".cache.json"),
        ("containerd-damaged", ".cache.json"),
        ("no-default-route", "first set `node-ip`"),
        ("encryption-settings", "restart rke2-server here"),
    ],
)
def test_a_repair_has_the_step_without_which_it_fails_or_does_harm(name, words):
    assert words in advise(CAUSES[name], set(Precondition))


@pytest.mark.parametrize("name", ["container-flag", "conntrack-read-only"])
def test_only_a_pod_that_rke2_generates_is_repaired_in_its_settings(name):
    line = DecisiveLine(Log.POD, "", Strength.KNOWN_EXIT, CAUSES[name], 1)
    correction, restart = interpret_line(line).fix
    assert correction.edits
    assert "restart RKE2" in restart
    (step,) = interpret_line(line, is_workload=True).fix
    assert "manifest or Helm values" in step
    assert not step.edits
