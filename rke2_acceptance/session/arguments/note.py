"""Carries the text of `rke2-acceptance note` into pytest, which has no option for it.

PYTEST_DONT_REWRITE: the command imports it before pytest starts.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

import pytest

NOTE_TEXT: pytest.StashKey[str] = pytest.StashKey()
_COMMAND_PLUGIN: Final = "rke2_acceptance.session.commands.note"


@dataclass(frozen=True, slots=True)
class NoteRequest:
    """A pytest plugin that turns the run into the recording of this text."""

    text: str

    def pytest_load_initial_conftests(self, early_config: pytest.Config) -> None:
        """Make the text known before any other plugin is configured."""
        early_config.stash[NOTE_TEXT] = self.text

    @pytest.hookimpl(tryfirst=True)
    def pytest_configure(self, config: pytest.Config) -> None:
        """Load the command last, so that its hooks come before those of the session."""
        config.pluginmanager.import_plugin(_COMMAND_PLUGIN)
