"""The names that mean a secret, and helpers for parsers whose input contains secrets."""

import re
from collections.abc import Callable, Iterator
from functools import wraps
from typing import Final

from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError

SECRET_KEYWORDS: Final = (
    r"pass(?:word|wd|phrase|code)|auth[_-]?pass|pwd|secret|token|api[_-]?key|access[_-]?key"
    r"|private[_-]?key|user[_-]?key|encryption[_-]?key|signing[_-]?key|dockerconfigjson"
    r"|credentials?|client-key-data|client-certificate-data|certificate-authority-data"
    r"|(?<=[a-z0-9][_-])pass(?![a-z])"
)
"""The one list of names that mean a secret: in a text, a setting, a variable or an option."""
SECRET_NAME_SUFFIX: Final = r"(?:s|[_-]?hash|[_-]?key|[_-]?value|[_-]?data|[_-]?id)?\d{0,3}"
_SECRET_NAME: Final = re.compile(rf"(?i)(?:{SECRET_KEYWORDS}){SECRET_NAME_SUFFIX}$")
_SECRET_VARIABLE_ENDING: Final = re.compile(r"(?:(?i:[_-](?:key|pat)|sshpass)|[a-z]Key)\d*$")
"""Matches endings that mean a secret only in a variable. A label or a taint has a `key` too."""

_NEXT_URL: Final = re.compile(r"[,\s](?=[a-z]{1,16}://)")
_SCHEME: Final = re.compile(r"[^:]*+://")
_HOST: Final = r"(?:[\w.-]++|\[[0-9A-Fa-f:.]++\])"
_PASSWORD_PARAMETER: Final = re.compile(r"(?i)(?:password|pwd)=('[^']++|[^&\s]++)")

_listeners: set[Callable[[str], object]] = set()
_password_listeners: set[Callable[[str, str], object]] = set()
_reply_listeners: set[Callable[[str, bool], object]] = set()


def is_secret_name(name: str) -> bool:
    """Return whether the name of a field, a setting or a file says that it holds a secret."""
    return _SECRET_NAME.search(name) is not None


def is_secret_variable(name: str) -> bool:
    """Return whether the name of an environment variable or an option says that it is secret."""
    return is_secret_name(name) or _SECRET_VARIABLE_ENDING.search(name) is not None


def add_reply_listener(listener: Callable[[str, bool], object]) -> None:
    """Call the function with the arguments of `register_reply` from now on."""
    _reply_listeners.add(listener)


def register_reply(text: str, *, is_secret: bool) -> None:
    """Have the secrets in a host's output redacted also where a test shows them without a name.

    With `is_secret`, the output is the content of a token, password or key file.
    """
    for listener in _reply_listeners:
        listener(text, is_secret)


def add_secret_listener(listener: Callable[[str], object]) -> None:
    """Call the function with every secret that a parser finds from now on."""
    _listeners.add(listener)


def register_secret(secret: str) -> None:
    """Have the secret redacted wherever it appears, for example in a journal."""
    for listener in _listeners:
        listener(secret)


def add_password_listener(listener: Callable[[str, str], object]) -> None:
    """Call the function with every password that a parser finds from now on, and its user."""
    _password_listeners.add(listener)


def register_password(password: str, user: str = "") -> None:
    """Have the password redacted like any secret, and also where only a piece of it appears."""
    register_secret(password)
    for listener in _password_listeners:
        listener(password, user)


def register_logins(value: str) -> None:
    """Have the passwords in a setting or a variable redacted, if it has URLs or a DSN."""
    for user, password in find_logins(value):
        register_password(password, user)


def split_proxy(value: str) -> tuple[str, str]:
    """Return a proxy's scheme, host and port, and the rest, which may be a login.

    The address is empty unless the value is a URL. Sellers of proxies also write
    `host:port:user:password`, which neither RKE2 nor curl accepts.
    """
    scheme = match[0] if (match := re.match(r"\w+://", value)) else ""
    rest = value.removeprefix(scheme).strip()
    # If it begins with a host and a port, whatever follows an `@` belongs to the login.
    is_address_first = re.match(rf"{_HOST}:\d{{1,5}}(?::[^:]*:|@[^:@]*:(?!\d{{1,5}}/?\Z))", rest)
    url = re.fullmatch(rf"(?s)(?:(.*)@)?({_HOST}(?::\d{{1,5}})?)/?", rest)
    if url and not is_address_first:
        return scheme + url[2], url[1] or ""
    return "", re.sub(rf"\A{_HOST}:\d{{1,5}}[:@]|[:@]{_HOST}:\d{{1,5}}/?\Z", "", rest, count=1)


def find_proxy_logins(value: str) -> Iterator[tuple[str, str]]:
    """Yield each user and password that the value of a proxy variable may have."""
    yield from find_logins(value)
    user, _, password = split_proxy(value)[1].partition(":")
    if password:
        yield user, password


def is_proxy_variable(name: str) -> bool:
    """Return whether a variable names a proxy, and not the hosts that are exempt from one."""
    return name.lower().endswith("_proxy") and not name.lower().endswith("no_proxy")


def find_logins(value: str) -> Iterator[tuple[str, str]]:
    """Yield each user and password in a DSN or a list of URLs, however malformed they are."""
    for url in _NEXT_URL.split(value):
        scheme = _SCHEME.match(url)
        login, _, location = url[scheme.end() if scheme else 0 :].rpartition("@")
        user, _, password = login.partition(":")
        if password and not location.startswith("sha256:"):
            yield user, password
        for parameter in _PASSWORD_PARAMETER.findall(url):
            yield user, parameter.removeprefix("'")


def without_traceback[**P, T](parse: Callable[P, T]) -> Callable[P, T]:
    """Decorate a parser so that no exception carries its frames, whose variables pytest can print.

    An unexpected exception also loses its message, which may quote the input.
    """

    @wraps(parse)
    def guarded(*args: P.args, **kwargs: P.kwargs) -> T:
        failure: BaseException
        try:
            return parse(*args, **kwargs)
        except (InconclusiveError, ParseError, KeyboardInterrupt, MemoryError) as error:
            failure = error
        except Exception as error:
            failure = RuntimeError(f"{parse.__name__} raised {type(error).__name__}")
        del args, kwargs
        failure.__context__ = None
        raise failure.with_traceback(None) from None

    return guarded
