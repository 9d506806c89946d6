"""Single checks of `-m health`, with answers that no lab gives."""

import json
import runpy
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from rke2_acceptance.asking.requests import HostCommand, Response
from rke2_acceptance.inventory.verdicts import DoesNotHold, Undecided
from rke2_acceptance.subjects.health import addons, volumes, workloads
from rke2_acceptance.subjects.health.look import Look
from selftests.subjects.world import AT, ROOT, Reply, answer, wetopi

BODIES = runpy.run_path(str(ROOT / "tests/health/test_health.py"))


def looking(reply, status=200):
    """Every host and the API give this reply; every counter stood at 5 before."""

    def one(request):
        if isinstance(request, HostCommand):
            return answer(request, reply)
        return Response(request, status, reply.stdout.encode(), AT, 0.1)

    asker = SimpleNamespace(ask=lambda requests: {each: one(each) for each in requests})
    asker.refresh = asker.ask
    return Look(wetopi(), asker, "H", AT, {}, {}, lambda _, value: value - 5)


@pytest.mark.parametrize("check", [name for name in BODIES if name.startswith("test_")])
@pytest.mark.parametrize(
    ("reply", "status"),
    [
        (Reply(stderr="sudo: a password is required\n", rc=1), 403),
        (Reply("<html>\n"), 200),
        (Reply("{}\n"), 200),
    ],
)
def test_what_is_refused_or_garbage_is_unknown(check, reply, status):
    with pytest.raises(Undecided):
        BODIES[check](looking(reply, status))


def test_lost_events_are_a_remark(monkeypatch):
    agents = {f"cilium-{lost}": {"nodeMonitor": {"lost": lost}} for lost in (5, 12)}
    monkeypatch.setattr(addons, "_agents", lambda _: agents)
    look = looking(Reply())
    look.require(addons.lost_events(look))
    (remark,) = look.facts["remarks"]
    assert remark.startswith("cilium-12: events lost in 24 hours: 7")


@pytest.mark.parametrize(
    ("free", "told"), [(15, []), (14, ["remarks"]), (3, ["remarks"]), (2, ["findings"])]
)
def test_a_volume_that_fills(free, told):
    spec = {"nodeName": "n", "volumes": [{"persistentVolumeClaim": {}}]}
    pod = {"metadata": {"name": "a"}, "spec": spec, "status": {"phase": "Running"}}
    pods = {"kind": "PodList", "items": [pod]}
    sizes = {"usedBytes": 100 - free, "availableBytes": free, "capacityBytes": 100}
    summary = {"pods": [{"volume": [{"pvcRef": {"namespace": "shop", "name": "db"}, **sizes}]}]}
    look = looking(Reply(json.dumps(pods | summary)))
    with pytest.raises(DoesNotHold) if "findings" in told else nullcontext():
        look.require(volumes.room_in_volumes(look))
    assert list(look.facts) == told
    assert all(f"shop/db: {free} % of the volume free" in look.facts[key][0] for key in told)


@pytest.mark.parametrize(
    ("endpoints", "served"),
    [
        (None, False),
        ([{"conditions": {"ready": None}}], True),
        ([{"conditions": {"ready": False}}], False),
    ],
)
def test_null_is_read_as_left_out(endpoints, served):
    about = {"name": "a", "namespace": "x", "labels": {"kubernetes.io/service-name": "a"}}
    hooks = [{"name": "h", "clientConfig": {"service": about}}]
    items = [{"metadata": about, "endpoints": endpoints, "webhooks": hooks}]
    look = looking(Reply(json.dumps({"kind": "List", "items": items})))
    assert any(workloads.webhooks(look)) is not served
