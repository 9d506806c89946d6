"""Pins the pytest-html internals in use, so that an incompatible version fails by name."""

import inspect
from importlib.resources import files
from types import SimpleNamespace

import pytest
from pytest_html import basereport, extras, plugin
from pytest_html.basereport import BaseReport
from pytest_html.report import Report
from pytest_html.report_data import ReportData
from pytest_html.selfcontained_report import SelfContainedReport

TEMPLATE = (files("pytest_html") / "resources" / "index.jinja2").read_text("utf-8")


@pytest.fixture
def report_data():
    return ReportData(SimpleNamespace(getini=lambda _name: "passed"))


def test_a_report_can_still_be_found_and_started_after_collection():
    assert issubclass(Report, BaseReport)
    assert issubclass(SelfContainedReport, BaseReport)
    assert list(inspect.signature(BaseReport.pytest_sessionstart).parameters) == ["self", "session"]
    assert "config.pluginmanager.register(html)" in inspect.getsource(plugin.pytest_configure)


def test_the_data_of_the_page_still_has_the_keys_that_are_redacted(report_data):
    report_data.title = "a title"
    expected = {"title": "a title", "environment": {}, "renderCollapsed": ["passed"]}
    assert {key: report_data.data[key] for key in expected} == expected


def test_the_result_is_still_the_first_column_and_the_links_the_last(report_data):
    first, *_, last = report_data.table_header
    assert ">Result<" in first
    assert ">Links<" in last


def test_an_extra_can_still_be_filled_after_its_row_was_built():
    extra = extras.html("")
    page = SimpleNamespace(_asset_filename=lambda *_: "")
    (processed,) = BaseReport._process_extras(page, SimpleNamespace(extras=[extra]), "test")
    assert processed is extra
    assert processed["content"] == ""


def test_an_empty_log_still_has_the_text_that_is_removed():
    report = SimpleNamespace(longreprtext="", sections=[], outcome="passed")
    assert basereport._process_logs(report) == ["No log output captured."]


@pytest.mark.parametrize(
    "markup",
    [
        "<head>",
        "<script>",
        '<p class="run-count">',
        '<div id="data-container" data-jsonblob=',
        ' onclick="location.reload()"',
    ],
)
def test_the_template_still_has_the_markup_that_is_edited(markup):
    assert TEMPLATE.count(markup) == 1
