"""Tests of how the lab schedules, runs, logs and deletes pods."""

from ipaddress import ip_address, ip_network

import pytest

from rke2_acceptance.lab.api.selectors import get_nested_field
from rke2_acceptance.lab.cluster import pod_status
from selftests.lab.live_world import POD, get_condition, live_test

WORKERS = {"rke-platform01", "rke-platform02", "rke-platform03"}
PLATFORM = {"wetopi.io/role": "platform"}


@live_test(phase="d2")
async def test_a_pod_runs_on_a_worker_with_an_address_of_its_node(lab):
    created = lab.create_pod("p", "sleep", "60", labels={"app": "p"})
    assert created["status"]["phase"] == "Pending"
    pod = await lab.wait_for_phase("p", "Running")
    node = pod["spec"]["nodeName"]
    assert node in WORKERS
    cilium = lab.store.get("CiliumNode", "", node)
    assert ip_address(pod["status"]["podIP"]) in ip_network(cilium["spec"]["ipam"]["podCIDRs"][0])
    endpoint = lab.store.get("CiliumEndpoint", "default", "p")
    networking = endpoint["status"]["networking"]
    assert networking["addressing"] == [{"ipv4": pod["status"]["podIP"]}]
    assert networking["node"] == lab.world.hosts[node].machine.address
    assert pod["status"]["containerStatuses"][0]["ready"]
    assert get_condition(pod, "Ready")["status"] == "True"
    assert lab.request("DELETE", f"{POD}/p").json_body["metadata"]["deletionTimestamp"]
    assert "deletionTimestamp" in lab.get_pod("p")["metadata"]
    await lab.wait_until_deleted("Pod", "default", "p")
    assert lab.store.peek("CiliumEndpoint", "default", "p") is None


@live_test(phase="d2")
async def test_three_pods_of_one_owner_are_spread(lab):
    labels = {"app": "web"}
    spec = {"containers": [{"name": "web", "image": "nginx:1.27"}]}
    template = {"metadata": {"labels": labels}, "spec": spec}
    path = "/apis/apps/v1/namespaces/default/deployments"
    lab.create(path, "web", replicas=3, selector={"matchLabels": labels}, template=template)

    def ready():
        return lab.store.peek("Deployment", "default", "web")["status"].get("readyReplicas")

    await lab.wait_until(lambda: ready() == 3)
    pods = lab.store.select("Pod", "default")
    assert {pod["spec"]["nodeName"] for pod in pods} == WORKERS
    assert len({pod["status"]["podIP"] for pod in pods}) == 3
    deleted = pods[0]["metadata"]
    lab.request("DELETE", f"{POD}/{deleted['name']}")
    await lab.wait_until_deleted("Pod", "default", deleted["name"])
    await lab.wait_until(lambda: ready() == 3)
    uids = {pod["metadata"]["uid"] for pod in lab.store.select("Pod", "default")}
    assert deleted["uid"] not in uids
    lab.request("DELETE", f"{path}/web")
    await lab.wait_until(lambda: not lab.store.select("Pod", "default"))


@pytest.mark.parametrize(
    ("spec", "nodes"),
    [
        ({"nodeSelector": PLATFORM}, WORKERS),
        ({"nodeName": "rke-cp02"}, {"rke-cp02"}),
        ({"nodeSelector": {"kubernetes.io/hostname": "rke-cp03"},
          "tolerations": [{"key": "node-role.kubernetes.io/control-plane", "value": "true"}]},
         {"rke-cp03"}),
        ({"tolerations": [{"operator": "Exists"}], "affinity": {"nodeAffinity": {
            "requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [
                {"matchExpressions": [{"key": "wetopi.io/role", "operator": "DoesNotExist"}],
                 "matchFields": [{"key": "metadata.name", "operator": "NotIn",
                                  "values": ["rke-cp01", "rke-cp02"]}]}]}}}}, {"rke-cp03"}),
    ],
)  # fmt: skip
@live_test(phase="d2")
async def test_a_pod_is_scheduled_on_a_matching_node(lab, spec, nodes):
    lab.create_pod("p", "sleep", "60", **spec)
    assert (await lab.wait_for_phase("p", "Running"))["spec"]["nodeName"] in nodes


@live_test(phase="d2")
async def test_a_pod_that_no_node_fits_waits_until_one_does(lab):
    lab.create_pod("p", "sleep", "60", nodeSelector={"disk": "fast"})
    await lab.wait_until(
        lambda: "FailedScheduling" in [event["reason"] for event in lab.store.iterate("Event")]
    )
    refused = get_condition(lab.get_pod("p"), "PodScheduled")
    assert (refused["status"], refused["reason"]) == ("False", "Unschedulable")
    assert refused["message"] == (
        "0/6 nodes are available: 3 node(s) didn't match Pod's node affinity/selector, 3 "
        "node(s) had untolerated taint(s). no new claims to deallocate, preemption: 0/6 nodes "
        "are available: 6 Preemption is not helpful for scheduling."
    )
    patch = {"metadata": {"labels": {"disk": "fast"}}}
    lab.request("PATCH", "/api/v1/nodes/rke-platform03", patch)
    assert (await lab.wait_for_phase("p", "Running"))["spec"]["nodeName"] == "rke-platform03"


@pytest.mark.parametrize(
    ("argv", "phase", "rc", "log"),
    [
        (("echo", "hello"), "Succeeded", 0, "hello\n"),
        (("sh", "-c", "echo one; echo two >&2; exit 4"), "Failed", 4, "one\ntwo\n"),
        (("nosuch",), "Failed", 128, "executable file not found"),
    ],
)
@live_test(phase="d2")
async def test_a_finished_pod_has_its_exit_code_and_log(lab, argv, phase, rc, log):
    lab.create_pod("p", *argv)
    pod = await lab.wait_for_phase("p", "Succeeded", "Failed")
    assert pod["status"]["phase"] == phase
    terminated = pod["status"]["containerStatuses"][0]["state"]["terminated"]
    assert terminated["exitCode"] == rc
    assert log in lab.request("GET", f"{POD}/p/log").body
    assert lab.store.peek("CiliumEndpoint", "default", "p") is None


@live_test(phase="d2")
async def test_a_failed_container_is_restarted_on_failure(lab):
    lab.create_pod("p", "false", restartPolicy="OnFailure")
    await lab.wait_until(
        lambda: (
            pod_status.get_container_status(lab.get_pod("p"), "main").get("restartCount", 0) >= 2
        )
    )
    assert lab.get_pod("p")["status"]["phase"] == "Running"


@live_test(("image-pull-fails", "nginx"), phase="d2")
async def test_images_that_cannot_be_pulled(lab):
    for name, image in (("a", "registry.example/unheard:1"), ("b", "docker.io/nginx:1.27")):
        lab.create_pod(name, image=image)
    reasons = {"ErrImagePull", "ImagePullBackOff"}

    def waiting(name):
        return get_nested_field(
            pod_status.get_container_status(lab.get_pod(name), "main"), "state.waiting.reason"
        )

    await lab.wait_until(lambda: {waiting("a"), waiting("b")} <= reasons)
    await lab.wait_until(lambda: waiting("a") == waiting("b") == "ImagePullBackOff")
    response = lab.request("GET", f"{POD}/a/log")
    assert response.status == 400
    assert "is waiting to start" in response.json_body["message"]


@live_test(phase="d2")
async def test_deleting_a_namespace_deletes_its_objects(lab):
    path = "/api/v1/namespaces"
    lab.create(path, "n")
    await lab.wait_until(lambda: lab.store.peek("ServiceAccount", "n", "default"))
    lab.create(f"{path}/n/pods", "p", containers=[{"name": "c", "image": "nginx:1.27"}])
    created = lab.create(f"{path}/n/services", "s", selector={"a": "b"}, ports=[{"port": 80}])
    assert created["spec"]["clusterIP"].startswith("10.68.")
    await lab.wait_until(lambda: lab.get_pod("p", "n")["status"]["phase"] == "Running")
    assert lab.request("DELETE", f"{path}/n").json_body["status"]["phase"] == "Terminating"
    await lab.wait_until_deleted("Namespace", "", "n")
    remaining = [item for item in lab.store.list_all() if item["metadata"].get("namespace") == "n"]
    assert [item for item in remaining if item["kind"] != "Event"] == []


@live_test(phase="d2")
async def test_pods_stay_terminating_while_their_kubelet_is_down(lab):
    lab.create_pod("p", "sleep", "60", nodeName="rke-platform01")
    await lab.wait_for_phase("p", "Running")
    await lab.run_checked("rke-platform01", "sudo -n systemctl stop rke2-agent")
    lab.request("DELETE", f"{POD}/p")
    await lab.wait_for_condition("rke-platform01", "Unknown")
    assert "deletionTimestamp" in lab.get_pod("p")["metadata"]
    assert get_condition(lab.get_pod("p"), "Ready")["status"] == "False"
    await lab.run_checked("rke-platform01", "sudo -n systemctl start rke2-agent")
    await lab.wait_until_deleted("Pod", "default", "p")
    await lab.wait_for_condition("rke-platform01", "True")


@live_test(("pods-missing", {"label": "k8s-app=cilium", "node": "rke-cp02"}), phase="d2")
async def test_nothing_happens_by_itself(lab):
    """A pod that a scenario removed is not replaced, and an idle world has no timers."""
    label = {"k8s-app": "cilium"}
    await lab.world.timeline.sleep(0.1)
    assert len(lab.store.select("Pod", "kube-system", label)) == 5
    assert lab.world.timeline._events == {}


@live_test(phase="d2")
async def test_a_deleted_mirror_pod_is_recreated(lab):
    name = "kube-proxy-rke-platform01"
    before = lab.get_pod(name, "kube-system")["metadata"]["uid"]
    await lab.kubectl("rke-cp01", f"-n kube-system delete pod {name}")
    await lab.wait_until(
        lambda: (
            get_nested_field(lab.get_pod(name, "kube-system"), "metadata.uid") not in ("", before)
        )
    )
