"""Units and environment files are read as systemd reads them."""

from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.components.nodes.private_files import PrivateFile
from rke2_acceptance.components.nodes.startup import parse_unit_settings
from rke2_acceptance.components.nodes.unit_file import parse_environment_file, parse_service

UNIT = """\
# /usr/lib/systemd/system/rke2-server.service
[Unit]
Description=Start with --cni none

[Service]
EnvironmentFile=-/etc/default/%N
ExecCondition=/bin/sh -c 'echo "checked"; exit 0'
ExecStartPre=/bin/mount -t bpf bpffs /sys/fs/bpf
ExecStart=/usr/bin/rke2 server
ExecStopPost=-/bin/sh -c "echo %n | xargs -r -d ' ' echo"

# /etc/systemd/system/rke2-server.service.d/local.conf
"""
START = "[Service]\nExecStart=\nExecStart="


def parse(drop_in, environment=""):
    listing = PrivateFile("", (UNIT + drop_in).encode())
    service = parse_service(listing, "rke2-server.service", "server-1")
    return parse_unit_settings(service, [PrivateFile("/env", environment.encode())])


@pytest.mark.parametrize(
    "drop_in",
    [
        "",
        "ExecStart=\nExecStart=/bin/rke2 server --debug",
        "[Unit]\nExecStart=\nExecStart=/bin/rke2 server --debug",
        "[Service]\n; ExecStart=\nEnvironment=UNUSED=--debug",
        "[Service]\nEnvironment=RKE2_CNI=none\nEnvironment=",
        "[Service]\nEnvironment=RKE2_CNI=none\nUnsetEnvironment=RKE2_CNI",
        f"{START}:/usr/bin/rke2 server $ARGS\nEnvironment=ARGS=--debug",
    ],
)
def test_only_the_effective_command_and_environment_give_settings(drop_in):
    unit = parse(drop_in)
    assert (unit.program, unit.flags, unit.variables) == ("/usr/bin/rke2", {}, {})
    assert unit.service.environment_files == (("/etc/default/rke2-server", False),)


@pytest.mark.parametrize(
    "drop_in",
    [
        f"{START}/bin/rke2 server --debug --node-name server-1",
        f"\ufeff{START}/bin/rke2 server \\\r\n# --selinux \\\r\n\t-debug \\\r\n --node-name=%H\r\n",
        f"{START} -@/bin/rke2 agent server '--debug' --node-name=\"server\\x2d1\"",
        f"{START}/bin/rke2 server $ARGS $UNSET\nEnvironment=ARGS=--overridden",
        f"{START}/bin/rke2 server --debug --node-name server-${{NUMBER}}",
        f"{START}/usr/bin/ionice -c 2 /bin/rke2 server $ARGS",
        f"{START}/bin/sh -c 'exec /bin/rke2 server $ARGS'",
    ],
)
def test_every_spelling_of_a_command_gives_the_same_flags(drop_in):
    unit = parse(drop_in, "NUMBER=1\nARGS=--debug --node-name 'server-1'\n")
    assert unit.binary == "/bin/rke2"
    assert unit.flags == {"debug": ("true",), "node-name": ("server-1",)}


def test_the_value_of_a_flag_is_not_a_flag():
    unit = parse(f"{START}/bin/rke2 server --kubelet-arg --config=/kubelet.yaml")
    assert unit.flags == {"kubelet-arg": ("config=/kubelet.yaml",)}


@pytest.mark.parametrize(
    ("drop_in", "reason"),
    [("[Service]\nExecStart=/bin/rke2 server", "several"), (f"{START}/bin/rke2 'server", "quote")],
)
def test_a_command_that_systemd_refuses_is_an_error(drop_in, reason):
    with pytest.raises(ParseError, match=reason):
        parse(drop_in)


@pytest.mark.parametrize(
    ("text", "value"),
    [
        (" A = b c \r\n", "b c"),
        ("A=b # c", "b # c"),
        ("A=b\nexport A=c\n#A=d\n ;A=e\nword\n", "b"),
        ("A='b\\\nB=c'\n", "b\\\nB=c"),
        ('A="b\\"\\$\\n"', 'b"$\\n'),
        ("A=b\\\nc", "bc"),
        ("A=b'c'", "b'c'"),
        ("A=b\nA=", ""),
    ],
)
def test_values_in_an_environment_file(text, value):
    assert parse_environment_file(PrivateFile("/env", text.encode())) == {"A": value}


FRAGMENTS = [*"\\\"'$%{}=#@:- \t\n\0Ax", START, "/bin/sh", " server ", "--cni", "\nEnvironment="]
TEXTS = st.lists(st.sampled_from(FRAGMENTS), max_size=20).map("".join)


@pytest.mark.thorough
@settings(max_examples=150, derandomize=True, deadline=None)
@given(TEXTS, TEXTS)
def test_any_text_is_parsed_or_refused(command, environment):
    with suppress(ParseError):
        assert all(parse(START + command, environment).flags.values())
