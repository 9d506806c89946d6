"""The current state according to the log: valid verdicts, open problems and progress."""
