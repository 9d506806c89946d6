"""A healthy cluster of six nodes with Cilium, and ops01 as the runbook provisions it."""

import json
import re
from dataclasses import dataclass, field
from datetime import timedelta
from functools import cache
from itertools import permutations
from typing import Any

from rke2_acceptance.cluster.queries.requests import (
    WORKSTATION,
    ExecResult,
    HostCommand,
    HttpResponse,
    KubeExec,
    NoResponse,
)
from selftests.components.joined import ADDRESSES, NODES, JoinedWorld, build_joined_world
from selftests.components.world import AT, Reply, build_result, wetopi
from selftests.lab.world import ask, world_at

OPS = "wetopi-ops01"
FIRST = "rke-cp01"
KUBECONFIG = "~/secrets/rke2-admin-kubeconfig"
GIT = "GIT_GRAFT_FILE=/dev/null git --no-replace-objects -C ~/wetopi-infrastructure "
_GIT_READ_ONLY = GIT.replace(
    "-C",
    "--no-optional-locks -c core.fsmonitor=false -c core.trustctime=true -c core.checkStat=default "
    "-c core.quotePath=true -C",
    1,
)
HEAD = GIT + "rev-parse HEAD"
SHALLOW = GIT + "rev-parse --is-shallow-repository"
INSIDE = GIT + "rev-parse --is-inside-work-tree --show-prefix"
NAMED = GIT + "rev-parse --verify d553643^{commit}"
CONTAINS = GIT + "merge-base --is-ancestor d553643 HEAD"
REVIEWED = GIT + "merge-base --is-ancestor HEAD refs/remotes/origin/main"
CHANGES = _GIT_READ_ONLY + "status --porcelain --untracked-files=normal --ignore-submodules=none"
HIDDEN = _GIT_READ_ONLY + "ls-files -v | grep -v '^H '"
ANSIBLE = "~/wetopi-infrastructure/.venv/bin/ansible-playbook --version"
HELM = "~/bin/helm version --short"
KUBECTL = "~/bin/kubectl version --client"
CILIUM = "timeout 10 ~/bin/cilium version --client"
HUBBLE = "~/bin/hubble version"
HOSTS_JSON = "~/wetopi-infrastructure/ansible/inventories/prod/hosts.json"
HOSTS_JSON_FROM_HOME = HOSTS_JSON.removeprefix("~/")
STAT_HOSTS = f'stat -c "%a %U %G %F" {HOSTS_JSON_FROM_HOME}'
SIZE_OF_HOSTS = f"stat -Lc %s {HOSTS_JSON_FROM_HOME}"
SUM_HOSTS = f"sha256sum {HOSTS_JSON}"
READ_KUBECONFIG = f"stat -L -c '%a %U %F' {KUBECONFIG} && cat {KUBECONFIG}"
READ_ORIGINAL = "sudo -n cat /etc/rancher/rke2/rke2.yaml"
FIND = (
    r"find /tmp/ -maxdepth 1 -type f \( -name '*kubeconfig*' -o -name 'rke2.yaml*' -o -name "
    r"'pre-addons-fase6*' \)"
)
STATUS = f"KUBECONFIG={KUBECONFIG} timeout 30 ~/bin/cilium status -o json --interactive=false"
RELEASE_STATES = "--deployed --failed --pending --superseded --uninstalled --uninstalling"
LIST = f"KUBECONFIG={KUBECONFIG} ~/bin/helm list -A {RELEASE_STATES} -o json"
DAEMONSETS = "/apis/apps/v1/daemonsets"
ENDPOINTS = "/apis/cilium.io/v2/ciliumendpoints"
CONFIG = "/api/v1/namespaces/kube-system/configmaps/cilium-config"
ON_POD_NETWORK = ("coredns", "autoscaler", "metrics", "relay")
DRIFT = "cilium_drift_checker_config_delta"
COMMIT = "ce065f2" + "0" * 33
DIGEST = "ab" * 32


@dataclass
class CiliumWorld(JoinedWorld):
    """A joined cluster that also serves phase E's DaemonSets, endpoints and Cilium state."""

    daemonsets: list[Any] = field(default_factory=list)
    endpoints: list[Any] = field(default_factory=list)
    config: dict[str, str] | None = field(default_factory=dict)
    views: dict[str, Any] = field(default_factory=dict)
    ends: dict[str, Reply] = field(default_factory=dict)
    # The output of the probe on each closed path from a node to another's health endpoint.
    closed: dict[tuple[str, str], str] = field(default_factory=dict)
    answers_pings: bool = False
    # The values with which an agent runs in place of cilium-config's, by its pod.
    old_settings: dict[str, dict[str, str]] = field(default_factory=dict)

    def cut_off(self, node):
        """Drop the tunnel's packets to and from the node."""
        self.closed |= {path: "124" for path in permutations(NODES, 2) if node in path}

    def _answer_tunnel_test(self, request):
        self.sent.append(request)
        self.happens(self, self.clock())
        if request.command.startswith("ping"):
            return build_result(request, Reply(rc=0 if self.answers_pings else 1))
        lines = [
            f"{ip} {self.closed.get((request.host, NODES[int(ip.split('.')[2])]), '0')}\n"
            for ip in request.command.partition(";")[0].split()[3:]
        ]
        return build_result(request, self.ends.get(request.host) or Reply("".join(lines)))

    def _run_in_agent(self, request):
        if request.argv == ("cilium-health", "status", "-o", "json"):
            return Reply(json.dumps(self.views[request.pod]))
        config = self.config or {}
        settings = config | {"config-sources": '[{"kind":"config-map"}]'}
        settings |= self.old_settings.get(request.pod, {})
        if request.argv[0] == "grep":
            files = [(path, settings.get(path.rpartition("/")[2])) for path in request.argv[3:]]
            return Reply("".join(f"{path}:{value}\n" for path, value in files if value), rc=2)
        assert request.argv == ("cilium-dbg", "metrics", "list", "-p", DRIFT, "-o", "json")
        drift = sum(settings[key] != value for key, value in config.items())
        return Reply(json.dumps([{"name": DRIFT, "value": drift}]))

    def _answer(self, request):
        if isinstance(request, HostCommand) and re.search("/42[45]0|^ping", request.command):
            return self._answer_tunnel_test(request)
        if not isinstance(request, KubeExec):
            return super()._answer(request)
        self.sent.append(request)
        now = AT + timedelta(seconds=self.clock())
        self.happens(self, self.clock())
        assert (request.namespace, request.container) == ("kube-system", "cilium-agent")
        reply = (
            self.ends.get(f"{request.pod} {request.argv[0]}")
            or self.ends.get(request.pod)
            or self._run_in_agent(request)
        )
        if reply.silent:
            return NoResponse(request, reply.silent, now, self.slow)
        if reply.rc >= 400:
            return HttpResponse(request, reply.rc, reply.stdout.encode(), now, self.slow)
        out, err = reply.stdout.encode(), reply.stderr.encode()
        return ExecResult(request, reply.rc, out, err, now, self.slow, reply.cut)

    def document(self, path, now):
        if path == DAEMONSETS:
            return 200, {"kind": "DaemonSetList", "items": self.daemonsets}
        if path == ENDPOINTS:
            return 200, {"kind": "CiliumEndpointList", "items": self.endpoints}
        if path == CONFIG:
            if self.config is None:
                details = {"name": "cilium-config"}
                return 404, {"kind": "Status", "reason": "NotFound", "details": details}
            metadata = {"name": "cilium-config", "namespace": "kube-system"}
            return 200, {"kind": "ConfigMap", "metadata": metadata, "data": self.config}
        return super().document(path, now)

    def status(self, **changes):
        """Set the output of `cilium status`, overriding the given top-level fields."""
        self.say(OPS, STATUS, Reply(json.dumps(status(**changes), indent=1)))

    def releases(self, *releases):
        self.say(OPS, LIST, Reply(json.dumps([release(**changes) for changes in releases])))

    def knocks(self, source, **answers):
        """Set a node's port probe results by target: `rke_cp02="1 Connection refused"`."""
        results = {name.replace("_", "-"): text for name, text in answers.items()}
        others = [name for name in NODES if name != source]
        lines = [f"{address(name)} {results.get(name, '0')}" for name in others]
        self.say(source, build_port_probe_command(source), Reply("\n".join([*lines, ""])))

    def probe(self, source, target, **ways):
        """Set the results of one agent's latest health probes of another node's endpoint."""
        row = next(node for node in self.views[agent(source)]["nodes"] if node["name"] == target)
        row["health-endpoint"]["primary-address"] |= ways

    def daemonset(self, name, *images, namespace="kube-system"):
        self.daemonsets.append(daemonset(name, *images, namespace=namespace))


def address(name):
    return f"10.72.0.{ADDRESSES[name]}"


def agent(node):
    return f"cilium-{NODES.index(node)}"


def build_port_probe_command(source, among=NODES):
    """Return the command with which a node probes TCP port 4244 on the other nodes."""
    addresses = " ".join(address(name) for name in among if name != source)
    return (
        f"for a in {addresses}; do "
        '(r=$(timeout 10 bash -c "</dev/tcp/$a/4244" 2>&1); echo "$a" $? $r) & done; wait'
    )


def daemonset(name, *images, namespace="kube-system"):
    containers = [{"name": f"c{number}", "image": image} for number, image in enumerate(images)]
    return {
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"template": {"spec": {"containers": containers}}},
    }


def endpoint(pod):
    metadata = pod["metadata"]
    networking = {"addressing": [{"ipv4": pod["status"]["podIP"]}], "node": "10.72.0.21"}
    return {
        "metadata": {
            "name": metadata["name"],
            "namespace": metadata["namespace"],
            "ownerReferences": [{"kind": "Pod", "uid": metadata["uid"]}],
        },
        "status": {"networking": networking, "state": "ready"},
    }


def view(node):
    """Return the `cilium-health status` of an agent in a healthy cluster."""
    good = {"lastProbed": "2026-11-30T11:58:23Z", "latency": 511428}

    def path(ip):
        return {
            "primary-address": {"http": good, "icmp": good, "ip": ip},
            "secondary-addresses": [],
        }

    return {
        "local": {"name": node},
        "nodes": [
            {
                "name": name,
                "host": path(address(name)),
                "health-endpoint": path(f"10.64.{number}.118"),
            }
            for number, name in enumerate(NODES)
        ],
        "probeInterval": "1m36.5s",
        "timestamp": "2026-11-30T11:59:00Z",
    }


def status(**changes):
    counts = {"Type": "DaemonSet", "Desired": 6, "Ready": 6, "Available": 6, "Unavailable": 0}
    fine = {"Errors": None, "Warnings": None, "Disabled": False}
    return {
        "pod_state": {"cilium": counts},
        "cilium_status": {},
        "errors": {
            "cilium-operator": {"cilium-operator": fine},
            "hubble-relay": {"hubble-relay": fine},
            "clustermesh-apiserver": {"clustermesh-apiserver": {**fine, "Disabled": True}},
        },
    } | changes


def release(**changes):
    return {
        "name": "cilium",
        "namespace": "kube-system",
        "revision": "1",
        "updated": "2026-08-30 03:00:00 +0000 UTC",
        "status": "deployed",
        "chart": "cilium-1.20.1",
        "app_version": "1.20.1",
    } | changes


def build_workstation_digest_command():
    return f"sha256sum {wetopi().controller['hosts_json']}"


@cache
def kubeconfigs():
    """Return RKE2's original kubeconfig and the copy on the bastion."""
    lab = world_at("e")
    return (ask(lab, FIRST, READ_ORIGINAL).out, ask(lab, OPS, f"cat {KUBECONFIG}").out)


def build_cilium_world():
    """Return a fake cluster with Cilium, in the state that the runbook expects after phase D."""
    base = build_joined_world()
    world = CiliumWorld(**{name: getattr(base, name) for name in vars(base) if name[0] != "_"})
    _provision(world)
    for number, pod in enumerate(world.pods):
        on_host = not pod["metadata"]["name"].startswith(ON_POD_NETWORK)
        share = NODES.index(pod["spec"]["nodeName"])
        ip = address(pod["spec"]["nodeName"]) if on_host else f"10.64.{share}.{10 + number}"
        pod["spec"]["hostNetwork"] = on_host
        pod["status"] |= {"podIP": ip, "podIPs": [{"ip": ip}]}
        if not on_host:
            world.endpoints.append(endpoint(pod))
    world.daemonset("cilium", "quay.io/cilium/cilium:v1.20.1@sha256:" + DIGEST)
    world.daemonset("cilium-envoy", "quay.io/cilium/cilium-envoy:v1.35.9")
    world.daemonset("rke2-traefik", "index.docker.io/rancher/hardened-traefik:v3.6.2")
    world.config = {
        "routing-mode": "tunnel",
        "tunnel-protocol": "vxlan",
        "kube-proxy-replacement": "false",
        "enable-hubble": "true",
        "cluster-pool-ipv4-cidr": "10.64.0.0/14",
    }
    world.status()
    world.releases({}, {"name": "rke2-coredns", "chart": "rke2-coredns-1.46.201"})
    for node in NODES:
        world.knocks(node)
        world.views[agent(node)] = view(node)
    return world


def _provision(world):
    original, bastion_copy = kubeconfigs()
    for command, text in {
        HEAD: f"{COMMIT}\n",
        SHALLOW: "false\n",
        INSIDE: "true\n\n",
        NAMED: f"d553643{'0' * 33}\n",
        CONTAINS: "",
        REVIEWED: "",
        CHANGES: "",
        ANSIBLE: "ansible-playbook [core 2.21.3]\n  config file = None\n",
        HELM: "v3.19.0+g3d8990f\n",
        KUBECTL: "Client Version: v1.36.3\nKustomize Version: v5.7.1\n",
        CILIUM: "cilium-cli: v0.19.1 compiled with go1.25.5 on linux/amd64\n",
        HUBBLE: "hubble v0.13.6@HEAD-3e5d4a1 compiled with go1.22.5 on linux/amd64\n",
        STAT_HOSTS: "600 ubuntu ubuntu regular file\n",
        SIZE_OF_HOSTS: "2048\n",
        f"stat -Lc %Y {HOSTS_JSON_FROM_HOME}": "1788059400\n",
        SUM_HOSTS: f"{DIGEST}  hosts.json\n",
        READ_KUBECONFIG: f"600 ubuntu regular file\n{bastion_copy}",
    }.items():
        world.say(OPS, command, Reply(text))
    world.say(OPS, HIDDEN, Reply(rc=1))
    world.say(WORKSTATION, build_workstation_digest_command(), Reply(f"{DIGEST}  hosts.json\n"))
    world.say(FIRST, READ_ORIGINAL, Reply(original))
    world.say(FIRST, FIND, Reply())
    world.say(WORKSTATION, FIND, Reply())
