"""The apply log as self-contained HTML."""
