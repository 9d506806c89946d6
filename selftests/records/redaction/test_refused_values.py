"""The value of a refused option is neither repeated nor stored, unless it is evidently harmless."""

import pytest

from rke2_acceptance.common.messages.argument_errors import explain_argparse_error
from rke2_acceptance.common.messages.text import quote_argument, sanitize
from rke2_acceptance.records.applylog.redaction.refused_values import hide_refused_values
from rke2_acceptance.records.monitoring.state import MonitoringState, load_state, save_state

PRIVATE_VALUES = [
    "Zq7vKd93Hn4tRb82",
    "r2qfqrjbl8xmbjhq",
    "Hn4t-Rb82-Wy6s",
    "correcthorsebatterystaple",
    "ada:swordfish@example.com",
    "users:\n- pw: swordfish\n  note: marmalade",
    '{"pw": "swordfish"}',
]
PLAIN_VALUES = [
    "v1.36.4+rke2r1",
    "C.1,C.99,F6-2",
    "certficates",
    "ubuntu@rke-cp09.example.com",
    "inventories/production.yaml",
    "etcd-snapshot-rke-cp01-1767225600",
    "b=Ada Lovelace: see the wiki",
]


@pytest.mark.parametrize("value", PRIVATE_VALUES)
@pytest.mark.parametrize("quote", [str, repr, str.lower, lambda value: sanitize(value, 60)])
def test_an_error_does_not_repeat_a_value_that_is_not_plain(value, quote):
    for arguments in ([f"--wait={value}"], ["--rke2-wait", value]):
        message = hide_refused_values(f"<{quote(value)}> is wrong", arguments)
        first, note = message.split("\n")
        assert first.replace("'", "") == "<[redacted]> is wrong"
        assert note.startswith("The value of --wait is not repeated")


@pytest.mark.parametrize("value", PLAIN_VALUES)
def test_an_error_repeats_a_plain_value(value):
    assert hide_refused_values(f"{value} is wrong", [f"--gate={value}"]) == f"{value} is wrong"
    assert quote_argument(value) == f"`{value}`"


def test_an_existing_directory_may_have_any_name(tmp_path):
    directory = tmp_path / PRIVATE_VALUES[0]
    directory.mkdir()
    path = f"{directory}/missing"
    assert hide_refused_values(path, [f"--kubeconfig={path}"]) == path


def test_a_word_in_place_of_the_file_of_a_secret_is_not_repeated():
    assert "swordfish" not in hide_refused_values("no swordfish", ["--kubeconfig=swordfish"])


@pytest.mark.parametrize(
    ("name", "prefix"), [("RKE2_INVENTORY", ""), ("PYTEST_ADDOPTS", "--inventory=")]
)
def test_the_value_of_a_variable_is_not_repeated(name, prefix, monkeypatch):
    monkeypatch.setenv(name, prefix + PRIVATE_VALUES[0])
    assert hide_refused_values(f"{PRIVATE_VALUES[0]}: missing", []).startswith("[redacted]: ")


@pytest.mark.parametrize(
    "message",
    [
        "argument --lab-nodes: invalid int value: 'Zq7vKd93'",
        "argument COMMAND: invalid choice: 'Zq7vKd93' (choose from 'show', 'dod')",
        "unrecognized arguments: Zq7vKd93",
    ],
)
def test_the_errors_of_argparse_do_not_repeat_it(message):
    assert "Zq7" not in explain_argparse_error(message, ["--cluster"], "log")
    assert "Zq7" not in quote_argument("Zq7vKd93")


@pytest.mark.parametrize(
    "target", ["api:swordfish:", "api::swordfish", "../swordfish", "ssh:a:b@c"]
)
def test_a_refused_value_is_no_name_and_no_key_of_the_monitoring_state(target, tmp_path):
    state = load_state(tmp_path / "reports", None, target)
    assert state.cluster.startswith("unknown-")
    assert target not in state.inventory
    save_state(tmp_path / "reports", state)
    assert load_state(tmp_path / "reports", None, target) == state
    assert load_state(tmp_path / "reports", None, f"{target}2").cluster != state.cluster


def test_a_refused_run_finds_the_state_of_the_last_run_with_the_same_options(tmp_path):
    save_state(tmp_path, MonitoringState("prod", "api:kube.yaml:"))
    assert load_state(tmp_path, None, "api:kube.yaml:").cluster == "prod"


def test_the_launchers_cache_option_does_not_hide_the_working_directory(tmp_path):
    directory = tmp_path / "tmp.Zq7vKd93Hn"
    directory.mkdir()
    message = f"Run on this workstation:\n  bash {directory}/download.sh"
    arguments = [f"--override-ini=cache_dir={directory}/.pytest_cache"]
    assert hide_refused_values(message, arguments) == message
