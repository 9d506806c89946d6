"""One login is extended to discovered nodes, which must prove who they are."""

import re
import subprocess
import threading
from base64 import b64encode
from concurrent.futures import Future
from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from rke2_acceptance.cluster.inventory.access import Login
from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.queries.finding_codes import FindingCode
from rke2_acceptance.cluster.queries.requests import HostCommand
from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.cluster.transport.ssh import connection, runner
from rke2_acceptance.cluster.transport.ssh.runner import MACHINE_ID_COMMAND
from selftests.cluster.transport.hosts import USER
from selftests.cluster.transport.kube_api import assert_no_response
from selftests.cluster.transport.pki import Authority
from selftests.cluster.transport.shapes import build_cluster, connect, direct, trust

pytestmark = pytest.mark.external

SECOND, MACHINE_ID = "10.72.0.22", "5" * 32


@pytest.fixture
def client(site):
    """Provide a client that has logged in to the alias `first`, behind a jump host."""
    trust(site, site.cp01, "first-key")
    (config := site.folder / "config").write_text(
        f"Host jump\n HostName 127.0.0.1\n Port {site.bastion.port}\n"
        "Host first\n HostName 10.72.0.21\n ProxyJump jump\n HostKeyAlias first-key\n"
        f"Host *\n User {USER}\n IdentityFile {site.key_file}\n"
        f" UserKnownHostsFile {site.known_hosts}\n"
    )
    cluster = build_cluster(site, Login(alias="first"), ssh_config=config, discovered=True)
    client = connect(site, replace(cluster, nodes=(replace(cluster.nodes[0], name="first"),)))
    assert site.run_command(client, "exit 0", "first").rc == 0
    return client


def discover(client, *addresses, **settings):
    """Give the first node its real name, and add a node for each address."""
    first = replace(client.cluster.nodes[0], name="rke-cp01")
    others = [
        replace(
            first,
            name=f"node{number}",
            address=IPv4Address(address),
            login=Login(alias="first", address=address),
            **settings,
        )
        for number, address in enumerate(addresses)
    ]
    client.extend(replace(client.cluster, nodes=(first, *others)))


def run_everywhere(client):
    requests = [HostCommand(node.name, "exit 0", 5) for node in client.cluster.nodes[1:]]
    return list(client.send(requests).values())


def add_addresses(site, count):
    addresses = [f"10.72.1.{number}" for number in range(count)]
    site.bastion.forwards |= {(address, 22): site.cp02.port for address in addresses}
    return addresses


def test_a_node_is_reached_the_same_way_over_the_existing_connections(site, client):
    discover(client, SECOND)
    assert [site.run_command(client, "exit 0", name).rc for name in ("rke-cp01", "node0")] == [0, 0]
    assert [len(host.connections) for host in (site.bastion, site.cp01, site.cp02)] == [1, 1, 1]
    assert client.bastion.get_login("node0") == Login(alias="first", address=SECOND)
    assert client.bastion.list_hosts_behind("rke-cp01") == []


def test_otherwise_it_is_reached_through_the_first_server(site, client):
    site.cp01.forwards[SECOND, 22] = site.bastion.forwards.pop((SECOND, 22))
    discover(client, SECOND, "10.72.0.99")
    reached, missing = run_everywhere(client)
    assert reached.rc == 0
    assert client.bastion.get_login("node0").via == "rke-cp01"
    assert client.bastion.list_hosts_behind("rke-cp01") == ["node0"]
    assert_no_response(missing, "through jump", "through rke-cp01", "Connection refused")


def test_no_login_is_tried_after_three_refusals(site, client):
    site.cp02.accepted = []
    trust(site, site.cp02, "10.72.1.*")
    discover(client, *add_addresses(site, 6))
    client = connect(site, client.cluster)
    results = run_everywhere(client)
    client.clear_cache()
    run_everywhere(client)
    assert len(site.cp02.offers) == 3
    assert {result.reason.code for result in results} == {FindingCode.LOGIN_REFUSED}
    assert sum("no login was tried" in result.reason for result in results) == 3


def test_accepted_logins_do_not_lift_the_limit(site, client):
    trust(site, site.cp02, "10.72.1.*")
    addresses, client = add_addresses(site, 16), connect(site, client.cluster)
    discover(client, *addresses[:4])
    assert [result.rc for result in run_everywhere(client)] == [0] * 4
    site.cp02.accepted, site.cp02.offers, site.cp02.auth_seconds = [], [], 0.3
    discover(client, *addresses)
    run_everywhere(client)
    assert len(site.cp02.offers) == 3


def test_the_queue_for_logins_does_not_use_up_a_commands_time(site, client):
    trust(site, site.cp02, "10.72.1.*")
    client, site.cp02.auth_seconds = connect(site, client.cluster), 0.7
    discover(client, *add_addresses(site, 15))
    requests = [HostCommand(node.name, "exit 0", 3) for node in client.cluster.nodes[1:]]
    assert [getattr(result, "rc", result) for result in client.send(requests).values()] == [0] * 15


@pytest.mark.parametrize("form", ["list", "krl", "other-krl", "missing"])
def test_revoked_host_keys_are_refused(site, client, form):
    revoked, listed = site.folder / "revoked", site.folder / "revoked.pub"
    host = client.bastion.get_host("first").connector
    blob = (host.parent if form == "other-krl" else host).host_key
    kind = blob[4 : 4 + int.from_bytes(blob[:4])].decode()
    listed.write_text(f"# A comment\n{kind} {b64encode(blob).decode()}\n")
    if form == "list":
        listed.rename(revoked)
    elif form != "missing":
        subprocess.run(["ssh-keygen", "-qk", "-f", revoked, listed], check=True)
    config = client.cluster.ssh_config
    config.write_text(f"{config.read_text()}Host first\n RevokedHostKeys {revoked}\n")
    result = site.run_command(connect(site, client.cluster), "exit 0", "first")
    if form == "other-krl":
        assert result.rc == 0
    else:
        assert_no_response(result, "cannot be read" if form == "missing" else "a revoked host key")


def test_all_unknown_host_keys_are_listed_as_a_script_that_adds_them(site, client):
    addresses = add_addresses(site, 5)
    discover(client, *addresses)
    assert {r.reason.code for r in run_everywhere(client)} == {FindingCode.UNKNOWN_HOST_KEY}
    assert site.cp02.offers == []
    _heading, *script = client.bastion.describe_unknown_host_keys()
    subprocess.run(["/bin/sh", "-ec", "\n".join(script)], check=True)
    assert [result.rc for result in run_everywhere(connect(site, client.cluster))] == [0] * 5


def test_nothing_is_sent_to_a_host_with_another_machine_id(kube, site, client):
    site.cp02.answers[MACHINE_ID_COMMAND] = (0, b"6" * 32 + b"\n", b"")
    discover(client, SECOND, machine_id=MACHINE_ID)
    for _ in range(2):
        result = site.run_command(client, "sudo -n id", "node0")
        assert_no_response(result, "was not identified as node0", "nothing was run there with sudo")
        client.clear_cache()
    assert site.cp02.commands == [MACHINE_ID_COMMAND]


class NodeShell(dict):
    """Answers for a test server that runs the check of the CA in a real shell."""

    def __init__(self, ca_file):
        self._ca_file = ca_file

    def __contains__(self, command):
        return True

    def __getitem__(self, command):
        if command == MACHINE_ID_COMMAND:
            return 0, f"{MACHINE_ID}\n".encode(), b""
        command = re.sub(r"\S+/server-ca\.crt", str(self._ca_file), command.replace("sudo -n ", ""))
        done = subprocess.run(["/bin/sh", "-c", command], capture_output=True, check=False)
        return done.returncode, done.stdout, done.stderr


@pytest.mark.parametrize(
    ("ca", "problem"),
    [("ours", None), ("other", "the CA of another cluster"), ("missing", "its CA cannot be read")],
)
def test_a_command_runs_only_if_the_host_has_the_ca_of_the_cluster(kube, site, client, ca, problem):
    ca_file, marker = site.folder / "ca.crt", site.folder / "ran"
    if ca != "missing":
        ca_file.write_bytes((kube.authority if ca == "ours" else Authority()).certificate)
    site.cp02.answers = NodeShell(ca_file)
    discover(client, SECOND, machine_id=MACHINE_ID)
    result = site.run_command(client, f"touch {marker}", "node0")
    assert marker.exists() == (problem is None)
    if problem:
        code = assert_no_response(result, problem).reason.code
        assert (code == FindingCode.OTHER_MACHINE) == (ca == "other")
    else:
        assert result.request.command == f"touch {marker}"
        site.run_command(client, "true", "node0")
        assert site.cp02.commands[2:] == ["true"]


def test_a_node_whose_sudo_needs_a_password_is_not_called_another_machine(kube, site, client):
    class RefusingShell(NodeShell):
        def __getitem__(self, command):
            refusal = "! echo 'sudo: a password is required' >&2 "
            return super().__getitem__(re.sub(r"sudo -n grep [^|]*", refusal, command))

    site.cp02.answers = RefusingShell(None)
    discover(client, SECOND, machine_id=MACHINE_ID)
    result = assert_no_response(site.run_command(client, "id", "node0"), "sudo requires a password")
    assert result.reason.code != FindingCode.OTHER_MACHINE


def test_a_refused_command_waits_until_the_machine_id_is_read(kube, site, client, monkeypatch):
    """This is a host with `MaxSessions 1`, on which that reading outlasts the retries."""
    may_read, read, wait = threading.Event(), runner._IdentityGuard._read, runner.wait
    monkeypatch.setattr(connection, "_SESSION_RETRY_SECONDS", 0.0)
    monkeypatch.setattr(runner._IdentityGuard, "_read", lambda *a: may_read.wait(60) and read(*a))
    monkeypatch.setattr(runner, "wait", lambda futures: may_read.set() or wait(futures))
    (ca_file := site.folder / "ca.crt").write_bytes(kube.authority.certificate)
    site.cp02.answers, site.cp02.sessions_to_refuse = NodeShell(ca_file), 1
    discover(client, SECOND, machine_id=MACHINE_ID)
    result = site.run_command(client, "exit 7", "node0")
    assert (result.rc, site.cp02.sessions_to_refuse) == (7, 0)


def test_the_machine_id_is_read_again_after_an_interruption(kube, site, client):
    (ca_file := site.folder / "ca.crt").write_bytes(kube.authority.certificate)
    site.cp02.answers = NodeShell(ca_file)
    discover(client, SECOND, machine_id=MACHINE_ID)
    ssh = client.bastion.get_host("node0").get_connection(Deadline(60))
    cancelled = client.bastion.machine_ids[ssh] = Future()
    client.bastion.interrupt()
    # The thread of a cancelled reading reports its error only a moment later.
    late_error = threading.Timer(30, cancelled.set_exception, [TransportError("cancelled")])
    late_error.start()
    result = site.run_command(client, "exit 7", "node0")
    late_error.cancel()
    assert (result.rc, site.cp02.commands[0]) == (7, MACHINE_ID_COMMAND)


def test_an_inventory_may_give_every_node_a_machine_id(kube, site):
    cluster = build_cluster(site, direct(site, site.cp01), direct(site, site.cp02))
    nodes = tuple(replace(node, machine_id=MACHINE_ID) for node in cluster.nodes)
    site.cp02.answers = site.cp01.answers | {MACHINE_ID_COMMAND: (0, MACHINE_ID.encode(), b"")}
    site.cp01.stop()
    assert connect(site, replace(cluster, nodes=nodes)).get_api_ssl_context().get_ca_certs()
