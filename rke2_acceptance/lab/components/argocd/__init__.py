"""Argo CD in the lab."""
