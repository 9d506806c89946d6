"""The checks that decide whether a roll may start."""
