"""Tests of keys, passphrases and agents, and that each host gets one login attempt."""

import logging
import os
import socket
import subprocess
import sys
import threading
from types import SimpleNamespace
from unittest.mock import Mock

import paramiko
import pytest

from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from selftests.cluster.transport.conftest import BASTION, new_key
from selftests.cluster.transport.hosts import FOREVER
from selftests.cluster.transport.kube_api import assert_no_response
from selftests.cluster.transport.sockets import Relay

pytestmark = pytest.mark.filterwarnings("ignore:Warning. bcrypt.kdf:UserWarning")
SECRET = "correct horse"


def use_key(site, kind):
    site.user_key = new_key(kind)
    for host in (site.bastion, site.cp01, site.cp02):
        host.accepted[:] = [site.user_key.convert_to_public()]


def get_failure_reason(site, client, host=BASTION):
    return assert_no_response(site.run_command(client, "exit 0", host)).reason


@pytest.mark.parametrize(
    "kind", ["ssh-ed25519", "ecdsa-sha2-nistp256", "ecdsa-sha2-nistp521", "ssh-rsa"]
)
@pytest.mark.parametrize("form", ["openssh", "pkcs8-pem"])
def test_key_files_of_every_type_log_in(site, kind, form):
    use_key(site, kind)
    site.write_key(form=form)
    assert isinstance(site.run_command(site.client(), "exit 0"), CommandResult)
    assert len(site.bastion.offers) == len(site.cp01.offers) == 1


@pytest.mark.thorough
@pytest.mark.parametrize("form", ["openssh", "pkcs8-pem", "pkcs1-pem"])
def test_the_passphrase_is_prompted_for_once_and_redacted(site, form, caplog):
    caplog.set_level(logging.DEBUG)
    use_key(site, "ssh-rsa")
    site.write_key(SECRET, form)
    prompt, registered_secrets = Mock(return_value=SECRET), []
    client = site.client(passphrase=prompt, register_secret=registered_secrets.append)
    hosts = (BASTION, "rke-cp01", "rke-cp02")
    results = client.send([HostCommand(host, "exit 0", 20) for host in hosts])
    assert {type(result) for result in results.values()} == {CommandResult}
    prompt.assert_called_once_with(f"Passphrase of {site.key_file}: ")
    assert registered_secrets == [SECRET]
    assert SECRET not in caplog.text + repr(site.progress_messages) + repr(results)


@pytest.mark.parametrize("passphrase", ["wrong", ""])
def test_a_wrong_passphrase_is_reported_and_no_key_is_offered(site, passphrase):
    site.write_key(SECRET)
    client = site.client(passphrase=(prompt := Mock(return_value=passphrase)))
    for _ in range(2):
        assert "is wrong" in get_failure_reason(site, client)
        client.clear_cache()
    assert (prompt.call_count, site.bastion.offers) == (1, [])


def test_there_is_no_prompt_without_a_terminal():
    code = (
        "from rke2_acceptance.cluster.transport.ssh.credentials import get_passphrase_prompt; "
        "print(get_passphrase_prompt())"
    )
    run = subprocess.run(
        [sys.executable, "-c", code], start_new_session=True, capture_output=True, check=True
    )
    assert run.stdout == b"None\n"


def test_an_encrypted_key_without_terminal_names_the_agent(site):
    site.write_key(SECRET)
    text = get_failure_reason(site, site.client())
    assert "no terminal" in text
    assert f"ssh-add {site.key_file}" in text
    assert site.bastion.offers == []


def test_a_key_that_others_can_read_is_not_used(site):
    site.key_file.chmod(0o644)
    text = get_failure_reason(site, site.client())
    assert "mode 0644" in text
    assert f"chmod 600 {site.key_file}" in text
    assert site.bastion.offers == []


@pytest.mark.parametrize("content", [b"", b"not a key\n", b"-----BEGIN OPENSSH PRIVATE KEY-----\n"])
def test_an_invalid_key_file_is_reported(site, content):
    site.key_file.write_bytes(content)
    assert f"the private key {site.key_file} cannot be used" in get_failure_reason(
        site, site.client()
    )


def test_a_missing_key_file_is_reported(site):
    site.key_file.unlink()
    assert "No such file or directory" in get_failure_reason(site, site.client())


@pytest.mark.parametrize("after", ["nothing", "disconnect"])
def test_a_refused_key_is_offered_once_per_run(site, after):
    site.bastion.accepted.clear()
    site.bastion.after_refusal = after
    relay = site.behind_relay(Relay(site.bastion.port))
    client = site.client()
    text = get_failure_reason(site, client)
    assert "rejected the login as ubuntu" in text
    assert site.user_key.get_fingerprint() in text
    assert str(site.key_file) in text
    assert ("the server said: Too many\\x1b[31m failures" in text) is (after == "disconnect")
    assert text.isprintable()
    client.send([HostCommand(host, "exit 7", 20) for host in (BASTION, "rke-cp01", "rke-cp02")])
    client.clear_cache()
    assert "rejected the login as ubuntu" in get_failure_reason(site, client)
    assert len(site.bastion.offers) == 1
    assert relay.accepted == 1


def test_a_key_refused_by_one_node_is_offered_once_there(site):
    site.cp01.accepted = []
    client = site.client()
    for command in ("exit 0", "exit 1"):
        client.send([HostCommand(host, command, 20) for host in ("rke-cp01", "rke-cp02")])
        client.clear_cache()
    assert "rke-cp01 (10.72.0.21 port 22) rejected" in get_failure_reason(site, client, "rke-cp01")
    assert len(site.cp01.offers) == 1
    assert isinstance(site.run_command(client, "exit 0", "rke-cp02"), CommandResult)


def test_a_server_that_hangs_up_on_our_key_is_not_tried_again(site):
    site.bastion.accepted.clear()
    site.bastion.after_refusal = "hang up"
    client = site.client()
    assert "disconnected during authentication" in get_failure_reason(site, client)
    site.run_command(client, "exit 1", BASTION)
    assert len(site.bastion.offers) == 1


@pytest.mark.thorough
def test_authentication_times_out(site):
    site.bastion.auth_seconds = FOREVER
    client = site.client(connect=3, command=20)
    assert "timed out during authentication after 3 s" in get_failure_reason(site, client)
    site.run_command(client, "exit 1", BASTION)
    assert len(site.bastion.offers) == 1


def test_a_server_without_key_login_is_reported(site):
    site.bastion.takes_keys = False
    assert "does not allow keys for ubuntu, only keyboard-interactive" in get_failure_reason(
        site, site.client()
    )


class TwoFactors(paramiko.ServerInterface):
    """An SSH server that accepts any key and then requires a second factor."""

    def check_auth_publickey(self, username, key):
        return paramiko.AUTH_PARTIALLY_SUCCESSFUL

    def get_allowed_auths(self, username):
        return "keyboard-interactive"


def test_a_required_second_factor_is_reported(site):
    host_key = paramiko.ECDSAKey.generate()
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def serve():
            connection, _ = listener.accept()
            transport = paramiko.Transport(connection)
            transport.add_server_key(host_key)
            transport.start_server(server=TwoFactors())

        threading.Thread(target=serve, daemon=True).start()
        port = listener.getsockname()[1]
        line = f"[127.0.0.1]:{port} {host_key.get_name()} {host_key.get_base64()}\n"
        site.known_hosts.write_text(line)
        site.bastion.stop()
        site.raw = SimpleNamespace(port=port, stop=lambda: None)
        text = get_failure_reason(site, site.client())
    assert "also requires keyboard-interactive: a second factor is not supported" in text


def test_without_key_and_agent_nobody_is_contacted(site):
    assert "run `ssh-add`" in get_failure_reason(site, site.client(key=None))
    assert site.bastion.offers == []


@pytest.fixture
def agent(tmp_path, monkeypatch):
    """Start an OpenSSH agent, set `SSH_AUTH_SOCK`, and provide a directory for keys."""
    path = tmp_path / "agent.sock"
    with subprocess.Popen(["ssh-agent", "-D", "-a", str(path)], stdout=subprocess.DEVNULL) as run:
        while not path.exists():
            assert run.poll() is None
            os.sched_yield()
        monkeypatch.setenv("SSH_AUTH_SOCK", str(path))
        yield tmp_path
        run.terminate()


def add_to_agent(folder, key, name):
    path = folder / name
    path.write_bytes(key.export_private_key())
    path.chmod(0o600)
    subprocess.run(["ssh-add", "-q", str(path)], check=True)
    path.unlink()


@pytest.mark.external
@pytest.mark.parametrize("kind", ["ssh-ed25519", "ssh-rsa"])
def test_the_agent_logs_in_everywhere_at_once_without_a_key_in_the_inventory(site, agent, kind):
    use_key(site, kind)
    add_to_agent(agent, site.user_key, "mine")
    client = site.client(key=None, command=20)
    hosts = (BASTION, "rke-cp01", "rke-cp02")
    results = client.send([HostCommand(host, "exit 0", 20) for host in hosts])
    assert {type(result) for result in results.values()} == {CommandResult}


@pytest.mark.external
@pytest.mark.parametrize("form", ["openssh", "pkcs8-pem"])
def test_the_agent_is_asked_for_the_inventory_s_encrypted_key_only(site, agent, form):
    for n in range(3):
        add_to_agent(agent, new_key(), f"other{n}")
    add_to_agent(agent, site.user_key, "mine")
    site.write_key(SECRET, form)
    site.key_file.with_name("id_ed25519.pub").write_bytes(site.user_key.export_public_key())
    assert isinstance(site.run_command(site.client(), "exit 0", BASTION), CommandResult)
    assert site.bastion.offers == [site.user_key.get_fingerprint()]


@pytest.mark.external
def test_of_many_agent_keys_each_is_offered(site, agent):
    for n in range(7):
        add_to_agent(agent, new_key(), f"other{n}")
    text = get_failure_reason(site, site.client(key=None))
    assert "rejected the login as ubuntu" in text
    assert len(site.bastion.offers) == 7
    assert len(site.bastion.connections) == 1


def test_an_unreachable_agent_is_reported(site, monkeypatch):
    monkeypatch.setenv("SSH_AUTH_SOCK", str(site.folder / "gone.sock"))
    assert "agent is unreachable" in get_failure_reason(site, site.client(key=None))
