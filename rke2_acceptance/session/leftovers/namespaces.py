# ruff: noqa
"""MOVED"""

from rke2_acceptance.session.leftovers.objects import may_live as may_live
from rke2_acceptance.session.leftovers.objects import namespace_requests as requests
from rke2_acceptance.session.leftovers.objects import sweep_namespaces as sweep

__all__ = ["may_live", "requests", "sweep"]
