"""Tests of testinfra's `host` over the bastion connection."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext

import pytest

from rke2_acceptance.cluster.transport.host import ClusterHost
from rke2_acceptance.common.findings.verdicts import CheckFailedError, InconclusiveError


@pytest.fixture
def cp01(site):
    nested = "sudo -n /bin/sh -c 'sudo -n -u etcd /bin/sh -c id'"
    site.cp01.answers = dict.fromkeys(("id", "sudo -n /bin/sh -c id", nested), (0, b"", b""))
    return ClusterHost(site.client(), "rke-cp01")


def test_run_keeps_streams_apart_and_255_is_an_exit_code(cp01):
    result = cp01.run("exit %s", "255")
    assert (result.rc, result.stdout_bytes, result.stderr_bytes) == (255, b"out\n", b"err\n")
    assert result.stdout == "out\n"


def test_modules_work(site, cp01):
    site.cp01.answers = {
        "test -e /etc/hosts": (0, b"", b""),
        "test -e /etc/none": (1, b"", b""),
        "stat -Lc %a /etc/hosts": (0, b"644\n", b""),
        "stat -Lc %F -- /etc/none": (1, b"", b"stat: No such file or directory\n"),
        "systemctl is-active keepalived": (0, b"active\n", b""),
    }
    assert cp01.file("/etc/hosts").exists
    assert not cp01.file("/etc/none").exists
    assert cp01.file("/etc/hosts").mode == 0o644
    command_count = len(site.cp01.commands)
    assert cp01.service("keepalived").is_running
    assert len(site.cp01.commands) == command_count + 1


def test_sudo_never_asks_for_a_password(site, cp01):
    with cp01.sudo():
        cp01.run("id")
        with cp01.sudo("etcd"):
            cp01.run("id")
    cp01.run("id")
    assert site.cp01.commands == [
        "sudo -n /bin/sh -c id",
        "sudo -n /bin/sh -c 'sudo -n -u etcd /bin/sh -c id'",
        "id",
    ]


def test_a_lost_connection_is_inconclusive(cp01):
    with pytest.raises(InconclusiveError, match="the connection was lost after"):
        cp01.run("cut")


def test_invalid_utf_8_is_inconclusive_when_read_as_text(cp01):
    result = cp01.run("out 3")
    assert result.stdout_bytes == b"\xff\xff\xff"
    with pytest.raises(InconclusiveError, match="not UTF-8"):
        _ = result.stdout


def test_output_beyond_the_cap_is_inconclusive(site):
    host = ClusterHost(site.client(read_cap_bytes=10), "rke-cp01")
    with pytest.raises(
        InconclusiveError, match=r"printed 90 bytes more than .*limits.read_cap_bytes"
    ):
        host.run("out 100")


def test_results_are_recorded_as_evidence(site):
    client = site.client()
    host = ClusterHost(client, "rke-cp01")
    host.run("exit 3")
    (result,) = client.pop_evidence()
    assert getattr(result, "rc", None) == 3
    assert client.bastion.connections == 1


def test_sudo_in_the_test_covers_its_threads(site, cp01):
    with ThreadPoolExecutor(1) as pool:
        with cp01.sudo():
            pool.submit(cp01.run, "id").result()
        pool.submit(cp01.run, "id").result()
    assert site.cp01.commands == ["sudo -n /bin/sh -c id", "id"]


def test_sudo_in_another_thread_covers_only_that_thread(site, cp01):
    block = cp01.sudo()
    with ThreadPoolExecutor(1) as pool:
        pool.submit(block.__enter__).result()
        cp01.run("id")
        pool.submit(cp01.run, "id").result()
    assert site.cp01.commands == ["id", "sudo -n /bin/sh -c id"]


NOT_FOUND = b"bash: line 1: smartctl: command not found\n"


def test_a_command_that_did_not_run_is_unknown_even_if_the_test_catches_that(site, cp01):
    site.cp01.answers = {
        "smartctl": (127, b"", NOT_FOUND),
        "smartctl 2>/dev/null": (127, b"", b""),
        "smartctl | wc -l": (0, b"0\n", NOT_FOUND),
        "smartctl 2>&1 | head": (0, NOT_FOUND, b""),
        "sh -c smartctl | grep x": (1, b"", b"/bin/sh: 1: smartctl: not found\n"),
        "/sbin/x | cat": (0, b"", b"bash: line 1: /sbin/x: No such file or directory\n"),
        "sudo smartctl": (1, b"", b"sudo: smartctl: command not found\n"),
        "./script": (126, b"", b"bash: line 1: ./script: Permission denied\n"),
    }
    for command in site.cp01.answers:
        with pytest.raises(
            InconclusiveError, match=r"is not installed|cannot be executed"
        ) as raised:
            cp01.run(command)
        assert "without a password" not in str(raised.value)
    assert len(cp01.backend.client.inconclusive_requests) == len(site.cp01.answers)


def test_a_command_that_ran_and_failed_is_a_result(site, cp01):
    site.cp01.answers = {
        "command -v smartctl": (127, b"", b""),
        "type smartctl": (1, b"", b"bash: line 1: type: smartctl: not found\n"),
        "ls /usr/bin/x": (2, b"", b"ls: cannot access '/usr/bin/x': No such file or directory\n"),
        "echo > /etc/x": (1, b"", b"bash: line 1: /etc/x: Permission denied\n"),
    }
    assert all(cp01.run(command).failed for command in site.cp01.answers)
    site.cp01.answers = {"smartctl": (127, b"", NOT_FOUND)}
    assert cp01.run_expect([127], "smartctl").rc == 127


@pytest.mark.parametrize("login_may_switch", [True, False])
def test_another_accounts_sudo_rights_can_be_checked(site, cp01, login_may_switch):
    denied = (1, b"", b"sudo: a password is required\n")
    site.cp01.answers = {
        "sudo -n -u nobody /bin/sh -c 'sudo -n true'": denied,
        "sudo -n -u nobody /bin/sh -c true": (0, b"", b"") if login_may_switch else denied,
    }
    outcome = (
        nullcontext() if login_may_switch else pytest.raises(InconclusiveError, match="login needs")
    )
    with outcome, cp01.sudo("nobody"):
        assert cp01.run("sudo -n true").failed


def test_a_socket_that_is_bound_to_an_interface_listens(site, cp01):
    bound = ("127.0.0.53%lo:53", "[fe80::1]%eth0:546", "*%eth0:68", "[::ffff:127.0.0.1]:80")
    table = "State\n" + "".join(f"UNCONN 0 0 {address} *:*\n" for address in bound)
    site.cp01.answers = {"ss --numeric --listening --udp": (0, table.encode(), b"")}
    for address in ("127.0.0.53:53", "fe80::1:546", "0.0.0.0:68", "127.0.0.1:80"):
        assert cp01.socket(f"udp://{address}").is_listening
    assert not cp01.socket("udp://0.0.0.0:53").is_listening


def test_a_unit_that_systemd_rejects_fails(site, cp01):
    site.cp01.answers = {"systemd-analyze verify ssh.service": (1, b"", b"Unknown key\n")}
    with pytest.raises(CheckFailedError, match="Unknown key"):
        _ = cp01.service("ssh").is_valid


@pytest.mark.thorough
def test_a_timeout_names_its_limit(site):
    with pytest.raises(InconclusiveError, match=r"timed out after 0\.5 s \(limits\.command\)"):
        ClusterHost(site.logged_in_client(command=0.5), "rke-cp01").run("hang")
