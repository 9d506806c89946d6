"""A scenario's path in the package works from any directory."""

from rke2_acceptance.lab.__main__ import main


def test_a_shipped_scenario_is_found_outside_the_checkout(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    describe = ["describe", f"--reports={tmp_path}"]
    assert main([*describe, "--scenario=lab/scenarios/vip-on-two-nodes.yaml"]) == 0
    assert main([*describe, "--scenario=lab/scenarios/nonesuch.yaml"]) == 4
    assert "lab/scenarios/nonesuch.yaml" in capsys.readouterr().err
