"""What each part of `preflight` reports if its subject is missing, forbidden or empty.

The table has a row for every request that a run sends, and for every fact of a host. A new part
fails the tests at the end of this file until it has a row.
"""

import ast
import json
import re
import sys
import time
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.cluster.queries.context import Context
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand, HttpResponse
from rke2_acceptance.components.nodes.private_files import PrivateFile
from rke2_acceptance.components.nodes.start_rules.host_facts import build_script
from rke2_acceptance.components.nodes.start_rules.host_rules import check_host
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.lab.server import LabSettings
from rke2_acceptance.operations import preflight
from rke2_acceptance.operations.preflight import paths
from rke2_acceptance.operations.preflight.check import check_machines
from rke2_acceptance.operations.preflight.machines import PreflightRequest
from rke2_acceptance.operations.preflight.pod_network import DEFAULT_PORTS
from selftests.components.nodes.stock_hosts import CONTROLLERS, DATA_DIR, build_host, units
from selftests.in_process_client import InProcessClient
from selftests.operations.health.harness import serve_lab
from selftests.operations.preflight.described import MANIFEST, make_chart_config

FAIL = "FAIL"
UNKNOWN = "UNKNOWN"
WARN = "WARN"
NOTED = "not checked"
MEASURED = "measured"
"""The reply is a true answer, such as an empty list of missing files, and nothing is reported."""
CONDITIONS = ("missing", "forbidden", "empty")
ALL_UNKNOWN = (UNKNOWN, UNKNOWN, UNKNOWN)
ALL_NOTED = (NOTED, NOTED, NOTED)

# Each part has the pattern of its requests, and its result under each of the conditions.
PARTS = {
    "unit and settings": ("systemctl cat .*; for path", ALL_UNKNOWN),
    "host facts": ("end module-overlay", ALL_UNKNOWN),
    "identity": ("uname -n", ALL_UNKNOWN),
    "release": ("rke2 --version", ALL_NOTED),
    "tokens, CA and node password": ("/etc/rancher/node/password", ALL_UNKNOWN),
    "unit's variables": ("for path in /etc/default/", ALL_UNKNOWN),
    "existence of files": (r'\[ -e "\$path" \] \|\| echo', (UNKNOWN, UNKNOWN, MEASURED)),
    "named files": ("for path in /etc/rancher/rke2/registries.yaml;", ALL_UNKNOWN),
    "kubelet's drop-ins": ("kubelet.conf.d", ALL_UNKNOWN),
    "kernel parameters": ("cat /proc/sys/", (UNKNOWN, UNKNOWN, FAIL)),
    "sysctl files": ("for path in /etc/sysctl.conf", ALL_UNKNOWN),
    "etcd's account": ("getent (passwd|group)", ALL_UNKNOWN),
    "etcd's members": ("member list", ALL_NOTED),
    # Only the repair filter reads these, to look for a second cluster. They decide no finding.
    "etcd's metrics": (":2381/metrics", (MEASURED, MEASURED, MEASURED)),
    "supervisor": ("curl .* -k .*/cacerts", (UNKNOWN, UNKNOWN, FAIL)),
    "supervisor's certificate": ("curl .*--cacert .*/cacerts", (UNKNOWN, UNKNOWN, NOTED)),
    "image archives": ("agent/images", (UNKNOWN, UNKNOWN, MEASURED)),
    "registry": ("curl .*/v2/", (UNKNOWN, UNKNOWN, FAIL)),
    "Node": ("^/api/v1/nodes/", (MEASURED, UNKNOWN, UNKNOWN)),
    "node password": ("node-password.rke2", (MEASURED, UNKNOWN, UNKNOWN)),
    "manifests": (f"for path in {MANIFEST}", ALL_NOTED),
    "HelmChartConfig": ("/helmchartconfigs/", (MEASURED, NOTED, NOTED)),
    "interfaces and ports": ("ss -Hltun", ALL_UNKNOWN),
    "connections": ("^for a in ", ALL_UNKNOWN),
    "counters": ("/proc/net/snmp", ALL_UNKNOWN),
    "bursts": ("send-bursts", ALL_UNKNOWN),
}


def get_text(request):
    return request.command if isinstance(request, HostCommand) else request.path


def build_reply(request, condition):
    """Return the reply of a missing program or object, a refusal, or nothing."""
    now = datetime.now(UTC)
    if isinstance(request, HostCommand):
        refusal = (126, b"sh: 1: Permission denied")
        if request.command.startswith("sudo "):
            refusal = (1, b"sudo: a password is required")
        replies = {"missing": (127, b"sh: 1: not found"), "forbidden": refusal, "empty": (0, b"")}
        status, stderr = replies[condition]
        return CommandResult(request, status, b"", stderr, now, 0)
    status = {"missing": 404, "forbidden": 403, "empty": 200}[condition]
    reason = "NotFound" if condition == "missing" else "Forbidden"
    body = {"kind": "Status", "reason": reason, "details": {"name": request.path.split("/")[-1]}}
    return HttpResponse(
        request, status, b"" if status == 200 else json.dumps(body).encode(), now, 0
    )


class Client(InProcessClient):
    """Replaces the replies to one part. The lab is asked only once for each reply that is fixed."""

    def __init__(self, lab, pattern, condition):
        super().__init__(lab.cluster, lab.server, lab.loop)
        self._replies = lab.replies
        self._pattern = pattern
        self._condition = condition

    def _send_in_parallel(self, requests, *, show_progress=False):
        results = {}
        for request in requests:
            text = get_text(request)
            if self._pattern and re.search(self._pattern, text):
                results[request] = build_reply(request, self._condition)
            elif request in self._replies and not re.search("/proc/net/snmp|send-bursts", text):
                results[request] = self._replies[request]
        remaining = [request for request in requests if request not in results]
        answers = dict(super()._send_in_parallel(remaining, show_progress=show_progress))
        self._replies.update(answers)
        return (results | answers).items()


def run(lab, pattern="", condition=""):
    """Return the levels and codes of the findings, and the portions that were not checked."""
    client = Client(lab, pattern, condition)
    clock = SimpleNamespace(monotonic=time.monotonic, sleep=lambda _: None)
    ctx = Context(lab.cluster, client, "preflight", datetime.now(UTC), {})
    try:
        with patch.object(paths, "time", clock):
            findings = check_machines(ctx, lab.request)
    finally:
        client.close()
    reported = {(finding.level, finding.code, finding.where) for finding in findings}
    return reported | {(NOTED, *item) for item in ctx.facts.get("left_out", {}).items()}


def run_with_separate_cilium(lab, condition):
    """Return what `run` does if Cilium was installed neither by RKE2 nor by the runbook."""
    cluster = replace(lab.cluster, parts=lab.cluster.parts - {Part.RUNBOOK_SITE})
    files = dict(lab.request.config_files)
    files["rke-cp01"] = [*files["rke-cp01"], PrivateFile("cni.yaml", b"cni: none")]
    request = replace(lab.request, config_files=files)
    changes = {"cluster": cluster, "request": request, "replies": dict(lab.replies)}
    return run(SimpleNamespace(**vars(lab) | changes), "/configmaps/cilium-config", condition)


def write_scenario(directory):
    """Return a scenario in which a stopped, hardened server and a new agent use every part."""
    parameters = {
        "vm/overcommit_memory": 1,
        "vm/panic_on_oom": 0,
        "kernel/panic": 10,
        "kernel/panic_on_oops": 1,
    }
    files = [("rke-cp03", f"/proc/sys/{name}", f"{value}") for name, value in parameters.items()]
    files.append(("rke-cp03", f"{DATA_DIR}/server/db/etcd/member/wal/0.wal", ""))
    files.append(("rke-cp01", MANIFEST, make_chart_config("canal", "calico: {vethuMTU: 1400}")))
    faults = [{"file-on-host": {"host": host, "path": path, "text": t}} for host, path, t in files]
    faults.append({"start-fails": {"node": "rke-cp03"}})
    path = directory / "scenario.yaml"
    path.write_text(json.dumps({"name": "every part", "faults": faults}))
    return load_scenario(path)


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    """Provide the lab, with what a run reports there and the functions that it calls."""
    directory = tmp_path_factory.mktemp("unmeasured")
    settings = LabSettings(directory / "lab", (write_scenario(directory),), 6, Phase.from_name("c"))
    with serve_lab(settings) as (server, path, loop):
        cluster = replace(load_inventory(path), ssh_config=path.with_name("ssh_config"))
        host_files = server.world.hosts["rke-cp03"].files
        for database in ("/etc/passwd", "/etc/group"):
            host_files.add_file(database, host_files.read(database) + b"etcd:x:998:998::/:\n")
        token = f"token: {server.world.seed.join_secret}\n"
        join = f"{token}server: https://10.72.0.21:9345\n"
        configs = {"rke-cp01": token, "rke-cp03": f"{join}profile: cis", "rke-platform01": join}
        files = {
            name: [PrivateFile("config.yaml", text.encode())] for name, text in configs.items()
        }
        request = PreflightRequest(("rke-cp03", "rke-platform01"), config_files=files)
        lab = SimpleNamespace(
            cluster=cluster, server=server, loop=loop, request=request, replies={}, called=set()
        )
        previous = sys.getprofile()
        sys.setprofile(lambda frame, *_: lab.called.add(frame.f_code.co_qualname))
        try:
            lab.baseline = run(lab)
            run_with_separate_cilium(lab, "missing")
        finally:
            sys.setprofile(previous)
        lab.sent = set(map(get_text, lab.replies))
        yield lab


def summarize(reported):
    """Return the most severe of the results."""
    levels = {row[0] for row in reported}
    return next((level for level in (FAIL, UNKNOWN, WARN, NOTED) if level in levels), MEASURED)


@pytest.mark.thorough
@pytest.mark.parametrize("part", PARTS)
def test_a_part_that_measures_nothing_does_not_pass(lab, part):
    pattern, expected = PARTS[part]
    results = (run(lab, pattern, condition) - lab.baseline for condition in CONDITIONS)
    assert tuple(map(summarize, results)) == expected


@pytest.mark.thorough
@pytest.mark.parametrize("condition", CONDITIONS)
def test_options_of_cilium_that_were_not_read_are_not_checked(lab, condition):
    reported = run_with_separate_cilium(lab, condition)
    assert (NOTED, "the pod network's paths", DEFAULT_PORTS.format("Cilium")) in reported


# The commands of the facts run as root and hide their errors, so a refusal is an exit status.
FACT_REPLIES = {"missing": (127, ""), "forbidden": (126, ""), "empty": (0, "")}
EMPTY_IS_MEASURED = (UNKNOWN, UNKNOWN, MEASURED)
MODULES = ("overlay", "nf_conntrack", "vxlan", "br_netfilter", "nft_compat", "xt_comment", "ip_set")
FACTS = {
    # A module that is loaded prints nothing, and so does a search without a match.
    **{f"module-{name}": EMPTY_IS_MEASURED for name in MODULES},
    **dict.fromkeys(
        ("cpu-flags", "forwarding", "drivers", "resolvers", "localhost", "paths", "ca"),
        EMPTY_IS_MEASURED,
    ),
    **dict.fromkeys(("listeners", "listener-units", "ipv6-routes"), EMPTY_IS_MEASURED),
    "cloud-setup-test": (UNKNOWN, UNKNOWN, FAIL),
    **dict.fromkeys(("kernel", "apparmor_parser", "nonlocal-bind"), (UNKNOWN, UNKNOWN, FAIL)),
    **dict.fromkeys(("iptables", "unmanaged-devices", "charts"), (UNKNOWN, UNKNOWN, WARN)),
    **dict.fromkeys(("memory", "cpus", "units", "addresses", "ipv4-routes"), ALL_UNKNOWN),
    **dict.fromkeys(("synchronized", "time", "mount", "free-space"), ALL_UNKNOWN),
}
NOT_FOR_HOST_RULES = {"links", "template-actions", "chart-configs"}
"""The examination of a failed node reads the first two. test_pod_network.py covers the last."""


def judge_host(changes):
    """Return the findings for a host whose state and settings make the rules read every fact."""
    facts = {
        "units": units(rke2_server="installed", NetworkManager="running", nm_cloud_setup="enabled"),
        "unmanaged-devices": "/etc/NetworkManager/conf.d/rke2.conf:unmanaged-devices=cali*",
        "charts": "config.yaml:kind: HelmChartConfig\nconfig.yaml:  name: rke2-canal",
        "nonlocal-bind": "/proc/sys/net/ipv4/ip_nonlocal_bind:1",
        "paths": f"{CONTROLLERS}\n{DATA_DIR}/server/db/etcd",
    }
    settings = {"disable-kube-proxy": "true", "bind-address": "192.168.1.99"}
    host = build_host(facts | changes, settings, ca_hash="a" * 64)
    return {(finding.level, finding.code) for finding in check_host(host, has_run=False)}


@pytest.mark.parametrize("fact", FACTS)
def test_a_fact_that_was_not_read_does_not_pass(fact):
    baseline = judge_host({})
    results = (judge_host({fact: FACT_REPLIES[condition]}) - baseline for condition in CONDITIONS)
    assert tuple(map(summarize, results)) == FACTS[fact]


def test_every_fact_has_a_row():
    names = re.findall(r"; end ([\w-]+) \$\?", build_script("rke2-server", DATA_DIR))
    assert set(names) == FACTS.keys() | NOT_FOR_HOST_RULES


@pytest.mark.thorough
def test_every_request_has_a_row(lab):
    assert not [row for row in lab.baseline if row[0] in {FAIL, UNKNOWN}]
    patterns = [pattern for pattern, _ in PARTS.values()]
    assert not [text for text in lab.sent if not re.search("|".join(patterns), text)]
    assert not [key for key in patterns if not any(re.search(key, text) for text in lab.sent)]


@pytest.mark.thorough
def test_the_run_reaches_every_function_that_can_send_a_request(lab):
    senders = {
        node.name
        for path in Path(preflight.__file__).parent.glob("*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.FunctionDef)
        and ast.unparse(node.returns).startswith(("Query[", "Generator["))
    }
    assert senders
    assert senders <= {name.rpartition(".")[2] for name in lab.called}
