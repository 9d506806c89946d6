"""Renders the apply log as self-contained HTML pages."""
