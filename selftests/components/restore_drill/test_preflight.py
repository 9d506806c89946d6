"""Tests of the preconditions that are checked before a restore stops any server."""

import hashlib
import os
from pathlib import Path

import pytest

from rke2_acceptance.cluster.queries.results import Unknown
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.etcd.status import EtcdClusterStatus, MemberStatus, NodeStatusView
from rke2_acceptance.components.nodes.private_files import PrivateFile
from rke2_acceptance.components.nodes.rke2 import AppliedServers, Rke2ClusterConfig, Rke2NodeConfig
from rke2_acceptance.components.restore_drill.preflight import (
    ServerSetup,
    ServerSetups,
    check_restore_path,
    check_setup_allows_reset,
    check_space_for_databases,
    check_token_matches,
)
from selftests.components.drill_world import node
from selftests.components.real_shell import ShellClient
from selftests.components.world import wetopi

HOST = "rke-cp01"
UNIT = """# /usr/local/lib/systemd/system/rke2-server.service
[Service]
Type=notify
EnvironmentFile=-/etc/default/%N
EnvironmentFile=-/etc/sysconfig/%N
EnvironmentFile=-/usr/local/lib/systemd/system/%N.env
KillMode=process
ExecStartPre=-/sbin/modprobe overlay
ExecStart=/usr/local/bin/rke2 server
ExecStopPost=-/bin/sh -c "systemd-cgls /system.slice/%n | grep kubelet"
"""
UNIT_FILE = PrivateFile("unit", UNIT.encode())
SECRET = "hu:s:h:h"
DIGEST = hashlib.sha256(SECRET.encode()).hexdigest()


@pytest.mark.parametrize(
    ("path", "passes"),
    [
        ("/var/lib/rancher/rke2/server/db/snapshots/x", True),
        ("", False),
        ("x", False),
        ("/tmp/x", False),
        ("/var/lib/rancher/rke2/../x", False),
        ("/var/lib/rancher/rke2/server/db/snapshots/x.zip", False),
    ],
)
def test_a_restore_path(path, passes):
    assert (check_restore_path(path) == ()) is passes


def check_setup(unit=UNIT, variables=frozenset(), values=None):
    settings = Rke2NodeConfig(HOST, None, {"cni": ("none",)} if values is None else values)
    configuration = Rke2ClusterConfig((settings,), AppliedServers(frozenset({HOST})))
    return check_setup_allows_reset(
        configuration,
        ServerSetup(HOST, PrivateFile("unit", unit.encode()), variables, DIGEST),
        node(HOST),
    )


@pytest.mark.parametrize(
    "unit",
    [
        UNIT,
        UNIT + "\n# /etc/systemd/system/rke2-server.service.d/proxy.conf\n"
        '[Service]\nEnvironment="HTTPS_PROXY=http://x" NO_PROXY=y\n',
        UNIT + "ExecStart=\nExecStart=/opt/rke2/bin/rke2 server\n",
        UNIT + "EnvironmentFile=\nEnvironmentFile=/etc/default/rke2-server\n",
        UNIT.replace("rke2 server\n", "rke2 \\\n  server\n"),
    ],
)
def test_standard_unit_passes(unit):
    assert check_setup(unit) == ()


@pytest.mark.parametrize(
    ("unit", "expected_text"),
    [
        (
            UNIT.replace("rke2 server", "rke2 server --server https://x"),
            "expected only `rke2 server`",
        ),
        (UNIT.replace("rke2 server", "rke2 agent"), "expected only `rke2 server`"),
        (UNIT + "ExecStart=/usr/local/bin/rke2 server\n", "expected only `rke2 server`"),
        (UNIT + "Environment=RKE2_URL=https://x RKE2_TOKEN=t\n", "`RKE2_TOKEN, RKE2_URL`"),
        (UNIT + "Environment=K3S_TOKEN=t AWS_REGION=x\n", "`AWS_REGION, K3S_TOKEN`"),
    ],
)
def test_unit_settings_that_the_reset_would_miss_fail(unit, expected_text):
    (finding,) = check_setup(unit)
    assert expected_text in finding
    assert finding.startswith("rke-cp01: ")


@pytest.mark.parametrize(
    ("variables", "passes"),
    [
        (frozenset({"HTTP_PROXY", "RKE2_TOKEN", "CONTAINERD_LOG_LEVEL"}), True),
        (frozenset({"RKE2_URL"}), False),
        (frozenset({"RKE2_CONFIG_FILE"}), False),
        (frozenset({"RKE2_DATA_DIR"}), False),
        (frozenset({"RKE2_CLUSTER_RESET_RESTORE_PATH"}), False),
        (frozenset({"RKE2_ETCD_S3"}), False),
        (frozenset({"AWS_ACCESS_KEY_ID"}), False),
    ],
)
def test_variables_that_change_the_reset_fail(variables, passes):
    assert (check_setup(variables=variables) == ()) is passes


@pytest.mark.parametrize(
    ("values", "expected_text"),
    [
        ({"server": ("https://10.72.0.20:9345",)}, "sets `server` to `https://10.72.0.20:9345`"),
        ({"etcd-s3": ("True",)}, "sets `etcd-s3`"),
        ({"etcd-s3": ("False",)}, ""),
        ({"server": ()}, ""),
    ],
)
def test_config_keys_that_change_the_reset_fail(values, expected_text):
    findings = check_setup(values=values)
    assert bool(findings) is bool(expected_text)
    assert expected_text in "".join(findings)


def test_unreadable_setup_is_inconclusive():
    with pytest.raises(InconclusiveError, match="no answer"):
        check_setup(values=Unknown("rke-cp01: no answer"))
    with pytest.raises(InconclusiveError, match="it has no ExecStart"):
        check_setup("[Service]\n")
    empty = Rke2ClusterConfig((), AppliedServers(frozenset()))
    setup = ServerSetup(HOST, UNIT_FILE, frozenset(), DIGEST)
    with pytest.raises(InconclusiveError, match="was not read"):
        check_setup_allows_reset(empty, setup, node(HOST))
    assert check_setup("[Service]\n", values={"server": ("x",)})


@pytest.mark.parametrize("text", [f"K10{DIGEST}::server:{SECRET}\n", f"\ufeff{SECRET}\r\n", SECRET])
def test_the_same_token_in_either_form(tmp_path, text):
    file = tmp_path / "node-token"
    file.write_text(text)
    assert check_token_matches(ServerSetup(HOST, UNIT_FILE, frozenset(), DIGEST), file) == ()


def test_different_token_fails(tmp_path):
    file = tmp_path / "node-token"
    file.write_text(f"K10{DIGEST}::server:other")
    setup = ServerSetup(HOST, UNIT_FILE, frozenset(), DIGEST)
    (finding,) = check_token_matches(setup, file)
    assert "differs from the workstation's" in finding
    assert "other" not in finding
    empty = ServerSetup(HOST, UNIT_FILE, frozenset(), "")
    assert "is empty" in check_token_matches(empty, file)[0]


def test_unreadable_workstation_token_is_inconclusive(tmp_path):
    setup = ServerSetup(HOST, UNIT_FILE, frozenset(), DIGEST)
    os.mkfifo(tmp_path / "pipe")
    for path in (None, tmp_path / "absent", tmp_path, tmp_path / "pipe", Path("/dev/zero")):
        with pytest.raises(InconclusiveError):
            check_token_matches(setup, path)


def progress(size):
    member = MemberStatus(
        "https://10.72.0.21:2379", 1, 2, 2, 3, 4, 4, size, "3.6.14", learner=False
    )
    return NodeStatusView(HOST, EtcdClusterStatus(HOST, (member,)))


def test_space_for_three_databases_is_required():
    free = {"rke-cp01": 300, "rke-cp02": 299}
    views = (progress(50), progress(100), NodeStatusView("rke-cp03", Unknown("x")))
    (finding,) = check_space_for_databases(free, views, wetopi())
    assert finding.startswith("rke-cp02: ")
    with pytest.raises(InconclusiveError, match="no etcd member"):
        check_space_for_databases(free, (NodeStatusView(HOST, Unknown("x")),), wetopi())


def test_a_unit_file_whose_quotes_are_open_is_refused():
    with pytest.raises(InconclusiveError, match="a quote is not closed"):
        check_setup(f'{UNIT}Environment="A=b\n')


@pytest.mark.parametrize(
    ("content", "passes"),
    [(None, True), ("HOME=/root\nNO_PROXY=x\n", True), ("RKE2_TOKEN=CANARY\n", False)],
)
def test_another_environment_file_fails_only_if_it_configures_rke2(tmp_path, content, passes):
    shell = ShellClient(tmp_path)
    if content is not None:
        shell.write("rke2-server.env", content)
    setup = ServerSetups(wetopi(), shell).on_node(node(HOST))
    settings = Rke2NodeConfig(HOST, None, {})
    configuration = Rke2ClusterConfig((settings,), AppliedServers(frozenset({HOST})))
    findings = check_setup_allows_reset(configuration, setup, node(HOST))
    assert ["it sets `RKE2_TOKEN`" in finding for finding in findings] == ([] if passes else [True])


def test_the_configuration_of_another_server_does_not_count():
    settings = (
        Rke2NodeConfig("rke-cp02", None, {}),
        Rke2NodeConfig(HOST, None, {"server": ("x",)}),
    )
    configuration = Rke2ClusterConfig(settings, AppliedServers(frozenset({HOST})))
    setup = ServerSetup(HOST, UNIT_FILE, frozenset(), DIGEST)
    (finding,) = check_setup_allows_reset(configuration, setup, node(HOST))
    assert "sets `server`" in finding


def test_the_server_s_token_is_read_from_its_file(tmp_path):
    shell = ShellClient(tmp_path)
    shell.write("data/server/token", f"K10{DIGEST}::server:{SECRET}\n")
    assert ServerSetups(wetopi(), shell).on_node(node(HOST)).token_sha256 == DIGEST


def test_a_unit_that_was_not_printed_completely_is_inconclusive(tmp_path):
    shell = ShellClient(tmp_path)
    shell.write("bin/systemctl", f"#!/bin/sh\ncat {tmp_path}/unit\nexit 1\n")
    with pytest.raises(InconclusiveError):
        ServerSetups(wetopi(), shell).on_node(node(HOST))


def test_the_unit_is_read_as_a_secret_because_it_may_contain_a_token(tmp_path):
    shell = ShellClient(tmp_path)
    ServerSetups(wetopi(), shell).on_node(node(HOST))
    (request,) = (item for item in shell.requests if item.command.startswith("systemctl cat "))
    assert request.secret
