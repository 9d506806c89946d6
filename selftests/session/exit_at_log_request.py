"""A plugin with which the first request for a pod's log never returns, because the run exits."""

import os

from rke2_acceptance.operations.diagnosis.examination.object_reader import ObjectReader

STATUS = 42


def pytest_sessionstart():
    ObjectReader.read_log = lambda *_, **__: os._exit(STATUS)
