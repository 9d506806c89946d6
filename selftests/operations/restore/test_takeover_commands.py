"""The command for a second restore repeats what the operator has stated about lost nodes."""

from types import SimpleNamespace

from rke2_acceptance.operations.restore.attempt import Attempt
from rke2_acceptance.operations.restore.takeover_commands import _build_second_restore
from selftests.components.world import wetopi


def test_a_destroyed_node_is_not_declared_to_be_merely_off(tmp_path):
    file = tmp_path / "file"
    file.touch()
    attempt = Attempt(
        snapshot_file=str(file),
        token_file=str(file),
        off={"rke-cp03": "burnt", "rke-platform01": "unplugged"},
        destroyed={"rke-cp03": "burnt"},
    )
    ctx = SimpleNamespace(
        attempt=attempt,
        cluster=wetopi(),
        observation=SimpleNamespace(answering={}),
        run=SimpleNamespace(formatter=SimpleNamespace(format_download=None)),
    )
    options = _build_second_restore(ctx).options
    assert [option for option in options if option.startswith(("--off", "--destroyed"))] == [
        '--destroyed="rke-cp03: REASON"',
        '--off="rke-platform01: REASON"',
    ]
