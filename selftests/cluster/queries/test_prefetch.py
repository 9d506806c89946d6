"""The prefetch finds the requests of checks by running them speculatively."""

from datetime import UTC, datetime
from itertools import count

from rke2_acceptance.cluster.queries.prefetch import (
    RefreshingClient,
    list_first_requests,
    prefetch,
    sample_once,
)
from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand, KubeChange
from rke2_acceptance.cluster.queries.results import require_success


class EchoClient:
    """A client whose hosts print their command, and which records its rounds."""

    def __init__(self):
        self.cache = {}
        self.rounds = []
        self.evidence = []

    def prefetch(self, requests):
        if missing := [request for request in requests if request not in self.cache]:
            self.rounds.append([request.command for request in missing])
        for request in missing:
            stdout = request.command.encode()
            self.cache[request] = CommandResult(
                request=request, rc=0, stdout=stdout, stderr=b"", at=datetime.now(UTC), seconds=0
            )

    def send(self, requests):
        self.prefetch(requests)
        self.evidence += requests
        return {request: self.cache[request] for request in requests}

    def get_cached(self, request):
        return self.cache.get(request)

    def discard(self, requests):
        for request in requests:
            self.cache.pop(request, None)


def run(client, command, **options):
    request = HostCommand("host", command, 1, **options)
    return require_success(client.send([request])[request]).text


def test_dependent_requests_take_one_round_each_for_all_checks():
    client = EchoClient()
    checks = [
        lambda client: run(client, run(client, "a") + "2"),
        lambda client: run(client, run(client, "b") + "2"),
        lambda client: run(client, "a"),
    ]
    prefetch(client, checks)
    assert client.evidence == []
    assert [check(client) for check in checks] == ["a2", "b2", "a"]
    assert client.rounds == [["a", "b"], ["a2", "b2"]]


def test_ages_are_measured_from_the_first_round():
    client = EchoClient()
    answered = prefetch(client, [lambda client: run(client, run(client, "a") + "2")])
    first, second = client.cache.values()
    assert first.at <= answered <= second.at


def test_a_crashing_check_does_not_disturb_the_others():
    client = EchoClient()
    prefetch(client, [lambda client: 1 / 0, lambda client: run(client, "a")])
    assert client.rounds == [["a"]]


def test_a_change_is_never_sent():
    client = EchoClient()
    change = KubeChange("DELETE", "/api/v1/nodes/a", 1)
    prefetch(client, [lambda client: client.send([change])], include_secrets=True)
    assert client.rounds == []


def test_a_secret_waits_for_its_check_unless_it_is_asked_for():
    client = EchoClient()
    checks = [lambda client: run(client, "token", secret=True)]
    prefetch(client, checks)
    assert client.rounds == []
    prefetch(client, checks, include_secrets=True)
    assert client.rounds == [["token"]]


def test_a_speculative_run_ends_where_a_real_one_would_wait():
    def check(client):
        sample_once(lambda: run(client, "state"), lambda state: state == "ready")
        run(client, "afterwards")

    client = EchoClient()
    prefetch(client, [check])
    assert client.rounds == [["state"]]


def test_a_check_whose_requests_always_differ_does_not_repeat_forever():
    client = EchoClient()
    numbers = count()
    prefetch(client, [lambda client: run(client, str(next(numbers)))])
    assert 1 < len(client.rounds) < 20


def test_a_plan_lists_the_first_requests_without_a_client():
    requests = list_first_requests([lambda client: run(client, run(client, "a") + "2")])
    assert [request.command for request in requests] == ["a"]


def test_a_new_attempt_sends_each_request_once_more():
    client = EchoClient()
    run(client, "a")
    attempt = RefreshingClient(client)
    checks = [lambda client: run(client, "a"), lambda client: run(client, "b")]
    prefetch(attempt, checks)
    assert [check(attempt) for check in checks] == ["a", "b"]
    assert client.rounds == [["a"], ["a", "b"]]
