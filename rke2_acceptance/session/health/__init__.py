"""The `health` command, and the options that it shares with `pytest -m health`."""
