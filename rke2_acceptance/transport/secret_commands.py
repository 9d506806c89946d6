"""Recognizes the commands of a test that read a token, a password or a key from a host."""

import re
from typing import Final

from rke2_acceptance.queries.secrets import is_secret_name, is_secret_variable

_WORD: Final = re.compile(r"[\w./*?-]+")
_SECRET_PATH: Final = re.compile(
    r".*(?:[\w*]\.(?:key|psk)|/rancher/node|/server/cred|/server/[^/]*[*?][^/]*)/?"
    r"|.*/(?:rancher/node|server/cred)/.*|.*/(?:server/tls(?:/etcd)?|agent)/[^/.]*\*"
)
"""Matches RKE2's key files, the directories of its passwords, and wildcards that include them."""
_NOT_A_SECRET: Final = re.compile(r"(?:/etc/|.*bin/|.*pam\.d/)?passwd|(?:.*/)?secrets|secret")
_MENTIONS_CLUSTER: Final = re.compile(r"rancher|rke2|kubectl")
_TEXT_FILE_SUFFIX: Final = re.compile(r"\.(?:txt|b64|jwt|bak|old|orig)\Z")
_FILE_IN_DIRECTORY: Final = re.compile(r"\b(?:cat|head|tail|base64)(?: +[-+\d]\S*)* +([\w.-]+)")
_VARIABLE: Final = re.compile(r"(?:\bprintenv +|\b(?:echo|printf) [^;&|\n$]*\$\{?)(\w+)")
_SECRET_DATA: Final = re.compile(r"\bkubectl\b.*\bsecrets?\b.*\.data\b")
_PRINTS_NO_CONTENT: Final = re.compile(
    r"(?:[^;&\n]*\| *)?(?:sudo (?:-n )?)?"
    r"(?:stat|test|ls|wc|du|readlink|realpath|getfacl|lsattr|md5sum|sha\d+sum|grep -[qcl]\w*)"
    r"(?: [^;&|`$\n]*)?"
)


def may_print_secret(command: str) -> bool:
    """Return whether the command can print a secret without its name, as `cat FILE` does.

    That is so if it names a secret's file or variable, or if it picks a secret's field from RKE2's
    settings or from a Kubernetes object. Every field of a Secret's data is one.
    """
    if _PRINTS_NO_CONTENT.fullmatch(command):
        return False
    if _SECRET_DATA.search(command) or any(map(is_secret_variable, _VARIABLE.findall(command))):
        return True
    file_names = _FILE_IN_DIRECTORY.findall(command)
    mentions_cluster = _MENTIONS_CLUSTER.search(command) is not None
    for word in _WORD.findall(command):
        if _SECRET_PATH.fullmatch(word):
            return True
        if word.startswith("-") or _NOT_A_SECRET.fullmatch(word):
            continue
        name = _TEXT_FILE_SUFFIX.sub("", word.rstrip("/*"))
        if is_secret_name(name) and ("/" in word or word in file_names or mentions_cluster):
            return True
    return False
