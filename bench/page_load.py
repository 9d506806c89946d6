"""Measures how fast the apply log's page loads, for a short log and for a long one."""

import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from statistics import median
from typing import Final

from bench import synthetic_log
from bench.browser import Browser, find_chromium, start_browser
from bench.figures import format_markdown_table, report_goals
from rke2_acceptance.records.applylog.chain import read_log_lines
from rke2_acceptance.records.applylog.state.log_state import LogExcerpt, LogState
from rke2_acceptance.records.report.pages import render

LONG_LOG_ENTRIES: Final = 10_000
SHORT_LOG_ENTRIES: Final = 100
MAX_LOAD_SECONDS: Final = 1.0
"""The limit for the time from requesting the page to the result of the first search."""

MAX_PAGE_BYTES: Final = 6_000_000
_REPETITIONS: Final = 7
_FIRST_SEARCH_SCRIPT: Final = """
new Promise((done) => {
  const [loaded] = performance.getEntriesByType("navigation");
  const box = document.getElementById("filter-text");
  const searchStart = performance.now();
  box.value = "keepalived";
  box.dispatchEvent(new Event("input"));
  requestAnimationFrame(() => setTimeout(() => done([
    loaded.domContentLoadedEventEnd / 1000,
    (performance.now() - searchStart) / 1000,
    document.getElementById("filter-count").textContent,
  ]), 0));
})
"""


@dataclass(frozen=True)
class PageTimings:
    """The measurements of one page, which is opened several times.

    Attributes:
        entries: The number of gate verdicts in the log.
        log_bytes: The size of the log.
        page_bytes: The size of the page.
        render_seconds: How long it took to generate the page.
        load_seconds: For each load, the time until the document and its script were ready.
        search_seconds: For each load, the further time until the first search showed its result.
    """

    entries: int
    log_bytes: int
    page_bytes: int
    render_seconds: float
    load_seconds: tuple[float, ...]
    search_seconds: tuple[float, ...]

    @property
    def seconds_until_usable(self) -> float:
        """Return the median time to load the page and complete the first search."""
        return median(map(sum, zip(self.load_seconds, self.search_seconds, strict=True)))


def main() -> int:
    """Print the timings of both pages, and return 1 if the long one misses a goal."""
    if find_chromium() is None:
        return report_goals(["apply-log.html is not measured: chromium is not installed"])
    pages = measure_pages()
    print(format_comparison(pages))
    return report_goals(check_page_goals(pages[-1]))


def measure_pages() -> list[PageTimings]:
    """Time the HTML page of a short and a long apply log."""
    with tempfile.TemporaryDirectory(prefix="rke2-bench-") as directory, start_browser() as tab:
        tab.set_viewport(1280, 900)
        return [
            _measure_page(tab, Path(directory) / str(entries), entries)
            for entries in (SHORT_LOG_ENTRIES, LONG_LOG_ENTRIES)
        ]


def format_comparison(pages: Sequence[PageTimings]) -> str:
    """Return a table with the sizes and the median times of each page."""
    heading = ["Verdicts", "Log", "Page", "Rendered in", "Loaded in", "Usable after"]
    rows = [
        [
            f"{page.entries:,}",
            f"{page.log_bytes / 1e6:.1f} MB",
            f"{page.page_bytes / 1e6:.1f} MB",
            f"{page.render_seconds:.1f} s",
            f"{median(page.load_seconds) * 1000:.0f} ms",
            f"{page.seconds_until_usable * 1000:.0f} ms",
        ]
        for page in pages
    ]
    return format_markdown_table(heading, rows)


def check_page_goals(timings: PageTimings) -> list[str]:
    """Return the goals for load time and size that the page misses."""
    missed_goals = []
    if timings.seconds_until_usable >= MAX_LOAD_SECONDS:
        missed_goals.append(
            f"apply-log.html of {timings.entries:,} entries: usable within {MAX_LOAD_SECONDS:g} s"
        )
    if timings.page_bytes >= MAX_PAGE_BYTES:
        missed_goals.append(
            f"apply-log.html of {timings.entries:,} entries: below {MAX_PAGE_BYTES / 1e6:g} MB"
        )
    return missed_goals


def _measure_page(tab: Browser, directory: Path, entries: int) -> PageTimings:
    """Generate a log with that many entries, render its page, and time loading it."""
    log_bytes = synthetic_log.write_synthetic_log(directory, entries)
    started = time.perf_counter()
    log = LogState(LogExcerpt(max_recent_lines=None))
    for line in read_log_lines(directory):
        log.add_line(line)
    page = render.write_log_page(directory, log, datetime.now(UTC))
    render_seconds = time.perf_counter() - started
    load_times = []
    search_times = []
    for _ in range(_REPETITIONS):
        tab.open("about:blank")
        tab.open(page)
        load_seconds, search_seconds, _ = tab.evaluate(_FIRST_SEARCH_SCRIPT)
        load_times.append(load_seconds)
        search_times.append(search_seconds)
    size = page.stat().st_size
    return PageTimings(
        entries, log_bytes, size, render_seconds, tuple(load_times), tuple(search_times)
    )


if __name__ == "__main__":
    raise SystemExit(main())
