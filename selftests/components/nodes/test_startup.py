"""The commands that read RKE2's settings and tokens work in a real shell, and keep no secret."""

import hashlib

import pytest
import yaml

from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.installation import Installation
from rke2_acceptance.components.nodes.setting_keys import is_credential
from rke2_acceptance.components.nodes.startup import Startup
from rke2_acceptance.components.nodes.tokens import Tokens
from rke2_acceptance.components.nodes.yaml_file import InvalidFileError
from selftests.components.real_shell import ShellClient
from selftests.operations.health.harness import load_example

CLUSTER = load_example("load-balancer")
SERVER = CLUSTER.node("server-1")
SECRET = "CANARYs3cr3t"


@pytest.fixture
def shell(tmp_path):
    return ShellClient(tmp_path)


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
    assert SECRET not in repr(startup)
    assert {key: values for key, values in startup.values.items() if not is_credential(key)} == {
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


@pytest.mark.parametrize(
    "text",
    [
        f"token: {SECRET}",
        f"token: {SECRET}  # the token\ncni: canal\n",
        f"\ufefftoken: '{SECRET}'\r\nagent-token: other\r\n",
        f'"token": "{SECRET}!#x \\"y\\\\"\n',
        f"token: '{SECRET}''s #1'\n",
        f"token: {SECRET}-#:x\n",
        f"token: a:{SECRET}::b:c\n",
        f'token: "{SECRET}\\x41\\u0026"\n',
        f"token: {SECRET}\n  continued\n",
        f"agent-token: &shared {SECRET}\ntoken: *shared\n",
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
    shell.write("etc/config.yaml", text)
    if line is None:
        assert Startup(CLUSTER, shell).settings(SERVER).files
        return
    with pytest.raises(InvalidFileError, match=f"config.yaml is not valid YAML at line {line},"):
        Startup(CLUSTER, shell).settings(SERVER)


@pytest.mark.parametrize("rest", ["", "debug: true\n"])
def test_a_syntax_error_names_a_pasted_character(shell, rest):
    shell.write("etc/config.yaml", f"# pasted\ncni:\u00a0canal\n{rest}")
    with pytest.raises(InvalidFileError, match=r"no-break space \(U\+00A0\) in line 2"):
        Startup(CLUSTER, shell).settings(SERVER)


def test_a_broken_link_is_a_missing_path(shell):
    present = shell.write("a b", "")
    link = shell.root / "link"
    link.symlink_to("nowhere")
    paths = [str(present), str(link), "relative", "/a'; echo '/b"]
    assert Startup(CLUSTER, shell).missing_paths(SERVER, paths) == {str(link)}


def test_the_stored_password_may_contain_colons(shell):
    shell.write("data/server/token", f"K10abc::server:a:{SECRET}::b\n")
    assert Installation(CLUSTER, shell).token_digest(SERVER.name) == digest(f"a:{SECRET}::b")


def test_a_variable_overrides_the_config_flag_and_its_drop_ins_count(shell):
    ignored = shell.write("flag.yaml", "cni: calico\n")
    shell.write("variable.yaml.d/.hidden.YML", "cni: cilium\n")
    shell.write_unit(f"ExecStart=\nExecStart=/usr/bin/rke2 server -c {ignored}")
    assert Startup(CLUSTER, shell).settings(SERVER).values["cni"] == ("calico",)
    shell.write("rke2-server.env", f"RKE2_CONFIG_FILE={shell.root}/variable.yaml\n")
    assert Startup(CLUSTER, shell).settings(SERVER).values["cni"] == ("cilium",)


def test_the_usual_files_take_one_request(shell):
    shell.write("rke2-server.env", "RKE2_CNI=cilium\n")
    shell.write("etc/config.yaml.d/a.yaml", "profile: cis\n")
    assert Startup(CLUSTER, shell).settings(SERVER).values.keys() == {"cni", "profile"}
    assert len(shell.requests) == 1


def test_files_count_that_systemd_has_not_loaded_yet(shell):
    shell.write("more/b.env", "RKE2_CNI=cilium\n")
    shell.write("more/a.env", "RKE2_CNI=calico\n")
    drop_in = f"[Service]\nEnvironmentFile=-{shell.root}/more/*.env\n"
    shell.write("systemd/rke2-server.service.d/new.conf", drop_in)
    assert Startup(CLUSTER, shell).settings(SERVER).values == {"cni": ("cilium",)}


def test_a_file_beyond_the_limit_is_refused_only_if_rke2_reads_it(shell):
    backup = shell.write("etc/config.yaml.d/a.bak", "#" * 300_000)
    assert not Startup(CLUSTER, shell).settings(SERVER).files
    backup.rename(backup.with_suffix(".yaml"))
    with pytest.raises(InconclusiveError, match="larger than the 256 KiB"):
        Startup(CLUSTER, shell).settings(SERVER)
