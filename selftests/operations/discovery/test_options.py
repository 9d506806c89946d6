"""`--ssh` is refused before any host is contacted if the run cannot work."""

import shlex

import pytest

from selftests.session.suite import WETOPI, suite

REFUSALS = {
    "--plan -m health": "--plan contacts nothing",
    "-m gate_c": "rke2-acceptance init --ssh=my-server",
    "-m health --authorize=Operator": "need an inventory",
    "-m network --authorize=Operator": "Leave out --authorize",
    f"-m health --inventory={WETOPI}": "choose one",
    f"-m restore_status --inventory={WETOPI}": "a restore takes --ssh or --inventory",
    "-m health --ssh=-oProxyCommand=id": "expected an SSH alias",
    "--write-inventory=TMP/existing.yaml": "never overwrites",
    "--write-inventory=TMP/missing/new.yaml": "is not a directory",
}


@pytest.mark.thorough
@pytest.mark.parametrize("line", REFUSALS, ids=list(REFUSALS.values()))
def test_the_run_is_refused_before_it_connects(line, tmp_path):
    config, existing = tmp_path / "config", tmp_path / "existing.yaml"
    config.write_text(f"Host *\n  ProxyCommand touch {tmp_path}/connected\n")
    existing.write_text("mine")
    arguments = shlex.split(line.replace("TMP", str(tmp_path)))
    result = suite("--ssh=my-server", f"--ssh-config={config}", f"--reports={tmp_path}", *arguments)
    assert (result.status, REFUSALS[line] in result.text) == (4, True), result.screen
    assert not (tmp_path / "connected").exists()
    assert existing.read_text() == "mine"
