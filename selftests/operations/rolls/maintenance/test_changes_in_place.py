"""The gates of a restart, a reboot, and a rotation of certificates or of the encryption key."""

import pytest

from rke2_acceptance.lab.components.rolls import installer, operator
from rke2_acceptance.lab.model.provision import get_join_secret
from rke2_acceptance.operations.roll_checks.encryption_key import find_rotated_server
from rke2_acceptance.operations.roll_checks.maintenance import SAVED_STATE
from rke2_acceptance.procedures.rolls.events import EventType
from selftests.operations.health.harness import fault
from selftests.operations.rolls.maintenance.maintenance_lab import open_maintenance

pytestmark = pytest.mark.thorough


SERVERS = ["rke-cp01", "rke-cp02", "rke-cp03"]
SERVER, AGENT = "rke-cp01", "rke-platform01"
DROP_INS = "/etc/rancher/rke2/config.yaml.d"


def restart(name):
    return lambda world: operator.restart_node(world, world.hosts[name])


def write_file(name, path, text):
    return lambda world: world.hosts[name].files.add_file(path, text.encode(), 0o600)


def test_a_restart_needs_a_new_process_with_the_configured_arguments(tmp_path):
    with open_maintenance(tmp_path, "restart", [SERVER]) as roll:
        roll.reserve(SERVER)
        failures = roll.find_failures("node", SERVER, "node.restarted")
        assert "rke-cp01 has not been restarted" in failures["node.restarted"]

        settings = "tls-san+: [a.example]\nselinux: true\netcd-snapshot-retention: 10\n"
        roll.apply(write_file(SERVER, f"{DROP_INS}/50-site.yaml", f"{settings}token: hunter2\n"))
        roll.act("node", SERVER)
        roll.require_pass("node", SERVER)

        roll.apply(fault("config-changed-after-restart"))
        assert list(failures := roll.find_failures("node", SERVER)) == ["node.arguments"]
        assert "`kubelet-arg`" in failures["node.arguments"]

        roll.apply(lambda world: world.hosts[SERVER].files.remove(DROP_INS))
        message = roll.find_failures("node", SERVER, "node.arguments")["node.arguments"]
        assert all(f"`{key}`" in message for key in ("tls-san", "selinux"))
        outputs = [getattr(result, "stdout", b"") for result in roll.lab.client.pop_evidence()]
        assert outputs
        # A token's prefix alone would not do, because it occurs in some random certificates.
        secrets = (b"hunter2", get_join_secret(roll.lab.lab.world).encode(), b"::server:")
        assert [secret for secret in secrets if secret in b"\n".join(outputs)] == []


def test_a_change_counts_from_the_reservation_or_else_from_the_opening(tmp_path):
    with open_maintenance(tmp_path, "restart", [AGENT]) as roll:
        assert "node.restarted" in roll.find_failures("node", AGENT, "node.restarted")
        roll.apply(restart(AGENT))
        assert roll.find_failures("node", AGENT, "node.restarted") == {}

        roll.reserve(AGENT)
        assert "node.restarted" in roll.find_failures("node", AGENT, "node.restarted")
        roll.apply(restart(AGENT))
        assert roll.require_pass("next", AGENT, resume=True) == {}
        assert roll.find_failures("node", AGENT, "node.restarted") == {}

        roll.lab.roll.nodes[AGENT].reservation = None
        del roll.lab.roll.facts[SAVED_STATE]
        result = roll.lab.run_step("node", AGENT, gates=["node.restarted"])
        assert result.verdicts["node.restarted"] != "PASS"
        assert "nothing to compare with" in result.failures["node.restarted"]


def test_a_restart_must_not_activate_another_version(tmp_path):
    with open_maintenance(tmp_path, "restart", [AGENT]) as roll:
        roll.apply(
            lambda world: installer.install_rke2(world, world.hosts[AGENT], "v1.37.0+rke2r1")
        )
        assert list(failures := roll.find_failures("next", AGENT)) == ["next.same-version"]
        assert "v1.37.0+rke2r1" in failures["next.same-version"]

        roll.apply(restart(AGENT))
        roll.apply(
            lambda world: installer.install_rke2(world, world.hosts[AGENT], "v1.36.3+rke2r1")
        )
        failures = roll.find_failures("node", AGENT, "node.same-version")
        assert "the kubelet reports `v1.37.0+rke2r1`" in failures["node.same-version"]


def test_a_restart_is_not_a_reboot(tmp_path):
    with open_maintenance(tmp_path, "reboot", [AGENT]) as roll:
        roll.reserve(AGENT)
        roll.apply(restart(AGENT))
        assert "has not been rebooted" in roll.find_failures("node", AGENT)["node.rebooted"]
        roll.apply(lambda world: operator.reboot_node(world, world.hosts[AGENT]))
        roll.require_pass("node", AGENT)


def test_every_service_must_serve_a_new_certificate_of_the_same_ca(tmp_path):
    def find_problem():
        return roll.find_failures("node", SERVER, "node.certificates")["node.certificates"]

    with open_maintenance(tmp_path, "certificates", [SERVER, AGENT]) as roll:
        roll.apply(restart(SERVER))
        assert "the API server has no new certificate on disk" in find_problem()
        roll.apply(lambda world: world.rolls.changed_nodes.clear())
        roll.complete(SERVER)
        roll.complete(AGENT)

        services = {"api-server": "API server", "supervisor": "supervisor", "kubelet": "kubelet"}
        for service, name in (services | {"etcd": "etcd"}).items():
            roll.apply(fault("old-certificate-served", service=service, node=SERVER))
            assert f"{name} still serves its old certificate" in find_problem()

        other_ca = roll.lab.lab.world.pki.foreign_ca.certificate.decode()
        roll.apply(write_file(SERVER, "/var/lib/rancher/rke2/agent/client-ca.crt", other_ca))
        assert "the CAs are not the ones from before" in find_problem()


def test_the_server_that_rotated_the_key_goes_first_and_the_others_follow(tmp_path):
    def find_problem(name):
        return roll.find_failures("next", name, "next.key-rotated")["next.key-rotated"]

    rotating = fault("key-rotated-on", node="rke-cp02")
    with open_maintenance(tmp_path, "encryption-key", SERVERS, rotating) as roll:
        assert "secrets-encrypt rotate-keys" in find_problem("rke-cp01")
        roll.act("next")
        assert "rke-cp02 has rotated the key" in find_problem("rke-cp01")
        assert find_rotated_server(roll.lab.cluster, roll.lab.client, roll.lab.roll) == "rke-cp02"
        assert "500" in roll.find_failures("node", "rke-cp03", "node.api")["node.api"]

        for name in ("rke-cp02", "rke-cp01", "rke-cp03"):
            roll.complete(name)
        assert roll.find_failures("after", None, "after.encryption") == {}

        roll.apply(fault("secrets-unreadable"))
        failures = roll.find_failures("node", "rke-cp03")
        assert next(iter(failures)) == "node.encryption-key"
        assert "cannot read the re-encrypted Secrets" in failures["node.encryption-key"]


def test_no_server_restarts_while_secrets_are_re_encrypted(tmp_path):
    with open_maintenance(tmp_path, "encryption-key", SERVERS, fault("reencryption-hangs")) as roll:
        roll.act("next")
        assert list(failures := roll.find_failures("next", SERVER)) == ["next.key-rotated"]
        assert "reencrypt_active" in failures["next.key-rotated"]
        assert "before.encryption" in roll.find_failures("before", None, "before.encryption")

        roll.lab.record(EventType.RESERVED, SERVER)
        assert "next.key-rotated" in roll.find_failures("next", SERVER, resume=True)


@pytest.mark.parametrize("kind", ["restart", "reboot", "certificates", "encryption-key"])
def test_a_good_roll_passes_with_split_roles_and_other_paths(tmp_path, kind):
    names = ["api-1", "etcd-2", "api-2", *(["agent-1"] if kind != "encryption-key" else [])]
    # A reboot of api-1 would also cut the connections that pass through it.
    names = names[1:] if kind == "reboot" else names
    with open_maintenance(tmp_path, kind, names, example="split-roles") as roll:
        for name in names:
            roll.complete(name)
        roll.require_pass("after")
