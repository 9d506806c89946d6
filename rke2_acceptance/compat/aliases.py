"""Adds old names to modules, classes and functions at run time.

The source of the package has none of them, so mypy reports any use of an old name in it.
"""

from __future__ import annotations

import inspect
import linecache
import re
import sys
from functools import cache, wraps
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence
    from types import ModuleType

    from rke2_acceptance.compat.table import Renames

_DONE: Final = "__aliases_added__"


def add_all(module: ModuleType, renames: Renames) -> None:
    """Add backward-compatible aliases for everything renamed in the module, only once."""
    if vars(module).get(_DONE):
        return
    vars(module)[_DONE] = True
    name = module.__name__.removeprefix(f"{renames.package}.")
    if name in renames.names:
        forward_names(module, [], renames.names[name], renames)
    for path, keywords in _entries(renames.keywords, name):
        owner_path, _, function = path.rpartition(".")
        _accept_keywords(
            attrgetter(owner_path)(module) if owner_path else module, function, keywords
        )
    for path, methods in _entries(renames.methods, name):
        _add_methods(attrgetter(path)(module), methods, renames)
    for path, attributes in _entries(renames.attributes, name):
        for old, new in attributes.items():
            setattr(attrgetter(path)(module), old, _make_attribute(new, renames))
    for path, values in _entries(renames.values, name):
        cls = attrgetter(path)(module)
        for attribute, adapter in values.items():
            setattr(cls, attribute, _ChangedValue(cls, attribute, adapter, renames))


def _entries(table: Mapping[str, Any], module: str) -> Iterator[tuple[str, Any]]:
    """Return the name and value of each `module:name` key of the table for this module."""
    prefix = f"{module}:"
    return ((key.removeprefix(prefix), table[key]) for key in table if key.startswith(prefix))


def forward_names(
    module: ModuleType, sources: Sequence[ModuleType], names: Mapping[str, str], renames: Renames
) -> None:
    """Give a module a `__getattr__` that resolves old names and those of the source modules."""

    def list_names() -> list[str]:
        forwarded = (name for source in sources for name in dir(source))
        return sorted({*vars(module), *names, *forwarded})

    def get_name(name: str) -> Any:
        __tracebackhide__ = True
        if name == "__all__" and sources:
            return [public for public in list_names() if not public.startswith("_")]
        new = names.get(name, name)
        if ":" in new:
            return renames.resolve(new)
        if new in vars(module):
            return vars(module)[new]
        for source in sources:
            if not new.startswith("__") and hasattr(source, new):
                return getattr(source, new)
        raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")

    vars(module).update(__getattr__=get_name, __dir__=list_names)


def _accept_keywords(owner: Any, name: str, keywords: Mapping[str, str | None]) -> None:
    """Replace a function with one that also accepts its old keyword arguments."""
    member = inspect.getattr_static(owner, name)
    if isinstance(member, classmethod | staticmethod):
        setattr(owner, name, type(member)(accept_old_keywords(member.__func__, keywords)))
    elif hasattr(member, "method"):
        # This is a `@query`. Its signature decides what goes into a batch, so it must stay.
        member.method = accept_old_keywords(member.method, keywords, in_signature=False)
    else:
        setattr(owner, name, accept_old_keywords(member, keywords))


def accept_old_keywords(
    function: Callable[..., Any], keywords: Mapping[str, str | None], *, in_signature: bool = True
) -> Callable[..., Any]:
    """Return a function that also accepts the old names of its keyword arguments."""

    @wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        __tracebackhide__ = True
        for old in keywords.keys() & kwargs.keys():
            value, new = kwargs.pop(old), keywords[old]
            if new in kwargs:
                raise TypeError(f"{function.__qualname__}() got both {old!r} and {new!r}")
            if new is not None:
                kwargs[new] = value
        return function(*args, **kwargs)

    if in_signature:
        vars(call)["__signature__"] = _signature_with(function, keywords)
    return call


def _signature_with(
    function: Callable[..., Any], keywords: Mapping[str, str | None]
) -> inspect.Signature:
    """Return a signature to which calls with either the old or the new keywords can be bound."""
    signature, parameters, optional = inspect.signature(function), [], False
    for parameter in signature.parameters.values():
        # Python allows no required parameter after an optional one.
        optional = optional or parameter.name in keywords.values()
        variadic = parameter.kind in {parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD}
        needs_default = optional and not variadic and parameter.default is parameter.empty
        parameters.append(parameter.replace(default=...) if needs_default else parameter)
    keyword_only = inspect.Parameter.KEYWORD_ONLY
    parameters += [inspect.Parameter(old, keyword_only, default=...) for old in keywords]
    return signature.replace(parameters=sorted(parameters, key=attrgetter("kind")))


def _add_methods(cls: type, methods: Mapping[str, str], renames: Renames) -> None:
    """Make each renamed method available under both its old and its new name.

    This also applies to every subclass that overrides the method under either name.
    """
    renamed = {old: new for old, new in methods.items() if ":" not in new}
    for old in methods.keys() - renamed.keys():
        setattr(cls, old, _make_method(methods[old], renames))
    if not renamed:
        return

    def add_missing_names(subclass: type[Any]) -> None:
        for old, new in renamed.items():
            for defined, missing in ((old, new), (new, old)):
                if defined in vars(subclass) and missing not in vars(subclass):
                    setattr(subclass, missing, vars(subclass)[defined])
        for child in subclass.__subclasses__():
            add_missing_names(child)

    previous = vars(cls).get("__init_subclass__")

    def init_subclass(subclass: type, /, **kwargs: Any) -> None:
        if previous:
            previous.__func__(subclass, **kwargs)
        else:
            super(cls, subclass).__init_subclass__(**kwargs)  # type: ignore[arg-type]
        add_missing_names(subclass)

    add_missing_names(cls)
    cls.__init_subclass__ = classmethod(init_subclass)  # type: ignore[assignment]


def _make_method(adapter: str, renames: Renames) -> Callable[..., Any]:
    """Return a method that imports the function `module:name` on first use and calls it."""

    def method(*args: Any, **kwargs: Any) -> Any:
        __tracebackhide__ = True
        return renames.resolve(adapter)(*args, **kwargs)

    return method


def _make_attribute(new: str, renames: Renames) -> property:
    """Return a property that reads a dotted attribute path or calls a `module:function`."""
    return property(_make_method(new, renames)) if ":" in new else _RenamedAttribute(new)


class _RenamedAttribute(property):
    """An old attribute that reads and writes the one at a dotted path from the instance."""

    def __init__(self, path: str) -> None:
        super().__init__(attrgetter(path), self._assign)
        self._parent, _, self._name = path.rpartition(".")

    def __get__(self, instance: Any, owner: type | None = None) -> Any:
        __tracebackhide__ = True
        if instance is None:
            # Read from the class, a dataclass field gives its default value.
            return self if self._parent else getattr(owner, self._name, self)
        return super().__get__(instance, owner)

    def _assign(self, instance: object, value: object) -> None:
        """Set the attribute under its new name when code assigns to the old one."""
        __tracebackhide__ = True
        setattr(attrgetter(self._parent)(instance) if self._parent else instance, self._name, value)


class _ChangedValue:
    """An attribute whose value goes through an adapter when code outside the package reads it."""

    def __init__(self, cls: type, name: str, adapter: str, renames: Renames) -> None:
        self._name, self._adapter, self._renames = name, adapter, renames
        self._original: Any = inspect.getattr_static(cls, name, None)
        self._last: tuple[object, object, bool, Any] | None = None

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        if hasattr(self._original, "__get__"):
            value = self._original.__get__(instance, owner)
        else:
            value = getattr(instance, "__dict__", {}).get(self._name, self._original)
        if instance is None:
            return value
        reader = sys._getframe(1)
        package = reader.f_globals.get("__name__", "").partition(".")[0]
        if package == self._renames.package or package in sys.stdlib_module_names:
            return value
        for_0_1 = _imports_from_fixtures(reader.f_code.co_filename)
        # A loop that reads the attribute for each item must not convert all items each time.
        last = self._last
        if not (last and last[0] is instance and last[1] is value and last[2] == for_0_1):
            adapted = self._renames.resolve(self._adapter)(instance, value, for_0_1)
            last = self._last = instance, value, for_0_1, adapted
        return last[3]

    def __set__(self, instance: object, value: object) -> None:
        if hasattr(self._original, "__set__"):
            self._original.__set__(instance, value)
        else:
            vars(instance)[self._name] = value


@cache
def _imports_from_fixtures(filename: str) -> bool:
    """Return whether a file was written for release 0.1, whose package was `fixtures`."""
    statement = re.compile(
        r"\s*(?:from|import) fixtures\.(?:core|drills|gates|judge|observe|session|trials)\b"
    )
    return any(map(statement.match, linecache.getlines(filename)))
