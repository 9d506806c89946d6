# ruff: noqa
"""MOVED"""

from rke2_acceptance.session.leftovers.objects import sweep_secrets as sweep

__all__ = ["sweep"]
