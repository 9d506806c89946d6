name: every VM has its snapshot from before the first start
phase: c
