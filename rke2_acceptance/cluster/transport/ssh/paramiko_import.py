"""Imports paramiko quickly, because every run waits for it before it can connect."""

import sys
from importlib import import_module
from types import ModuleType
from typing import Any

from rke2_acceptance.common.workstation.garbage_collection import creating_permanent_objects


class _LazyModule(ModuleType):
    """A placeholder that imports the module of the same name when one of its names is used."""

    def __getattr__(self, name: str) -> Any:
        if sys.modules.get(self.__name__) is self:
            raise AttributeError(name)
        return getattr(import_module(self.__name__), name)


def import_paramiko() -> None:
    """Import paramiko without loading `invoke` and without collecting garbage.

    paramiko needs `invoke` only for `Match exec` in its own parser of SSH configurations. The suite
    does not use that parser, but a custom check may, so `invoke` is loaded on first use.
    """
    if "paramiko" in sys.modules:
        return
    placeholder = _LazyModule("invoke")
    sys.modules.setdefault("invoke", placeholder)
    try:
        with creating_permanent_objects():
            import_module("paramiko")
    finally:
        if sys.modules["invoke"] is placeholder:
            del sys.modules["invoke"]
