"""The command takes `markers` and `pythonpath` from a user's configuration, and nothing else."""

import sys
from types import SimpleNamespace

import pytest

from rke2_acceptance.session.checks import user_config
from rke2_acceptance.session.state import EARLY_NOTES


@pytest.fixture
def config(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "path", list(sys.path))
    for name in ("lib", "checks"):
        (tmp_path / name).mkdir()
    markers = []
    return SimpleNamespace(
        stash=pytest.Stash(),
        getini=lambda _name: markers,
        addinivalue_line=lambda _name, line: markers.append(line),
        add_cleanup=lambda _function: None,
    )


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("pytest.ini", "[pytest]\npythonpath = lib gone\nmarkers =\n  slow: long"),
        ("setup.cfg", "[tool:pytest]\npythonpath = lib\nmarkers = slow: long"),
        ("pyproject.toml", "[tool.pytest]\npythonpath = ['lib']\nmarkers = ['slow: long']"),
        ("pyproject.toml", "[tool.pytest.ini_options]\npythonpath = 'lib'\nmarkers = 'slow: long'"),
    ],
)
def test_the_nearest_configuration_is_used(config, tmp_path, name, text):
    (tmp_path / name).write_text(text)
    (tmp_path / "checks" / "tox.ini").write_text("[tox]")
    user_config.adopt_settings(config, [tmp_path / "checks" / "test_a.py"])
    assert config.getini("markers") == ["slow: long"]
    assert sys.path[-1] == str(tmp_path / "lib")


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("pytest.ini", b"[pytest]\nmarkers = a\nmarkers = hush"),
        ("pytest.ini", b"hush"),
        ("pytest.ini", b"[pytest]\npythonpath = 'hush"),
        ("pytest.ini", b"\xff hush"),
        ("setup.cfg", b"[pytest]"),
        ("pyproject.toml", b"tool = 'hush'"),
        ("pyproject.toml", b"[tool.pytest]\npythonpath = [1]"),
    ],
)
def test_an_unreadable_configuration_gets_a_note_that_quotes_nothing(
    config, tmp_path, name, content
):
    (tmp_path / name).write_bytes(content)
    user_config.adopt_settings(config, [tmp_path / "checks"])
    (note,) = config.stash[EARLY_NOTES]
    assert f"{name} cannot be read" in note
    assert "hush" not in note


@pytest.mark.parametrize("pythonpath", ["lib", "lib checks"])
def test_a_module_next_to_a_test_wins_over_pythonpath(config, tmp_path, pythonpath):
    (tmp_path / "pytest.ini").write_text(f"[pytest]\npythonpath = {pythonpath}")
    user_config.adopt_settings(config, [tmp_path / "checks"])
    user_config.add_import_directories(config, [tmp_path / "checks"])
    assert sys.path[-2:] == [str(tmp_path / "checks"), str(tmp_path / "lib")]
