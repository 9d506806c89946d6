"""The sudo password reaches only sudo, only on trusted hosts, and never after a refusal."""

import os

import pytest

from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.queries.results import is_sudo_password_required
from rke2_acceptance.cluster.transport.ssh.sudo import SudoPassword
from rke2_acceptance.session.sudo_password import load_password_file
from selftests.cluster.transport.hardened import list_hosts_that_ran, serve_hardened_lab
from selftests.cluster.transport.kube_api import assert_no_response

PASSWORD = b"lab-secret"
SERVERS = ("rke-cp01", "rke-cp02", "rke-cp03")
REFUSED_ATTEMPT = "sudo -S"


def run_on_servers(client, command, **fields):
    requests = [HostCommand(host, command, 30, **fields) for host in SERVERS]
    return list(client.send(requests).values())


def write_password(directory, content, mode=0o600):
    path = directory / "password"
    path.write_bytes(content)
    path.chmod(mode)
    return path


@pytest.fixture(scope="module")
def mixed_client(tmp_path_factory):
    """Provide a client for a cluster in which only the first server asks for a password."""
    fault = {"sudo-asks": {"host": SERVERS[0]}}
    with serve_hardened_lab(tmp_path_factory.mktemp("lab"), fault) as connect:
        yield connect(SudoPassword(PASSWORD))


@pytest.mark.parametrize("stdin", [None, b"first\nsecond"])
def test_a_command_reads_only_its_own_input(mixed_client, stdin):
    for result in run_on_servers(mixed_client, "sudo -n cat", stdin=stdin):
        assert (result.rc, result.stdout, result.stderr) == (0, stdin or b"", b"")


def test_a_command_that_prints_the_prompt_gets_no_password(mixed_client, monkeypatch):
    monkeypatch.setattr("secrets.token_hex", lambda _: "known")
    for result in run_on_servers(mixed_client, "echo known%: >&2; sudo -n cat", stdin=b"input"):
        assert (result.stdout, result.stderr) == (b"input", b"known%:\n")


def test_a_command_without_sudo_is_not_bundled_with_privileged_ones(mixed_client):
    requests = [HostCommand(SERVERS[0], line, 30) for line in ("id -un", "sudo -n id -un")]
    mixed_client.prefetch(requests)
    assert [mixed_client.get_cached(request).stdout for request in requests] == [
        b"ubuntu\n",
        b"root\n",
    ]


def test_the_home_directory_stays_that_of_the_login(mixed_client):
    results = run_on_servers(mixed_client, "sudo -n echo ~")
    assert {result.stdout for result in results} == {b"/home/ubuntu\n"}


def test_a_custom_check_can_test_that_sudo_requires_a_password(mixed_client):
    results = run_on_servers(mixed_client, "sudo -n true", is_unprivileged=True)
    assert [result.rc for result in results] == [1, 0, 0]


@pytest.mark.thorough
def test_a_wrong_password_is_tried_once_until_its_file_changes(tmp_path):
    path = write_password(tmp_path, b"not-the-lab-one\n")
    os.utime(path, (0, 0))
    reports = tmp_path / "reports"
    with serve_hardened_lab(tmp_path, "sudo-asks") as connect:
        for message in ("refused the password", "in an earlier run"):
            for result in run_on_servers(
                connect(load_password_file(path, reports)), "sudo -n true"
            ):
                assert_no_response(result, message)
        path.write_bytes(b"\xef\xbb\xbf" + PASSWORD + b"\r\n")
        results = run_on_servers(connect(load_password_file(path, reports)), "sudo -n true")
    assert [result.rc for result in results] == [0, 0, 0]
    (record,) = reports.iterdir()
    assert list_hosts_that_ran(tmp_path, REFUSED_ATTEMPT) == [record.read_text()]


def test_a_password_is_used_without_first_trying_sudo_without_it(tmp_path):
    with serve_hardened_lab(tmp_path, "sudo-asks") as connect:
        results = run_on_servers(connect(SudoPassword(PASSWORD)), "sudo -n id -un")
    assert [result.stdout for result in results] == [b"root\n"] * 3
    assert sorted(list_hosts_that_ran(tmp_path, "sudo ")) == list(SERVERS)


@pytest.mark.thorough
@pytest.mark.parametrize("is_bundled", [False, True])
def test_without_a_password_each_host_refuses_only_once(tmp_path, is_bundled):
    privileged = [
        HostCommand(host, f"sudo -n echo {number} 2>/dev/null; sudo -n id", 30)
        for host in SERVERS
        for number in range(30)
    ]
    unprivileged = HostCommand(SERVERS[0], "id -un", 30)
    with serve_hardened_lab(tmp_path, "sudo-asks") as connect:
        client = connect()
        if is_bundled:
            client.prefetch([*privileged, unprivileged])
        results = client.send([*privileged, unprivileged])
    assert all(is_sudo_password_required(results[request]) for request in privileged)
    assert results[unprivileged].stdout == b"ubuntu\n"
    assert sorted(list_hosts_that_ran(tmp_path, "sudo ")) == list(SERVERS)
    assert not list_hosts_that_ran(tmp_path, "sudo -n id")


@pytest.mark.parametrize("answer", [True, False, None])
def test_discovered_nodes_get_the_password_only_if_confirmed(tmp_path, answer):
    confirm = None if answer is None else lambda _: answer
    password = SudoPassword(PASSWORD, confirmed_hosts=[SERVERS[0]], confirm=confirm)
    with serve_hardened_lab(tmp_path, "sudo-asks") as connect:
        named, other, _ = run_on_servers(connect(password, discovered=True), "sudo -n true")
    assert named.rc == 0
    if answer:
        assert other.rc == 0
    else:
        assert_no_response(other, "you have not confirmed")


def test_a_list_of_hosts_also_restricts_an_inventory(tmp_path):
    password = SudoPassword(PASSWORD, confirmed_hosts=[SERVERS[1]])
    with serve_hardened_lab(tmp_path, "sudo-asks") as connect:
        other, named, _ = run_on_servers(connect(password), "sudo -n true")
    assert named.rc == 0
    assert_no_response(other, "you have not confirmed")
    assert list(filter(password.is_required_on, SERVERS)) == [SERVERS[1]]


@pytest.mark.parametrize(
    ("content", "mode", "message"),
    [
        (PASSWORD, 0o644, "accessible to other users"),
        (b"\n", 0o600, "is empty"),
        (b"one\rtwo", 0o600, "several lines"),
        ("text".encode("utf-16"), 0o600, "UTF-16"),
        (b"x" * 256, 0o600, "longer than 255"),
    ],
)
def test_an_unusable_file_is_rejected(tmp_path, content, mode, message):
    with pytest.raises(pytest.UsageError, match=message):
        load_password_file(write_password(tmp_path, content, mode), tmp_path)
