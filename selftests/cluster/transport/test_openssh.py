"""Tests of the transport against a real OpenSSH server."""

import getpass
import os
import shutil
import socket
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from rke2_acceptance.cluster.queries.deadline import Deadline
from rke2_acceptance.cluster.queries.preamble import RELAY_COMMAND, RELAY_LOCAL_ADDRESS_STATUS
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand, NoResponse
from rke2_acceptance.cluster.transport.errors import ChannelRefusedError, TransportError
from rke2_acceptance.cluster.transport.remote_client import RemoteClient
from rke2_acceptance.cluster.transport.ssh.bastion import BastionTransport
from selftests.cluster.transport.conftest import BASTION, known_hosts_line, new_key
from selftests.cluster.transport.kube_api import assert_no_response

pytestmark = pytest.mark.external

MIB = 1024 * 1024


class Sshd:
    """A real sshd that acts as the bastion and runs as the current user."""

    def __init__(self, site, folder, settings=""):
        self._site = site
        self.log = folder / "sshd.log"
        with socket.create_server(("127.0.0.1", 0)) as probe:
            self.port = int(probe.getsockname()[1])
        host_key = new_key()
        (folder / "host_key").write_bytes(host_key.export_private_key())
        (folder / "host_key").chmod(0o600)
        (folder / "authorized").write_bytes(site.user_key.export_public_key())
        self.host_key, self.authority = host_key, new_key()
        (folder / "authority").write_bytes(self.authority.export_public_key())
        certificate = self.authority.generate_host_certificate(
            host_key, "it", principals=["127.0.0.1"]
        )
        certificate.write_certificate(folder / "host_key-cert.pub")
        (folder / "sshd_config").write_text(
            f"ListenAddress 127.0.0.1:{self.port}\n"
            f"HostKey {folder}/host_key\nAuthorizedKeysFile {folder}/authorized\n"
            f"PidFile none\nStrictModes no\nUsePAM no\nPasswordAuthentication no\n"
            f"KbdInteractiveAuthentication no\nMaxAuthTries 2\nPermitRootLogin yes\n"
            f"HostCertificate {folder}/host_key-cert.pub\nTrustedUserCAKeys {folder}/authority\n"
            # The user's own .bashrc would otherwise run before every command, and may be slow.
            f"SetEnv HOME={folder}\n"
            f"LogLevel VERBOSE\nPermitOpen 127.0.0.1:*\n{settings}"
        )
        site.known_hosts.write_text(known_hosts_line(f"[127.0.0.1]:{self.port}", host_key))
        if os.getuid() == 0:
            Path("/run/sshd").mkdir(exist_ok=True)
        self.process = subprocess.Popen(
            [str(find_sshd()), "-D", "-E", str(self.log), "-f", str(folder / "sshd_config")]
        )
        self.await_log("Server listening")

    def await_log(self, text):
        """Wait until the server's log contains `text`, and return the log."""
        while text not in (log := self.log.read_text() if self.log.exists() else ""):
            assert self.process.poll() is None
            os.sched_yield()
        return log

    def client(self, **limits):
        cluster = self._site.cluster(**limits)
        bastion = replace(cluster.bastion, port=self.port, user=getpass.getuser())
        link = BastionTransport(replace(cluster, bastion=bastion))
        self._site.links.append(link)
        return RemoteClient(link.cluster, link)


def find_sshd():
    path = shutil.which("sshd") or "/usr/sbin/sshd"
    return Path(path)


@pytest.fixture
def sshd(site, tmp_path, request):
    running = Sshd(site, tmp_path, getattr(request, "param", ""))
    yield running
    running.process.terminate()
    running.process.wait(60)


def run_command(client, command, limit=10):
    request = HostCommand(BASTION, command, limit)
    result = client.send([request])[request]
    assert isinstance(result, CommandResult | NoResponse)
    return result


@pytest.mark.parametrize(
    ("command", "rc"), [("true", 0), ("exit 255", 255), ("kill -9 $$", 137), ("cat", 0)]
)
def test_exit_codes(sshd, command, rc):
    result = run_command(sshd.client(), command)
    assert result.rc == rc


def test_big_streams_and_many_commands_over_one_connection(sshd):
    client = sshd.client()
    big = run_command(client, f"head -c {4 * MIB} /dev/zero >&2; head -c {20 * MIB} /dev/zero", 30)
    assert len(big.stdout) + len(big.stderr) + big.cut == 24 * MIB
    requests = [HostCommand(BASTION, f"echo {n}", 20) for n in range(60)]
    results = client.send(requests)
    assert [getattr(results[request], "stdout", b"") for request in requests] == [
        f"{n}\n".encode() for n in range(60)
    ]
    assert client.bastion.connections == 1


def test_a_process_that_never_ends(sshd):
    client = sshd.client()
    assert_no_response(run_command(client, "sleep 3600", 0.5), "timed out after 0.5 s")
    assert isinstance(run_command(client, "true"), CommandResult)
    assert client.bastion.connections == 1


def test_a_wrong_key_is_one_failed_attempt_in_the_server_s_log(sshd, site):
    site.user_key = new_key()
    site.write_key()
    client = sshd.client()
    for command in ("true", "false"):
        assert_no_response(run_command(client, command), "rejected the login")
    client.clear_cache()
    run_command(client, "true")
    assert client.bastion.connections == 1
    assert sshd.await_log("Failed publickey").count("Failed publickey") == 1


def test_a_refused_channel_has_the_system_error_as_its_reason(sshd):
    client = sshd.client()
    link = client.bastion
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    with pytest.raises(ChannelRefusedError, match=r"^Connection refused$"):
        link.open_tunnel("127.0.0.1", port, 5)


def test_known_hosts_as_openssh_reads_it(sshd, site):
    authority_line = known_hosts_line("@cert-authority *", sshd.authority)
    for text, trusted in (
        (known_hosts_line("127.0.0.1", sshd.host_key), True),
        (
            known_hosts_line("127.0.0.1", sshd.host_key)
            + known_hosts_line("[127.0.0.1]:*", new_key()),
            False,
        ),
        (authority_line, True),
        (authority_line + known_hosts_line("@revoked *", sshd.authority), False),
        (authority_line + known_hosts_line("@revoked *", sshd.host_key), False),
        (known_hosts_line("@cert-authority *", new_key()), False),
        (known_hosts_line("@cert-authority 10.*", sshd.authority), False),
        (known_hosts_line("@cert-authority *", sshd.host_key), False),
    ):
        site.known_hosts.write_text(text)
        assert isinstance(run_command(sshd.client(), "true"), CommandResult) is trusted, text


@pytest.mark.parametrize("kind", ["ssh-ed25519", "ssh-rsa"])
def test_a_user_certificate_works_from_a_file_and_from_an_agent(sshd, site, monkeypatch, kind):
    site.user_key = key = new_key(kind)
    site.write_key()
    certificate = sshd.authority.generate_user_certificate(
        key, "me", principals=[getpass.getuser()]
    )
    certificate.write_certificate(f"{site.key_file}-cert.pub")
    assert isinstance(run_command(sshd.client(), "true"), CommandResult)
    key.write_public_key(public := site.key_file.with_suffix(".pub"))
    monkeypatch.chdir(site.folder)
    monkeypatch.setenv("SSH_AUTH_SOCK", "agent")
    with subprocess.Popen(["ssh-agent", "-D", "-a", "agent"], stdout=subprocess.PIPE) as agent:
        try:
            agent.stdout.readline()
            subprocess.run(["ssh-add", "-q", site.key_file], check=True)
            site.key_file.unlink()
            for key_path in (public, None):
                assert isinstance(
                    result := run_command(sshd.client(key=key_path), "true"), CommandResult
                ), result
        finally:
            agent.terminate()


without_forwarding = pytest.mark.parametrize("sshd", ["AllowTcpForwarding no\n"], indirect=True)


@without_forwarding
def test_more_relays_than_sessions_carry_bytes_and_pass_on_a_close(sshd):
    client = sshd.client()
    data = bytes(range(256))
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = server.getsockname()
        streams = [client.bastion.open_tunnel(*address, 30) for _ in range(12)]
        assert run_command(client, "true").rc == 0
        for number, stream in enumerate(streams):
            with server.accept()[0] as peer:
                peer.settimeout(30)
                stream.write_all(data, Deadline(30))
                peer.sendall(peer.recv(1024))
                assert stream.receive(Deadline(30)) == data
                if number % 2:
                    stream.close()
                    assert peer.recv(1) == b""
            assert stream.receive(Deadline(30)) == b""
    with pytest.raises(ChannelRefusedError, match=r"^Connection refused$"):
        client.bastion.open_tunnel(*address, 30)


@without_forwarding
def test_relays_that_time_out_give_their_sessions_back(sshd):
    client = sshd.client()
    # Once its backlog is full, this server lets further connections hang.
    with socket.create_server(("127.0.0.1", 0), backlog=0) as server:
        client.bastion.open_tunnel(*server.getsockname(), 30)
        for _ in range(11):
            with pytest.raises(TransportError):
                client.bastion.open_tunnel(*server.getsockname(), 0.1)
        with socket.create_server(("127.0.0.1", 0)) as other:
            assert not client.bastion.open_tunnel(*other.getsockname(), 30).closed


@pytest.mark.parametrize("address", ["127.0.0.1", "localhost"])
def test_the_relay_recognizes_an_address_of_its_own_host(address):
    with socket.create_server(("127.0.0.1", 0)) as server:
        line = f"{RELAY_COMMAND}{address} {server.getsockname()[1]} remote"
        with subprocess.Popen(["sh", "-c", line], stdin=subprocess.PIPE) as relay:
            assert relay.wait(30) == RELAY_LOCAL_ADDRESS_STATUS
