"""The cleanup after a FREEZE removes the reset's unit, but never stops a running reset."""

from types import SimpleNamespace

import pytest

from rke2_acceptance.session.leftovers.restore_drill import remove_ended_reset_units
from selftests.components.restore_drill.fake_servers import RUN
from selftests.components.world import Reply, build_result, wetopi

UNIT = f"rke2-reset-{RUN}.service"


@pytest.mark.parametrize(
    ("state", "verbs"),
    [
        ("active exited", ["stop", "reset-failed"]),
        ("failed failed", ["stop", "reset-failed"]),
        ("activating start start", []),
        ("active running", []),
    ],
)
def test_only_the_unit_of_an_ended_reset_is_removed(state, verbs):
    listing = Reply(f"{UNIT} loaded {state} /bin/sh -c rke2 server --cluster-reset\n")
    sent = []

    def send(requests):
        sent.extend(requests)
        return {request: build_result(request, listing) for request in requests}

    client = SimpleNamespace(send=send)
    remove_ended_reset_units(SimpleNamespace(cluster=wetopi(), client=client))
    expected = [f"sudo -n systemctl {verb} '{UNIT}'" for verb in verbs]
    assert [request.command for request in sent[1:]] == expected
