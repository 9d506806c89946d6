"""What an operator makes by hand between two runs of one lab."""

from rke2_acceptance.lab.components.ceph.storage import CSI_SECRET, create_pending_secret
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.lab.server import Lab, LabSettings

NAMESPACE, NAME = CSI_SECRET


def lab(reports, *scenarios):
    return Lab(LabSettings(reports, scenarios, phase=Phase.F))


def seen(started):
    return started.world.objects.get("Secret", NAMESPACE, NAME)


def test_a_secret_that_was_made_is_there_in_the_next_run_with_its_time(tmp_path):
    first = lab(tmp_path)
    assert seen(first) is None
    create_pending_secret(first.world, first.world.objects, NAMESPACE, NAME)
    made = seen(first)
    assert made is not None
    assert seen(lab(tmp_path)) == made
    assert (tmp_path / ".lab" / "made.json").stat().st_mode & 0o077 == 0


def test_what_a_scenario_has_made_is_over_with_its_run(tmp_path):
    path = tmp_path / "anything.yaml"
    path.write_text("name: nothing of note\nfaults: []\n")
    first = lab(tmp_path, load_scenario(path))
    create_pending_secret(first.world, first.world.objects, NAMESPACE, NAME)
    assert seen(first) is not None
    assert seen(lab(tmp_path)) is None


def test_a_file_that_is_not_whole_counts_as_none(tmp_path):
    home = tmp_path / ".lab"
    home.mkdir(mode=0o700)
    (home / "made.json").write_text('{"kube-')
    assert seen(lab(tmp_path)) is None
