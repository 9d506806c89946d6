"""Tests that Secrets which the operator creates persist between runs of a lab."""

from rke2_acceptance.lab.components.ceph.storage import CSI_SECRET, create_pending_secret
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.lab.server import Lab, LabSettings

NAMESPACE, NAME = CSI_SECRET


def create_lab(reports, *scenarios):
    return Lab(LabSettings(reports, scenarios, phase=Phase.F))


def get_secret(lab_instance):
    return lab_instance.world.objects.get("Secret", NAMESPACE, NAME)


def test_a_created_secret_persists_with_its_timestamp(tmp_path):
    first = create_lab(tmp_path)
    assert get_secret(first) is None
    create_pending_secret(first.world, first.world.objects, NAMESPACE, NAME)
    secret = get_secret(first)
    assert secret is not None
    assert get_secret(create_lab(tmp_path)) == secret
    assert (tmp_path / ".lab" / "made.json").stat().st_mode & 0o077 == 0


def test_a_secret_created_in_a_scenario_does_not_persist(tmp_path):
    path = tmp_path / "anything.yaml"
    path.write_text("name: nothing of note\nfaults: []\n")
    first = create_lab(tmp_path, load_scenario(path))
    create_pending_secret(first.world, first.world.objects, NAMESPACE, NAME)
    assert get_secret(first) is not None
    assert get_secret(create_lab(tmp_path)) is None


def test_a_truncated_state_file_is_ignored(tmp_path):
    home = tmp_path / ".lab"
    home.mkdir(mode=0o700)
    (home / "made.json").write_text('{"kube-')
    assert get_secret(create_lab(tmp_path)) is None
