"""Batches, evidence, secrets and Ctrl-C."""

import signal
import threading
from datetime import UTC, datetime, timedelta
from functools import cache, partial

import pytest

from rke2_acceptance.queries.requests import CommandResult, HostCommand
from selftests.transport.conftest import BASTION
from selftests.transport.stand import unanswered


def on(host, command, *, secret=False):
    return HostCommand(host, command, 5, secret)


def test_a_batch_asks_each_thing_once(site):
    client = site.client()
    first = client.send(
        [on("rke-cp01", "exit 0"), on("rke-cp02", "exit 0"), on("rke-cp01", "exit 0")]
    )
    again = client.send([on("rke-cp01", "exit 0"), on("rke-cp01", "exit 3")])
    assert again[on("rke-cp01", "exit 0")] is first[on("rke-cp01", "exit 0")]
    assert sorted(site.cp01.commands) == ["exit 0", "exit 3"]
    assert site.said == ["asking rke-cp01 and 1 more", "asking rke-cp01"]


def test_silences_are_remembered_too(site):
    client = site.client()
    site.ask(client, "vanish")
    site.ask(client, "vanish")
    assert site.cp01.commands == ["vanish"]


def test_refreshing_and_forgetting_ask_again(site):
    client = site.client()
    request = on("rke-cp01", "exit 0")
    old = client.send([request, on("rke-cp02", "exit 0")])[request]
    new = client.refresh([request])[request]
    assert old.rc == new.rc == 0
    assert [each for each in client.pop_evidence() if each.request == request] == [old, new]
    assert new.at > old.at
    assert client.send([request])[request] is new
    assert len(site.cp02.commands) == 1
    client.clear_cache()
    client.send([request, on("rke-cp02", "exit 0")])
    assert (len(site.cp01.commands), len(site.cp02.commands)) == (3, 2)


def test_answers_carry_their_own_utc_time_and_duration(site):
    before = datetime.now(UTC)
    answer = site.ask(site.client(), "exit 0")
    assert isinstance(answer, CommandResult)
    assert answer.at.utcoffset() == timedelta(0)
    assert before <= answer.at <= datetime.now(UTC)
    assert answer.seconds > 0


def test_what_was_used_is_evidence_once_in_order_of_use(site):
    client = site.client()
    batch = [on("rke-cp01", f"exit {n}") for n in range(3)]
    client.send(batch)
    client.pop_evidence()
    client.send([batch[2], batch[0]])
    client.send([batch[0]])
    assert [answer.request for answer in client.pop_evidence()] == [batch[2], batch[0]]
    assert client.pop_evidence() == []


def test_a_secret_output_is_no_evidence_and_kept_no_longer_than_its_gate(site):
    site.cp01.answers["cat key"] = (0, b"hush", b"")
    client = site.client()
    requests = [on("rke-cp01", "cat key", secret=True), on("rke-cp01", "exit 0")]
    client.send(requests)
    assert client.send(requests)[requests[0]].stdout == b"hush"
    assert sorted(site.cp01.commands) == ["cat key", "exit 0"]
    assert client.pop_evidence()[0].stdout == b"(4 bytes of secret output, kept in memory only)"
    assert requests[0] not in client._cache
    client.send(requests)
    assert sorted(site.cp01.commands) == ["cat key", "cat key", "exit 0"]


def test_a_host_of_no_inventory_is_a_mistake_of_ours(site):
    with pytest.raises(KeyError):
        site.ask(site.client(), "exit 0", "rke-cp09")


def test_ctrl_c_ends_what_runs_drops_what_waits_and_keeps_the_connection(site):
    main = threading.main_thread().ident
    client = site.client(command=30, parallel_commands=2)
    requests = [on("rke-cp01", f"wait {n}") for n in range(7)]
    # Whichever starts first interrupts; the second one that fits may start as well.
    first = cache(partial(signal.pthread_kill, main, signal.SIGINT))
    site.cp01.behaviours = {request.command: first for request in requests}
    with pytest.raises(KeyboardInterrupt):
        client.send(requests)
    assert isinstance(site.ask(client, "exit 0"), CommandResult)
    assert len(site.cp01.commands) <= 3
    assert client.bastion.connections == 1


def test_silence_says_when_and_how_long(site):
    answer = unanswered(site.ask(site.client(command=0.3), "hang", BASTION))
    assert answer.at.utcoffset() == timedelta(0)
    assert answer.seconds >= 0.3
