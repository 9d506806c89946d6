"""The real restore (F6-3): preflight, reset, rejoin, the journals after it."""
