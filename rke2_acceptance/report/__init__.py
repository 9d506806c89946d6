"""The apply log for a reader: status, advice, pages."""
