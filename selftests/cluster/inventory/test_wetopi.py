"""Tests that each value in `inventories/wetopi.yaml` matches the runbook and the handbook."""

from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

import pytest
import yaml

from rke2_acceptance.cluster.inventory import cluster
from rke2_acceptance.cluster.inventory.access import Endpoint, Login
from rke2_acceptance.cluster.inventory.cluster import (
    Label,
    Limits,
    Node,
    Role,
    StopMethod,
    Taint,
    Vm,
)
from rke2_acceptance.cluster.inventory.loader import load_inventory

PATH = Path(__file__).parents[3] / "inventories" / "wetopi.yaml"
HOME = "/home/operator"


@pytest.fixture
def wetopi(monkeypatch):
    monkeypatch.setenv("HOME", HOME)
    return load_inventory(PATH)


def login(address, via="wetopi-ops01"):
    key, known_hosts = Path("/opt/data/.ssh/bigardo"), Path(HOME, ".ssh", "known_hosts")
    return Login(None, address, 22, "ubuntu", key, known_hosts, sudo=True, via=via)


def cp(n, priority, proxmox):
    vm, address = Vm(proxmox, 8010 + n), f"10.72.0.2{n}"
    role = Role.CONTROL_PLANE
    return Node(f"rke-cp0{n}", IPv4Address(address), role, vm, priority, login(address))


def worker(n, proxmox):
    vm, address = Vm(proxmox, 8020 + n), f"10.72.0.4{n}"
    return Node(f"rke-platform0{n}", IPv4Address(address), Role.WORKER, vm, login=login(address))


def test_cluster(wetopi):
    assert wetopi.name == "wetopi"
    assert wetopi.rehearsal is False
    assert wetopi.stop_method is StopMethod.KILLALL
    assert wetopi.worker_label == Label("wetopi.io/role", "platform")
    assert wetopi.control_plane_taint == Taint(
        "node-role.kubernetes.io/control-plane", "true", "NoSchedule"
    )


def test_the_eight_vms(wetopi):
    assert wetopi.bastion == cluster.Bastion(
        name="wetopi-ops01",
        address="92.222.245.91",
        port=22,
        user="ubuntu",
        lan_address=IPv4Address("10.72.0.10"),
        known_hosts=Path(HOME, ".ssh", "known_hosts"),
        key=Path("/opt/data/.ssh/bigardo"),
        vm=Vm("ns3249468", 8001),
        login=login("92.222.245.91", via=None),
    )
    assert wetopi.nodes == (
        cp(1, 150, "ns3243421"),
        cp(2, 100, "ns3226939"),
        cp(3, 50, "ns3214108"),
        worker(1, "ns31826929"),
        worker(2, "ns3226931"),
        worker(3, "ns31826925"),
    )
    assert wetopi.gateway == cluster.Gateway(
        "wetopi-natgw01", IPv4Address("10.72.0.2"), Vm("ns3243421", 8031)
    )


def test_network(wetopi):
    assert wetopi.network == cluster.Network(
        vip=IPv4Address("10.72.0.20"),
        vip_prefix=23,
        node_lan=IPv4Network("10.72.0.0/23"),
        pods=IPv4Network("10.64.0.0/14"),
        services=IPv4Network("10.68.0.0/16"),
        tls_san=tuple(IPv4Address(f"10.72.0.{last}") for last in (20, 21, 22, 23)),
        ceph=IPv4Network("192.168.96.0/20"),
        api_port=6443,
        supervisor_port=9345,
        endpoint=Endpoint("10.72.0.20", 6443),
    )
    assert wetopi.keepalived == cluster.Keepalived(
        vrid=51,
        interface="eth0",
        advert_int=1,
        script="/etc/keepalived/check_rke2_api.sh",
        script_interval=2,
        fall=3,
        rise=2,
    )
    assert wetopi.ceph == cluster.Ceph(
        monitors=(IPv4Address("192.168.96.10"),),
        ports=(3300, 6789),
        gateway_interface="eth2",
        pool="kubernetes",
        storage_class="ceph-rbd",
    )


def test_the_tofu_plan_for_the_ceph_interface(wetopi):
    assert wetopi.tofu == cluster.Tofu(
        on_workstation=False,
        program="tofu",
        chdir="~/wetopi-infrastructure/tofu/proxmox/environments/prod",
        plan="ceph-leg.tfplan",
        resource="",
        nics=("network_device",),
        bridge="vmbr2",
        ip_config=("initialization", "ip_config"),
    )


def test_versions_images_and_names(wetopi):
    assert wetopi.versions == {
        "rke2": "v1.36.3+rke2r1",
        "kubernetes": "v1.36.3",
        "cilium": "1.20.1",
        "ansible-core": "2.21.3",
        "ceph-csi-rbd": "3.17.1",
        "argocd": "v3.4.8",
    }
    assert set(wetopi.images.values()) == {
        "registry.k8s.io/e2e-test-images/jessie-dnsutils:1.7",
        "registry.k8s.io/e2e-test-images/busybox:1.36.1-1",
        "busybox:1.36",
        "nginx:1.27",
        "nginx:alpine",
    }
    assert wetopi.commits == {"infrastructure": "d553643", "docs": "5740404"}
    assert wetopi.names == {
        "infrastructure_repository": "https://github.com/wetopi-platform/infrastructure.git",
        "argocd_repository_secret": "repo-infra-https",
        "argocd_manifest_sha256": "e223122b",
    }


def test_the_paths_survive_copying(wetopi, tmp_path):
    copy = tmp_path / "cluster.yaml"
    copy.write_bytes(PATH.read_bytes())
    infrastructure = Path(HOME, "infrastructure")
    assert load_inventory(copy).controller == {
        "infrastructure": infrastructure,
        "docs": Path(HOME, "wetopi-docs"),
        "ansible_playbook": infrastructure / ".venv/bin/ansible-playbook",
        "node_token": infrastructure / "ansible/files/rke2/node-token",
        "hosts_json": infrastructure / "ansible/inventories/prod/hosts.json",
    }
    assert wetopi.operations == {"kubeconfig": "~/secrets/rke2-admin-kubeconfig"}


def test_limits_of_the_runbook(wetopi):
    for seconds, names in {
        0.25: "sampler_interval",
        3: "ceph_port",
        5: "netpol_probe",
        10: "vip_failover worker_registered_poll nodes_ready_poll "
        "outage_longest authorization_countdown",
        15: "outage_window",
        60: "pvc_bound",
        120: "persist_failure dns_utils_ready argocd_sync",
        300: "p1_max_age dns_pod_ready hubble_since reboot_residue",
        600: "api_port_open worker_registered nodes_ready reboot",
        900: "p3_max_age",
        1200: "cluster_reset",
        2700: "authorization_window",
    }.items():
        assert {getattr(wetopi.limits, name) for name in names.split()} == {seconds}, names


def test_the_file_repeats_no_default_table(wetopi):
    assert yaml.safe_load(PATH.read_bytes()).keys().isdisjoint({"limits", "images"})
    assert wetopi.limits == Limits()


def test_there_is_no_default_inventory():
    assert not (PATH.parent / "default.yaml").exists()


def test_a_copy_from_release_0_8_still_loads_with_its_pins(wetopi):
    earlier = load_inventory(Path(__file__).parents[2] / "kept" / "inventory-0.8.yaml")
    assert earlier.versions["helm"] == "v3.19.0"
    assert earlier.versions["etcd"] == "3.6.14"
    assert earlier.images == wetopi.images
    assert earlier.limits == wetopi.limits
    assert earlier.network == wetopi.network
