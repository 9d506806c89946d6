"""What a bundle of commands gives when one of them times out."""

from datetime import UTC, datetime

from rke2_acceptance.cluster.queries.requests import CommandResult, HostCommand, NoResponse
from rke2_acceptance.cluster.transport import remote_client

FIRST, SLOW, LAST = (HostCommand("rke-cp01", word, 5) for word in ("uptime", "df /nfs", "id"))
REQUESTS = [FIRST, SLOW, LAST]
STATUS = b"\nrke2-acceptance:status %d\n"


def split(stdout, stderr):
    bundle = remote_client._bundle_commands(REQUESTS)
    result = CommandResult(bundle, remote_client._TIMED_OUT, stdout, stderr, datetime.now(UTC), 10)
    return remote_client._split_bundle_result(result, REQUESTS)


def test_the_results_that_had_arrived_are_kept_and_the_slow_command_is_named():
    results = split(b"up" + STATUS % 3 + b"half", STATUS % 0)
    assert (results[FIRST].rc, results[FIRST].stdout) == (3, b"up")
    assert isinstance(results[SLOW], NoResponse)
    assert "`df /nfs`" in results[SLOW].reason.details
    assert LAST not in results


def test_a_command_has_not_finished_until_both_of_its_streams_have_ended():
    results = split(b"up" + STATUS % 0, b"")
    assert [type(results[request]) for request in REQUESTS] == [NoResponse] * 3


def test_the_client_passes_on_the_output_from_before_a_timeout(site):
    client = site.client()
    site.run_command(client, "exit 0")
    request = HostCommand("rke-cp01", "hang ", 0.1)
    client.prefetch([request])
    assert "`hang`" in client.get_cached(request).reason.details
