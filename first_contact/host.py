"""The throwaway host, and the refusals that keep the script away from any other cluster."""

import platform
import shlex
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

DATA_DIR: Final = "/var/lib/rancher/rke2"
KUBECONFIG: Final = "/etc/rancher/rke2/rke2.yaml"
KUBECTL: Final = f"{DATA_DIR}/bin/kubectl --kubeconfig={KUBECONFIG} --request-timeout=30s"
_SSH: Final = ("ssh", "-o", "BatchMode=yes", "-o", "ConnectTimeout=30")
_MACHINE_ID: Final = Path("/etc/machine-id")
_COMMAND_TIMEOUT_SECONDS: Final = 900
_START_TIMEOUT_SECONDS: Final = 900
_POLL_SECONDS: Final = 10

# Empty directories and RKE2's image archives cannot tie a host to a cluster, so they are allowed.
LIST_KUBERNETES_TRACES: Final = f"""
for path in /etc/rancher /var/lib/rancher /var/lib/rke2-restore /opt/rke2 \\
    /etc/default/rke2* /etc/sysconfig/rke2* /usr/bin/rke2* /usr/local/bin/rke2* \\
    /etc/systemd/system/rke2* /run/systemd/system/rke2* \\
    /usr/lib/systemd/system/rke2* /usr/local/lib/systemd/system/rke2* \\
    /etc/kubernetes /var/lib/kubelet /var/lib/etcd /etc/systemd/system/kubelet* \\
    /usr/bin/kubelet /usr/local/bin/kubelet /opt/bin/kubelet \\
    /usr/bin/k[03]s /usr/local/bin/k[03]s /opt/bin/k[03]s /etc/systemd/system/k[03]s* \\
    /etc/k0s /var/lib/k0s /var/snap/microk8s /var/snap/k8s /var/lib/minikube /var/lib/microshift
do
    if [ -e "$path" ] || [ -L "$path" ]; then
        find "$path" ! -type d ! -path '{DATA_DIR}/agent/images/*.tar*' -print -quit
    fi
done
pgrep -l -x 'rke2|k3s.*|k0s|kubelet|kubelite|kube-apiserver|etcd' || [ $? -eq 1 ]
"""
# Only systemd knows all the files and variables that the unit gets. A flag or a wrapper could name
# any other file, and the restore would refuse it later. RKE2 reads the key `s` as `server`.
LIST_JOIN_SETTINGS: Final = """
systemctl daemon-reload
files=$(systemctl show --value --property=FragmentPath,DropInPaths,EnvironmentFiles rke2-server)
start=$(systemctl show --value --property=ExecStart rke2-server)
environment=$(systemctl show-environment)
variables='RKE2_(URL|DATASTORE_ENDPOINT|CONFIG_FILE)'
for file in /etc/rancher/rke2/config.yaml /etc/rancher/rke2/config.yaml.d/* $files
do
    if [ -f "$file" ]; then
        grep -lE -e '^([^#]*[ {,])?.?(s|server|datastore-endpoint)[^-a-z]*:' \\
            -e "^[^#]*$variables" "$file" || [ $? -eq 1 ]
    fi
done
echo "$environment" | grep -oE "^$variables" || [ $? -eq 1 ]
echo "$start" | grep -qE '=[^ ]*/rke2 server ;' || echo "ExecStart of rke2-server"
"""
# A static pod can appear in the API a minute after its Node is Ready.
_CHECK_READY: Final = f"""
systemctl is-active rke2-server >&2
{KUBECTL} wait --timeout=5s --all --for=condition=Ready nodes
node=$({KUBECTL} get node -o 'jsonpath={{.items[0].metadata.name}}')
{KUBECTL} wait --timeout=5s --for=condition=Ready --namespace=kube-system "pod/etcd-$node" \\
    "pod/kube-apiserver-$node" "pod/kube-controller-manager-$node" \\
    "pod/kube-scheduler-$node" "pod/kube-proxy-$node"
{KUBECTL} wait --timeout=5s --all --for=condition=Complete --namespace=kube-system jobs
{KUBECTL} wait --timeout=5s --all --for=condition=Available --namespace=kube-system deployments
{KUBECTL} rollout status --timeout=5s --namespace=kube-system daemonsets
"""


class StepError(Exception):
    """A step failed, so the script cannot go on."""


class RefusalError(Exception):
    """Going on could harm a cluster that this script did not create."""


@dataclass(slots=True)
class Host:
    """A host that is reached with OpenSSH. `cluster_uid` is the first cluster seen on it."""

    alias: str
    cluster_uid: str = ""

    def run(self, script: str) -> bytes:
        """Run a shell script as root and return its stdout, which is never logged."""
        # sudo's PATH lacks /usr/local/bin on some systems.
        script = f"PATH=$PATH:/usr/local/bin:/opt/rke2/bin\n{script}"
        result = subprocess.run(
            [*_SSH, "--", self.alias, shlex.join(["sudo", "-n", "sh", "-ec", script])],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_COMMAND_TIMEOUT_SECONDS,
            check=False,
        )
        if result.returncode:
            errors = result.stderr.decode(errors="replace").strip()[-1000:]
            raise StepError(f"a command on {self.alias} exited {result.returncode}: {errors!r}")
        return result.stdout

    def read_lines(self, script: str) -> list[str]:
        """Run a shell script as root and return the lines that it prints."""
        return self.run(script).decode(errors="replace").splitlines()

    def read_uid(self, kubernetes_object: str) -> str:
        """Return the UID of an object, such as `namespace/kube-system`."""
        lines = self.read_lines(f"{KUBECTL} get {kubernetes_object} -o jsonpath={{.metadata.uid}}")
        if len(lines) != 1:
            raise StepError(f"expected the UID of {kubernetes_object}, but got {lines}")
        return lines[0]

    def require_other_machine(self) -> None:
        """Refuse the machine on which this script runs. The suite would not restore it either."""
        lines = self.read_lines("cat /etc/machine-id; uname -n")
        if _MACHINE_ID.exists() and lines == [_MACHINE_ID.read_text().strip(), platform.node()]:
            raise RefusalError(
                f"{self.alias} is the machine on which this script runs. Nothing was changed. "
                "Use another host, such as a virtual machine."
            )

    def require_no_kubernetes(self) -> None:
        """Refuse a host that has RKE2's programs, settings or data, or another Kubernetes."""
        if traces := self.read_lines(LIST_KUBERNETES_TRACES):
            raise RefusalError(
                f"{self.alias} has files or processes of RKE2 or another Kubernetes: {traces}. "
                "Nothing was changed. Use a newly installed host."
            )

    def require_no_join_settings(self) -> None:
        """Refuse settings with which RKE2 would join a cluster instead of creating one."""
        if settings := self.read_lines(LIST_JOIN_SETTINGS):
            raise RefusalError(
                f"{settings} on {self.alias} could make RKE2 join an existing cluster. "
                "Use a new host, and an install command that names no server or datastore, "
                "and whose unit starts `rke2 server` without flags."
            )

    def require_own_cluster(self) -> None:
        """Refuse to go on unless the cluster has exactly one Node, and is the one first seen."""
        nodes = self.read_lines(f"{KUBECTL} get nodes -o name")
        if len(nodes) != 1:
            raise RefusalError(
                f"the cluster on {self.alias} has the Nodes {nodes}, but exactly one is expected. "
                "Find out which cluster this is before you change the host."
            )
        uid = self.read_uid("namespace/kube-system")
        self.cluster_uid = self.cluster_uid or uid
        if uid != self.cluster_uid:
            raise RefusalError(
                f"the cluster on {self.alias} has the UID {uid!r}, but {self.cluster_uid!r} is "
                "expected. Check where the SSH alias leads."
            )

    def is_stopped(self) -> bool:
        """Return whether RKE2's unit is stopped, as it is in the middle of a restore."""
        state = self.read_lines("systemctl show --value --property=ActiveState rke2-server")
        return state in (["inactive"], ["failed"])

    def wait_until_ready(self) -> None:
        """Wait until the Node is Ready and the bundled charts are installed and available."""
        deadline = time.monotonic() + _START_TIMEOUT_SECONDS
        while True:
            try:
                self.run(_CHECK_READY)
            except StepError as error:
                if time.monotonic() > deadline:
                    raise StepError(f"timed out waiting for the cluster: {error}") from None
                time.sleep(_POLL_SECONDS)
            else:
                return

    @contextmanager
    def forward_api(self) -> Iterator[int]:
        """Yield a local port that leads to the API, which a firewall may otherwise hide."""
        with socket.create_server(("127.0.0.1", 0)) as listener:
            port = listener.getsockname()[1]
        options = ("-o", "ExitOnForwardFailure=yes", "-L", f"127.0.0.1:{port}:127.0.0.1:6443")
        # The remote `cat`, and with it the tunnel, ends when its stdin is closed.
        with subprocess.Popen(
            [*_SSH, *options, "--", self.alias, "echo ready && cat"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        ) as tunnel:
            if not tunnel.stdout or not tunnel.stdout.readline():
                raise StepError(f"ssh could not forward a port to the API on {self.alias}")
            yield port
