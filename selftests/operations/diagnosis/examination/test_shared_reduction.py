"""From a shared log, only the current lines about the subject or the program are quoted."""

import json

import pytest

from rke2_acceptance.cluster.queries.known_causes import Log, Topic
from rke2_acceptance.cluster.queries.results import excerpt
from rke2_acceptance.components.argocd.cli import quote_error
from rke2_acceptance.components.nodes.journal import LogEntry
from rke2_acceptance.operations.diagnosis.examination.other_end import Refusal, reduce_refusals
from rke2_acceptance.operations.diagnosis.examination.pod_reduction import reduce_topic
from rke2_acceptance.operations.diagnosis.examination.reduction import format_quote
from rke2_acceptance.operations.diagnosis.examination.shared_reduction import (
    Focus,
    reduce_keepalived_journal,
    reduce_kernel_log,
    reduce_shared_log,
)

FOCUS = Focus(
    ["shop/data", "root", "agent-1", "git.example"],
    frozenset({"agent-10"}),
    frozenset({"shop", "billing"}),
)


def klog(level, message, minute=30):
    return f"{level}0101 00:{minute:02}:00.000000       1 controller.go:1] {message}"


def argocd(application, message="the gearbox is jammed"):
    return json.dumps({"application": application, "level": "error", "msg": message})


ROUTINE = klog("I", "Probing the driver")
OF_CLAIM = klog("E", '"Failed" err="the gearbox is jammed" PVC="shop/data"')
OF_PROGRAM = klog("E", "the gearbox is jammed")
FORBIDDEN = klog("W", "failed to list *v1.Gearbox: gearboxes is forbidden")
UPSTREAM = "[ERROR] plugin/errors: 2 {}. A: the gearbox is jammed"
QUOTED = {
    "the subject's error before much other work": [OF_CLAIM, *[ROUTINE] * 100],
    "the subject's error before the program's": [OF_CLAIM, klog("E", "belts is forbidden")],
    "an error that is logged as information": [klog("I", 'Error processing "root": gearbox')],
    "a name in a JSON field": [argocd("root"), argocd("billing", "the belt is torn")],
    "a node": ['level=warn msg="No addresses" error="the gearbox is jammed" name=agent-1'],
    "a lookup": [UPSTREAM.format("git.example")],
    "an error that blocks the program": [FORBIDDEN, ROUTINE],
    "an error that recurs": [OF_PROGRAM, ROUTINE, OF_PROGRAM, ROUTINE],
    "the program's last line": [ROUTINE, OF_PROGRAM],
}
NOT_QUOTED = {
    "another claim": [OF_CLAIM.replace("data", "data-2")] * 2,
    "another claim's UID": [klog("E", "pvc-11111111-2222-4333-8444-555555555555 failed")] * 2,
    "another Application": [argocd("billing", "failed to load root certificates")] * 2,
    "another node": [klog("E", "no addresses for agent-10")] * 2,
    "another lookup": [UPSTREAM.format("private.git.example")] * 2,
    "a tenant's object": [klog("E", "cannot update shop/orders")] * 2,
    "a repository with the subject's name": [klog("E", "no https://h.example/a/root.git")] * 2,
    "a tenant's object with the subject's name": [argocd("billing/root")] * 2,
    "the subject's name as a word": [klog("E", "billing/web must not run as root")] * 2,
    "a tenant's account": [klog("E", "system:serviceaccount:billing:web is forbidden")] * 2,
    "a workload without pods": [klog("E", '"Failed" deployment="new/web" node="agent-1"')] * 2,
    "an object in two fields": [klog("E", '"Failed" namespace="new" name="web"')] * 2,
    "a client's lookup": ['level=error msg="Proxy failed" dnsName=private.example.'] * 2,
    "an old error": [OF_CLAIM, FORBIDDEN, klog("I", "Probing the driver", minute=45)],
    "a solved error": [OF_CLAIM, klog("I", '"Succeeded" PVC="shop/data"')],
    "an error during the start": [FORBIDDEN, klog("I", "Started provisioner controller")],
    "a single error that the program survived": [OF_PROGRAM, ROUTINE],
    "a routine conflict": [argocd("root", "the object has been modified")],
    "a replica that is not the leader": [klog("I", "failed to acquire lease a/b")] * 2,
    "an empty log": [],
}


@pytest.mark.parametrize("log", QUOTED.values(), ids=QUOTED)
def test_a_current_error_is_quoted(log):
    about_subject, about_program = reduce_shared_log(log, FOCUS)
    (line,) = about_subject or about_program
    assert "gearbox" in line.quote


@pytest.mark.parametrize("log", NOT_QUOTED.values(), ids=NOT_QUOTED)
def test_an_old_or_unrelated_error_is_not_quoted(log):
    assert reduce_shared_log(log, FOCUS) == ([], [])


BAD_KEY = "libceph: secret too big 32"
CLOSED = "libceph: mon0 (1)192.0.2.1:6789 socket closed (con state V1_BANNER)"
OWN_IMAGE = "rbd: image csi-vol-aaaa: image uses unsupported features: 0x40"
BAD_WRITE = "rbd: rbd1: write result -108"
NO_LOCK = "rbd: rbd0: failed to blocklist client1: -13"
MAPPED = "rbd: rbd0: capacity 1073741824 features 0x1"


@pytest.mark.parametrize(
    ("log", "error", "quotes"),
    [
        ([BAD_KEY, CLOSED, "EXT4-fs error (device sda1): bad block"], "map failed", [BAD_KEY]),
        ([CLOSED], "map failed", [CLOSED]),
        ([OWN_IMAGE, OWN_IMAGE.replace("aaaa", "bbbb"), MAPPED], "map failed", [OWN_IMAGE]),
        ([BAD_KEY, MAPPED], "map failed", []),
        ([CLOSED, "libceph: mon1 (1)192.0.2.2:6789 session established"], "map failed", []),
        (["rbd: rbd0: breaking header lock owned by client1", NO_LOCK], "map failed", [NO_LOCK]),
        ([BAD_WRITE], "map failed", []),
        ([BAD_WRITE], "mkfs /dev/rbd10 failed", []),
        ([BAD_WRITE], "mkfs /dev/rbd1 failed", [BAD_WRITE]),
    ],
)
def test_the_kernels_lines_about_the_volume(log, error, quotes):
    lines = reduce_kernel_log(log, ["0001-aaaa"], error, is_only_user=False)
    assert [line.quote for line in lines] == quotes


SCRIPT_FAILED = "VRRP_Script(check_api) failed (exited with status 7)"
FAULT = "(VI_1) Entering FAULT STATE"
NO_ADDRESS = "(VI_1) entering FAULT state (no IPv4 address for interface)"
UNSAFE_SCRIPT = "Unsafe permissions found for script '/etc/check.sh' - disabling."
BAD_ADVERT = "(VI_1) received an invalid passwd!"


@pytest.mark.parametrize(
    ("log", "age", "quotes"),
    [
        ([SCRIPT_FAILED, FAULT], 9000, [SCRIPT_FAILED]),
        ([SCRIPT_FAILED, "VRRP_Script(check_api) succeeded"], 0, []),
        ([FAULT, "(VI_1) Entering BACKUP STATE"], 0, []),
        ([SCRIPT_FAILED, "Starting Keepalived v2.2.8"], 0, []),
        ([NO_ADDRESS, FAULT], 9000, [NO_ADDRESS]),
        ([NO_ADDRESS, FAULT, "(VI_1) Entering BACKUP STATE"], 0, []),
        ([UNSAFE_SCRIPT, "Disabling track script check due to insecure"], 0, [UNSAFE_SCRIPT]),
        ([BAD_ADVERT], 0, [BAD_ADVERT]),
        ([BAD_ADVERT], 9000, []),
        (["(Line 9) invalid value 'hunter2' of auth_pass"], 0, []),
    ],
)
def test_the_state_that_keepalived_has_not_left(log, age, quotes):
    lines = reduce_keepalived_journal([LogEntry(0.0, text) for text in log], age)
    assert [line.quote for line in lines] == quotes


@pytest.mark.parametrize(
    ("log", "cause"),
    [
        (["VRRP_Script(check_api) timed_out", FAULT], "times-out"),
        (["VRRP_Script(check_api) timed_out", "VRRP_Script(check_api) succeeded"] * 2, "times-out"),
        ([SCRIPT_FAILED, FAULT], "fails"),
        ([UNSAFE_SCRIPT], "disabled"),
    ],
)
def test_the_cause_in_keepaliveds_check_is_named(log, cause):
    lines = reduce_keepalived_journal([LogEntry(0.0, text) for text in log], 0)
    assert lines[0].cause.name == f"keepalived-check-{cause}"


def test_an_error_id_selects_its_own_line():
    journal = [
        LogEntry(0.0, 'level=error msg="etcd-snapshot error ID 107: the gearbox is jammed"'),
        LogEntry(900.0, 'level=error msg="etcd-snapshot error ID 1076: no space left on device"'),
    ]
    (line,) = reduce_topic(journal, Topic.SNAPSHOTS, "107")
    assert "gearbox" in line.quote
    assert not reduce_topic(journal, Topic.SNAPSHOTS, "10")


def test_a_servers_unknown_error_about_a_node_is_quoted_but_not_suspected():
    journal = [LogEntry(0.0, 'level=error msg="the gearbox of agent-1 is jammed"')]
    (line,) = reduce_refusals(Log.JOURNAL, journal, ["agent-1"], 0.0)
    assert not Refusal("server-1", line).interpret().cause
    assert not reduce_refusals(Log.JOURNAL, journal, ["agent-2"], 0.0)


@pytest.mark.parametrize("shorten", [excerpt, quote_error, format_quote])
@pytest.mark.parametrize("name", ["StatefulSet/logs", 'Deployment.apps "web"', 'secrets "key"'])
def test_a_shortened_quote_keeps_the_objects_name_and_the_reason(shorten, name):
    for wrappers in range(40):
        quote = shorten(f"{'step failed: ' * wrappers}{name} is invalid: {'field, ' * 60}jammed")
        assert name in quote
        assert "jammed" in quote
        assert len(quote) <= 480
