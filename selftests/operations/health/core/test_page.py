"""The report of a health run."""

import pytest

from rke2_acceptance.cluster.queries.context import Measurement
from rke2_acceptance.cluster.queries.findings import Finding, Level
from rke2_acceptance.records.report import run_summary
from rke2_acceptance.records.report.health.page import render_health_page
from rke2_acceptance.records.report.health.values import format_number
from selftests.operations.health.core.runs import Runs
from selftests.records.applylog.log_builder import AT

MARKUP = "<script>document.title='changed'</script>" + "x" * 200


def render(subject, days=range(30)):
    runs = Runs()
    for day in days:

        def disk(ctx, free=37.0 - day):
            ctx.record(Measurement("disk_free", free, "percent", subject, minimum=10, trend=True))
            if free < 10:
                yield Finding(
                    "/ is nearly full", code="H11.disk", where=subject, fix=(f"on a: {subject}",)
                )

        records = [runs.check("H11", disk, hours=24 * day)]
    records.append(
        runs.find(Finding("expires soon", code="H1.expiry", where=subject, level=Level.WARN))
    )
    cards = run_summary.build_run_cards(records, runs.log, selected_count=2)
    head = runs.story.lines[-1].head
    return render_health_page("one", runs.log, records, cards, at=AT, head=head)


def test_it_shows_values_limits_trends_and_when_each_finding_began():
    page = render("rke-cp01")
    assert '<b class="beyond">8 %</b>' in page
    assert "min 10 %" in page
    assert "since 2026-12-28 03:04Z" in page
    assert "expires soon</h2>" in page
    points = page.partition('<polyline points="')[2].partition('"')[0].split()
    heights = [float(point.split(",")[1]) for point in points]
    assert len(heights) == 30
    assert heights == sorted(set(heights))


def test_a_first_report_has_no_charts_and_later_ones_have_them_below_the_checks():
    assert "Trends" not in render("rke-cp01", days=[29])
    page = render("rke-cp01")
    assert page.index('id="checks"') < page.index('id="trends"')


def test_the_first_card_has_its_message_and_not_the_general_claim():
    page = render("rke-cp01")
    assert "/ is nearly full</h2>" in page
    assert "A claim." not in page


def test_backticks_become_code_whose_text_is_escaped():
    body = render("`<i>`").partition("<body>")[2].partition('<div class="detail">')[0]
    assert "<code>&lt;i&gt;</code>" in body
    assert "`" not in body


def test_text_from_the_cluster_stays_text():
    assert "<script>document" not in render(MARKUP)


@pytest.mark.parametrize(
    ("value", "unit", "text"),
    [
        (0, "bytes", "0 bytes"),
        (1.5 * 2**30, "bytes", "1.5 GiB"),
        (99.999, "percent", "100 %"),
        (0.004, "seconds", "4 ms"),
        (-3.25, "days", "-3.25 days"),
        (50000, "", "50,000"),
    ],
)
def test_numbers(value, unit, text):
    assert format_number(value, unit) == text
