"""The files that version 0.3.dev stored can be read, and its three logs can be continued.

`reports-0.3.dev.tar.xz` was written on the embedded lab. It contains:

- `reports/lab/`: an open upgrade in which `rke-cp01` has passed and `rke-cp02` is reserved. The
  roll's events and baseline are in `reports/.lab/rolls/`.
- `reports/lab-load-balancer-f1464c/`: three scheduled health runs, of which the last two found a
  cordoned agent. `reports/_monitoring/` has the findings that they announced to a webhook.
- `reports/lab-edge-server-04e34928/`: one run with `--ssh`, whose `discovered.json` has a node that
  the lab no longer has.
- Inventories, scenarios, and the JSON, schemas and metrics that the version printed.
- `server-ca/`: the certificate of each lab's CA at that time.

The seeds, `history.jsonl` and the snapshot belong to the lab, and may be converted if the lab
changes their format. Never change the other files.
"""

import json
import re
from datetime import UTC, datetime

import pytest

from rke2_acceptance.cluster.inventory.loader import load_inventory
from rke2_acceptance.lab.scenario import load_scenario
from rke2_acceptance.records.report.command import main as log_command
from selftests.kept.archives import extract, run_command
from selftests.records.monitoring import conftest as monitoring_fixtures

ROLL_LOG = "lab"
HEALTH_LOG = "lab-load-balancer-f1464c"
DISCOVERY_LOG = "lab-edge-server-04e34928"
STORED_LINES = {ROLL_LOG: 73, HEALTH_LOG: 75, DISCOVERY_LOG: 36}
CORDONED = "H16.cordoned agent-2"

hook = monitoring_fixtures.hook


@pytest.fixture
def stored(tmp_path):
    return extract("reports-0.3.dev.tar.xz", tmp_path)


def renew_lab(directory, cluster):
    """Give the lab new certificates, and return the options that run it as the same cluster.

    A lab's certificates expire a year after the date in its seed, so that date becomes today. This
    also changes the CA, by which the suite recognizes a cluster. A scenario therefore answers the
    one command that identifies the cluster with the CA of that time.
    """
    today = datetime.now(UTC).isoformat(timespec="seconds")
    for path in directory.glob("reports/.lab*/seed.json"):
        path.write_text(json.dumps(read_json(path) | {"born": today}))
    reply = {
        "host": "*",
        "command": r"^sudo -n cat \S+/tls/server-ca\.crt$",
        "stdout": (directory / "server-ca" / f"{cluster}.crt").read_text(),
    }
    (directory / "same-ca.yaml").write_text(json.dumps({"name": "same CA", "replies": [reply]}))
    return "--lab", "--reports=reports", "--scenario=same-ca.yaml"


def read_json(path):
    return json.loads(path.read_text("utf-8"))


def read_log(directory, cluster):
    return (directory / "reports" / cluster / "apply-log.jsonl").read_bytes()


def assert_log_was_continued(directory, cluster, before):
    after = read_log(directory, cluster)
    assert after.startswith(before)
    assert len(after) > len(before)
    run_command(directory, "log", "verify", "--reports=reports", f"--cluster={cluster}")


def list_key_paths(value, path=""):
    """Return the path of every key in a JSON value."""
    if isinstance(value, list):
        return {found for item in value for found in list_key_paths(item, f"{path}[]")}
    if not isinstance(value, dict):
        return {path}
    return {path}.union(*(list_key_paths(item, f"{path}.{key}") for key, item in value.items()))


def list_metrics(path):
    """Return the name and the label names of each metric in a Prometheus text file."""
    samples = re.findall(r"(?m)^(\w+)\{(.*)\} ", path.read_text("utf-8"))
    return {(name, frozenset(re.findall(r'(\w+)="', labels))) for name, labels in samples}


@pytest.mark.parametrize("cluster", STORED_LINES)
def test_each_log_verifies(stored, cluster, capsys):
    assert log_command(["verify", f"--reports={stored}/reports", f"--cluster={cluster}"]) == 0
    assert f"OK: {STORED_LINES[cluster]} lines" in capsys.readouterr().out


def test_the_inventories_and_scenarios_load(stored):
    clusters = [load_inventory(path) for path in stored.glob("inventories/*.yaml")]
    assert len(clusters) == 7
    assert all(cluster.nodes for cluster in clusters)
    scenarios = {path.stem: load_scenario(path) for path in stored.glob("scenarios/*.yaml")}
    assert scenarios.keys() == {"cordoned", "every-key", "extra-agent"}
    assert scenarios["every-key"].name == "every key of the scenario format"


@pytest.mark.thorough
def test_the_open_roll_continues(stored):
    def read_status():
        return json.loads(run_command(stored, "upgrade", "status", "--json", *lab).stdout)

    lab = renew_lab(stored, ROLL_LOG)
    log = read_log(stored, ROLL_LOG)
    expected = read_json(stored / "upgrade-status.json")
    assert read_status().items() >= expected.items()

    refusal = run_command(stored, "upgrade", "next", "rke-cp03", *lab, status=1)
    assert "rke-cp02" in refusal.stdout + refusal.stderr
    run_command(stored, "upgrade", "node", "rke-cp02", *lab)
    run_command(stored, "upgrade", "watch", *lab)

    status = read_status()
    assert (status["id"], status["open"], status["outcome"]) == (expected["id"], False, "completed")
    assert status["nodes"] == dict.fromkeys(expected["nodes"], "passed")
    assert_log_was_continued(stored, ROLL_LOG, log)


@pytest.mark.thorough
def test_the_health_history_and_the_webhook_state_continue(stored, hook):
    def run_health(*arguments, status):
        options = ("--scheduled", "--format=json", "--lab-inventory=inventories/load-balancer.yaml")
        process = run_command(
            stored, "health", *options, *lab, *arguments, status=status, RKE2_WEBHOOK_URL=hook.url
        )
        return json.loads(process.stdout)

    def get_first_seen(result):
        return {finding["id"]: finding["since"] for finding in result["findings"]}

    lab = renew_lab(stored, HEALTH_LOG)
    log = read_log(stored, HEALTH_LOG)
    expected = read_json(stored / "health.json")

    result = run_health("--scenario=scenarios/cordoned.yaml", "--prometheus=new.prom", status=1)
    assert get_first_seen(result)[CORDONED] == get_first_seen(expected)[CORDONED]
    assert hook.texts == []
    assert list_key_paths(result) >= list_key_paths(expected)
    assert list_metrics(stored / "new.prom") >= list_metrics(stored / "health.prom") != set()

    assert CORDONED not in get_first_seen(run_health(status=0))
    [text] = hook.texts
    assert re.search(r"(?is)resolved.*agent-2 is cordoned", text), text
    assert_log_was_continued(stored, HEALTH_LOG, log)


@pytest.mark.thorough
def test_a_discovered_node_is_missed_until_it_is_forgotten(stored):
    lab = renew_lab(stored, DISCOVERY_LOG)
    log = read_log(stored, DISCOVERY_LOG)
    check = ("health", "inventory", "--lab-inventory=inventories/edge.yaml", "--ssh=edge-server")
    assert "extra-agent" in run_command(stored, *check, *lab, status=1).stdout
    run_command(stored, *check, *lab, "--forget=extra-agent")
    assert_log_was_continued(stored, DISCOVERY_LOG, log)
