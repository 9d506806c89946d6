"""H20 warns about a claim whose volume has long failed to grow."""

import pytest

from selftests.operations.health.cluster_changes import condition, put


@pytest.mark.parametrize(
    ("kind", "since", "levels"),
    [
        ("ControllerResizeError", "now-15h", {"H20.resize shop/data": "WARN"}),
        ("ControllerResizeError", "now-10s", {}),
        ("FileSystemResizePending", "now-15h", {}),
    ],
)
def test_only_an_old_error_warns(lab, kind, since, levels):
    error = condition(kind, "True", since, message="provided secret is empty")
    status = {"phase": "Bound", **error}
    result = lab.run("H20", put("PersistentVolumeClaim", "shop/data", status=status))
    assert result.levels == levels
    assert ("provided secret is empty" in result.text) == bool(levels)
