"""Loses data after a snapshot, and checks without the suite what a restore did to the workloads."""

import json
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from itertools import cycle
from pathlib import Path
from typing import Final

from machines import cluster, lab, topology, workers
from machines.console import print_line
from machines.container import Container
from machines.pods.cluster import WORKLOAD_NAMESPACE, list_objects
from machines.suite import UnexpectedResultError, require_texts
lazy from machines.pods.restore.operator import Operator
lazy from machines.topology import Machine

DATABASE_DIR: Final = f"{cluster.DATA_DIR}/server/db"
RUNC_COMMAND: Final = f"{cluster.DATA_DIR}/bin/runc --root=/run/containerd/runc/k8s.io"
NAMESPACE_OPTION: Final = f"--namespace={WORKLOAD_NAMESPACE}"
RECOVERY_TIMEOUT_SECONDS: Final = 300.0
LOST_NAME: Final = "deleted-by-mistake"
"""The name of the namespace that is lost, and of the objects in it."""
_NEW_SERVICE: Final = "created-afterwards"
_SNAPSHOT_PREFIX: Final = "before-the-mistake"
_NODE_PORT_URL: Final = f"http://{topology.WORKERS[-1].address}:30080/group"
_PROBE_INTERVAL_SECONDS: Final = 0.5
# The restored cluster must not reach the old revision during a stage, or stale watches would heal.
_LOST_REVISIONS: Final = 5000
_PUT_REQUEST: Final = "\0\0\0\0\x06\x0a\x04/lab"
"""The gRPC message that writes the key `/lab`. RKE2's etcd has no JSON gateway on its port."""


def take_snapshot(server: Machine) -> str:
    """Deploy what will be lost, take a snapshot on the server, and return the snapshot's name."""
    workers.apply_manifest("restore")
    _wait_for_lost_deployment()
    workers.wait_until_passing(lambda: check_answers(topology.BASTION, _NODE_PORT_URL))
    container = Container(server)
    container.check_output("rke2", "etcd-snapshot", "save", "--name", _SNAPSHOT_PREFIX)
    names = container.check_output("ls", f"{DATABASE_DIR}/snapshots").split()
    return max(name for name in names if name.startswith(_SNAPSHOT_PREFIX))


def copy_backup(operator: Operator, server: Machine) -> None:
    """Give the operator the server's snapshot and token, as the files `snapshot` and `token`."""
    directory = Container(server).root / Path(cluster.DATA_DIR).relative_to("/") / "server"
    operator.write_file("snapshot", (directory / "db/snapshots" / operator.snapshot).read_bytes())
    operator.write_file("token", (directory / "token").read_bytes())


def lose_data() -> None:
    """Write thousands of revisions, and then delete a namespace with its Deployment and Service.

    The deletion comes last, so that the watches of pods and Services have seen a high revision.
    """
    write_revisions(_LOST_REVISIONS)
    cluster.kubectl(f"--namespace={LOST_NAME}", "delete", "deployment,service", LOST_NAME)
    cluster.kubectl("delete", "namespace", LOST_NAME, timeout=RECOVERY_TIMEOUT_SECONDS)


def write_revisions(count: int) -> None:
    """Write one key of etcd this many times."""
    server = Container(topology.CONTROL_PLANES[0])
    first_revision = read_revision(server)
    tls = f"{cluster.DATA_DIR}/server/tls/etcd"
    server.check_output(
        *("curl", "--silent", "--show-error", "--parallel", "--cacert", f"{tls}/server-ca.crt"),
        *("--cert", f"{tls}/client.crt", "--key", f"{tls}/client.key"),
        *("--header", "Content-Type: application/grpc", "--data-binary", "@-"),
        *("--output", "/dev/null", f"https://127.0.0.1:2379/etcdserverpb.KV/Put#[1-{count}]"),
        stdin=_PUT_REQUEST,
        timeout=RECOVERY_TIMEOUT_SECONDS,
    )
    if (written := read_revision(server) - first_revision) < count:
        raise UnexpectedResultError(f"etcd wrote {written} revisions, expected {count}")


def shorten_arp_timeout() -> None:
    """Let a connection to a server that is off fail sooner, because every step probes it."""
    for container in map(Container, (*topology.MACHINES, topology.SPARE_SERVER)):
        if container.is_running:
            container.check_output("sysctl", "net.ipv4.neigh.eth0.retrans_time_ms=100")
            container.check_output("ip", "neighbor", "flush", "dev", "eth0")


def require_restored(operator: Operator) -> None:
    """Require that `after` passes, and confirm its result without the suite."""
    require_texts(operator.run_restore("after"), ["The cluster is restored"])
    _require_new_service_works()
    cluster.kubectl(f"--namespace={LOST_NAME}", "get", "secret", LOST_NAME)
    _wait_for_lost_deployment()
    _wait_for_service(LOST_NAME, LOST_NAME)
    lab.wait_until_healthy(RECOVERY_TIMEOUT_SECONDS)


def _require_new_service_works() -> None:
    """Create a Service, and require that no kube-proxy or DNS pod misses it."""
    expose = ("expose", "deployment", "web", f"--name={_NEW_SERVICE}", "--port=8080")
    cluster.kubectl(NAMESPACE_OPTION, *expose)
    _wait_for_service(WORKLOAD_NAMESPACE, _NEW_SERVICE)
    cluster.kubectl(NAMESPACE_OPTION, "delete", "service", _NEW_SERVICE)


@contextmanager
def require_undisturbed_pods() -> Iterator[None]:
    """Require that the web pods answer through a NodePort during the block, and do not restart."""
    probe = partial(check_answers, topology.BASTION, _NODE_PORT_URL, timeout=10)
    with require_same_containers(), probe_continuously("requests through the NodePort", probe):
        yield


@contextmanager
def require_pods_answer() -> Iterator[None]:
    """Require that each web pod answers at its own address during the block, and does not restart.

    Unlike a Service, this does not depend on whether an API server considers the pods Ready.
    """
    pods = list_objects("pods", NAMESPACE_OPTION, "--selector=app=web")
    urls = cycle([f"http://{pod['status']['podIP']}:8080/group" for pod in pods])

    def probe() -> list[str]:
        return check_answers(topology.WORKERS[-1], next(urls), timeout=10)

    with require_same_containers(), probe_continuously("requests to the pods' addresses", probe):
        yield


@contextmanager
def require_same_containers() -> Iterator[None]:
    """Require that the web pods do not restart during the block."""
    before = _list_web_containers()
    yield
    after = _list_web_containers()
    if not before or after != before:
        raise UnexpectedResultError(f"the web containers were {before}, and are now {after}")


@contextmanager
def probe_continuously(description: str, probe: Callable[[], list[str]]) -> Iterator[None]:
    """Repeat the probe in a thread during the block, and require that it never finds a problem."""
    stopped = threading.Event()

    def collect_failures() -> list[str]:
        failures: list[str] = []
        count = 0
        while not stopped.wait(_PROBE_INTERVAL_SECONDS):
            count += 1
            failures += (f"{time.strftime('%X')} {problem}" for problem in probe())
        print_line(f"  {len(failures)} of {count} {description} failed")
        return failures

    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(collect_failures)
        try:
            yield
        finally:
            stopped.set()
    if problems := future.result():
        raise UnexpectedResultError("\n".join(problems[:20]))


def list_containers(machine: Machine, namespace: str, name: str) -> list[str]:
    """Return the IDs of the node's running containers with this name. It needs no containerd."""
    runc = f"{RUNC_COMMAND} list --format=json"
    # runc fails if a container is deleted while it lists them.
    listing = json.loads(Container(machine).check_output("sh", "-c", f"{runc} || {runc}"))
    return sorted(
        container["id"]
        for container in listing or ()
        if container["status"] == "running"
        and container["annotations"].get("io.kubernetes.cri.sandbox-namespace") == namespace
        and container["annotations"].get("io.kubernetes.cri.container-name") == name
    )


def _list_web_containers() -> list[str]:
    """Return the IDs of the web containers on all agents."""
    return [
        container
        for agent in topology.WORKERS
        for container in list_containers(agent, WORKLOAD_NAMESPACE, "web")
    ]


def check_answers(client: Machine, url: str, timeout: int = 2) -> list[str]:
    """Return a message unless the machine can fetch the URL from one of the lab's web servers."""
    result = Container(client).run(["timeout", str(timeout), "busybox", "wget", "-qO-", url])
    if "root:" in result.stdout:
        return []
    return [f"{client.name}: {url}: {result.stderr.strip() or 'timed out'}"]


def resolve_name(client: Machine, resolver: str, domain: str) -> str:
    """Send one query from the machine to the resolver, and return what dig prints."""
    dig = ["dig", "+short", "+time=2", "+tries=1", f"@{resolver}", domain]
    return Container(client).run(dig).stdout.strip()


def _wait_for_lost_deployment() -> None:
    """Wait until the API reports that the Deployment is available."""
    status = ("rollout", "status", f"deployment/{LOST_NAME}")
    cluster.kubectl(f"--namespace={LOST_NAME}", *status, timeout=RECOVERY_TIMEOUT_SECONDS)


def _wait_for_service(namespace: str, name: str) -> None:
    """Wait until each DNS pod resolves the Service, and each node reaches it."""
    query = ("get", "service", name, "--output=jsonpath={.spec.clusterIP}")
    address = cluster.kubectl(f"--namespace={namespace}", *query)
    domain = f"{name}.{namespace}.svc.cluster.local"

    def check_service() -> list[str]:
        pods = list_objects("pods", "--namespace=kube-system", "--selector=k8s-app=kube-dns")
        resolvers = [topology.DNS_SERVICE_IP, *(pod["status"].get("podIP") for pod in pods)]
        problems = [
            f"{resolver} does not resolve {domain}"
            for resolver in filter(None, resolvers)
            if resolve_name(topology.WORKERS[0], str(resolver), domain) != address
        ]
        for node in topology.NODES:
            problems += check_answers(node, f"http://{address}:8080/group")
        return problems

    workers.wait_until_passing(check_service)


def read_revision(server: Container) -> int:
    """Return etcd's current revision."""
    response = json.loads(cluster.etcdctl(server, "get", "/lab", "--write-out=json"))
    return int(response["header"]["revision"])
