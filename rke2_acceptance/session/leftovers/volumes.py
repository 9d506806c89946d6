# ruff: noqa
"""MOVED"""

from rke2_acceptance.session.leftovers.objects import volume_requests as requests

__all__ = ["requests"]
