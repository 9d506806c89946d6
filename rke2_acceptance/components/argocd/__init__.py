"""Argo CD: installation, repository, the root Application, and the drift drill."""
