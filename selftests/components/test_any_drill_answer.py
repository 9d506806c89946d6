"""Fuzz tests: every parser that drills use returns a value or raises `ParseError`."""

import json
from collections.abc import Callable

import pytest

from rke2_acceptance.cluster.queries.host.machine import parse_boot_id
from rke2_acceptance.cluster.queries.kube.model import parse_list
from rke2_acceptance.cluster.queries.kube.workloads import Budget, ReplicaSet
from rke2_acceptance.components.control_plane.outage import parse_mounts
from rke2_acceptance.components.etcd.snapshots import parse_snapshot_list
from rke2_acceptance.components.etcd.status import parse_member_statuses
from rke2_acceptance.components.nodes.journal import parse_journal, parse_pod_log
from rke2_acceptance.components.nodes.server_ports import parse_listeners
from rke2_acceptance.components.restore_drill.snapshot import parse_marker
from rke2_acceptance.components.restore_drill.verification import parse_pod_sandboxes
from rke2_acceptance.components.restore_drill.workloads_before_restore import (
    parse_cni_daemonsets,
    parse_namespace_names,
    parse_object_names,
)
from rke2_acceptance.components.secrets.encryption import parse_encryption_status
from rke2_acceptance.drills.units import (
    parse_leftover_units,
    parse_server_services,
    parse_transient_units,
)
from selftests.components import k3s
from selftests.components.control_plane.test_fault_proof import LISTENERS, ROOT
from selftests.components.etcd.test_etcd_status import endpoint, statuses
from selftests.components.fuzzing import ParserFuzzTests
from selftests.components.restore_drill.test_journal import ETCD, STARTED
from selftests.components.restore_drill.test_occupancy import (
    BUILT_IN,
    daemonset,
    kube_object,
    namespaces,
)
from selftests.components.restore_drill.test_restore import SANDBOXES, config_map
from selftests.components.secrets.test_encryption import TEXT, status
from selftests.components.texts import CPS, items, unit
from selftests.components.workers.test_drains import CONTROLLERS, budgets
from selftests.components.workers.test_reboot import NEW
from selftests.drills.test_drill_units import shown

SERVICES = unit("keepalived.service") + "\n" + unit("rke2-server.service")
STEP = shown("a.service", "loaded", "active", "exited", Result="success", ExecMainStatus="0")
BUDGETS = budgets(
    {"matchLabels": {"a": "b"}, "matchExpressions": [{"key": "c", "operator": "Exists"}]},
    disruptionsAllowed=0,
)
ROWS = k3s.runs("snapshot", r"^etcd-snapshot ls -o json$")[0][1].stdout

SAMPLES: dict[str, tuple[Callable[[str], object], str]] = {
    "services": (parse_server_services, SERVICES),
    "step": (lambda text: parse_transient_units(text, "a.service"), STEP),
    "leftovers": (parse_leftover_units, "rke2-undo-x.timer loaded active waiting x y\n"),
    "etcd status": (parse_member_statuses, statuses(map(endpoint, CPS))),
    "listeners": (parse_listeners, LISTENERS),
    "mounts": (parse_mounts, ROOT),
    "objects": (parse_object_names, items([kube_object("PersistentVolumeClaim", "a", "b")])),
    "networks": (parse_cni_daemonsets, items([daemonset("cilium", "/etc/cni/net.d")])),
    "namespaces": (parse_namespace_names, namespaces(*BUILT_IN)),
    "marker": (parse_marker, config_map()),
    "sandboxes": (parse_pod_sandboxes, json.dumps({"items": SANDBOXES})),
    "snapshots": (parse_snapshot_list, ROWS),
    "encryption": (parse_encryption_status, status().stdout),
    "encryption as text": (parse_encryption_status, TEXT),
    "journal": (parse_journal, STARTED),
    "log of a pod": (parse_pod_log, ETCD),
    "budgets": (lambda text: parse_list(text, Budget), BUDGETS),
    "controllers": (lambda text: parse_list(text, ReplicaSet), CONTROLLERS),
    "boot id": (parse_boot_id, f"{NEW}\n"),
}


@pytest.mark.parametrize("name", SAMPLES)
def test_every_sample_is_parsed(name):
    parse, text = SAMPLES[name]
    parse(text)


class TestAnyAnswer(ParserFuzzTests):
    samples = SAMPLES
