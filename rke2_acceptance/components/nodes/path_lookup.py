"""Finds RKE2's paths on the nodes for which the inventory does not state them."""

from rke2_acceptance.transport.adaptation import PathLookupClient

__all__ = ["PathLookupClient"]
