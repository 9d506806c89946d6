"""A plugin with which Ctrl-C comes after the log's last line, and before its page is written."""

import os
import signal

from rke2_acceptance.records.report.pages import render
from rke2_acceptance.session.commands import accept


def pytest_sessionstart():
    original = render.write_log_page

    def write_log_page(*arguments):
        os.kill(os.getpid(), signal.SIGINT)
        return original(*arguments)

    render.write_log_page = accept.write_log_page = write_log_page
