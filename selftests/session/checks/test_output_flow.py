"""A denied command's output is followed to the assertion that tests it."""

import inspect
import runpy

import pytest

from rke2_acceptance.session.checks.output_flow import follow_call

HEAD = """
from unittest import TestCase
def other(): return 'a'
def verify(text, message=''): assert 'z' not in text, message
def check(denied):
"""
ASSERTED = [
    "text = denied() or ''\n assert not text",
    "text = denied(\n ).strip()\n text = text.lower()\n assert not text",
    "text = other()\n text = denied()\n assert not text",
    "text = denied()\n assert 'a' not in text or 'b' in text",
    "text = denied() if other() else ''\n assert not text",
    "text = ''\n text += denied()\n assert not text",
    "bad = []\n for word in denied().split():\n  if word: bad.append(word)\n assert not bad",
    "texts = {}\n texts['a'] = denied()\n assert not texts['a']",
    "key, _, value = denied().partition(':')\n assert not value",
    "texts = [\n denied() for _ in 'a'\n ]\n assert not any(texts)",
    "texts = list(denied() for _ in 'a')\n assert not any(texts)",
    "read = lambda: denied()\n text = read()\n assert not text",
    "TestCase().assertNotIn('z', denied())",
    "verify(denied())",
    "bad = []\n for path in 'a':\n  if 'z' in denied(): bad.append(path)\n assert not bad",
    "bad = []\n for n in 'a':\n  if not denied(): continue\n  bad.append(n)\n assert not bad",
    "count = 0\n for line in denied(): count += 1\n assert count == 0",
    "found = False\n if 'z' in denied(): found = True\n assert not found",
    "state = 'bad' if denied() else 'good'\n assert state == 'good'",
    "if 'z' in denied(): raise AssertionError",
    "while 'z' in denied(): TestCase().fail()",
    "for _ in 'a':\n  if 'z' not in denied(): break\n else: TestCase().fail()",
    "if 'z' in denied(): assert False\n else: assert other()",
    "if (text := denied()) is not None: assert not text",
    "settings = denied() or dict()\n assert not settings",
    "assert 'z' not in denied() or other()",
    "if other(): text = denied()\n else: text = other()\n assert not text",
    "try: text = denied()\n except OSError: text = other()\n assert not text",
    "for _ in 'ab':\n  text = denied()\n  if 'z' not in text: break\n assert not text",
    "texts = {}\n texts['a'] = denied()\n texts['b'] = other()\n assert not texts['a']",
    "texts = {}\n texts['a'] = denied()\n assert not any(texts.values())",
    "texts = {'a': denied(), 'b': other()}\n assert not texts['a']",
    "texts = {'a': denied(), 'b': other()}\n assert not all(texts.values())",
    "texts = {**dict(denied()), 'b': other()}\n assert 'a' not in texts",
    "texts = {denied(): other()}\n assert '' in texts",
    "check.text = denied()\n assert not check.text",
]
NOT_ASSERTED = [
    "text = denied()\n assert other(), text",
    "print(denied())\n assert other()",
    "text = denied() or other()\n assert text",
    "text = denied()\n if not text: text = other()\n assert text",
    "text = denied()\n assert text or other()",
    "text, context = other(), denied()\n assert text, context",
    "for read in denied, other:\n  text = read()\n  if text: break\n assert text",
    "TestCase().assertTrue(other(), denied())",
    "verify(other(), message=denied())",
    "texts = {'a': denied(), 'b': other()}\n assert texts['b'], texts",
    "text = denied()\n if not other(): TestCase().fail(text)",
    "text = denied()\n if text: assert 'a' in text\n else: assert other()",
    "texts = {}\n texts['a'] = denied()\n texts['b'] = other()\n assert texts['b'], texts",
]


@pytest.mark.parametrize("body", [*ASSERTED, *NOT_ASSERTED])
def test_the_output_is_asserted_unless_it_is_replaced_or_only_shown(tmp_path, body):
    path = tmp_path / "check.py"
    path.write_text(f"{HEAD} {body}\n")
    check = runpy.run_path(str(path))["check"]
    flows = []

    def denied():
        flows.append(follow_call(inspect.currentframe().f_back, check.__code__))
        return ""

    check(denied)
    assert [flow.is_asserted for flow in flows] == [body in ASSERTED]
