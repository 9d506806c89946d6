"""Presents the apply log to operators: status, advice and HTML pages."""
