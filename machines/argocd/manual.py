"""Reads the files that the manual tells an operator to commit for the drift drill."""

import re
from typing import Final

from machines.dirs import PROJECT_ROOT

PAGE: Final = "docs/runbook/drift-check.md"


def read_files() -> dict[str, str]:
    """Return the text of each file by its path, which is the comment on its first line."""
    blocks = re.findall(r"(?ms)^```yaml\n(# (\S+)\n.*?)^```", (PROJECT_ROOT / PAGE).read_text())
    return {path: text for text, path in blocks}
