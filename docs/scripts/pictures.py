"""Takes the screenshots in docs/images from runs on the lab: `python -m docs.scripts.pictures`.

It requires Chromium. Review the images before you commit them.
"""

import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from bench.browser import Browser, start_browser

_ROOT: Final = Path(__file__).parents[2]
_IMAGES: Final = Path(__file__).parents[1] / "images"
_TUTORIAL_LAB: Final = ("--lab-inventory=load-balancer", "--scenario=health/old-certificates")
_WIDTH: Final = 1240
_MAX_HEIGHT: Final = 1100
_MARGIN: Final = 6


def main() -> None:
    """Take the pictures of the tutorial's health report, a drill and the apply log."""
    with tempfile.TemporaryDirectory(prefix="rke2-pictures-") as work_dir, start_browser() as tab:
        reports = Path(work_dir) / "reports"
        health = _run_suite(reports, "-m", "health", *_TUTORIAL_LAB, status=1)
        _save_screenshot(tab, health, "health", last="#open-stops")
        _run_suite(
            reports, "-m", "gate_0 or gate_b", "--attest=0.3=seen in the repository's settings"
        )
        _run_suite(reports, "-m", "gate_c and not drill")
        drill = _run_suite(reports, "--gate=C.5", "--authorize=lead")
        _save_screenshot(tab, drill, "drill", last=".after-table .card")
        log_page = _rehearse(Path(work_dir) / "rehearsal")
        _save_screenshot(tab, log_page, "apply-log", last="#approval")


def _rehearse(reports: Path) -> Path:
    """Rehearse the whole runbook, and return the path of its cumulative log's page."""
    command = [str(_ROOT / ".ci/rehearse"), str(reports), "--operator=on-call", "--authorize=lead"]
    subprocess.run(command, cwd=_ROOT, check=True, timeout=900)
    return reports / "lab/apply-log.html"


def _run_suite(reports: Path, *arguments: str, status: int = 0) -> Path:
    """Run the suite on the lab, require the exit status, and return the path of its report."""
    before = set(reports.glob("*/2*.html"))
    program = Path(sys.executable).with_name("rke2-acceptance")
    command = [str(program), "--lab", "--operator=on-call", "-q", *arguments]
    # With the default reports directory, no temporary path appears in the pictures.
    process = subprocess.run(command, cwd=reports.parent, check=False, timeout=300)
    if process.returncode != status:
        raise SystemExit(f"the run exited with status {process.returncode}, expected {status}")
    (report,) = set(reports.glob("*/2*.html")) - before
    return report


def _save_screenshot(tab: Browser, page: Path, name: str, *, last: str) -> None:
    """Save the top of the page, down to the first element that matches the selector `last`."""
    tab.set_viewport(_WIDTH, _MAX_HEIGHT)
    tab.send("Emulation.setScrollbarsHidden", hidden=True)
    tab.open("about:blank")
    tab.open(page)
    bottom = tab.evaluate(f"document.querySelector({last!r}).getBoundingClientRect().bottom")
    tab.set_viewport(_WIDTH, min(round(bottom) + _MARGIN, _MAX_HEIGHT))
    (_IMAGES / f"{name}.png").write_bytes(tab.take_screenshot())


if __name__ == "__main__":
    main()
