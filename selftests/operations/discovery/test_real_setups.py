"""Discovery of clusters and SSH configurations that are less tidy than the examples."""

from contextlib import ExitStack

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.cluster.inventory.parts import Part
from rke2_acceptance.lab.child_process import LabProcess
from selftests.operations.discovery.test_end_to_end import ServedLab
from selftests.session.suite import suite

# Aliases are resolved by the OpenSSH client.
pytestmark = pytest.mark.external
CLONES = f"""\
name: clones
parts: []
ssh: {{user: ubuntu}}
network: {{endpoint: k8s.example.com}}
nodes:
  - {{name: s1, role: server, address: 192.0.2.11, machine_id: {"a" * 32}}}
  - {{name: a1, role: agent, address: 192.0.2.21, machine_id: {"a" * 32}}}
  - {{name: a2, role: agent, address: 192.0.2.22, ssh: {{user: rocky}}}}
"""
"""A cluster behind a load balancer, in which two machines have the same machine ID."""
KEEPALIVED = """\
name: pair
parts: [keepalived]
network: {vip: 192.0.2.10}
ssh: {user: ubuntu}
nodes:
  - {name: s1, role: server, address: 192.0.2.11}
  - {name: a1, role: agent, address: 192.0.2.21}
"""
KUBE_VIP = KEEPALIVED.replace("[keepalived]", "[kube-vip]").replace(
    "{vip:", "{endpoint: k8s.example.com, vip:"
)


@pytest.fixture
def serve(tmp_path):
    """Return a function that starts a lab for the text of an inventory."""
    with ExitStack() as stack:

        def start(text):
            (path := tmp_path / "lab.yaml").write_text(text)
            process = LabProcess.start([f"--reports={tmp_path}", f"--lab-inventory={path}"])
            stack.callback(process.stop)
            return ServedLab(process, tmp_path)

        yield start


def get_statuses(result):
    return {check["name"]: check["status"] for check in result["checks"]}


def test_an_endpoint_without_the_api_is_reported_and_the_rest_is_checked(serve, tmp_path):
    lab, path = serve(CLONES), tmp_path / "cluster.yaml"
    lab.plant({"api-certificate-names": {"node": "s1", "names": ["192.0.2.11"]}})
    result = lab.health("s1", "--check=inventory,pods")
    assert get_statuses(result) == {"inventory": "UNKNOWN", "pods": "PASS"}
    assert "joined through k8s.example.com:6443" in str(result["findings"])

    assert lab.ssh("s1", f"--write-inventory={path}").status == 1
    assert load_inventory(path).network.endpoint is None
    assert "# An endpoint was left out" in path.read_text()


def test_the_given_user_applies_to_the_aliases_that_have_no_user_of_their_own(serve, tmp_path):
    own, config = serve(CLONES).process.inventory.with_name("ssh_config"), tmp_path / "config"
    config.write_text(f"Host s1 a1\n  User nobody\nMatch all\nInclude {own}\n")
    result = suite("--ssh=ubuntu@s1", f"--ssh-config={config}", "--ping", f"--reports={tmp_path}")
    assert "rejected the login" not in result.screen
    assert "a1" in result.screen
    assert result.status == 0, result.screen


def test_a_vip_that_nobody_holds_is_not_taken_for_a_cluster_without_keepalived(serve):
    lab = serve(KEEPALIVED)
    lab.plant("vip-nowhere")
    assert get_statuses(lab.health("s1", "--check=keepalived")) == {"keepalived": "FAIL"}

    lab.plant({"keepalived-included": "s1"})
    assert get_statuses(lab.health("s1", "--check=keepalived")) == {"keepalived": "UNKNOWN"}


def set_kube_vip_address(lab, address):
    settings = [{"name": "cp_enable", "value": "true"}, {"name": "address", "value": address}]
    container = {"name": "kube-vip", "image": "ghcr.io/kube-vip/kube-vip:v1.0.4", "env": settings}
    merge = {"spec": {"template": {"spec": {"containers": [container]}}}}
    target = {"kind": "DaemonSet", "namespace": "kube-system", "name": "kube-vip-ds"}
    lab.plant(objects=[{**target, "merge": merge}])


def test_kube_vip_with_a_dns_name_is_found_and_checked(serve, tmp_path):
    lab, path = serve(KUBE_VIP), tmp_path / "cluster.yaml"
    set_kube_vip_address(lab, "k8s.example.com")
    assert lab.ssh("s1", f"--write-inventory={path}").status == 0
    written = load_inventory(path)
    assert (written.has(Part.KUBE_VIP), str(written.network.vip)) == (True, "192.0.2.10")
    assert written.network.endpoint.host == "k8s.example.com"
    assert "getent ahostsv4 k8s.example.com" in lab.list_commands("s1")
    result = lab.run("-m", "health", f"--inventory={path}", "--check=inventory,api-servers")
    assert result.status == 0, result.screen


@pytest.mark.parametrize("name", ["gone.example.com", "s1.example.com"])
def test_kube_vip_with_a_name_that_is_of_no_use_is_unknown(serve, name):
    lab = serve(KUBE_VIP)
    set_kube_vip_address(lab, name)
    several = "192.0.2.11      STREAM s1.example.com\n192.0.2.12      STREAM \n"
    lab.plant(replies=[{"host": "s1", "command": "getent ahostsv4 s1", "stdout": several}])
    result = lab.health("s1", "--check=inventory,pods")
    assert get_statuses(result) == {"inventory": "UNKNOWN", "pods": "PASS"}
    assert f"{name} does not resolve to exactly one" in str(result["findings"])


def test_the_lab_refuses_its_front_door_as_a_server(tmp_path):
    """Another port at the front door's address would be a real service of this machine."""
    (path := tmp_path / "lab.yaml").write_text(KEEPALIVED)
    options = ("--lab", f"--lab-inventory={path}", f"--reports={tmp_path}")
    result = suite(*options, "--ssh=lab-front-door", "--ping")
    assert (result.status, "is the way into the lab" in result.text) == (4, True), result.screen
