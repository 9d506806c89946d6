"""The lab's API has the objects and the behaviour of RKE2 on clusters of any shape."""

import asyncio
import json
from dataclasses import replace
from functools import cache
from ipaddress import ip_address, ip_network
from pathlib import Path

import pytest

from rke2_acceptance.cluster.inventory.cluster import Ceph
from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.inventory.parts import Cni, Part
from rke2_acceptance.lab import build
from rke2_acceptance.lab.api import server
from rke2_acceptance.lab.cluster import cni, networking
from rke2_acceptance.lab.cluster.controllers import reconcile_workload
from rke2_acceptance.lab.cluster.networking import PodConnectionOutcome
from rke2_acceptance.lab.cluster.pod_index import is_pod_finished, is_pod_ready
from rke2_acceptance.lab.cluster.scheduler import get_unschedulable_reason
from rke2_acceptance.lab.faults.catalog import FAULTS
from rke2_acceptance.lab.model.layout import build_layout
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.model.pki import ClientIdentity
from rke2_acceptance.lab.model.world import TcpOutcome
from selftests.lab.live_world import POD, LiveWorld
from selftests.lab.world import SEED

EXAMPLES_DIR = Path(__file__).parents[2] / "inventories" / "examples"
EXAMPLES = ["load-balancer", "single-server", "hardened", "split-roles", "dual-stack", "edge"]
ROLE = "node-role.kubernetes.io/"
RESTRICTED = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "runAsNonRoot": True,
    "seccompProfile": {"type": "RuntimeDefault"},
}


@cache
def load_layout(name):
    """Return the layout of an example inventory."""
    return build_layout(load_inventory(EXAMPLES_DIR / f"{name}.yaml"))


def build_example(name, **changes):
    """Return the world of an example inventory, with these changes to its layout."""
    return build.build_world(SEED, replace(load_layout(name), **changes), Phase.G)


def request(world, method, path, body=None):
    """Send a request to the first API server as the administrator."""
    host, admin = world.hosts[world.layout.api_servers[0].name], ClientIdentity("admin", True)
    data = json.dumps(body).encode() if body else b""
    return server.handle_api_request(world, host, method, path, admin, body=data)


def create_pod(world, name, image="pause:3.10", path=POD, spec=(), **container):
    """Ask the API to create a pod with one container, and return the response."""
    containers = [{"name": "main", "image": image, **container}]
    body = {"metadata": {"name": name}, "spec": {"containers": containers, **dict(spec)}}
    return request(world, "POST", path, body)


def run_live(world, test):
    """Run an async test in the world, with its controllers running quickly."""

    async def run():
        FAULTS["pace"].apply(world, 0.02)
        world.start()
        try:
            await test(LiveWorld(world))
        finally:
            world.timeline.close()

    asyncio.run(run())


@pytest.mark.parametrize("taint", [None, ("CriticalAddonsOnly", "true", "NoExecute")])
@pytest.mark.parametrize("name", EXAMPLES)
def test_the_controllers_and_the_scheduler_agree_with_the_initial_pods(name, taint):
    world = build_example(name, server_taint=taint)
    pods = world.objects.select("Pod")
    for pod in pods:
        assert is_pod_ready(pod) or is_pod_finished(pod)
        if pod["metadata"]["ownerReferences"][0]["kind"] not in ("Node", "Job"):
            node = world.objects.peek("Node", "", pod["spec"]["nodeName"])
            assert get_unschedulable_reason(pod["spec"], node) == "", pod["metadata"]["name"]

    async def test(_lab):
        assert world.faults.stalled_controllers == set()
        for kind in ("DaemonSet", "ReplicaSet", "Deployment"):
            for item in world.objects.select(kind):
                metadata = item["metadata"]
                reconcile_workload(world, kind, metadata["namespace"], metadata["name"])
        assert world.objects.select("Pod") == pods

    run_live(world, test)


@pytest.mark.parametrize("name", EXAMPLES)
def test_each_node_has_the_labels_the_static_pods_and_the_identity_of_its_host(name):
    world = build_example(name)
    for machine in world.layout.nodes:
        node = world.objects.get("Node", "", machine.name)
        labels, status = node["metadata"]["labels"], node["status"]
        assert (f"{ROLE}etcd" in labels) == machine.runs_etcd
        assert (f"{ROLE}control-plane" in labels) == machine.runs_api_server
        for component, runs in [
            ("etcd", machine.runs_etcd),
            ("kube-apiserver", machine.runs_api_server),
        ]:
            pod = world.objects.peek("Pod", "kube-system", f"{component}-{machine.name}")
            assert (pod is not None) == runs
        machine_id = world.hosts[machine.name].files.read("/etc/machine-id").decode()
        assert f"{status['nodeInfo']['machineID']}\n" == machine_id
        internal = [row["address"] for row in status["addresses"] if row["type"] == "InternalIP"]
        assert internal == list(machine.ip_addresses)


def test_the_annotations_have_the_flags_and_mask_the_token():
    world = build_example("split-roles")
    machine = next(node for node in world.layout.api_servers if not node.runs_etcd)
    annotations = world.objects.get("Node", "", machine.name)["metadata"]["annotations"]
    role, *arguments = json.loads(annotations["rke2.io/node-args"])
    flags = dict(zip(arguments[::2], arguments[1::2], strict=True))
    assert role == "server"
    assert flags["--token"] == "********"
    assert flags["--disable-etcd"] == "true"
    assert flags["--data-dir"] == "/data/rke2"
    assert "etcd.rke2.cattle.io/node-name" not in annotations


def test_only_etcd_nodes_have_snapshots_and_they_are_in_the_data_directory():
    world = build_example("split-roles")
    specs = [item["spec"] for item in world.objects.select("ETCDSnapshotFile")]
    assert {spec["nodeName"] for spec in specs} == {node.name for node in world.layout.etcd_nodes}
    for spec in specs:
        assert spec["location"].startswith("file:///data/rke2/")
        assert world.hosts[spec["nodeName"]].files.exists(spec["location"][len("file://") :])


@pytest.mark.parametrize(
    ("name", "path", "status"),
    [
        ("load-balancer", "/apis/cilium.io/v2/ciliumnodes", 404),
        ("load-balancer", "/apis/cilium.io/v2/ciliumidentities", 404),
        ("dual-stack", "/apis/cilium.io/v2/ciliumnodes", 200),
        ("dual-stack", "/apis/argoproj.io/v1alpha1/applications", 404),
        ("dual-stack", "/apis/apps/v1/namespaces/kube-system/deployments/hubble-relay", 404),
        (
            "hardened",
            "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/plndr-cp-lock",
            200,
        ),
        ("edge", "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/plndr-cp-lock", 404),
    ],
)
def test_the_api_has_only_the_types_and_objects_of_the_parts(name, path, status):
    assert request(build_example(name), "GET", path).status == status


def test_disabled_components_have_no_objects():
    parts = load_layout("edge").parts - {Part.KUBE_PROXY, Part.METRICS_SERVER}
    names = [
        item["metadata"]["name"] for item in build_example("edge", parts=parts).objects.list_all()
    ]
    assert [name for name in names if "kube-proxy" in name or "metrics" in name] == []


def test_a_dual_stack_cluster_has_both_families_in_charts_services_and_pods():
    world = build_example("dual-stack")
    values = world.objects.get("HelmChart", "kube-system", "rke2-cilium")["spec"]["set"]
    service = world.objects.get("Service", "kube-system", "rke2-coredns-rke2-coredns")
    assert values["global.clusterCIDR"] == "10.42.0.0/16,2001:db8:42::/56"
    assert service["spec"]["clusterIPs"] == ["10.43.0.10", "2001:db8:43::a"]
    assert values["global.clusterDNS"] == "10.43.0.10,2001:db8:43::a"

    async def test(lab):
        create_pod(world, "new")
        pod = await lab.wait_for_phase("new", "Running")
        cidrs = lab.get_node(pod["spec"]["nodeName"])["spec"]["podCIDRs"]
        for entry, cidr in zip(pod["status"]["podIPs"], cidrs, strict=True):
            assert ip_address(entry["ip"]) in ip_network(cidr)

    run_live(world, test)


def test_ceph_and_argocd_have_the_names_and_addresses_in_the_inventory():
    parts = load_layout("edge").parts | {Part.CEPH, Part.ARGOCD}
    names = {"argocd_namespace": "gitops", "argocd_application": "apps"}
    ceph = Ceph((ip_address("198.51.100.5"),), (3300,), "eth1", "rbd", "fast")
    world = build_example("edge", parts=parts, names=names, ceph=ceph)
    assert world.objects.get("Application", "gitops", "apps")["status"]["health"] == {
        "status": "Healthy"
    }
    assert world.objects.peek("Pod", "gitops", "argocd-application-controller-0")
    assert world.objects.get("StorageClass", "", "fast")["parameters"]["pool"] == "rbd"
    node = world.first_control_plane
    outcomes = [world.connect(node, "198.51.100.5", port).outcome for port in (3300, 6789)]
    assert outcomes == [TcpOutcome.OPEN, TcpOutcome.REFUSED]


def test_a_small_pod_range_is_divided_among_the_nodes():
    layout = replace(load_layout("edge"), pod_cidr="10.9.0.0/24")
    cidrs = [cni.get_node_pod_cidrs(layout, index) for index in range(3)]
    assert cidrs == [["10.9.0.0/26"], ["10.9.0.64/26"], ["10.9.0.128/26"]]


@pytest.mark.parametrize(
    ("name", "outcome"),
    [("single-server", PodConnectionOutcome.SERVED), ("edge", PodConnectionOutcome.DROPPED)],
)
def test_flannel_ignores_a_policy_that_canal_enforces(name, outcome):
    world = build_example(name)

    async def test(lab):
        create_pod(world, "web", "nginx:1.27")
        web = await lab.wait_for_phase("web", "Running")
        path = "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies"
        request(world, "POST", path, {"metadata": {"name": "deny"}, "spec": {"podSelector": {}}})
        client = world.objects.select("Pod", labels={"k8s-app": "kube-dns"})[0]
        address = web["status"]["podIP"]
        connection = networking.connect_from_pod(world, world.objects, client, address, 80)
        assert connection.outcome is outcome

    run_live(world, test)


def test_the_cis_profile_rejects_a_plain_pod_with_the_real_message():
    response = create_pod(build_example("hardened"), "plain")
    assert response.status == 403
    assert response.json_body["message"] == (
        'pods "plain" is forbidden: violates PodSecurity "restricted:latest": '
        'allowPrivilegeEscalation != false (container "main" must set '
        "securityContext.allowPrivilegeEscalation=false), unrestricted capabilities (container "
        '"main" must set securityContext.capabilities.drop=["ALL"]), runAsNonRoot != true (pod or '
        'container "main" must set securityContext.runAsNonRoot=true), seccompProfile (pod or '
        'container "main" must set securityContext.seccompProfile.type to "RuntimeDefault" or '
        '"Localhost")'
    )


@pytest.mark.parametrize(
    ("spec", "context", "violation"),
    [
        ({"hostNetwork": True}, {}, "host namespaces (hostNetwork=true)"),
        ({"volumes": [{"name": "v", "hostPath": {}}]}, {}, "restricted volume types"),
        ({}, {"privileged": True}, "privileged (container"),
        ({}, {"runAsUser": 0}, 'runAsUser=0 (container "main" must not set runAsUser=0)'),
        ({}, {"capabilities": {"drop": ["ALL"], "add": ["NET_RAW"]}}, 'not include "NET_RAW"'),
        ({"securityContext": {"runAsNonRoot": True}}, {"runAsNonRoot": False}, "runAsNonRoot"),
    ],
)
def test_the_restricted_level_rejects_each_violation(spec, context, violation):
    world = build_example("single-server", cis_profile=True)
    assert create_pod(world, "good", securityContext=RESTRICTED).status == 201
    response = create_pod(world, "bad", spec=spec, securityContext=RESTRICTED | context)
    assert violation in response.json_body["message"]


@pytest.mark.parametrize(
    ("is_cis", "namespace", "level", "status"),
    [
        (False, "default", None, 201),
        (False, "default", "restricted", 403),
        (True, "default", "baseline", 201),
        (True, "default", "privileged", 201),
        (True, "kube-system", "restricted", 201),
    ],
)
def test_labels_override_the_default_level_except_in_exempt_namespaces(
    is_cis, namespace, level, status
):
    world = build_example("single-server", cis_profile=is_cis)
    labels = {"pod-security.kubernetes.io/enforce": level}
    world.objects.merge("Namespace", "", namespace, {"metadata": {"labels": labels}})
    assert create_pod(world, "plain", path=f"/api/v1/namespaces/{namespace}/pods").status == status


@pytest.mark.parametrize(
    ("user", "directories", "reason"),
    [
        ({}, [], "CreateContainerConfigError"),
        ({"runAsUser": 65534}, [], "CrashLoopBackOff"),
        ({"runAsUser": 65534}, ["/var/cache/nginx"], "CrashLoopBackOff"),
        ({"runAsUser": 65534}, ["/var/cache/nginx", "/var/run"], None),
    ],
)
def test_nginx_runs_without_root_only_with_a_user_and_writable_directories(
    user, directories, reason
):
    world = build_example("single-server")
    mounts = [{"name": f"v{index}", "mountPath": path} for index, path in enumerate(directories)]

    async def test(lab):
        def get_state():
            return lab.get_pod("web")["status"].get("containerStatuses", [{}])[0].get("state", {})

        create_pod(world, "web", "nginx", securityContext=RESTRICTED | user, volumeMounts=mounts)
        if reason:
            await lab.wait_until(lambda: get_state().get("waiting", {}).get("reason") == reason)
        else:
            await lab.wait_for_phase("web", "Running")
            await asyncio.sleep(0.05)
        assert is_pod_ready(lab.get_pod("web")) == (reason is None)

    run_live(world, test)


@pytest.mark.parametrize("fault", ["cni-crash-loop", "cni-missing"])
@pytest.mark.parametrize("plugin", [Cni.CANAL, Cni.CALICO, Cni.FLANNEL, Cni.OTHER])
def test_a_new_pod_gets_no_sandbox_while_the_network_plugin_is_broken(plugin, fault):
    world = build_example("single-server", cni=plugin)
    FAULTS[fault].apply(world, None)

    async def test(lab):
        def list_reasons():
            return [event["reason"] for event in world.objects.iterate("Event")]

        create_pod(world, "new")
        await lab.wait_until(lambda: "FailedCreatePodSandBox" in list_reasons())
        assert lab.get_pod("new")["status"]["phase"] == "Pending"

    run_live(world, test)


@pytest.mark.parametrize("name", ["single-server", "split-roles", "dual-stack", "hardened"])
def test_a_server_recovers_from_a_drain_and_a_reboot(name):
    world = build_example(name)
    target, api = world.layout.control_planes[0], world.layout.api_servers[-1]
    sudo = "sudo -n " if api.sudo else ""
    kubectl = f"{sudo}{api.paths.data_dir}/bin/kubectl --kubeconfig {api.paths.kubeconfig}"

    def list_active_pods():
        return [pod for pod in world.objects.iterate("Pod") if not is_pod_finished(pod)]

    async def test(lab):
        count, boot_id = len(list_active_pods()), world.hosts[target.name].boot_id

        def has_recovered():
            node, pods = lab.get_node(target.name), list_active_pods()
            has_rebooted = node["status"]["nodeInfo"]["bootID"] != boot_id
            is_clear = not node["spec"].get("taints") and all(map(is_pod_ready, pods))
            return has_rebooted and is_clear and len(pods) == count

        flags = "--ignore-daemonsets --delete-emptydir-data"
        await lab.run_checked(api.name, f"{kubectl} drain {target.name} {flags}")
        await lab.run_checked(api.name, f"{kubectl} uncordon {target.name}")
        await lab.run(target.name, f"{sudo}reboot")
        await lab.wait_until(has_recovered)

    run_live(world, test)


def test_a_node_can_report_any_text_as_its_address():
    world = build_example("dual-stack")
    name = world.layout.nodes[1].name
    FAULTS["node-reports-address"].apply(world, {"node": name, "address": "$(reboot)"})
    assert request(world, "GET", f"/api/v1/nodes/{name}").json_body["status"]["addresses"] == [
        {"address": "$(reboot)", "type": "InternalIP"},
        {"address": name, "type": "Hostname"},
    ]


def test_an_extra_node_is_an_agent_with_only_the_pods_of_an_agent():
    world = build_example("single-server")
    FAULTS["node-extra"].apply(world, "extra")
    assert f"{ROLE}etcd" not in world.objects.get("Node", "", "extra")["metadata"]["labels"]
    pods = world.objects.select("Pod", node_name="extra")
    containers = {pod["spec"]["containers"][0]["name"] for pod in pods}
    assert containers == {"kube-proxy", "kube-flannel", "rke2-traefik"}
