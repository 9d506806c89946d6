"""The timeline SVG is complete, limited in size, and safe to embed."""

import re
from xml.etree import ElementTree as ET

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.drills.availability.gaps import compute_availability
from rke2_acceptance.drills.availability.samples import (
    ProbeResult,
    ResultKind,
    Sample,
    SampleTarget,
)
from rke2_acceptance.drills.availability.timeline import TimelineMark, render_timeline_svg

NS = "{http://www.w3.org/2000/svg}"
MAX_BYTES = 60 * 1024


def series(slots, bad, interval=0.25):
    return compute_availability(
        [
            Sample(target, slot, slot * interval, slot * interval, ProbeResult(kind))
            for slot in range(slots)
            for target in SampleTarget
            for kind in [
                ResultKind.OK
                if target is SampleTarget.CONTROL or not bad(slot)
                else ResultKind.REFUSED
            ]
        ],
        interval,
    )


def bars(svg, state):
    """Return the x position and width of each bar in the given state, over all lanes."""
    paths = [
        element.get("d", "")
        for element in ET.fromstring(svg).iter(f"{NS}path")
        if element.get("class") == state
    ]
    return [
        (int(left), int(width))
        for path in paths
        for left, width in re.findall(r"M(\d+) \d+h(\d+)v", path)
    ]


def test_the_svg_has_a_text_description():
    svg = render_timeline_svg(
        series(80, lambda slot: 8 <= slot < 16),
        [TimelineMark(1.9, "fault"), TimelineMark(9, "recovery")],
        "C.6",
    )
    root = ET.fromstring(svg)
    assert root.get("role") == "img"
    assert [element.tag for element in root][:2] == [f"{NS}title", f"{NS}desc"]
    assert root[0].text == "C.6"
    described = root[1].text or ""
    assert "1 outage, longest 2.00 s, total 2.00 s; no data for 0.00 s." in described
    assert "Outage from 2.00 s to 4.00 s." in described
    assert "fault at 1.9 s." in described
    labels = [element.text for element in root.iter(f"{NS}text")]
    assert {"new", "reused", "control", "seconds", "0", "20", "fault 1.9 s"} <= set(labels)


def test_bars_stand_where_the_samples_do():
    svg = render_timeline_svg(series(80, lambda slot: 8 <= slot < 16))
    assert bars(svg, "down") == [(76 + 80, 80)] * 2
    assert bars(svg, "up") == [(76, 80), (76 + 160, 640)] * 2 + [(76, 800)]


@pytest.mark.thorough
def test_no_outage_is_too_short_to_be_seen():
    assert (
        bars(render_timeline_svg(series(14400, lambda slot: slot == 7777)), "down")
        == [(76 + 432, 1)] * 2
    )


@pytest.mark.parametrize("every", [2, 3, 7])
def test_ten_minutes_of_flapping_stay_small(every):
    marks = [TimelineMark(n * 3.0, "&" * 500) for n in range(200)]
    assert (
        len(render_timeline_svg(series(2400, lambda slot: slot % every == 0), marks, "<" * 500))
        < MAX_BYTES
    )


def test_the_svg_has_no_external_references():
    svg = render_timeline_svg(series(40, lambda slot: slot == 3), [TimelineMark(1, "fault")])
    assert not re.search(r"href|url\(|<script|<image|<foreignObject|@import| on\w+=", svg)
    assert svg.count("http") == 1
    assert "prefers-color-scheme:dark" in svg


@pytest.mark.thorough
@given(st.text(max_size=80), st.text(max_size=80), st.floats(-10, 1000), st.integers(0, 50))
def test_arbitrary_text_is_escaped(title, name, at, slots):
    svg = render_timeline_svg(
        series(slots, lambda slot: slot % 5 == 1), [TimelineMark(at, name)], title
    )
    tags = {element.tag.removeprefix(NS) for element in ET.fromstring(svg).iter()}
    assert tags <= {"svg", "title", "desc", "style", "rect", "text", "path"}
    assert all(char.isprintable() for char in svg)
