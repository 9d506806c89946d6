"""The static pods of a control plane, with the arguments RKE2 gives them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from .containers import StaticPod
from .paths import AGENT, CREDENTIALS, ETCD, KUBE_PROXY_KUBECONFIG, PROGRAMS, RELEASE, TLS, VERSION

if TYPE_CHECKING:
    from .config import Config

_INITIAL_VERSIONS: Final = frozenset({"v1.34.0+rke2r1", "v1.36.3+rke2r1"})
_COMPILED_VERSIONS: Final = frozenset({"v1.36.3+rke2r1", "v1.36.4+rke2r1"})
_SERVICE_ACCOUNT_ISSUER: Final = "https://kubernetes.default.svc.cluster.local"


def get_etcd_image(version: str) -> str:
    """Return etcd's image in this version of RKE2.

    A release rebuilds the image even if etcd's version stays, so an upgrade replaces its pod too.
    """
    return f"rancher/hardened-etcd:v3.6.14-k3s1-{_get_build(version)}"


def get_kubernetes_image(version: str) -> str:
    """Return the image of the other static pods in this version of RKE2."""
    return f"rancher/hardened-kubernetes:{version.replace('+', '-')}-{_get_build(version)}"


def _get_build(version: str) -> str:
    """Return the suffix of the image tags in this version of RKE2."""
    return "build20260723" if version in _INITIAL_VERSIONS else "build20260820"


_ETCD_IMAGE: Final = get_etcd_image(VERSION)
_KUBERNETES_IMAGE: Final = get_kubernetes_image(VERSION)


def _build_command(program: str) -> tuple[str, ...]:
    """Return the start of a Kubernetes program's command line.

    A prebuilt program must be told to report RKE2's version. A compiled one already does.
    """
    path = str(RELEASE / program)
    return (path,) if VERSION in _COMPILED_VERSIONS else (path, f"--version={VERSION}")


def build_server_pods(config: Config) -> tuple[StaticPod, ...]:
    """Return the static pods of a control plane in the order in which they start."""
    return (
        StaticPod("etcd", _ETCD_IMAGE, (str(PROGRAMS / "etcd"), f"--config-file={ETCD}/config")),
        StaticPod("kube-apiserver", _KUBERNETES_IMAGE, _build_api_server_argv(config)),
        StaticPod(
            "kube-controller-manager", _KUBERNETES_IMAGE, _build_controller_manager_argv(config)
        ),
        StaticPod("kube-scheduler", _KUBERNETES_IMAGE, _build_scheduler_argv()),
        build_kube_proxy_pod(config),
    )


def build_kube_proxy_pod(config: Config) -> StaticPod:
    """Return the kube-proxy pod, which runs on both control planes and workers."""
    return StaticPod(
        "kube-proxy",
        _KUBERNETES_IMAGE,
        (
            *_build_command("kube-proxy"),
            f"--cluster-cidr={config.cluster_cidr}",
            "--conntrack-max-per-core=0",
            "--conntrack-tcp-timeout-close-wait=0s",
            "--conntrack-tcp-timeout-established=0s",
            "--healthz-bind-address=127.0.0.1",
            f"--hostname-override={config.node_name}",
            f"--kubeconfig={KUBE_PROXY_KUBECONFIG}",
            # RKE2 uses iptables, which only the layers for real pods have.
            "--proxy-mode=nftables",
        ),
    )


def _build_api_server_argv(config: Config) -> tuple[str, ...]:
    """Return the command line of kube-apiserver."""
    return (
        *_build_command("kube-apiserver"),
        f"--advertise-address={config.node_ip}",
        "--allow-privileged=true",
        "--anonymous-auth=false",
        f"--api-audiences={_SERVICE_ACCOUNT_ISSUER},rke2",
        "--authorization-mode=Node,RBAC",
        "--bind-address=0.0.0.0",
        f"--client-ca-file={TLS}/client-ca.crt",
        "--enable-admission-plugins=NodeRestriction",
        "--enable-aggregator-routing=true",
        f"--encryption-provider-config={CREDENTIALS}/encryption-config.json",
        f"--etcd-cafile={TLS}/etcd/server-ca.crt",
        f"--etcd-certfile={TLS}/etcd/client.crt",
        f"--etcd-keyfile={TLS}/etcd/client.key",
        "--etcd-servers=https://127.0.0.1:2379",
        f"--kubelet-certificate-authority={AGENT}/server-ca.crt",
        f"--kubelet-client-certificate={TLS}/client-kube-apiserver.crt",
        f"--kubelet-client-key={TLS}/client-kube-apiserver.key",
        "--kubelet-preferred-address-types=InternalIP,ExternalIP,Hostname",
        "--profiling=false",
        f"--proxy-client-cert-file={TLS}/client-auth-proxy.crt",
        f"--proxy-client-key-file={TLS}/client-auth-proxy.key",
        "--requestheader-allowed-names=system:auth-proxy",
        f"--requestheader-client-ca-file={TLS}/request-header-ca.crt",
        "--requestheader-extra-headers-prefix=X-Remote-Extra-",
        "--requestheader-group-headers=X-Remote-Group",
        "--requestheader-username-headers=X-Remote-User",
        "--secure-port=6443",
        f"--service-account-issuer={_SERVICE_ACCOUNT_ISSUER}",
        f"--service-account-key-file={TLS}/service.key",
        f"--service-account-signing-key-file={TLS}/service.key",
        f"--service-cluster-ip-range={config.service_cidr}",
        "--storage-backend=etcd3",
        f"--tls-cert-file={TLS}/serving-kube-apiserver.crt",
        f"--tls-private-key-file={TLS}/serving-kube-apiserver.key",
        *config.list_extra_flags("kube-apiserver"),
    )


def _build_controller_manager_argv(config: Config) -> tuple[str, ...]:
    """Return the command line of kube-controller-manager."""
    kubeconfig = f"{CREDENTIALS}/controller.kubeconfig"
    return (
        *_build_command("kube-controller-manager"),
        "--allocate-node-cidrs=true",
        f"--authentication-kubeconfig={kubeconfig}",
        f"--authorization-kubeconfig={kubeconfig}",
        "--bind-address=127.0.0.1",
        f"--cluster-cidr={config.cluster_cidr}",
        f"--cluster-signing-cert-file={TLS}/client-ca.crt",
        f"--cluster-signing-key-file={TLS}/client-ca.key",
        f"--kubeconfig={kubeconfig}",
        "--profiling=false",
        f"--root-ca-file={TLS}/server-ca.crt",
        f"--service-account-private-key-file={TLS}/service.key",
        f"--service-cluster-ip-range={config.service_cidr}",
        "--use-service-account-credentials=true",
    )


def _build_scheduler_argv() -> tuple[str, ...]:
    """Return the command line of kube-scheduler."""
    kubeconfig = f"{CREDENTIALS}/scheduler.kubeconfig"
    return (
        *_build_command("kube-scheduler"),
        f"--authentication-kubeconfig={kubeconfig}",
        f"--authorization-kubeconfig={kubeconfig}",
        "--bind-address=127.0.0.1",
        f"--kubeconfig={kubeconfig}",
        "--profiling=false",
    )
