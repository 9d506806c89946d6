"""Distinguishes a sentence from an assignment when both have the form `name: words`.

In `argocd/sealed-secrets: is OutOfSync` and `/etc/node-token: No such file`, the name ends like a
secret's, but what follows describes the named thing and is not its value.
"""

import re
from collections.abc import Container
from typing import Final

from rke2_acceptance.applylog.redaction.suite_text import is_suite_phrase, is_suite_word

_CONTEXT_LENGTH: Final = 400
_NAME: Final = r"[a-z0-9][a-z0-9.-]*"
_KINDS: Final = (
    r"application|namespace|pod|container|deployment|daemonset|statefulset|replicaset|job|cronjob"
    r"|service|helmchart|volume|persistentvolumeclaim|pvc|webhook|release|lease"
)
# A dot before the slash makes it the key of an annotation, which can hold a secret.
_NAMESPACED: Final = rf"(?:[A-Za-z]+/)?[a-z0-9][a-z0-9-]*/{_NAME}(?:/{_NAME})?"
_OBJECT: Final = re.compile(rf"{_NAMESPACED}|(?i:{_KINDS})[ /]{_NAME}")
_ENDS_WITH_OBJECT: Final = re.compile(rf"(?<![\w./-])(?:{_OBJECT.pattern})\Z")
_BARE_KEY: Final = re.compile(r"[ \t]*(?:- )?(?:export )?[\w.]*")
_QUANTITY: Final = re.compile(r"\d{1,4}(?:[./]\d{1,4})?(?:%|[smhd]|[KMGT]i?B?)?")
_STATUS_WORD: Final = re.compile(r"(?:OOM)?(?:[A-Z][a-z]{1,14}){1,5}")  # Degraded, CrashLoopBackOff
_PASSWORD: Final = re.compile(r"(?i)(?:pass[a-z]*|pwd)\Z")
_PUNCTUATION: Final = ".,:;()`"


def is_object_name(text: str) -> bool:
    """Return whether the text names a Kubernetes object, as `argocd/sealed-secrets` does."""
    return len(text) <= _CONTEXT_LENGTH and bool(_OBJECT.fullmatch(text))


def is_sentence(text: str, value_start: int, hosts: Container[str] = ()) -> bool:
    """Return whether the text at `value_start`, behind a name like a secret's, is not a value.

    The name of one of the `hosts`, such as `vault-secrets1`, can end like a secret's too.
    """
    before = text[max(0, value_start - _CONTEXT_LENGTH) : value_start].rpartition("\n")[2]
    tokens = text[value_start : value_start + _CONTEXT_LENGTH].partition("\n")[0].split(" ")
    subject = before.removesuffix(": ")
    opening = " ".join(tokens[:2]).rstrip(_PUNCTUATION)
    if subject == before or not opening.strip():
        return False
    last_word = subject.rpartition(" ")[2]
    if is_suite_phrase(f"{last_word}: {opening}") or _is_planned_request(tokens, hosts):
        return True
    if _ENDS_WITH_OBJECT.search(subject) or last_word in hosts:
        return _describes_object(subject, tokens)
    if _BARE_KEY.fullmatch(subject) or len(tokens) < 2:
        return False
    if _QUANTITY.fullmatch(tokens[0]):
        return _is_ordinary_word(tokens[1])
    return _is_ordinary_word(tokens[0]) and " " in opening and is_suite_phrase(opening)


def _is_planned_request(tokens: list[str], hosts: Container[str]) -> bool:
    """Return whether the words start like a request in a plan: `HOST $ …` or `bastion -> …`."""
    return tokens[1:2] in (["$"], ["->"]) and (tokens[0] == "bastion" or tokens[0] in hosts)


def _describes_object(name: str, tokens: list[str]) -> bool:
    """Return whether the words start like a description. People make passwords of such words."""
    first = tokens[0].strip(_PUNCTUATION)
    if _PASSWORD.search(name):
        return len(tokens) > 1 and _is_ordinary_word(first)
    return (
        _is_ordinary_word(first)
        or bool(_STATUS_WORD.fullmatch(first))
        or is_suite_phrase(tokens[0])
    )


def _is_ordinary_word(word: str) -> bool:
    """Return whether it is a small quantity or one of the suite's own words."""
    word = word.strip(_PUNCTUATION)
    return is_suite_word(word) or bool(_QUANTITY.fullmatch(word))
