"""Tests that nothing is sent to a host whose key is not trusted."""

import pytest

from rke2_acceptance.cluster.queries.requests import CommandResult, NoResponse
from selftests.cluster.transport.conftest import BASTION, known_hosts_line, new_key
from selftests.cluster.transport.kube_api import assert_no_response


def get_server_and_name(site, host):
    return (site.bastion, site.bastion_name) if host == BASTION else (site.cp01, "10.72.0.21")


def get_refusal_reason(site, host):
    """Return why the host was refused, asserting that no key was offered and nothing retried."""
    client = site.client()
    reasons = set()
    for command in ("exit 0", "exit 1"):
        result = assert_no_response(site.run_command(client, command, host))
        reasons.add(result.reason)
    client.clear_cache()
    assert isinstance(site.run_command(client, "exit 0", host), NoResponse)
    server, _ = get_server_and_name(site, host)
    assert server.offers == []
    assert len(server.connections) == 1
    (reason,) = reasons
    return reason


@pytest.mark.parametrize("host", [BASTION, "rke-cp01"])
def test_an_unknown_host_key_is_refused_with_fingerprint_and_line_to_add(site, host):
    server, name = get_server_and_name(site, host)
    lines = site.known_hosts.read_text().splitlines(keepends=True)
    site.known_hosts.write_text("".join(line for line in lines if not line.startswith(name)))
    reason = get_refusal_reason(site, host)
    assert host in reason
    assert server.host_keys[0].get_fingerprint() in reason
    assert str(site.known_hosts) in reason
    assert "add the key" in reason
    assert known_hosts_line(name, server.host_keys[0]).strip().rsplit(" ", 1)[0] in reason


@pytest.mark.parametrize("host", [BASTION, "rke-cp01"])
def test_a_changed_host_key_is_refused_with_both_fingerprints_and_the_line(site, host):
    server, name = get_server_and_name(site, host)
    old = server.host_keys[0]
    server.host_keys = [new_key()]
    server.restart()
    number = 1 if host == BASTION else 2
    reason = get_refusal_reason(site, host)
    assert "HAS CHANGED" in reason
    assert server.host_keys[0].get_fingerprint() in reason
    assert f"{old.get_fingerprint()} (line {number})" in reason
    assert "ssh-keygen -R" in reason
    assert name in reason


def test_a_revoked_host_key_is_refused_even_if_it_is_also_listed(site):
    site.write_known_hosts("@revoked " + known_hosts_line("10.72.0.21", site.cp01.host_keys[0]))
    reason = get_refusal_reason(site, "rke-cp01")
    assert "a revoked host key" in reason
    assert "line 4" in reason


def test_a_known_key_of_one_type_is_not_confused_by_a_second_type(site):
    trusted_key = new_key("ecdsa-sha2-nistp256")
    site.cp01.host_keys = [new_key(), trusted_key]
    site.cp01.restart()
    site.known_hosts.write_text(
        known_hosts_line(site.bastion_name, site.bastion.host_keys[0])
        + known_hosts_line("10.72.0.21", trusted_key)
    )
    assert isinstance(site.run_command(site.client(), "exit 0"), CommandResult)


def test_a_host_that_only_has_a_key_of_another_type_has_changed(site):
    site.cp01.host_keys = [new_key("ecdsa-sha2-nistp256")]
    site.cp01.restart()
    assert "HAS CHANGED" in get_refusal_reason(site, "rke-cp01")


@pytest.mark.parametrize("kind", ["ssh-ed25519", "ecdsa-sha2-nistp384", "ssh-rsa"])
def test_every_type_of_host_key_is_verified(site, kind):
    site.cp01.host_keys = [new_key(kind)]
    site.cp01.restart()
    site.write_known_hosts()
    assert isinstance(site.run_command(site.client(), "exit 0"), CommandResult)


def test_a_missing_known_hosts_file_means_that_nobody_is_contacted(site):
    site.known_hosts.unlink()
    assert_no_response(site.run_command(site.client(), "exit 0", BASTION), "cannot be read")
    assert site.bastion.connections == []


def test_the_ssh_config_is_ignored(site, monkeypatch):
    home = site.folder / "home"
    (home / ".ssh").mkdir(parents=True)
    (home / ".ssh" / "config").write_text("Host *\n  GSSAPIAuthentication yes\n  Port 1\n")
    monkeypatch.setenv("HOME", str(home))
    assert isinstance(site.run_command(site.client(), "exit 0"), CommandResult)
