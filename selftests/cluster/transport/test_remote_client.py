"""Tests of `RemoteClient`: caching, evidence, secrets and Ctrl-C."""

import signal
import threading
from datetime import UTC, datetime, timedelta
from functools import cache, partial

import pytest

from rke2_acceptance.cluster.queries.deadline import Stopwatch
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand
from selftests.cluster.transport.conftest import BASTION
from selftests.cluster.transport.kube_api import assert_no_response


def host_command(host, command, *, secret=False):
    return HostCommand(host, command, 30, secret)


def test_each_request_is_sent_once(site):
    client = site.client()
    first = client.send(
        [
            host_command("rke-cp01", "exit 0"),
            host_command("rke-cp02", "exit 0"),
            host_command("rke-cp01", "exit 0"),
        ]
    )
    second = client.send([host_command("rke-cp01", "exit 0"), host_command("rke-cp01", "exit 3")])
    assert second[host_command("rke-cp01", "exit 0")] is first[host_command("rke-cp01", "exit 0")]
    assert sorted(site.cp01.commands) == ["exit 0", "exit 3"]
    assert site.progress_messages == ["querying rke-cp01 and 1 more", "querying rke-cp01"]


def test_failures_are_cached_too(site):
    client = site.client()
    site.run_command(client, "vanish")
    site.run_command(client, "vanish")
    assert site.cp01.commands == ["vanish"]


def test_refresh_and_clear_cache_send_requests_again(site):
    client = site.client()
    request = host_command("rke-cp01", "exit 0")
    old = client.send([request, host_command("rke-cp02", "exit 0")])[request]
    new = client.refresh([request])[request]
    assert old.rc == new.rc == 0
    assert [result for result in client.pop_evidence() if result.request == request] == [old, new]
    assert new.at > old.at
    assert client.send([request])[request] is new
    assert len(site.cp02.commands) == 1
    client.clear_cache()
    client.send([request, host_command("rke-cp02", "exit 0")])
    assert (len(site.cp01.commands), len(site.cp02.commands)) == (3, 2)


def test_results_have_a_utc_time_and_a_duration(site, monkeypatch):
    monkeypatch.setattr(Stopwatch, "read", lambda self: (self._at, 12.5))
    before = datetime.now(UTC)
    result = site.run_command(site.client(), "exit 0")
    assert isinstance(result, CommandResult)
    assert result.at.utcoffset() == timedelta(0)
    assert before <= result.at <= datetime.now(UTC)
    assert result.seconds > 0


def test_evidence_lists_each_result_once_in_order_of_use(site):
    client = site.client()
    batch = [host_command("rke-cp01", f"exit {n}") for n in range(3)]
    client.send(batch)
    client.pop_evidence()
    client.send([batch[2], batch[0]])
    client.send([batch[0]])
    assert [result.request for result in client.pop_evidence()] == [batch[2], batch[0]]
    assert client.pop_evidence() == []


def test_secret_output_is_withheld_and_cached_only_for_its_gate(site):
    site.cp01.answers["cat key"] = (0, b"hush", b"")
    client = site.client()
    requests = [
        host_command("rke-cp01", "cat key", secret=True),
        host_command("rke-cp01", "exit 0"),
    ]
    client.send(requests)
    assert client.send(requests)[requests[0]].stdout == b"hush"
    assert sorted(site.cp01.commands) == ["cat key", "exit 0"]
    assert client.pop_evidence()[0].stdout == b"(4 bytes of secret output, kept in memory only)"
    assert requests[0] not in client._cache
    client.send(requests)
    assert sorted(site.cp01.commands) == ["cat key", "cat key", "exit 0"]


def test_an_unknown_host_raises_key_error(site):
    with pytest.raises(KeyError):
        site.run_command(site.client(), "exit 0", "rke-cp09")


def test_ctrl_c_cancels_commands_and_keeps_the_connection(site):
    main = threading.main_thread().ident
    client = site.client(command=30, parallel_commands=2)
    requests = [host_command("rke-cp01", f"wait {n}") for n in range(7)]
    # Whichever starts first interrupts; the second one that fits may start as well.
    first = cache(partial(signal.pthread_kill, main, signal.SIGINT))
    site.cp01.behaviours = {request.command: first for request in requests}
    with pytest.raises(KeyboardInterrupt):
        client.send(requests)
    assert isinstance(site.run_command(client, "exit 0"), CommandResult)
    assert len(site.cp01.commands) <= 3
    assert client.bastion.connections == 1


def test_a_timeout_has_a_utc_time_and_a_duration(site, monkeypatch):
    monkeypatch.setattr(Stopwatch, "read", lambda self: (self._at, 12.5))
    result = assert_no_response(site.run_command(site.client(command=0.3), "hang", BASTION))
    assert result.at.utcoffset() == timedelta(0)
    assert result.seconds == 12.5
