"""The import hook that serves moved modules and marks the old names in current modules.

Every pytest run in the environment loads this module and the index, which says only where old names
exist. The tables and `aliases.py`, which say what those names mean, load when one is first used.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from functools import wraps
from importlib import import_module
from importlib.machinery import ModuleSpec
from operator import attrgetter
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.compat import MOVED_PACKAGES
from rke2_acceptance.compat.index import INDEX

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from types import ModuleType

_PACKAGE: Final = "rke2_acceptance"
_CHECKOUT_FIXTURES: Final = Path(__file__).parents[2] / "fixtures" / "drills.py"


def install() -> None:
    """Put the import hook first in `sys.meta_path`, and catch up on modules that bypassed it."""
    if _FINDER in sys.meta_path:
        sys.meta_path.remove(_FINDER)
    sys.meta_path.insert(0, _FINDER)
    for name in INDEX:
        if module := sys.modules.get(f"{_PACKAGE}.{name}"):
            _add_old_names(module)


def _load(module: str) -> Any:
    """Import a module of this package that only old names need."""
    return import_module(f"{__package__}.{module}")


def _find_new_path(module: str) -> str | None:
    """Return the current path of a module if its package has moved, or else None."""
    parts = module.split(".")
    for length in range(1, len(parts) + 1):
        if new_prefix := MOVED_PACKAGES.get(".".join(parts[:length])):
            return ".".join([new_prefix, *parts[length:]])
    return None


class _Finder:
    """An import hook for modules that were moved or that contain renamed objects."""

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, _target: object = None
    ) -> Any:
        """Return the import spec for a module of this package or of `fixtures`, or else None."""
        package, _, module = name.partition(".")
        if package not in {_PACKAGE, "fixtures"}:
            return None
        if package == _PACKAGE and (new_path := _find_new_path(module)):
            return _load("aliases").find_alias(name, f"{_PACKAGE}.{new_path}")
        others = (finder for finder in sys.meta_path if finder is not self)
        spec = next(filter(None, (finder.find_spec(name, path) for finder in others)), None)
        if name == "fixtures":
            return spec or ModuleSpec(name, None, is_package=True)
        # A directory without `__init__.py` has no origin. It may be a stale `__pycache__`.
        if not (spec and spec.origin) or Path(spec.origin) == _CHECKOUT_FIXTURES:
            return _load("aliases").find_moved_module(name, spec) or spec
        if package == _PACKAGE and module in INDEX:
            spec.loader = _Loader(spec.loader)  # type: ignore[assignment]
        return spec


class _Loader:
    """Loads a module with its real loader, and then adds its old names."""

    def __init__(self, loader: Any) -> None:
        self._loader = loader

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: ModuleType) -> None:
        """Execute the module with its real loader, and then add its old names."""
        self._loader.exec_module(module)
        _add_old_names(module)


class _TableEntry(Mapping[str, Any]):
    """One entry of a table. Its keys come from the index, and reading a value loads the table."""

    def __init__(self, table: str, key: str, old_names: str) -> None:
        self._table = table
        self._key = key
        self._old_names = old_names.split()

    def __iter__(self) -> Iterator[str]:
        return iter(self._old_names)

    def __len__(self) -> int:
        return len(self._old_names)

    def __getitem__(self, old: str) -> Any:
        return getattr(_load(f"tables.{self._table}"), self._table.upper())[self._key][old]


def _add_old_names(module: ModuleType) -> None:
    """Add the old names that the index lists for a module, only once."""
    if "__old_names_added__" in vars(module):
        return
    vars(module)["__old_names_added__"] = True
    name = module.__name__.removeprefix(f"{_PACKAGE}.")
    for table, path, old_names in INDEX[name]:
        entry = _TableEntry(table, f"{name}:{path}" if path else name, old_names)
        try:
            target: Any = attrgetter(path)(module) if path else module
        except AttributeError:
            # A stale index must not break current code. A selftest reports it.
            continue
        if table == "names":
            _add_module_getattr(module, entry)
        elif table == "keywords":
            _replace_function(module, path, entry)
        elif table == "methods":
            _add_old_methods(target, entry)
        else:
            descriptor = _ChangedValue if table == "values" else _OldAttribute
            for old in entry:
                setattr(target, old, descriptor(target, old, entry))


def _add_module_getattr(module: ModuleType, names: _TableEntry) -> None:
    """Give a module a `__getattr__` that resolves its old names."""
    old_names = set(names)

    def get_name(name: str) -> Any:
        __tracebackhide__ = True
        if name not in old_names:
            raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")
        return _load("aliases").find_name(name, names, [module], module)

    vars(module)["__getattr__"] = get_name


def _replace_function(module: ModuleType, path: str, keywords: _TableEntry) -> None:
    """Replace a function or a method with one that also accepts its old keyword arguments."""
    class_name, _, name = path.rpartition(".")
    owner = getattr(module, class_name) if class_name else module
    member = _get_static(owner, name) if class_name else getattr(module, name)
    if isinstance(member, classmethod | staticmethod):
        setattr(owner, name, type(member)(accept_old_keywords(member.__func__, keywords)))
    else:
        setattr(owner, name, accept_old_keywords(member, keywords))


def accept_old_keywords(
    function: Callable[..., Any], keywords: Mapping[str, str | None]
) -> Callable[..., Any]:
    """Return a function that also accepts the old names of its keyword arguments."""
    old_names = set(keywords)

    @wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        __tracebackhide__ = True
        if not old_names.isdisjoint(kwargs):
            _load("aliases").rename_keywords(function, kwargs, keywords)
        return function(*args, **kwargs)

    call.__wrapped__ = _LazySignature(function, keywords)  # type: ignore[assignment]
    return call


class _LazySignature:
    """A link in the chain of `__wrapped__` that shows old keywords to `inspect.signature`."""

    def __init__(self, function: object, keywords: Mapping[str, str | None]) -> None:
        self.__wrapped__ = function
        self._keywords = keywords

    @property
    def __signature__(self) -> Any:
        return _load("aliases").build_signature(self.__wrapped__, self._keywords)


def _add_old_methods(cls: type, methods: _TableEntry) -> None:
    """Add old methods to a class, and let its subclasses override them under either name."""

    def add_to(subclass: type[Any]) -> None:
        for old in methods:
            if old in vars(subclass) and not isinstance(vars(subclass)[old], _OldMethod):
                _load("aliases").rename_override(subclass, old, methods[old])
            # Each class has its own descriptor, so that `super()` finds the right method.
            if subclass is cls or isinstance(_get_static(subclass, old), _OldMethod):
                setattr(subclass, old, _OldMethod(subclass, old, methods))
        for child in subclass.__subclasses__():
            add_to(child)

    previous = vars(cls).get("__init_subclass__")

    def init_subclass(subclass: type, /, **kwargs: Any) -> None:
        if previous:
            previous.__func__(subclass, **kwargs)
        else:
            super(cls, subclass).__init_subclass__(**kwargs)  # type: ignore[arg-type]
        add_to(subclass)

    add_to(cls)
    cls.__init_subclass__ = classmethod(init_subclass)  # type: ignore[assignment]


def _get_static(cls: Any, name: str) -> Any:
    """Return a member of a class without running its descriptor, or None if there is none."""
    # Importing `inspect` for `getattr_static` would slow down commands such as `--help`.
    return next((vars(base)[name] for base in cls.__mro__ if name in vars(base)), None)


class _OldMember:
    """The base of the descriptors that stand for an old name in a class."""

    def __init__(self, cls: type, name: str, entry: _TableEntry) -> None:
        self._cls = cls
        self._name = name
        self._entry = entry


class _OldMethod(_OldMember):
    """An old name of a method, a property or a class variable."""

    def __get__(self, instance: object, owner: type) -> Any:
        __tracebackhide__ = True
        return _load("aliases").get_method(self._cls, self._entry[self._name], instance, owner)


class _OldAttribute(_OldMember):
    """An old name of an instance's attribute."""

    def __get__(self, instance: object, owner: type) -> Any:
        __tracebackhide__ = True
        return _load("aliases").get_attribute(self._entry[self._name], instance, owner, self)

    def __set__(self, instance: object, value: object) -> None:
        __tracebackhide__ = True
        _load("aliases").set_attribute(self._entry[self._name], instance, value)


class _ChangedValue(_OldMember):
    """An attribute whose value goes through an adapter when code outside the package reads it."""

    def __init__(self, cls: type, name: str, entry: _TableEntry) -> None:
        super().__init__(cls, name, entry)
        self._original = _get_static(cls, name)
        self._last: tuple[object, object, str, Any] | None = None

    def __get__(self, instance: object, owner: type) -> Any:
        if hasattr(self._original, "__get__"):
            value = self._original.__get__(instance, owner)
        else:
            value = getattr(instance, "__dict__", {}).get(self._name, self._original)
        reader = sys._getframe(1)
        package = reader.f_globals.get("__name__", "").partition(".")[0]
        if instance is None or package == _PACKAGE or package in sys.stdlib_module_names:
            return value
        file = reader.f_code.co_filename
        # A loop that reads the attribute for each item must not convert all items each time.
        last = self._last
        if not (last and last[0] is instance and last[1] is value and last[2] == file):
            adapted = _load("aliases").adapt_value(self._entry[self._name], instance, value, file)
            last = self._last = instance, value, file, adapted
        return last[3]

    def __set__(self, instance: object, value: object) -> None:
        if hasattr(self._original, "__set__"):
            self._original.__set__(instance, value)
        else:
            vars(instance)[self._name] = value


_FINDER: Final = _Finder()
