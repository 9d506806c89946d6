"""Tests of the simulated hosts: permissions, missing tools and the runbook's own commands."""

import pytest

from selftests.lab.world import ETCDCTL, KUBECTL, TLS, ask, world_at

WORLD = world_at("c")
RUNBOOK_ETCDCTL = (
    "/var/lib/rancher/rke2/bin/kubectl --kubeconfig /etc/rancher/rke2/rke2.yaml -n kube-system "
    "exec etcd-rke-cp01 -- env ETCDCTL_API=3 etcdctl --endpoints=https://127.0.0.1:2379 "
    f"--cacert={TLS}/etcd/server-ca.crt --cert={TLS}/etcd/client.crt "
    f"--key={TLS}/etcd/client.key member list"
)


BUNDLED = "/var/lib/rancher/rke2/bin/kubectl get nodes"
NO_CLIENT = f"Error: open {TLS}/etcd/client.crt: no such file or directory"


@pytest.mark.parametrize(
    ("line", "rc", "message"),
    [
        # Handbook 3.2: no `env` in the container, and no client.crt either.
        (f"sudo {RUNBOOK_ETCDCTL}", 1, 'exec: "env": executable file not found in $PATH'),
        (f"sudo {RUNBOOK_ETCDCTL.replace('env ETCDCTL_API=3 ', '')}", 128, NO_CLIENT),
        (f"sudo ls {TLS}/etcd/client.crt", 0, ""),
        # Handbook 3.1: the user ubuntu cannot do these without sudo.
        ("kubectl get nodes", 127, "command not found"),
        (f"KUBECONFIG=/etc/rancher/rke2/rke2.yaml {BUNDLED}", 1, "permission denied"),
        (BUNDLED, 1, "localhost:8080 was refused"),
        ("cat /etc/rancher/rke2/config.yaml", 1, "Permission denied"),
        (f"cat {TLS}/server-ca.crt", 1, "Permission denied"),
        ("sudo -n kubectl get nodes", 1, "sudo: kubectl: command not found\n"),
        ("sudo -n -u keepalived_script true", 1, "sudo: unknown user keepalived_script\n"),
        ("systemctl stop keepalived", 1, "authentication required"),
    ],
)
def test_commands_fail_as_on_a_real_host(line, rc, message):
    result = ask(WORLD, "rke-cp01", line)
    assert (result.rc, message in result.err) == (rc, True)


def test_sudo_denied():
    world = world_at("c", ("sudo-denied", "rke-cp02"))
    result = ask(world, "rke-cp02", "sudo -n true")
    assert (result.rc, result.err) == (1, "sudo: a password is required\n")
    assert ask(world, "rke-cp01", "sudo -n true").rc == 0


def test_the_check_script_runs_for_real():
    line = "sudo -n /etc/keepalived/check_rke2_api.sh"
    assert ask(WORLD, "rke-cp02", line).rc == 0
    for fault in ("api-refused", "api-not-ready", "supervisor-down"):
        assert ask(world_at("c", (fault, "rke-cp02")), "rke-cp02", line).rc == 1
    unprivileged = line.replace("-n", "-n -u nobody")
    assert ask(WORLD, "rke-cp02", unprivileged).rc == 1


def test_the_token_never_leaves_the_host():
    line = (
        "sudo -n sed -E "
        "'/^[[:space:]]*[\"'\"'\"']?(agent-)?token[\"'\"'\"']?[[:space:]]*:/d' "
        "/etc/rancher/rke2/config.yaml"
    )
    result = ask(WORLD, "rke-cp02", line)
    assert result.rc == 0
    assert "token" not in result.out
    assert "server: https://10.72.0.20:9345" in result.out


def test_before_anything_is_applied():
    world = world_at("b")
    result = ask(world, "rke-cp02", "sudo -n find /etc/rancher/rke2 -maxdepth 1 -name config.yaml")
    assert result.rc == 1
    assert result.err.rstrip().endswith("No such file or directory")
    properties = ask(
        world, "rke-cp02", "systemctl show -p Id,LoadState,ActiveState keepalived.service"
    )
    assert properties.out == "Id=keepalived.service\nLoadState=not-found\nActiveState=inactive\n"
    assert properties.rc == 0


@pytest.mark.parametrize(
    ("line", "out", "rc"),
    [
        ("sudo -n true && sudo -n whoami && sudo -n -u nobody whoami", "root\nnobody\n", 0),
        ("systemctl stop keepalived; systemctl is-active keepalived", "active\n", 0),
        ("systemctl show -p SubState,Id,Result ssh | cut -d= -f1", "Result\nId\nSubState\n", 0),
        ("systemctl show --value -p Id -p SubState ssh", "ssh.service\nrunning\n", 0),
        ("systemctl --failed --no-legend", "", 0),
        ("id -G; id -nG", "1000 27\nubuntu sudo\n", 0),
        ("printf 'a\\nb\\nc\\nd\\n' | tail -n +2 | grep -m 2 -e b -e '[cd]'", "b\nc\n", 0),
        ("systemctl is-active rke2-agent", "inactive\n", 3),
        ("systemctl is-active nothing", "inactive\n", 4),
        ("systemctl is-active nothing keepalived", "inactive\nactive\n", 0),
        ("systemctl is-enabled rke2-server", "enabled\n", 0),
    ],
)
def test_commands_print_the_expected_output(line, out, rc):
    result = ask(WORLD, "rke-cp01", line)
    assert (result.out, result.rc) == (out, rc)


@pytest.mark.parametrize(
    "line",
    [
        *("cat -n /etc/hosts", "dd seek=1 status=none", "mv -n a b", "trap : INT", "xargs -L 1"),
        "curl --nonsense https://127.0.0.1:6443/",
        "ping -Z 10.72.0.20",
        "ip nonsense",
        f"{KUBECTL} frobnicate",
        f"{KUBECTL} get frobs",
        f"{KUBECTL} -n kube-system exec etcd-rke-cp01 -- {ETCDCTL} frob",
        "frobnicate",
        "systemctl frobnicate x",
        "stat -c %Z /etc",
        f"{KUBECTL} get --raw /apis/frob",
    ],
)
def test_unsupported_commands_are_logged(line):
    result = ask(WORLD, "rke-cp01", line)
    assert not result.known
    assert result.err or "?" in result.out


def test_a_tool_removed_by_a_fault_is_not_logged_as_unsupported():
    world = world_at("c", ("tool-missing", {"host": "wetopi-ops01", "tool": "ping"}))
    result = ask(world, "wetopi-ops01", "ping -c 1 10.72.0.20")
    assert (result.rc, result.known) == (127, True)
    assert result.err == "bash: line 1: ping: command not found\n"
