"""Pods of the lab: scheduled, run, logged, ended, deleted, as scheduler and kubelets do it."""

from ipaddress import ip_address, ip_network

import pytest

from rke2_acceptance.lab.api.selectors import get_nested_field
from rke2_acceptance.lab.cluster.kubelet import pod_status
from selftests.lab.living import POD, condition, living

WORKERS = {"rke-platform01", "rke-platform02", "rke-platform03"}
PLATFORM = {"wetopi.io/role": "platform"}


@living(phase="d2")
async def test_a_pod_runs_on_a_worker_with_an_address_of_its_node(lab):
    made = lab.pod("p", "sleep", "60", labels={"app": "p"})
    assert made["status"]["phase"] == "Pending"
    pod = await lab.phase("p", "Running")
    node = pod["spec"]["nodeName"]
    assert node in WORKERS
    cilium = lab.store.get("CiliumNode", "", node)
    assert ip_address(pod["status"]["podIP"]) in ip_network(cilium["spec"]["ipam"]["podCIDRs"][0])
    endpoint = lab.store.get("CiliumEndpoint", "default", "p")
    networking = endpoint["status"]["networking"]
    assert networking["addressing"] == [{"ipv4": pod["status"]["podIP"]}]
    assert networking["node"] == lab.world.hosts[node].machine.address
    assert pod["status"]["containerStatuses"][0]["ready"]
    assert condition(pod, "Ready")["status"] == "True"
    assert lab.request("DELETE", f"{POD}/p").json_body["metadata"]["deletionTimestamp"]
    assert "deletionTimestamp" in lab.now("p")["metadata"]
    await lab.gone("Pod", "default", "p")
    assert lab.store.peek("CiliumEndpoint", "default", "p") is None


@living(phase="d2")
async def test_three_pods_of_one_owner_are_spread(lab):
    labels = {"app": "web"}
    spec = {"containers": [{"name": "web", "image": "nginx:1.27"}]}
    template = {"metadata": {"labels": labels}, "spec": spec}
    path = "/apis/apps/v1/namespaces/default/deployments"
    lab.make(path, "web", replicas=3, selector={"matchLabels": labels}, template=template)

    def ready():
        return lab.store.peek("Deployment", "default", "web")["status"].get("readyReplicas")

    await lab.until(lambda: ready() == 3)
    pods = lab.store.select("Pod", "default")
    assert {pod["spec"]["nodeName"] for pod in pods} == WORKERS
    assert len({pod["status"]["podIP"] for pod in pods}) == 3
    gone = pods[0]["metadata"]
    lab.request("DELETE", f"{POD}/{gone['name']}")
    await lab.gone("Pod", "default", gone["name"])
    await lab.until(lambda: ready() == 3)
    uids = {pod["metadata"]["uid"] for pod in lab.store.select("Pod", "default")}
    assert gone["uid"] not in uids
    lab.request("DELETE", f"{path}/web")
    await lab.until(lambda: not lab.store.select("Pod", "default"))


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
@living(phase="d2")
async def test_where_a_pod_lands(lab, spec, nodes):
    lab.pod("p", "sleep", "60", **spec)
    assert (await lab.phase("p", "Running"))["spec"]["nodeName"] in nodes


@living(phase="d2")
async def test_a_pod_that_no_node_fits_waits_until_one_does(lab):
    lab.pod("p", "sleep", "60", nodeSelector={"disk": "fast"})
    await lab.until(lambda: "FailedScheduling" in [e["reason"] for e in lab.store.iterate("Event")])
    refused = condition(lab.now("p"), "PodScheduled")
    assert (refused["status"], refused["reason"]) == ("False", "Unschedulable")
    assert refused["message"] == (
        "0/6 nodes are available: 3 node(s) didn't match Pod's node affinity/selector, 3 "
        "node(s) had untolerated taint(s). no new claims to deallocate, preemption: 0/6 nodes "
        "are available: 6 Preemption is not helpful for scheduling."
    )
    patch = {"metadata": {"labels": {"disk": "fast"}}}
    lab.request("PATCH", "/api/v1/nodes/rke-platform03", patch)
    assert (await lab.phase("p", "Running"))["spec"]["nodeName"] == "rke-platform03"


@pytest.mark.parametrize(
    ("argv", "phase", "rc", "log"),
    [
        (("echo", "hello"), "Succeeded", 0, "hello\n"),
        (("sh", "-c", "echo one; echo two >&2; exit 4"), "Failed", 4, "one\ntwo\n"),
        (("nosuch",), "Failed", 128, "executable file not found"),
    ],
)
@living(phase="d2")
async def test_a_command_ends_with_its_status_and_leaves_its_log(lab, argv, phase, rc, log):
    lab.pod("p", *argv)
    pod = await lab.phase("p", "Succeeded", "Failed")
    assert pod["status"]["phase"] == phase
    ended = pod["status"]["containerStatuses"][0]["state"]["terminated"]
    assert ended["exitCode"] == rc
    assert log in lab.request("GET", f"{POD}/p/log").body
    assert lab.store.peek("CiliumEndpoint", "default", "p") is None


@living(phase="d2")
async def test_what_ends_is_started_again_if_the_policy_says_so(lab):
    lab.pod("p", "false", restartPolicy="OnFailure")
    await lab.until(
        lambda: pod_status.get_container_status(lab.now("p"), "main").get("restartCount", 0) >= 2
    )
    assert lab.now("p")["status"]["phase"] == "Running"


@living(("image-pull-fails", "nginx"), phase="d2")
async def test_images_that_cannot_be_pulled(lab):
    for name, image in (("a", "registry.example/unheard:1"), ("b", "docker.io/nginx:1.27")):
        lab.pod(name, image=image)
    reasons = {"ErrImagePull", "ImagePullBackOff"}

    def waiting(name):
        return get_nested_field(
            pod_status.get_container_status(lab.now(name), "main"), "state.waiting.reason"
        )

    await lab.until(lambda: {waiting("a"), waiting("b")} <= reasons)
    await lab.until(lambda: waiting("a") == waiting("b") == "ImagePullBackOff")
    said = lab.request("GET", f"{POD}/a/log")
    assert said.status == 400
    assert "is waiting to start" in said.json_body["message"]


@living(phase="d2")
async def test_a_namespace_takes_everything_with_it(lab):
    path = "/api/v1/namespaces"
    lab.make(path, "n")
    await lab.until(lambda: lab.store.peek("ServiceAccount", "n", "default"))
    lab.make(f"{path}/n/pods", "p", containers=[{"name": "c", "image": "nginx:1.27"}])
    made = lab.make(f"{path}/n/services", "s", selector={"a": "b"}, ports=[{"port": 80}])
    assert made["spec"]["clusterIP"].startswith("10.68.")
    await lab.until(lambda: lab.now("p", "n")["status"]["phase"] == "Running")
    assert lab.request("DELETE", f"{path}/n").json_body["status"]["phase"] == "Terminating"
    await lab.gone("Namespace", "", "n")
    left = [item for item in lab.store.list_all() if item["metadata"].get("namespace") == "n"]
    assert [item for item in left if item["kind"] != "Event"] == []


@living(phase="d2")
async def test_pods_of_a_silent_kubelet_do_not_go(lab):
    lab.pod("p", "sleep", "60", nodeName="rke-platform01")
    await lab.phase("p", "Running")
    await lab.must("rke-platform01", "sudo -n systemctl stop rke2-agent")
    lab.request("DELETE", f"{POD}/p")
    await lab.node_is("rke-platform01", "Unknown")
    assert "deletionTimestamp" in lab.now("p")["metadata"]
    assert condition(lab.now("p"), "Ready")["status"] == "False"
    await lab.must("rke-platform01", "sudo -n systemctl start rke2-agent")
    await lab.gone("Pod", "default", "p")
    await lab.node_is("rke-platform01", "True")


@living(("pods-missing", {"label": "k8s-app=cilium", "node": "rke-cp02"}), phase="d2")
async def test_nothing_happens_by_itself(lab):
    """What a scenario took away stays away, and an idle world waits for nothing."""
    label = {"k8s-app": "cilium"}
    await lab.world.timeline.sleep(0.1)
    assert len(lab.store.select("Pod", "kube-system", label)) == 5
    assert lab.world.timeline._events == {}


@living(phase="d2")
async def test_a_static_pod_whose_object_is_deleted_has_a_new_one(lab):
    name = "kube-proxy-rke-platform01"
    before = lab.now(name, "kube-system")["metadata"]["uid"]
    await lab.kubectl("rke-cp01", f"-n kube-system delete pod {name}")
    await lab.until(
        lambda: get_nested_field(lab.now(name, "kube-system"), "metadata.uid") not in ("", before)
    )
