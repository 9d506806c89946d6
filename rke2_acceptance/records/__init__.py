"""What a run leaves behind: the apply log, and the reports and metrics that come from it."""
