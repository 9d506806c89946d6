"""The stage `argocd`, which runs phase G against a real Argo CD."""
