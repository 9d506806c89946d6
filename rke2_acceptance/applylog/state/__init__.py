"""What the log says now: which verdicts count, what is open, what is done."""
