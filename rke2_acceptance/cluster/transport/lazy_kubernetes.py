"""The classes of `kubernetes.client`, each of which is imported when it is first used.

pytest imports the files of all gates in every run, and importing `CoreV1Api` takes about a second.
Gates therefore import this module as `client`, and then write the usual `client.CoreV1Api(kube)`.
"""

import sys
import threading
from functools import cache
from importlib import import_module
from importlib.util import find_spec, module_from_spec
from typing import Any


def __getattr__(name: str) -> Any:
    # While pytest collects tests, it looks for attributes such as `__test__` on every global.
    if not name[:1].isupper():
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_kubernetes_client(), name)


@cache
def import_kubernetes_client() -> Any:
    """Return `kubernetes.client`, which from now on builds a model's validator on first use."""
    _register_package()
    client = import_module("kubernetes.client")
    base_model = import_module("pydantic").BaseModel
    import_normally = client.__getattr__

    def import_class(name: str) -> object:
        # Two threads could restore each other's setting, and a lock could deadlock with an import.
        if threading.current_thread() is not threading.main_thread():
            return import_normally(name)
        config = base_model.model_config
        try:
            base_model.model_config = config | {"defer_build": True}
            return import_normally(name)
        finally:
            base_model.model_config = config

    vars(client)["__getattr__"] = import_class
    return client


def _register_package() -> None:
    """Register `kubernetes`, and put off the rest of its import until a test needs more of it.

    The package imports all its subpackages, and with them `requests` and the OAuth libraries.
    """
    spec = None if "kubernetes" in sys.modules else find_spec("kubernetes")
    if spec is None or spec.loader is None:
        return
    loader = spec.loader
    package = module_from_spec(spec)

    def finish_import(name: str) -> object:
        # Python's import locks make both steps safe in several threads at once.
        if name.isidentifier() and name[0] != "_" and find_spec(f"kubernetes.{name}"):
            return import_module(f"kubernetes.{name}")
        loader.exec_module(package)
        vars(package).pop("__getattr__", None)
        return getattr(package, name)

    vars(package)["__getattr__"] = finish_import
    sys.modules["kubernetes"] = package
