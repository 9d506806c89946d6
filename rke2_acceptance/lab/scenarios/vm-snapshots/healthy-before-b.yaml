name: every VM has its snapshot, and nothing has started yet
phase: "0"
