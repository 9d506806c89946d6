"""The old names and their replacements. docs/development/old-names.md explains each table.

After changing a table, run `python -m selftests.compat.write_index`.
"""
