"""The import hook that serves moved modules and adds aliases to the modules that need them.

Every pytest run in the environment loads this module, so it imports as little as it can.
"""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from rke2_acceptance.compat import aliases
from rke2_acceptance.compat.renames import RENAMES

if TYPE_CHECKING:
    from collections.abc import Sequence
    from types import ModuleType

    from rke2_acceptance.compat.table import Renames

_CHECKOUT_FIXTURES: Final = Path(__file__).parents[2] / "fixtures" / "drills.py"


def install() -> None:
    """Put the import hook for old module names first in `sys.meta_path`, without duplicates."""
    if _FINDER in sys.meta_path:
        sys.meta_path.remove(_FINDER)
    sys.meta_path.insert(0, _FINDER)
    _FINDER.patch_imported_modules()


class Finder:
    """An import hook for modules that were moved or that contain renamed objects."""

    def __init__(self, renames: Renames) -> None:
        self._renames = renames
        self._to_patch = renames.modules_with_aliases()

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, _target: object = None
    ) -> ModuleSpec | None:
        """Return an import spec for a moved module or one that needs aliases, or else None."""
        package, _, module = name.partition(".")
        if package == "fixtures":
            return self._find_in_fixtures(name, path)
        if package != self._renames.package:
            return None
        if spec := _find_moved(self._renames, module):
            return spec
        if module in self._to_patch and (spec := self._find_elsewhere(name, path)):
            spec.loader = _PatchingLoader(spec.loader, self._renames)  # type: ignore[assignment]
        return spec

    def patch_imported_modules(self) -> None:
        """Add the aliases for old names to modules that were imported before this hook existed."""
        for name in self._to_patch:
            if module := sys.modules.get(f"{self._renames.package}.{name}"):
                aliases.add_all(module, self._renames)

    def _find_in_fixtures(self, name: str, path: Sequence[str] | None) -> ModuleSpec | None:
        """Return the import spec for a `fixtures.*` module of release 0.1, or None.

        If an unrelated package named `fixtures` has the module, its spec is returned instead.
        """
        other = self._find_elsewhere(name, path)
        if name == "fixtures":
            return other or ModuleSpec(name, None, is_package=True)
        # A directory without `__init__.py` has no origin. It may be a stale `__pycache__`.
        if other and other.origin and Path(other.origin) != _CHECKOUT_FIXTURES:
            return other
        from rke2_acceptance.compat.release_0_1 import RELEASE_0_1  # noqa: PLC0415

        module = name.removeprefix("fixtures.")
        is_parent = any(old.startswith(f"{module}.") for old in RELEASE_0_1.modules)
        spec = _find_moved(RELEASE_0_1, module)
        if spec is None and is_parent:
            spec = ModuleSpec(name, None, is_package=True)
        if spec and other:
            spec.submodule_search_locations = list(other.submodule_search_locations or ())
        return spec

    def _find_elsewhere(self, name: str, path: Sequence[str] | None) -> ModuleSpec | None:
        """Return the first import spec that another finder has for the module, or None."""
        others = (finder for finder in sys.meta_path if not isinstance(finder, Finder))
        return next(filter(None, (finder.find_spec(name, path) for finder in others)), None)


def _find_moved(renames: Renames, module: str) -> ModuleSpec | None:
    """Return an import spec that forwards an old module name to its successors, or None."""
    targets = renames.targets_of(module)
    # A moved package has no other submodules than those of the new package.
    if not targets or (module not in renames.modules and not _exists(targets[0])):
        return None
    loader = _ProxyLoader(renames, module, targets)
    return ModuleSpec(f"{renames.old_package}.{module}", loader, is_package=True)  # type: ignore[arg-type]


def _exists(module: str) -> bool:
    """Return whether a module with that name can be found for import."""
    try:
        return find_spec(module) is not None
    except ModuleNotFoundError:
        return False


class _ProxyLoader:
    """Creates a module that looks up each name in the modules that replaced it."""

    def __init__(self, renames: Renames, module: str, targets: Sequence[str]) -> None:
        self._renames, self._module, self._targets = renames, module, targets

    def create_module(self, _spec: ModuleSpec) -> None:
        """Return None, so that Python creates the module object in the default way."""
        return None  # noqa: RET501

    def exec_module(self, module: ModuleType) -> None:
        """Import the modules that replaced the old one, and forward its attributes to them."""
        sources = [import_module(target) for target in reversed(self._targets)]
        names = self._renames.names.get(self._module, {})
        aliases.forward_names(module, sources, names, self._renames)


class _PatchingLoader:
    """Loads a module with its real loader, and then adds its aliases."""

    def __init__(self, loader: Any, renames: Renames) -> None:
        self._loader, self._renames = loader, renames

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: ModuleType) -> None:
        """Execute the module with its real loader, and then add the aliases for its old names."""
        self._loader.exec_module(module)
        aliases.add_all(module, self._renames)


_FINDER: Final = Finder(RENAMES)
