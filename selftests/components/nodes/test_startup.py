"""The commands that read RKE2's settings and tokens work in a real shell, and print no secret."""

import hashlib
import os
import subprocess
from contextlib import suppress
from datetime import UTC, datetime

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from rke2_acceptance.components.nodes.startup import InvalidYamlError, Startup, parse_unit_lines
from rke2_acceptance.components.nodes.tokens import Tokens, parse_token_digest
from rke2_acceptance.components.nodes.yaml_syntax import find_syntax_error
from rke2_acceptance.queries.requests import CommandResult
from rke2_acceptance.queries.results import ParseError
from selftests.health.harness import load_example

CLUSTER = load_example("load-balancer")
SERVER = CLUSTER.node("server-1")
SECRET = "s3cr3tvalue"
UNIT = """\
[Service]
EnvironmentFile=-{root}/%N.env
ExecStartPre=/bin/sh -xc '! /usr/bin/systemctl is-enabled --quiet nm-cloud-setup.service'
ExecStart=/usr/bin/rke2 server
"""


class ShellClient:
    """Runs commands in bash, with a directory in place of RKE2's and with a fake systemctl."""

    def __init__(self, root):
        self.root = root
        self.output = ""
        self.write("bin/sudo", '#!/bin/sh\nshift\nexec "$@"\n').chmod(0o755)
        self.write("bin/systemctl", f"#!/bin/sh\ncat {root}/unit\n").chmod(0o755)
        self.write_unit("")

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(text.encode())
        return path

    def write_unit(self, drop_in):
        self.write("unit", f"{UNIT.format(root=self.root)}\n# local.conf\n{drop_in}")

    def send(self, requests):
        return {request: self._run(request) for request in requests}

    refresh = send

    def _run(self, request):
        directories = {
            "/etc/rancher/rke2": f"{self.root}/etc",
            "/var/lib/rancher/rke2": f"{self.root}/data",
        }
        command = request.command
        for default, local in directories.items():
            command = command.replace(default, local)
        environment = {"PATH": f"{self.root}/bin:{os.environ['PATH']}", "LC_ALL": "C.UTF-8"}
        ended = subprocess.run(
            ["bash", "-c", command], capture_output=True, env=environment, check=False
        )
        self.output += (ended.stdout + ended.stderr).decode()
        stdout = ended.stdout.replace(f"{self.root}/etc".encode(), b"/etc/rancher/rke2")
        return CommandResult(
            request, ended.returncode, stdout, ended.stderr, datetime.now(UTC), 0.0
        )


@pytest.fixture
def shell(tmp_path):
    client = ShellClient(tmp_path)
    yield client
    assert SECRET not in client.output


def digest(text):
    return hashlib.sha256(text.encode()).hexdigest()


def test_files_flags_and_variables_are_combined_as_rke2_does(shell):
    shell.write("etc/config.yaml", f"\ufefftokn: {SECRET}\r\ntls-san: [a]\r\nprofile: etcd\r\n")
    shell.write("etc/config.yaml.d/b c.yml", "tls-san+:\n  - c\n")
    shell.write(
        "etc/config.yaml.d/a.yaml", f'{{"tls-san+": "b", "etcd-s3-secret-key": "{SECRET}"}}'
    )
    shell.write("etc/config.yaml.d/a.yaml.bak", "cni: none\n")
    shell.write("rke2-server.env", f"RKE2_CIS_PROFILE=cis\r\n# RKE2_CNI=x\nRKE2_TOKEN={SECRET}\n")
    shell.write_unit(
        f'Environment="RKE2_CNI=calico" OTHER={SECRET}\nEnvironmentFile=/required\nExecStart=\n'
        f"ExecStart=/opt/rke2/bin/rke2 server --token {SECRET} --selinux \\\n"
        f"  --etcd-s3-secret-key={SECRET} --disable-etcd=false -d /data --tls-san 'd'\n"
    )
    startup = Startup(CLUSTER, shell).settings(SERVER)
    assert startup.values == {
        "cni": ("calico",),
        "profile": ("etcd",),
        "tls-san": ("a", "b", "c", "d"),
        "selinux": ("true",),
        "disable-etcd": ("false",),
        "data-dir": ("/data",),
    }
    assert startup.unit.program == "/opt/rke2/bin/rke2"
    assert startup.unit.environment_files == ("/required",)


def test_another_configuration_file_is_followed(shell):
    shell.write("etc/config.yaml", "cni: calico\n")
    path = shell.write("other.conf", "cni: cilium\n")
    shell.write("rke2-server.env", f"RKE2_CONFIG_FILE={path}\n")
    assert Startup(CLUSTER, shell).settings(SERVER).values["cni"] == ("cilium",)


@pytest.mark.sampled
@pytest.mark.parametrize(
    "text",
    [
        f"token: {SECRET}",
        f"token: {SECRET}  # the token\ncni: canal\n",
        f"\ufefftoken: '{SECRET}'\r\nagent-token: other\r\n",
        f'"token": "{SECRET}!#x \\"y\\\\"\n',
        f"token: '{SECRET}''s #1'\n",
        f"token: {SECRET}-#:x\n",
        f"token: >-\n  {SECRET}\n",
        f"token:\n  # new\n  {SECRET}\n",
        f"token: old\ntoken: {SECRET}\n# token: older\n",
        f'{{"cni": "canal", "token": "{SECRET}", "agent-token": "other"}}',
        f'{{\n  "token": "{SECRET}"\n}}\n',
    ],
)
def test_the_digest_is_that_of_the_value_that_a_yaml_parser_reads(shell, text):
    shell.write("etc/config.yaml", "token: overridden")
    shell.write("etc/config.yaml.d/a.yaml", text)
    shell.write("etc/config.yaml.d/b.yaml", "debug: true")
    token = Tokens(CLUSTER, shell).configured(SERVER, "token")
    assert token.password == digest(yaml.safe_load(text)["token"])


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("environment", "unit", "config"),
    [
        (f'RKE2_TOKEN="{SECRET}"\r\nRKE2_AGENT_TOKEN=other\n', "", ""),
        ("", f'Environment="RKE2_TOKEN={SECRET}" "A=b"', ""),
        ("RKE2_TOKEN=other", "", f"token: K10abc::server:{SECRET}"),
        ("", f"ExecStart=\nExecStart=/usr/bin/rke2 server -t {SECRET} --debug", "token: other"),
        ("", "", "token: other\ntoken-file: {root}/token"),
    ],
)
def test_every_source_of_a_token_gives_the_stored_digest(shell, environment, unit, config):
    shell.write("data/server/token", f"K10abc::server:{SECRET}\n")
    shell.write("token", f"{SECRET}\r\n")
    shell.write("rke2-server.env", environment)
    shell.write_unit(unit)
    shell.write("etc/config.yaml", config.format(root=shell.root))
    tokens = Tokens(CLUSTER, shell)
    _, stored = tokens.current([SERVER], "agent-token")
    assert tokens.configured(SERVER, "token").password == stored.password == digest(SECRET)
    assert stored.modified


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("text", "line"),
    [
        (f"token: {SECRET}\n  cni: canal\n", 2),
        (f"debug: true\ntoken: '{SECRET}\ncni: canal\n", 2),
        (f"tls-san:\n\t- a\ntoken: {SECRET}\n", 2),
        (f"unknown:\n  - a\n - b\ntoken: {SECRET}\n", 3),
        (f"token:{SECRET}\n", 1),
        (f"debug: true\ntoken={SECRET}\ncni: canal\n", 2),
        ("- a\n", 1),
        ('{"cni": "canal"\n "debug": true}', 2),
        ("", None),
        ("\ufeff# größer: [\r\n---\r\n", None),
        (f"a: |2+\n   {SECRET}: 'x\nb: \"\\\"\\n\"\nc: 'C:\\'\nd: [http://a:1/b, '::1']\n", None),
        ("a:\tb\nc: &x {d: e}\nf: *x\ng: 0 */12 * * *\nh:\n- --i=j\n- -k\n", None),
        ('{\n\t"cni":"canal"\n}', None),
    ],
)
def test_a_syntax_error_is_found_by_its_line(shell, text, line):
    path = str(shell.write("file.yaml", text))
    if line is None:
        assert Startup(CLUSTER, shell).require_valid_yaml(SERVER, path) is None
        return
    with pytest.raises(InvalidYamlError, match=f"file.yaml is not valid YAML at line {line},"):
        Startup(CLUSTER, shell).require_valid_yaml(SERVER, path)


def test_a_broken_link_is_a_missing_path(shell):
    present = shell.write("a b", "")
    link = shell.root / "link"
    link.symlink_to("nowhere")
    paths = [str(present), str(link), "relative", "/a'; echo '/b"]
    assert Startup(CLUSTER, shell).missing_paths(SERVER, paths) == {str(link)}


@settings(max_examples=60, derandomize=True, deadline=None)
@given(st.text("x:-#[]{},'\"&*!|>%?= \t\n\0", max_size=30))
def test_any_output_is_parsed_or_refused(text):
    assert 1 <= (find_syntax_error(text) or 1) <= text.count("\n") + 2
    assert all(parse_unit_lines(text).flags.values())
    with suppress(ParseError):
        assert parse_token_digest(text) is None
