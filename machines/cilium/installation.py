"""The operator's steps of phase E: provisioning the bastion, and installing Cilium from it."""

import shlex
import shutil
from pathlib import Path
from string import Template
from typing import Final

from machines import ceph_routing, dirs, topology, workers, workstation
from machines.cilium import directory, images
from machines.console import progress_step
from machines.container import Container

_BASTION: Final = Container(topology.BASTION)
_HOME: Final = f"/home/{topology.SSH_USER}"
_TARGET: Final = topology.WAN_BASTION
_OTHER_TARGET: Final = _TARGET.ip + 1
# The agent reports a proxy even if it has none, so the CLI would run these and wait for each.
_TESTS_THAT_NEED_ENVOY: Final = "l7|tls-sni|to-fqdns|dns-only|policy-local-cluster-egress"
_TEST_ARGUMENTS: Final = (
    f"--test=!^[^/]*({_TESTS_THAT_NEED_ENVOY})",
    *(f"--external-{name}={_TARGET.ip}" for name in ("target", "ip")),
    *(f"--external-other-{name}={_OTHER_TARGET}" for name in ("target", "ip")),
    f"--external-cidr={_TARGET.network}",
    "--curl-insecure",
    # The default names have the digests of the official images.
    f"--curl-image={images.CLIENT_IMAGE}:lab",
    *(f"--{name}-image={images.SERVER_IMAGE}:lab" for name in ("json-mock", "echo")),
    f"--dns-test-server-image=rancher/hardened-coredns:v{topology.COREDNS_VERSION}",
)
# The arguments are added here, so that the lab measures the gate as it is shipped.
_CLI_SCRIPT: Final = f"""#!/bin/sh
case "$*" in *'connectivity test'*) set -- "$@" {shlex.join(_TEST_ARGUMENTS)} ;; esac
exec /{images.FILES_DIR}/cilium "$@"
"""
_EXTERNAL_TARGETS_SCRIPT: Final = f"""
ip address replace {_OTHER_TARGET}/{_TARGET.network.prefixlen} dev eth1
cd /srv
echo external >index.html
openssl req -x509 -newkey ed25519 -noenc -subj /CN=external -keyout /run/external.pem \\
    -out /run/external.pem
systemd-run --unit=external-http busybox httpd -f -h /srv
systemd-run --unit=external-https openssl s_server -quiet -www -accept 443 -cert /run/external.pem
"""


def provision_bastion() -> None:
    """Give the bastion its checkout, tools and kubeconfig (runbook, section 0, item 9).

    It also becomes the connectivity test's external hosts, which pods reach through the gateway.
    """
    workers.provision_bastion()
    checkout = _BASTION.root / ceph_routing.CHECKOUT_DIR.lstrip("/")
    if checkout.exists():
        return
    source = dirs.get_state_dir() / workstation.INFRASTRUCTURE_DIR
    shutil.copytree(source, checkout, ignore=shutil.ignore_patterns("node-token"))
    _BASTION.write_file(f"{_HOME}/bin/cilium", _CLI_SCRIPT, mode=0o755)
    for name in ("helm", "hubble"):
        _BASTION.check_output("ln", "-s", f"/{images.FILES_DIR}/{name}", f"{_HOME}/bin")
    values = Template(Path(__file__).with_name("values.yaml").read_text())
    _BASTION.write_file(f"{_HOME}/values.yaml", values.substitute(pods=topology.POD_NETWORK))
    _BASTION.check_output("chown", "-R", f"{topology.SSH_USER}:", _HOME)
    _BASTION.check_output("sh", "-ec", _EXTERNAL_TARGETS_SCRIPT)


def install_cilium() -> None:
    """Install Cilium with Helm unless it is installed, and wait until its pods are Ready.

    Raises:
        LabError: Helm failed, or a pod did not become Ready.
    """
    provision_bastion()
    helm = ["runuser", "-u", topology.SSH_USER, "--", f"{_HOME}/bin/helm", "-n", "kube-system"]
    helm += ["--kubeconfig", workers.ADMIN_KUBECONFIG_PATH]
    if _BASTION.run([*helm, "status", "cilium"]).returncode == 0:
        return
    with progress_step("installing Cilium"):
        _BASTION.check_output(
            *(*helm, "install", "cilium", f"/{images.FILES_DIR}/{directory.CHART}"),
            *(f"--values={_HOME}/values.yaml", "--wait", "--timeout=10m"),
            timeout=660.0,
        )
