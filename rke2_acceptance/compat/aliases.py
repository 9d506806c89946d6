"""Resolves old names at run time. The import hook loads this module when one is first used.

The source of the package has no old names, so mypy reports any use of one in it.
"""

from __future__ import annotations

import inspect
import linecache
import re
import sys
from functools import cache
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from operator import attrgetter
from pkgutil import resolve_name
from typing import TYPE_CHECKING, Any, Final, cast

from rke2_acceptance.compat import release_0_1
from rke2_acceptance.compat.tables.modules import MODULES
from rke2_acceptance.compat.tables.names import NAMES

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from importlib.abc import InspectLoader
    from types import CodeType, ModuleType

_PACKAGE: Final = "rke2_acceptance"
_TABLES_BY_OLD_PACKAGE: Final = {
    _PACKAGE: (MODULES, NAMES),
    "fixtures": (release_0_1.MODULES, release_0_1.NAMES),
}


def resolve(reference: str) -> Any:
    """Import and return the object that `module:name` refers to in this package."""
    return resolve_name(f"{_PACKAGE}.{reference}")


def find_alias(name: str, new_name: str) -> ModuleSpec | None:
    """Return an import spec under which `name` is the module `new_name`, if that module exists."""
    spec = find_spec(new_name)
    if spec is None:
        return None
    return ModuleSpec(name, _AliasLoader(spec), origin=spec.origin)  # type: ignore[arg-type]


class _AliasLoader:
    """Registers a module under a second name, so that both names give the same object."""

    def __init__(self, new_spec: ModuleSpec) -> None:
        self._new_spec = new_spec

    def create_module(self, _spec: ModuleSpec) -> None:
        """Let Python create a placeholder in the default way."""

    def exec_module(self, module: ModuleType) -> None:
        """Replace the placeholder. An import returns whatever `sys.modules` has afterwards."""
        sys.modules[module.__name__] = import_module(self._new_spec.name)

    def get_code(self, _name: str) -> CodeType | None:
        """Return the module's code, so that `python -m` can run it by its old name."""
        loader = cast("InspectLoader", self._new_spec.loader)
        return loader.get_code(self._new_spec.name)


def find_moved_module(name: str, directory: ModuleSpec | None) -> ModuleSpec | None:
    """Return an import spec that forwards an old module to its successors, or None.

    `directory` is what other finders have under that name. Another package named `fixtures` may
    have modules in it, which must remain importable.
    """
    package, _, module = name.partition(".")
    modules, names = _TABLES_BY_OLD_PACKAGE[package]
    targets = _list_successors(module, modules)
    if targets:
        loader = _ProxyLoader(targets, names.get(module, {}))
        spec = ModuleSpec(name, loader, is_package=True)  # type: ignore[arg-type]
    elif any(old.startswith(f"{module}.") for old in modules):
        spec = ModuleSpec(name, None, is_package=True)
    else:
        return None
    if directory and package == "fixtures":
        spec.submodule_search_locations = list(directory.submodule_search_locations or ())
    return spec


def _list_successors(module: str, modules: Mapping[str, str | tuple[str, ...]]) -> list[str]:
    """Return the full names of the modules that replaced `module`, or [] if it did not move."""
    moved = module
    while moved and moved not in modules:
        moved = moved.rpartition(".")[0]
    if not moved:
        return []
    new = modules[moved]
    submodule = module.removeprefix(moved)
    targets = [f"{_PACKAGE}.{name}{submodule}" for name in ([new] if isinstance(new, str) else new)]
    try:
        # A moved package has no other submodules than those of the new package.
        return targets if not submodule or find_spec(targets[0]) else []
    except ModuleNotFoundError:
        return []


class _ProxyLoader:
    """Creates a module that looks up each name in the modules that replaced it."""

    def __init__(self, targets: Sequence[str], names: Mapping[str, str]) -> None:
        self._targets = targets
        self._names = names

    def create_module(self, _spec: ModuleSpec) -> None:
        """Let Python create the module object in the default way."""

    def exec_module(self, module: ModuleType) -> None:
        """Import the modules that replaced the old one, and forward its attributes to them."""
        sources = [import_module(target) for target in reversed(self._targets)]

        def list_names() -> list[str]:
            forwarded = (name for source in sources for name in dir(source))
            return sorted({*vars(module), *self._names, *forwarded})

        def get_name(name: str) -> Any:
            __tracebackhide__ = True
            if name == "__all__":
                return [public for public in list_names() if not public.startswith("_")]
            value = find_name(name, self._names, sources, module)
            submodule = f"{module.__name__}.{name}"
            package, _, path = submodule.partition(".")
            # A new package has each submodule that was imported, but without its old names.
            if inspect.ismodule(value) and path in _TABLES_BY_OLD_PACKAGE[package][1]:
                return import_module(submodule)
            return value

        vars(module).update(__getattr__=get_name, __dir__=list_names)


def find_name(
    name: str, names: Mapping[str, str], sources: Sequence[ModuleType], module: ModuleType
) -> Any:
    """Return what a name of `module` stands for: an adapter, or an object of one of the sources."""
    __tracebackhide__ = True
    new = names.get(name, name)
    if ":" in new:
        return resolve(new)
    for source in sources:
        if not new.startswith("__") and hasattr(source, new):
            return getattr(source, new)
    raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")


def rename_keywords(
    function: Callable[..., Any], kwargs: dict[str, Any], keywords: Mapping[str, str | None]
) -> None:
    """Replace the old keywords in the arguments of a call with the new ones."""
    __tracebackhide__ = True
    for old in kwargs.keys() & set(keywords):
        value = kwargs.pop(old)
        new = keywords[old]
        if new in kwargs:
            raise TypeError(f"{function.__qualname__}() got both {old!r} and {new!r}")
        if new is not None:
            kwargs[new] = value


def build_signature(
    function: Callable[..., Any], keywords: Mapping[str, str | None]
) -> inspect.Signature:
    """Return a signature to which calls with either the old or the new keywords can be bound."""
    signature = inspect.signature(function)
    parameters = []
    optional = False
    for parameter in signature.parameters.values():
        # Python allows no required parameter after an optional one.
        optional = optional or parameter.name in keywords.values()
        variadic = parameter.kind in {parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD}
        needs_default = optional and not variadic and parameter.default is parameter.empty
        parameters.append(parameter.replace(default=...) if needs_default else parameter)
    keyword_only = inspect.Parameter.KEYWORD_ONLY
    parameters += [inspect.Parameter(old, keyword_only, default=...) for old in keywords]
    return signature.replace(parameters=sorted(parameters, key=attrgetter("kind")))


def rename_override(subclass: type, old: str, new: str) -> None:
    """Move a method that a subclass overrides under its old name to the new name."""
    if ":" in new or new in vars(subclass):
        return
    member = vars(subclass)[old]
    setattr(subclass, new, member)
    # A property or a slot also stays under its old name, so that assignments still reach it.
    if not inspect.isdatadescriptor(member):
        delattr(subclass, old)


def get_method(cls: type, new: str, instance: object, owner: type) -> Any:
    """Return the member `new` of `cls`, or an adapter, bound as Python would bind it."""
    __tracebackhide__ = True
    member = resolve(new) if ":" in new else inspect.getattr_static(cls, new)
    return member.__get__(instance, owner) if hasattr(member, "__get__") else member


def get_attribute(new: str, instance: object, owner: type, descriptor: object) -> Any:
    """Return the value at a dotted path from the instance, or the result of an adapter."""
    __tracebackhide__ = True
    if instance is None:
        # Read from the class, a dataclass field gives its default value.
        return getattr(owner, new, descriptor)
    return resolve(new)(instance) if ":" in new else attrgetter(new)(instance)


def set_attribute(new: str, instance: object, value: object) -> None:
    """Assign to the attribute at a dotted path from the instance."""
    __tracebackhide__ = True
    if ":" in new:
        raise AttributeError(f"this attribute of {type(instance).__name__} is read-only")
    parent, _, name = new.rpartition(".")
    setattr(attrgetter(parent)(instance) if parent else instance, name, value)


def adapt_value(adapter: str, instance: object, value: object, filename: str) -> Any:
    """Return an attribute's value in the form that the file which reads it expects."""
    return resolve(adapter)(instance, value, _imports_from_fixtures(filename))


@cache
def _imports_from_fixtures(filename: str) -> bool:
    """Return whether a file was written for release 0.1, whose package was `fixtures`."""
    statement = re.compile(
        r"\s*(?:from|import) fixtures\.(?:core|drills|gates|judge|observe|session|trials)\b"
    )
    return any(map(statement.match, linecache.getlines(filename)))
