"""Aliases are resolved by the real `ssh`, and the logins go to a real sshd."""

import getpass
import os
import random
import shutil
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from rke2_acceptance.cluster.inventory.access import Login
from rke2_acceptance.cluster.transport.errors import TransportError
from rke2_acceptance.cluster.transport.ssh import config as config_module
from rke2_acceptance.cluster.transport.ssh.config import (
    SshConfig,
    expand_proxy_command,
    parse_options,
)
from selftests.cluster.transport.conftest import known_hosts_line, new_key
from selftests.cluster.transport.kube_api import assert_no_response
from selftests.cluster.transport.shapes import build_cluster, connect
from selftests.cluster.transport.test_openssh import sshd  # noqa: F401

pytestmark = pytest.mark.external


def resolve(tmp_path, text, alias, **options):
    (tmp_path / "config").write_text(text)
    return SshConfig(tmp_path / "config", 10).resolve(alias, **options)


def describe(peers):
    return [f"{peer.user}@{peer.address}:{peer.port}" for peer in peers]


def test_include_match_and_nested_jump_hosts_are_followed(tmp_path):
    (tmp_path / "more").write_text(
        "Host outer\n HostName outer.test\nHost middle\n ProxyJump outer\n Port 2200\n"
        "Host inner\n ProxyJump ignored\n"
    )
    text = (
        f"Include {tmp_path}/more\nHost node\n HostName %h.test\n"
        " ProxyJump middle,me@inner:23,[2001:db8::1]:24\nMatch host node.test\n User matched\n"
        "Host *\n User all\n"
    )
    assert describe(resolve(tmp_path, text, "node")) == [
        "all@outer.test:22",
        "all@middle:2200",
        "me@inner:23",
        "all@2001:db8::1:24",
        "matched@node.test:22",
    ]


@pytest.mark.parametrize(
    ("alias", "expected"),
    [
        ("me@node", "me@node:22"),
        ("ssh://me@example.com@node:23", "me@example.com@node:23"),
        ("me@2001:db8::1", "me@2001:db8::1:22"),
    ],
)
def test_an_alias_may_have_a_user_and_a_port(tmp_path, alias, expected):
    assert describe(resolve(tmp_path, "", alias)) == [expected]


@pytest.mark.parametrize(
    ("text", "alias", "message"),
    [
        ("Host a\n ProxyJump b\nHost b\n ProxyJump a\n", "a", "loop: a -> b -> a"),
        ("Host *\n ProxyJump b\n", "a", "loop"),
        ("Nonsense yes\n", "a", "cannot be resolved.*line 1"),
        ("", "-oProxyCommand=false", "is not an SSH alias"),
        ("Host a\n ProxyCommand nc %z\n", "a", "unknown token %z"),
    ],
)
def test_a_configuration_that_cannot_work_is_explained(tmp_path, text, alias, message):
    with pytest.raises(TransportError, match=message):
        resolve(tmp_path, text, alias)


def test_a_missing_ssh_command_is_named(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(TransportError, match="`ssh` is not installed"):
        resolve(tmp_path, "", "node")


def test_paths_are_expanded_and_another_address_drops_the_host_key_alias(tmp_path):
    text = (
        "HostName real.test\nUser me\nHostKeyAlias shared\nProxyCommand nc %h %p 100%%\n"
        'IdentityFile ~/%r@%h\nIdentityFile %d/%n\nUserKnownHostsFile "/a b/%k" /c\n'
        "GlobalKnownHostsFile /d\nIdentityAgent none\n"
    )
    (peer,), home = resolve(tmp_path, text, "node"), Path(config_module.get_local_account()[1])
    assert peer.keys.identity_files == (home / "me@real.test", home / "node")
    assert peer.known_hosts == (Path("/a b/shared"), Path("/c"), Path("/d"))
    assert (peer.known_hosts_name, peer.keys.agent_socket) == ("shared", "")
    (other,) = resolve(tmp_path, text, "node", address="192.0.2.1")
    assert (other.known_hosts_name, other.proxy_command) == ("192.0.2.1", "nc 192.0.2.1 22 100%")
    assert other.keys == peer.keys
    assert not peer.keys.are_defaults
    assert resolve(tmp_path, "", "node")[0].keys.are_defaults


def test_each_alias_is_looked_up_once(tmp_path, monkeypatch):
    calls, run = [], subprocess.run
    monkeypatch.setattr(
        subprocess, "run", lambda argv, **options: calls.append(argv[-1]) or run(argv, **options)
    )
    (tmp_path / "config").write_text("Host node*\n ProxyJump jump\n")
    config, aliases = SshConfig(tmp_path / "config", 10), ["node1", "node2", "node3"]
    config.resolve_in_parallel(aliases)
    config.resolve("node1", address="192.0.2.1")
    assert sorted(calls) == ["jump", *aliases]


def test_random_text_is_parsed_and_shell_syntax_never_reaches_a_proxy_command():
    generator, accepted = random.Random(1), set()
    for _ in range(3000):
        text = "".join(generator.choices("a1.-_:@[]/% ;$`'\"\n\\(&|", k=generator.randrange(5)))
        assert all(value for values in parse_options(text).values() for value in values)
        with suppress(TransportError):
            assert not config_module._split(text)[-1].startswith("-")
        with suppress(TransportError):
            accepted |= set(expand_proxy_command("%h", {"h": text}))
    assert accepted == set("a1.-_:@%")


@pytest.fixture
def log_in(site, sshd):  # noqa: F811
    """Provide a function that runs a command on the alias `node` with these settings."""

    def run(settings, *, hosts="", command="true", **options):
        (config := site.folder / "config").write_text(
            f"{hosts}\nHost node\n{settings}\nHost *\n HostName 127.0.0.1\n Port {sshd.port}\n"
            f" UserKnownHostsFile {site.known_hosts}\n GlobalKnownHostsFile none\n"
        )
        cluster = build_cluster(site, Login(alias="node"), ssh_config=config)
        return site.run_command(connect(site, cluster, **options), command)

    return run


@pytest.fixture
def agent(tmp_path_factory):
    """Provide the socket of a real, empty SSH agent."""
    path = tmp_path_factory.mktemp("a") / "s"
    with subprocess.Popen(["ssh-agent", "-D", "-a", path], stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        yield path
        process.terminate()


def ssh_add(agent, *arguments):
    environment = os.environ | {"SSH_AUTH_SOCK": str(agent)}
    subprocess.run(["ssh-add", "-q", *map(str, arguments)], env=environment, check=True)


def write_key(path, key=None):
    key = key or new_key()
    key.write_private_key(path)
    key.write_public_key(f"{path}.pub")
    path.chmod(0o600)
    return key


def certify(sshd, key, path):  # noqa: F811
    certificate = sshd.authority.generate_user_certificate(
        key, "me", principals=[getpass.getuser()]
    )
    certificate.write_certificate(path)


def test_jump_hosts_and_several_identity_files(site, sshd, log_in):  # noqa: F811
    write_key(site.folder / "wrong")
    files = "".join(
        f"IdentityFile {site.folder}/{name}\n" for name in ("gone", "wrong", "id_ed25519")
    )
    assert log_in("ProxyJump one,two", hosts=files).rc == 0
    assert sshd.log.read_text().count("Accepted publickey") == 3


def test_a_public_key_selects_the_key_of_the_agent(site, log_in, agent):
    for name in ("a", "b"):
        write_key(site.folder / name)
    site.user_key.write_public_key(site.folder / "chosen.pub")
    ssh_add(agent, site.folder / "a", site.folder / "b", site.key_file)
    # The server allows only two attempts.
    assert log_in(f"IdentityAgent {agent}\nIdentityFile {site.folder}/chosen.pub").rc == 0
    only = f"IdentityAgent {agent}\nIdentitiesOnly yes\nIdentityFile {site.folder}/a"
    result = assert_no_response(log_in(only), "rejected the login", "for node in your SSH conf")
    assert result.reason.count("offered") == 1


def test_the_agent_of_the_environment_is_used_unless_it_is_turned_off(
    site, log_in, agent, monkeypatch
):
    ssh_add(agent, site.key_file)
    monkeypatch.setenv("SSH_AUTH_SOCK", str(agent))
    assert log_in("IdentityFile none").rc == 0
    assert_no_response(log_in("IdentityFile none\nIdentityAgent none"), "there is no SSH key")
    monkeypatch.setenv("SSH_AUTH_SOCK", str(site.folder / "gone"))
    assert log_in(f"IdentityFile {site.key_file}").rc == 0


@pytest.mark.filterwarnings("ignore:Warning. bcrypt.kdf")
def test_an_encrypted_key_is_prompted_for_once(site, log_in):
    site.write_key("secret")
    hosts, prompts = f"IdentityFile {site.key_file}", []
    assert_no_response(log_in("", hosts=hosts), "needs a passphrase", f"ssh-add {site.key_file}")
    result = log_in(
        "ProxyJump one\nIdentitiesOnly yes",
        hosts=hosts,
        prompt_passphrase=lambda text: prompts.append(text) or "secret",
    )
    assert (result.rc, len(prompts)) == (0, 1)


@pytest.mark.parametrize("name", ["key-cert.pub", "elsewhere.pub"])
def test_a_user_certificate_in_a_file(site, sshd, log_in, name):  # noqa: F811
    certify(sshd, write_key(site.folder / "key"), site.folder / name)
    setting = f"CertificateFile {site.folder / name}" if name == "elsewhere.pub" else ""
    assert log_in(f"IdentityFile {site.folder}/key\n{setting}").rc == 0


@pytest.mark.parametrize("kind", ["ssh-ed25519", "ssh-rsa"])
def test_a_user_certificate_that_only_the_agent_has(site, sshd, log_in, agent, kind):  # noqa: F811
    path = site.folder / "key"
    certify(sshd, write_key(path, new_key(kind)), f"{path}-cert.pub")
    ssh_add(agent, path)
    ssh_add(agent, "-d", "-k", path)
    assert log_in(f"IdentityAgent {agent}\nIdentityFile none").rc == 0


def test_a_host_certificate_must_name_the_host_key_alias(site, sshd, log_in):  # noqa: F811
    site.known_hosts.write_text("")
    (site.folder / "global").write_text("@cert-authority " + known_hosts_line("*", sshd.authority))
    settings = f"IdentityFile {site.key_file}\nGlobalKnownHostsFile /nowhere {site.folder}/global\n"
    assert log_in(settings).rc == 0
    assert_no_response(log_in(f"{settings}HostKeyAlias other"), "unknown host key")


def test_an_unknown_host_key_is_refused_with_a_command_that_adds_it(site, sshd, log_in):  # noqa: F811
    file = site.folder / "new directory" / "hosts"
    settings = (
        f"IdentityFile {site.key_file}\nStrictHostKeyChecking no\nHostKeyAlias Node-Key\n"
        f'UserKnownHostsFile "{file}"'
    )
    result = assert_no_response(log_in(settings), "unknown host key")
    assert "Accepted" not in sshd.log.read_text()
    subprocess.run(["/bin/sh", "-c", result.reason.hint.splitlines()[-1]], check=True)
    subprocess.run(["ssh-keygen", "-H", "-f", file], check=True, capture_output=True)
    assert log_in(settings).rc == 0
    strict = ["ssh", "-F", site.folder / "config", "-o", "StrictHostKeyChecking=yes"]
    subprocess.run([*strict, "node", "true"], check=True, stdin=subprocess.DEVNULL)


def test_dev_null_is_no_place_for_a_host_key(site, log_in):
    result = log_in(f"IdentityFile {site.key_file}\nUserKnownHostsFile /dev/null")
    assert_no_response(result, "unknown host key", "set UserKnownHostsFile for node")


@pytest.fixture
def proxy_settings(site):
    """Provide settings with a ProxyCommand that writes its process ID to the file `pid`."""
    inner = f"{shutil.which('ssh')} -F {site.folder}/config -i {site.key_file} -W %h:%p jump"
    return (
        f"IdentityFile {site.key_file}\n"
        f"ProxyCommand /bin/sh -c 'echo $$ > {site.folder}/pid; exec {inner}'"
    )


def test_a_proxy_command_connects_and_is_ended_at_close(site, log_in, proxy_settings):
    assert log_in(proxy_settings).rc == 0
    pid = int((site.folder / "pid").read_text())
    os.kill(pid, 0)
    site.links[-1].close()
    with pytest.raises(ProcessLookupError):
        os.kill(pid, 0)


def test_a_proxy_command_that_dies_is_noticed_at_once(site, log_in, proxy_settings):
    """A timeout or a missed keepalive would give another message."""
    result = log_in(proxy_settings, command=f"kill -9 $(cat {site.folder}/pid); sleep 0.5")
    assert_no_response(result, "the connection was lost", "the ProxyCommand")
    assert "keepalive" not in result.reason


def test_the_error_of_a_proxy_command_is_in_the_message(site, log_in):
    command = f'{sys.executable} -ISc \'raise SystemExit("token" + " expired")\''
    result = log_in(f"IdentityFile {site.key_file}\nProxyCommand {command}")
    assert_no_response(result, "exited with status 1: token expired")


def test_a_node_that_is_a_jump_host_is_recognized_by_its_host_key(site, sshd):  # noqa: F811
    (config := site.folder / "config").write_text(
        f"Host second\n ProxyJump public\nHost public\n HostName localhost\n"
        f"Host *\n HostName 127.0.0.1\n Port {sshd.port}\n IdentityFile {site.key_file}\n"
        f" UserKnownHostsFile {site.known_hosts}\n"
    )
    site.known_hosts.write_text(known_hosts_line("*", sshd.host_key))
    cluster = build_cluster(site, Login(alias="first"), Login(alias="second"), ssh_config=config)
    transport = connect(site, cluster).bastion
    assert transport.list_hosts_behind("rke-cp01") == ["rke-cp02"]
    assert transport.list_ssh_addresses() >= {"localhost", "127.0.0.1"}
