"""How long a reader waits for the page of a long apply log, beside that of a short one."""

from __future__ import annotations

import tempfile
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from statistics import median
from typing import Final

from bench import synthetic_log
from bench.browser import Browser, find_chromium, start_browser
from rke2_acceptance.applylog.chain import read_log_lines
from rke2_acceptance.applylog.state.excerpt import LogExcerpt
from rke2_acceptance.applylog.state.log_state import LogState
from rke2_acceptance.report.pages import render

LONG_LOG_ENTRIES: Final = 10_000
SHORT_LOG_ENTRIES: Final = 100
MAX_LOAD_SECONDS: Final = 1.0
"""Seconds from asking for the page to the first answer of a filter."""

MAX_PAGE_BYTES: Final = 6_000_000
_REPETITIONS: Final = 7
_FIRST_SEARCH_SCRIPT: Final = """
new Promise((done) => {
  const [loaded] = performance.getEntriesByType("navigation");
  const box = document.getElementById("filter-text");
  const asked = performance.now();
  box.value = "keepalived";
  box.dispatchEvent(new Event("input"));
  requestAnimationFrame(() => setTimeout(() => done([
    loaded.domContentLoadedEventEnd / 1000,
    (performance.now() - asked) / 1000,
    document.getElementById("filter-count").textContent,
  ]), 0));
})
"""


@dataclass(frozen=True)
class PageTimings:
    """One page, opened several times.

    Attributes:
        entries: verdicts on gates in its log.
        log_bytes: bytes of the log.
        page_bytes: bytes of the page.
        render_seconds: seconds to make it.
        load_seconds: seconds until its document and its script were done, each time.
        search_seconds: seconds from then until a first search was answered on the screen, each time.
    """

    entries: int
    log_bytes: int
    page_bytes: int
    render_seconds: float
    load_seconds: tuple[float, ...]
    search_seconds: tuple[float, ...]

    @property
    def seconds_until_usable(self) -> float:
        """Seconds until it can be used, the median."""
        return median(map(sum, zip(self.load_seconds, self.search_seconds, strict=True)))


def measure_pages() -> list[PageTimings] | None:
    """Both pages; None without a browser."""
    if find_chromium() is None:
        return None
    with tempfile.TemporaryDirectory(prefix="rke2-bench-") as folder, start_browser() as tab:
        tab.set_viewport(1280, 900)
        return [
            _measure_page(tab, Path(folder) / str(entries), entries)
            for entries in (SHORT_LOG_ENTRIES, LONG_LOG_ENTRIES)
        ]


def format_comparison(short_log: PageTimings, long_log: PageTimings) -> list[str]:
    """The figures, the longer log's beside the shorter one's."""
    longer, slower, larger = (
        long_log.entries // short_log.entries,
        long_log.seconds_until_usable / short_log.seconds_until_usable,
        long_log.page_bytes / short_log.page_bytes,
    )
    ratio = f"{slower:.1f} times as long to open, {larger:.1f} times as large"
    return [
        *map(_format_timings, (short_log, long_log)),
        f"{longer} times as many entries: {ratio}",
    ]


def _format_timings(timings: PageTimings) -> str:
    return (
        f"apply-log.html of {timings.entries:,} entries: usable after "
        f"{timings.seconds_until_usable * 1000:.0f} ms "
        f"({median(timings.load_seconds) * 1000:.0f} ms loaded, then "
        f"{median(timings.search_seconds) * 1000:.0f} ms "
        f"to the first search's answer); page {timings.page_bytes / 1e6:.1f} MB of a log of "
        f"{timings.log_bytes / 1e6:.1f} MB, rendered in {timings.render_seconds:.1f} s"
    )


def check_page_goals(timings: PageTimings) -> list[str]:
    """The goals that the page of the longer log does not reach."""
    found = []
    if timings.seconds_until_usable >= MAX_LOAD_SECONDS:
        found.append(
            f"apply-log.html of {timings.entries:,} entries: usable within {MAX_LOAD_SECONDS:g} s"
        )
    if timings.page_bytes >= MAX_PAGE_BYTES:
        found.append(
            f"apply-log.html of {timings.entries:,} entries: below {MAX_PAGE_BYTES / 1e6:g} MB"
        )
    return found


def _measure_page(tab: Browser, folder: Path, entries: int) -> PageTimings:
    written = synthetic_log.write_synthetic_log(folder, entries)
    started = time.perf_counter()
    log = LogState(LogExcerpt(max_recent_lines=None))
    for line in read_log_lines(folder):
        log.add_line(line)
    page = render.write_log_page(folder, log, datetime.now(UTC))
    rendering = time.perf_counter() - started
    loaded, reacted = [], []
    for _ in range(_REPETITIONS):
        tab.open("about:blank")
        tab.open(page)
        ready, reaction, _ = tab.evaluate(_FIRST_SEARCH_SCRIPT)
        loaded.append(ready)
        reacted.append(reaction)
    size = page.stat().st_size
    return PageTimings(entries, written, size, rendering, tuple(loaded), tuple(reacted))
