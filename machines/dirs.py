"""The lab's directories: a cache for build results, and the state of the running lab."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

PROJECT_ROOT: Final = Path(__file__).resolve().parent.parent


def get_cache_dir() -> Path:
    """Return the build cache: `$RKE2_LAB_CACHE`, or `rke2-acceptance` in the XDG cache."""
    if override := os.environ.get("RKE2_LAB_CACHE"):
        return Path(override).expanduser().resolve()
    return _get_xdg_dir("XDG_CACHE_HOME", ".cache") / "rke2-acceptance"


def get_state_dir() -> Path:
    """Return the private directory with the running lab's keys, disks and inventory.

    `python -m machines down` removes it.
    """
    if override := os.environ.get("RKE2_LAB_STATE"):
        return Path(override).expanduser().resolve()
    return _get_xdg_dir("XDG_STATE_HOME", ".local/state") / "rke2-acceptance" / "machines"


def make_reports_dir() -> Path:
    """Return an empty directory for the reports of an acceptance run.

    A stage of `make check-all` gets one of its own, and a link to it. The directory is outside the
    checkout, so that the project's pytest settings do not apply to the tests that a stage writes.
    """
    cache = make_private_dir(get_cache_dir())
    if stage_reports := os.environ.get("STAGE_REPORTS"):
        directory = Path(tempfile.mkdtemp(prefix="acceptance-", dir=cache))
        Path(stage_reports, "reports").symlink_to(directory)
        return directory
    shutil.rmtree(cache / "acceptance", ignore_errors=True)
    return make_private_dir(cache / "acceptance")


def _get_xdg_dir(variable: str, fallback: str) -> Path:
    """Return the directory in the environment variable, or else `~/<fallback>`."""
    return Path(os.environ.get(variable) or Path.home() / fallback)


@contextmanager
def build_atomically(target: Path) -> Iterator[Path]:
    """Yield a temporary path that is renamed to `target` if the build succeeds.

    Leftovers of an earlier build are removed first. The files of a failed build are kept.
    """
    partial = target.with_name(f"{target.name}.part")
    shutil.rmtree(partial, ignore_errors=True)
    yield partial
    partial.rename(target)


def make_private_dir(folder: Path) -> Path:
    """Create the directory with mode 0700 and return it."""
    folder.mkdir(parents=True, exist_ok=True)
    folder.chmod(0o700)
    return folder


def write_private_file(path: Path, content: str | bytes) -> None:
    """Write a file that has mode 0600 from the start, replacing any existing file."""
    data = content.encode() if isinstance(content, str) else content
    path.unlink(missing_ok=True)
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(descriptor, "wb") as stream:
        stream.write(data)
