"""Tests of SSH to the bastion and the nodes: channels, errors, large output and latency."""

import asyncio
from contextlib import suppress
from functools import wraps
from unittest.mock import Mock

import asyncssh
import pytest

from selftests.lab.running_lab import connect_to_lab, run, start_lab


def async_test(test):
    return wraps(test)(lambda **arguments: run(test(**arguments), limit=60))


@async_test
async def test_commands_keep_streams_and_status_apart(tmp_path):
    async with connect_to_lab(tmp_path, "c") as running, await running.node("rke-cp01") as node:
        result = await node.run("echo out; ls /nowhere; exit 7")
        assert (result.stdout, result.exit_status) == ("out\n", 7)
        assert "cannot access" in result.stderr
        assert (await running.bastion.run("hostname")).stdout == "wetopi-ops01\n"


@pytest.mark.parametrize(
    ("address", "port", "faults", "reason"),
    [
        ("10.72.0.20", 6443, [("vip-nowhere", None)], "No route to host"),
        ("10.72.0.21", 3300, [], "Connection refused"),
        ("10.72.0.21", 6443, [("api-refused", "rke-cp01")], "Connection refused"),
        ("10.72.0.99", 22, [], "No route to host"),
        ("10.72.0.22", 22, [("ssh-refused", "rke-cp02")], "Connection refused"),
        ("10.72.0.22", 22, [("host-down", "rke-cp02")], "No route to host"),
    ],
)
@async_test
async def test_channels_are_refused_as_openssh_does(tmp_path, address, port, faults, reason):
    async with connect_to_lab(tmp_path, "c", *faults) as running:
        with pytest.raises(asyncssh.ChannelOpenError) as caught:
            await running.bastion.open_connection(address, port)
        assert (caught.value.code, caught.value.reason) == (2, reason)


@pytest.mark.thorough
@pytest.mark.parametrize("fault", ["ssh-silent", "host-unreachable"])
@async_test
async def test_a_silent_host_times_out_without_affecting_others(tmp_path, fault):
    async with connect_to_lab(tmp_path, "c", (fault, "rke-cp02")) as running:
        running.options["login_timeout"] = 0.3
        with pytest.raises((asyncssh.Error, TimeoutError)):
            async with asyncio.timeout(0.3):
                await running.node("rke-cp02")
        async with await running.node("rke-cp01") as other:
            assert (await other.run("true")).exit_status == 0


@pytest.mark.parametrize(
    ("fault", "error"),
    [
        ("ssh-auth-denied", asyncssh.PermissionDenied),
        ("host-key-unknown", asyncssh.HostKeyNotVerifiable),
        ("host-key-changed", asyncssh.HostKeyNotVerifiable),
    ],
)
@pytest.mark.parametrize("host", ["rke-cp02", "wetopi-ops01"])
@async_test
async def test_key_faults_fail_the_connection(tmp_path, host, fault, error):
    async with start_lab(tmp_path, "c", (fault, host)) as (lab, options):
        is_listed = (
            f"{lab.world.hosts[host].machine.address} "
            in (lab.run_directory / "known_hosts").read_text()
        )
        assert is_listed == (fault != "host-key-unknown")
        with pytest.raises(error):
            await _connect(lab, options, host)


async def _connect(lab, options, host):
    async with asyncssh.connect("127.0.0.1", lab.port, **options) as bastion:
        if host != "wetopi-ops01":
            address = lab.world.hosts[host].machine.address
            await asyncssh.connect(address, tunnel=bastion, **options)


@pytest.mark.parametrize("reset", [False, True])
@async_test
async def test_the_bastion_limits_new_connections(tmp_path, reset):
    limited = ("bastion-rate-limited", {"allow": 1, "reset": reset})
    async with (
        start_lab(tmp_path, "c", limited) as (lab, options),
        asyncssh.connect("127.0.0.1", lab.port, **options) as first,
    ):
        options["login_timeout"] = 0.3
        with pytest.raises((asyncssh.Error, OSError)):
            await asyncssh.connect("127.0.0.1", lab.port, **options)
        assert (await first.run("true")).exit_status == 0


@async_test
async def test_a_connection_allows_ten_sessions(tmp_path):
    async with connect_to_lab(tmp_path, "c") as running:
        sessions = [await running.bastion.create_process("sleep 60") for _ in range(10)]
        with pytest.raises(asyncssh.ChannelOpenError):
            await running.bastion.create_process("true")
        sessions[0].close()
        await sessions[0].wait_closed()
        while True:
            with suppress(asyncssh.ChannelOpenError):
                await running.bastion.run("true")
                break


@async_test
async def test_large_output_arrives_completely(tmp_path):
    flood = ("flood", {"host": "rke-cp01", "command": "^cat", "bytes": 8_000_000})
    async with (
        connect_to_lab(tmp_path, "c", flood) as running,
        await running.node("rke-cp01") as node,
    ):
        result = await node.run("cat x", encoding=None)
        assert len(result.stdout or b"") > 7_900_000
        assert (await node.run("hostname")).stdout == "rke-cp01\n"


@pytest.mark.parametrize("where", ["bastion", "node"])
@async_test
async def test_the_link_can_be_cut_during_a_command(tmp_path, where):
    cut = ("link-cut", {"host": "rke-cp01", "command": "^hostname", "where": where})
    async with connect_to_lab(tmp_path, "c", cut) as running:
        node = await running.node("rke-cp01")
        result = None
        with suppress(asyncssh.Error):
            result = await node.run("hostname")
        assert result is None or result.exit_status is None
        await node.wait_closed()
        if where == "node":
            reconnected = await running.node("rke-cp01")
            assert (await reconnected.run("hostname")).stdout == "rke-cp01\n"


@async_test
async def test_a_killed_command_has_a_signal(tmp_path):
    killed = ("command-killed", {"host": "rke-cp01", "command": "^hostname"})
    async with (
        connect_to_lab(tmp_path, "c", killed) as running,
        await running.node("rke-cp01") as node,
    ):
        result = await node.run("hostname")
        assert result.exit_signal[0] == "KILL"


@async_test
async def test_the_round_trip_is_really_added(tmp_path, monkeypatch):
    pauses = []

    async def record_pause(seconds):
        pauses.append(seconds)

    # The relay's clock stands still, so each pause is the whole delay.
    loop = Mock(wraps=asyncio.get_running_loop(), time=lambda: 0.0)
    fake = Mock(wraps=asyncio, sleep=record_pause, get_running_loop=lambda: loop)
    monkeypatch.setattr("rke2_acceptance.lab.ssh.servers.asyncio", fake)
    async with connect_to_lab(tmp_path, "c", rtt=0.05) as running:
        pauses.clear()
        await running.bastion.run("true")
        # A command needs two round trips, for the session and the exec, each delayed both ways.
        assert len(pauses) >= 4
        assert set(pauses) == {0.025}


@async_test
async def test_an_interactive_shell_is_refused(tmp_path):
    async with connect_to_lab(tmp_path, "c") as running:
        result = await running.bastion.run(None)
        assert "runs commands" in str(result.stdout)
        assert result.exit_status == 1


@pytest.mark.thorough
@async_test
async def test_a_hundred_nodes_respond(tmp_path):
    async with connect_to_lab(tmp_path, "g", nodes=100) as running:
        names = [machine.name for machine in running.lab.layout.nodes]

        async def get_hostname(name):
            async with await running.node(name) as node:
                return str((await node.run("hostname")).stdout).strip()

        assert await asyncio.gather(*map(get_hostname, names)) == names
