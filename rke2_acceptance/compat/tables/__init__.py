"""The old names and their replacements. docs/compatibility.md explains each table."""
