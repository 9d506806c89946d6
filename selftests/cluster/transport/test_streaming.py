"""Tests that a streamed command delivers its lines live and is never left running."""

import time

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from rke2_acceptance.cluster.transport.streaming import LineSplitter
from rke2_acceptance.records.applylog.evidence import build_evidence
from selftests.cluster.transport.conftest import BASTION
from selftests.cluster.transport.kube_api import assert_no_response
from selftests.cluster.transport.shells import ShellHost


def use_shell_bastion(site, folder):
    site.bastion.stop()
    accepted = [site.user_key.convert_to_public()]
    host = ShellHost(site.bastion.host_keys, accepted, home=folder / "home")
    host.start()
    site.bastion = host
    site.write_known_hosts()
    return host


def command(line, limit=30.0):
    return HostCommand(BASTION, line, limit)


def test_lines_come_while_the_command_runs(site, tmp_path):
    use_shell_bastion(site, tmp_path)
    go_on = tmp_path / "go-on"
    script = (
        f"echo line 1; until [ -e {go_on} ]; do sleep 0.05; done; "
        "echo line 2; echo line 3; printf end; echo bad >&2; exit 3"
    )
    received = []

    def receive(line):
        received.append(line)
        # The command ends only after its first line, and then a pause, have been reported.
        if received[-2:] == ["line 1", None]:
            go_on.touch()

    client = site.client()
    result = client.stream(command(script), receive)
    assert [line for line in received if line is not None] == ["line 1", "line 2", "line 3", "end"]
    assert (result.rc, result.stdout, result.stderr) == (
        3,
        b"line 1\nline 2\nline 3\nend",
        b"bad\n",
    )
    assert client.pop_evidence() == [result]


def test_streamed_commands_are_not_cached(site):
    client = site.client()
    for _ in range(2):
        client.stream(command("exit 0"), lambda _line: None)
    assert site.bastion.commands == ["exit 0", "exit 0"]


def test_lines_beyond_the_cap_are_still_delivered(site, tmp_path):
    use_shell_bastion(site, tmp_path)
    received = []
    result = site.client(read_cap_bytes=10).stream(command("seq 1 1000"), received.append)
    assert (result.stdout, result.cut) == (b"1\n2\n3\n4\n5\n", 3883)
    assert [line for line in received if line is not None] == [str(n) for n in range(1, 1001)]


@pytest.mark.parametrize("error", [KeyboardInterrupt, ValueError])
def test_an_interruption_ends_the_command(site, error):
    def interrupted(_line):
        if site.bastion.started.is_set():
            raise error

    client = site.client()
    with pytest.raises(error):
        client.stream(command("wait-for-signal"), interrupted)
    next_result = client.send([command("exit 0")])[command("exit 0")]
    assert isinstance(next_result, CommandResult)
    until = time.monotonic() + 30
    while not site.bastion.signals and time.monotonic() < until:
        time.sleep(0.02)
    assert list(site.bastion.signals) == ["TERM"]
    assert client.bastion.connections == 1


def test_the_output_before_an_interruption_is_evidence(site, tmp_path):
    def interrupted(line):
        if line == "2":
            raise KeyboardInterrupt

    use_shell_bastion(site, tmp_path)
    client = site.client()
    with pytest.raises(KeyboardInterrupt):
        client.stream(command("seq 1 2"), interrupted)
    (entry,) = build_evidence(client.pop_evidence(), 1000)
    assert (entry["rc"], entry["stdout"]) == (None, "1\n2\n")
    assert entry["unanswered"] == "it was interrupted"


@pytest.mark.thorough
def test_an_interruption_before_it_is_sent_keeps_it_from_being_sent(site):
    client = site.client(command=1, parallel_commands=1)
    bastion = client.bastion
    with bastion._slots, pytest.raises(KeyboardInterrupt):
        client.stream(command("exit 0"), lambda _line: (_ for _ in ()).throw(KeyboardInterrupt))
    time.sleep(0.3)
    assert site.bastion.commands == []


@pytest.mark.thorough
def test_timeouts_and_disconnects_are_reported(site):
    assert_no_response(
        site.logged_in_client(BASTION).stream(command("hang", limit=2), lambda _line: None),
        "timed out after 2 s (`hang`; 4 bytes of output so far)",
    )
    assert_no_response(
        site.client().stream(command("cut"), lambda _line: None), "the connection was lost"
    )


@pytest.mark.thorough
@given(st.lists(st.binary(max_size=30)))
def test_lines_do_not_depend_on_how_the_bytes_come(pieces):
    lines, single_chunk = LineSplitter(), LineSplitter()
    received = [line for piece in pieces for line in lines.feed(piece)] + lines.flush()
    assert received == single_chunk.feed(b"".join(pieces)) + single_chunk.flush()


def test_an_endless_line_is_delivered_in_pieces():
    lines = LineSplitter()
    received = [line for _ in range(5) for line in lines.feed(b"." * 40_000)]
    assert [len(line) for line in received] == [80_000, 80_000]
    assert lines.flush() == ["." * 40_000]
