"""Checks of Argo CD's installation, repository and root Application, and the drift drill."""
