"""The report of a roll: its timeline, and logs with hostile or malformed fields."""

import copy
import random
from dataclasses import replace
from datetime import timedelta

import pytest

from bench.browser import start_browser
from rke2_acceptance.records.applylog.state import history
from rke2_acceptance.records.report import console, run_summary
from rke2_acceptance.records.report.pages import templating
from rke2_acceptance.records.report.pages.sections import RunHistory
from rke2_acceptance.records.report.roll_timeline import RollTimeline
from selftests.operations.rolls.report.builders import NODES, OLD, TARGET, RollLog, build_long_roll

MARKUP = "<script>alert(1)</script>\x1b[2J"
MALFORMED = (
    None,
    7,
    -1e300,
    True,
    "",
    MARKUP,
    "{0}",
    [],
    [[]],
    {},
    {"a": [1]},
    "9999-12-31T23:59Z",
)


def build_timeline(log):
    return RollTimeline(*log.state.rolls.list_opened()[-1])


def render_pages(log):
    """Return the page of the whole log and the report of its last run."""
    state, context = log.state, {"at": log.now, "head": log.lines[-1].head}
    runs = history.group_by_run(log.lines)
    run = runs[-1]
    cards = run_summary.build_run_cards(run.records, state, selected_count=0, run_id=run.id)
    return (
        templating.render_log_page("lab", state, RunHistory(runs, {}), **context),
        templating.render_run_page(run.id, state, run.records, cards, **context),
    )


def test_a_lane_shows_each_state_of_its_node_and_its_versions():
    log = RollLog().open(NODES[:2]).reserve(NODES[0]).wait(minutes=5).fail_node(NODES[0])
    changed, pending = build_timeline(log.wait(minutes=5).pass_node(NODES[0])).list_node_lanes()
    bars = dict(changed.bars)
    assert (round(bars["reserved"].width), round(bars["failed"].x)) == (50, 50)
    assert (changed.state, changed.versions) == ("passed", f"{OLD} → {TARGET}")
    assert (pending.state, pending.versions, pending.bars) == ("pending", OLD, [])


def test_a_pause_overnight_leaves_the_axis_to_the_work():
    timeline = build_timeline(build_long_roll())
    (pause,) = timeline.axis.pauses
    assert pause[1] - pause[0] > timedelta(hours=9)
    assert timeline.axis.place(*pause).width < 10
    assert all(dict(lane.bars)["reserved"].width > 10 for lane in timeline.list_node_lanes())
    assert {"2026-11-30", "2026-12-01"} <= {date for _, _, date in timeline.axis.list_ticks()}


def test_a_roll_without_a_watch_was_not_observed():
    for page in render_pages(RollLog().open().reserve(NODES[0])):
        assert "cannot tell whether there was an outage" in page
        assert "no outage" not in page
        assert "Definition of Done" not in page


def test_the_time_after_a_watch_was_killed_is_not_observed():
    log = RollLog().open().sample(0, "up").sample(1, "down").sample(2, "down")
    log.sample(10, "up", run="restarted").sample(12, "blind", run="restarted")
    new, existing = build_timeline(log).list_api_lanes()
    assert new.summary == "1 outage of 1 min 00 s; not observed for 8 min 00 s"
    assert existing.summary == "not observed"


def test_two_watches_that_see_one_outage_count_it_once():
    log = RollLog().open()
    for run in ("one", "other"):
        log.sample(0, "up", run=run).sample(1, "down", run=run).sample(2, "up", run=run)
    assert build_timeline(log).list_api_lanes()[0].summary == "1 outage of 1 min 00 s"


def list_slots(value):
    """Yield each container in a JSON value with each of its keys."""
    keys = value if isinstance(value, dict) else range(len(value) if type(value) is list else 0)
    for key in keys:
        yield value, key
        yield from list_slots(value[key])


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(3))
def test_malformed_fields_break_no_output_and_are_escaped(seed):
    chance, lines = random.Random(seed), build_long_roll(NODES[:2]).complete(NODES[:2]).lines
    for _ in range(12):
        log = RollLog(lines=[replace(line, fields=copy.deepcopy(line.fields)) for line in lines])
        slots = [slot for line in log.lines for slot in list_slots(line.fields)]
        for container, key in chance.sample(slots, 25):
            container[key] = chance.choice(MALFORMED)
        text = [*console.format_status_lines(log.state, log.now, show_all=True)]
        for run in history.group_by_run(log.lines):
            text += console.format_run_lines(run, None)
        assert "\x1b" not in "".join(text)
        assert not any("<script>alert" in page or "\x1b" in page for page in render_pages(log))


@pytest.mark.external
@pytest.mark.thorough
def test_a_hundred_nodes_fit_a_phone_and_a_small_window(tmp_path):
    page = tmp_path / "page.html"
    page.write_text(render_pages(build_long_roll([f"node-{n}" for n in range(100)]))[0])
    with start_browser() as tab:
        for width in (360, 900):
            tab.set_viewport(width, 800, phone=width < 600)
            tab.open(page)
            assert tab.evaluate("document.documentElement.scrollWidth") <= width
            assert tab.evaluate("document.querySelector('.lane > svg').clientWidth") > 280
