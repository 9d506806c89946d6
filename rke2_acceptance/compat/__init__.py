"""Keeps programs that were written for earlier releases working; see docs/compatibility.md."""
