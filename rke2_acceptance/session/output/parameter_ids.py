"""Takes secrets out of test ids, which reach every report, pytest's cache and `tmp_path`."""

import os
import re
from collections.abc import Generator
from dataclasses import replace
from typing import Final

import pytest

from rke2_acceptance.common.messages.quotes import hide_noted, note_keys
from rke2_acceptance.common.messages.random_words import declare_names
from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.marks import get_gate
from rke2_acceptance.session.state import CLUSTER, SUITE_ACTIVE

_SECRET_OBJECT: Final = re.compile(r"(?i:\w*secrets?)=[a-z][a-z0-9./-]*")
"""A parameter such as `secret="tls-cert"` names a Kubernetes Secret and is not itself secret."""


@pytest.hookimpl(wrapper=True)
def pytest_generate_tests(metafunc: pytest.Metafunc) -> Generator[None]:
    """Redact the ids of a custom check's parameters, and keep them distinct."""
    yield
    test = metafunc.definition
    uses_suite = SUITE_ACTIVE in test.config.stash or invocation.uses_cluster(test)
    if not (uses_suite and metafunc._calls) or get_gate(test):
        return
    from rke2_acceptance.records.applylog.redaction import environment_secrets
    from rke2_acceptance.records.applylog.redaction.redact import REDACTOR, is_secret_field
    from rke2_acceptance.records.applylog.redaction.secret_names import REDACTED_MARKER

    environment_secrets.register_environment_secrets(os.environ)
    if cluster := test.config.stash.get(CLUSTER, None):
        declare_names([cluster.admin_host, *(node.name for node in cluster.nodes)])
    for index, call in enumerate(metafunc._calls):
        ids = list(call._idlist)
        for name, value in call.params.items():
            text = value.decode("latin-1") if isinstance(value, bytes) else value
            if not (text and isinstance(text, str)):
                continue
            note_keys(text)
            if is_secret_field(name, text) and not _SECRET_OBJECT.fullmatch(f"{name}={text}"):
                REDACTOR.add_secret(text)
            elif hide_noted(text) == text:
                continue
            escaped = re.escape(text.encode("unicode_escape").decode("ascii"))
            ids = [re.sub(rf"(?<![^-]){escaped}(?![^-])", REDACTED_MARKER, part) for part in ids]
        # An id may also come from `ids=` or from an object.
        note_keys(*ids)
        ids = [hide_noted(REDACTOR.redact_text(part)) for part in ids]
        if ids != list(call._idlist):
            # The number comes first, where it cannot be taken for the rest of a secret.
            metafunc._calls[index] = replace(call, _idlist=[str(index), *ids])
