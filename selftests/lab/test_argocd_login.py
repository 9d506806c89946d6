"""An expired login to Argo CD can be renewed in the lab, and stays renewed."""

import pytest

from rke2_acceptance.components.argocd.cli import build_argocd_command
from rke2_acceptance.lab.model.phase import Phase
from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.lab.server import Lab, LabSettings
from selftests.components.world import wetopi
from selftests.lab.world import ask


def build_lab(reports, fault):
    path = reports / "scenario.yaml"
    path.write_text(f"name: an old login\nphase: g\nfaults: [{fault}]\n")
    return Lab(LabSettings(reports, (load_scenario(path),)))


def run_argocd(lab, arguments):
    return ask(lab.world, "wetopi-ops01", build_argocd_command(wetopi(), arguments))


def test_the_printed_login_lasts_beyond_the_run(tmp_path):
    lab = build_lab(tmp_path, "gitops-login-expired")
    assert run_argocd(lab, "login --username admin").rc == 0
    assert run_argocd(build_lab(tmp_path, "gitops-login-expired"), "repo list -o json").rc == 0


@pytest.mark.parametrize(
    ("fault", "is_renewed"), [("gitops-login-expired", True), ("gitops-logged-out", False)]
)
def test_the_operator_logs_in_only_after_a_refusal(tmp_path, fault, is_renewed):
    lab = build_lab(tmp_path, fault)
    lab.apply_phase(Phase.G)
    assert "token is expired" in run_argocd(lab, "repo list -o json").err
    lab.apply_phase(Phase.G)
    assert lab.world.gitops.logged_in is is_renewed
    assert build_lab(tmp_path, fault).world.gitops.logged_in is is_renewed
