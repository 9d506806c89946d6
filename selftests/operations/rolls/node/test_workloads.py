"""A roll stops for the pods that a workload has lost, and not for what its users do meanwhile."""

import json
from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from rke2_acceptance.cluster.queries.requests import HttpResponse
from rke2_acceptance.operations.roll_checks.context import RollContext
from rke2_acceptance.operations.roll_checks.watch import assume_passed
from rke2_acceptance.operations.roll_checks.workload_states import (
    query_workload_states,
    store_in_baseline,
)
from rke2_acceptance.operations.roll_checks.workloads import check_add_ons, check_workloads
from rke2_acceptance.procedures.rolls.events import EventType, RollEvent, RollKind
from rke2_acceptance.procedures.rolls.state import NodeProgress, Roll
from selftests.operations.health.harness import load_example
from selftests.operations.rolls.cases.apps import build_app

CLUSTER = load_example("load-balancer")
A, B = (node.name for node in CLUSTER.workers[:2])
CRASHING = f"{A}=CrashLoopBackOff"
PENDING = "=Unschedulable"
TRAEFIK = "kube-system/rke2-traefik"
NGINX = "kube-system/rke2-ingress-nginx-controller"


def app(name="shop/web", want=None, pods=(A, B), image="web:1", status=(), **fields):
    """Return the objects of a Deployment, or with `owner` the pods of an operator."""
    objects = []
    for entry in build_app(name, want=len(pods) if want is None else want, pods=pods, **fields):
        text = json.dumps(entry["merge"])
        for relative_time in ("now-20d", "now-2d", "now-3m"):
            text = text.replace(relative_time, "2026-01-01T00:00:00Z")
        item = json.loads(text) | {"kind": entry["kind"]}
        item["metadata"] |= {"name": entry["name"], "namespace": entry.get("namespace", "")}
        if item["kind"] == "Deployment":
            item["spec"]["template"] = {"spec": {"containers": [{"image": image}] if image else []}}
            item["status"] |= dict(status)
        objects.append(item)
    return objects


class Steps:
    """A roll over two agents, on a cluster that has only the objects that each step is given."""

    def __init__(self, objects, cluster=CLUSTER):
        self.cluster = cluster
        self.roll = Roll("test", RollKind.REBOOT, None, {A: NodeProgress(), B: NodeProgress()})
        self.baseline = {}

        def record(context):
            store_in_baseline(context, (yield from query_workload_states(context)))

        self._build_context(objects).evaluate(record)
        self.baseline = json.loads(json.dumps(self.baseline))

    def _build_context(self, objects):
        # The list of pods is never empty on a real cluster.
        objects = [*objects, *app("default/other")]

        def respond(request):
            resource = request.path.partition("?")[0].rpartition("/")[2]
            items = [item for item in objects if f"{item['kind'].lower()}s" == resource]
            body = json.dumps({"kind": "List", "items": items}).encode()
            return HttpResponse(request, 200, body, datetime.now(UTC), 0.0)

        client = SimpleNamespace(send=lambda requests: {item: respond(item) for item in requests})
        node = self.cluster.node(B)
        return RollContext(
            self.cluster,
            client,
            "next.test",
            state=self.roll,
            baseline=self.baseline,
            current_node=node,
        )

    def record(self, event_type, node, **data):
        self.roll.apply(RollEvent(event_type, "test", datetime.now(UTC), "", "", node, data))

    def check(self, objects):
        """Return the text of the failures."""
        self.context = self._build_context(objects)
        return " ".join(self.context.evaluate(check_add_ons, check_workloads))

    def pass_first_agent(self, objects):
        assert not self.check(objects)
        self.record(EventType.RESERVED, A, facts=json.loads(json.dumps(self.context.saved)))
        self.record(EventType.NODE_PASSED, A)


def database(*pods):
    return app("db/orders", pods=pods, owner="Cluster")


def rollout(want, *pods, template="7f9c"):
    """Return a ReplicaSet that has no Deployment, like that of an Argo Rollout, and its pods."""
    name = f"cart-{template}"
    metadata = {"namespace": "shop", "name": name, "uid": template}
    spec = {"replicas": want, "template": {"spec": {"containers": [{"image": "cart"}]}}}
    replica_set = {"kind": "ReplicaSet", "metadata": metadata, "spec": spec}
    return [replica_set, *app(f"shop/{name}", pods=pods, owner="ReplicaSet")]


def delete_first_pod(objects):
    pod = next(item for item in objects if item["kind"] == "Pod")
    pod["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    return objects


STUCK = {"updatedReplicas": 1, "conditions": [{"type": "Progressing", "status": "False"}]}
DAMAGE = {
    "a Ready pod is being deleted": (app(), delete_first_pod(app()), "has 1 of 2"),
    "a pod crashes in a rollout that was stuck already": (
        app(status=STUCK),
        app(pods=(CRASHING, B), status=STUCK),
        "has 1 of 2",
    ),
    "a Rollout's pod crashes": (rollout(2, A, B), rollout(2, CRASHING, B), "has 1 of 2"),
    "a Rollout cannot create its only pod": (rollout(1, A), rollout(1), "has 0 of 1"),
    "a pod crashes": (app(), app(pods=(CRASHING, B)), "has 1 of 2"),
    "the status is stale": (
        app(),
        app(pods=(CRASHING, B), status={"availableReplicas": 2}),
        "has 1 of 2",
    ),
    "more degraded than before": (app(pods=(CRASHING, B)), app(pods=(CRASHING, PENDING)), "0 of 2"),
    "scaled up, and a pod crashes": (
        app(),
        app(pods=(CRASHING, B, PENDING), generation=2),
        "1 of 3",
    ),
    "scaled up and down, and a pod crashes": (
        app(),
        app(pods=(CRASHING, B), generation=3),
        "1 of 2",
    ),
    "an operator's pod crashes": (database(A, B), database(CRASHING, B), "Cluster db/orders has 1"),
    "an operator's pod went with its node": (database(A, B), database(B), "but had 2 of 2"),
    "a new version of a chart crashes": (
        app("kube-system/metrics"),
        app("kube-system/metrics", pods=(CRASHING, B), image="web:2", generation=2),
        "has 1 of 2",
    ),
    "a new chart crashes": ([], app("kube-system/new", pods=(CRASHING,)), "has 0 of 1"),
    "a new pod of the platform crashes": (
        [],
        app("kube-system/new", pods=(CRASHING,), owner="Agent"),
        "has 0 of 1",
    ),
    "a chart's workload is deleted": (app("calico-system/typha"), [], "no longer exists"),
    "a chart's workload is scaled to 0": (
        app("kube-system/metrics"),
        app("kube-system/metrics", pods=()),
        "is scaled to 0",
    ),
    "the new ingress controller is down": (
        app(NGINX),
        app("edge/traefik", pods=(PENDING,), image="traefik:3"),
        "edge/traefik is not fully available",
    ),
    "the ingress controller's successor is scaled to 0": (
        app(NGINX),
        app("edge/traefik", pods=(), image="traefik:3"),
        "no longer exists",
    ),
    "a chart's workload is deleted while an unrelated one is new": (
        app("kube-system/metrics", image="metrics:1"),
        app("shop/web"),
        "no longer exists",
    ),
    "a chart's workload and a new one both have unknown images": (
        app("kube-system/metrics", image=""),
        app("shop/web", image=""),
        "no longer exists",
    ),
    "the status counts pods although none is Ready": (
        app(),
        app(pods=(CRASHING, PENDING), status={"availableReplicas": 2}),
        "has 0 of 2",
    ),
    "the status counts a pod that is gone": (
        app(),
        app(want=2, pods=(B,), status={"availableReplicas": 2}),
        "has 1 of 2",
    ),
    "DNS has only a status": (
        app("kube-system/coredns"),
        app("kube-system/coredns", want=2, pods=(), status={"availableReplicas": 2}),
        "CoreDNS (Deployment kube-system/coredns) has 0 of 2",
    ),
    **{
        f"an add-on in mid-rollout by its {key}": (
            app(TRAEFIK),
            app(TRAEFIK, generation=2, status={key: 1}),
            "has not finished its rollout",
        )
        for key in ("unavailableReplicas", "updatedReplicas", "observedGeneration")
    },
}
ACTIVITY = {
    "a Rollout scales down": (rollout(2, A, B), rollout(1, B)),
    "a Rollout scales to zero": (rollout(2, A, B), rollout(0)),
    "a Rollout deploys a broken version": (
        rollout(2, A, B),
        rollout(0) + rollout(2, CRASHING, B, template="8a1d"),
    ),
    "scaled down": (app(), app(pods=(A,), generation=2)),
    "scaled to zero": (app(), app(pods=(), generation=2)),
    "scaled up without room": (app(), app(pods=(A, B, PENDING), generation=2)),
    "DNS scaled up without room": (
        app("kube-system/coredns"),
        app("kube-system/coredns", pods=(A, B, PENDING), generation=2),
    ),
    "as degraded as before": (app(pods=(CRASHING, B)), app(pods=(CRASHING, B))),
    "deleted": (app(), []),
    "new and broken": ([], app(pods=(CRASHING,))),
    "a broken version is deployed": (app(), app(pods=(CRASHING, B), image="web:2", generation=2)),
    "only the generation shows the change": (
        app(image=""),
        app(pods=(CRASHING, B), image="", generation=2),
    ),
    "a rollout goes on": (app(updated=0), app(pods=(PENDING, B), updated=1)),
    "an operator scales down": (database(A, B), database(A)),
    "an operator scales up": (database(A, B), database(A, B, PENDING)),
    "an operator's resource is deleted": (database(A, B), []),
    "Traefik replaces nginx": (app(NGINX), app(TRAEFIK, image="traefik:3")),
    "Traefik replaces a renamed nginx": (
        app("kube-system/front", image="nginx-ingress-controller:1"),
        app(TRAEFIK, image="traefik:3"),
    ),
    "one of two ingress controllers goes": (app(NGINX) + app(TRAEFIK), app(TRAEFIK)),
    "a chart renames its workload": (app("kube-system/old"), app("kube-system/new", image="web:2")),
}


@pytest.mark.parametrize(("before", "now", "message"), DAMAGE.values(), ids=DAMAGE)
def test_damage_stops_the_roll(before, now, message):
    steps = Steps(before)
    steps.pass_first_agent(before)
    assert message in steps.check(now)


@pytest.mark.parametrize(("before", "now"), ACTIVITY.values(), ids=ACTIVITY)
def test_the_activity_of_users_does_not(before, now):
    steps = Steps(before)
    steps.pass_first_agent(before)
    assert steps.check(now) == ""


@pytest.mark.parametrize(
    ("before", "meanwhile"),
    [([], app()), (app(pods=(CRASHING, B)), app()), (app(image="web:0"), app())],
    ids=["created", "repaired", "deployed"],
)
def test_what_was_available_before_the_last_node_must_stay_available(before, meanwhile):
    steps = Steps(before)
    steps.pass_first_agent(meanwhile)
    assert "had 2 of 2 earlier in the roll" in steps.check(app(pods=(CRASHING, B)))


def test_a_workload_that_was_scaled_down_need_not_get_its_old_size_back():
    steps = Steps(app())
    steps.pass_first_agent(app(pods=(A,), generation=2))
    assert steps.check(app(pods=(A, PENDING), generation=3)) == ""


def test_a_deleted_workload_of_a_platform_namespace_needs_an_acceptance():
    steps = Steps(app(), replace(CLUSTER, platform_namespaces=("sh*",)))
    assert "shop/web no longer exists" in steps.check([])
    steps.roll.accepted["next.workloads=shop/web"] = "it was retired"
    assert steps.check([]) == ""


@pytest.mark.parametrize(("namespace", "is_stopped"), [("db", True), ("argocd", False)])
def test_only_the_platform_may_not_lose_an_operators_last_pod(namespace, is_stopped):
    steps = Steps(database(A), replace(CLUSTER, platform_namespaces=(namespace,)))
    steps.pass_first_agent(database(A))
    assert ("db/orders have not come back" in steps.check([])) is is_stopped
    steps.roll.accepted["next.workloads=db/orders"] = "it was retired"
    assert steps.check([]) == ""


def test_a_roll_does_not_wait_for_a_pod_that_nothing_owns():
    def build_pod():
        pod = next(item for item in database(A) if item["kind"] == "Pod")
        del pod["metadata"]["ownerReferences"]
        return pod

    steps = Steps([build_pod()], replace(CLUSTER, platform_namespaces=("db",)))
    steps.pass_first_agent([build_pod()])
    assert steps.check([]) == ""
    assert steps.check(delete_first_pod([build_pod()])) == ""


@pytest.mark.parametrize(
    ("target", "is_retired"),
    [("1.30.8", False), ("1.30.9", True), ("1.31.4", False), ("1.31.5", True), ("1.33.0", True)],
)
def test_only_a_release_that_retires_an_add_on_may_remove_it(target, is_retired):
    steps = Steps(app("kube-system/rke2-snapshot-validation-webhook") + app("kube-system/metrics"))
    steps.roll.target = f"v{target}+rke2r1"
    failures = steps.check([])
    assert "metrics no longer exists" in failures
    assert ("webhook" not in failures) is is_retired


def test_watch_excuses_the_node_that_is_changing_but_not_the_one_that_it_checks():
    steps = Steps(app())
    stored = steps.roll
    steps.roll = assume_passed(stored, B, [A, B])
    assert steps.check(app(pods=(CRASHING, B))) == ""
    assert "has 1 of 2" in steps.check(app(pods=(A, f"{B}=CrashLoopBackOff")))
    assert not stored.has_started


def test_only_the_pods_of_a_reserved_node_are_excused():
    steps = Steps(app() + database(A, B))
    steps.record(EventType.RESERVED, A)
    assert steps.check(app(pods=(PENDING, B)) + database(CRASHING, B)) == ""
    assert "shop/web" in steps.check(app(pods=(A, f"{B}=CrashLoopBackOff")))


def test_the_baseline_of_an_earlier_release_is_still_compared():
    steps = Steps([])
    steps.baseline = {"workloads": {"Deployment shop/web": [2, 2]}}
    assert steps.check(app(generation=7)) == ""
    assert "has 1 of 2" in steps.check(app(pods=(CRASHING, B), generation=7))


@pytest.mark.parametrize(
    ("name", "pods"), [("shop/web", (CRASHING, B)), ("kube-system/metrics", ())]
)
def test_a_damaged_workload_does_not_become_the_new_baseline(name, pods):
    steps = Steps(app(name))
    damaged = app(name, pods=pods)
    assert steps.check(damaged)
    steps.record(EventType.RESERVED, A, facts=json.loads(json.dumps(steps.context.saved)))
    steps.record(EventType.NODE_PASSED, A)
    assert steps.check(damaged)


def test_an_add_on_that_was_installed_during_the_roll_may_not_vanish():
    steps = Steps([])
    steps.pass_first_agent(app(TRAEFIK))
    assert "no longer exists" in steps.check([])
