"""Which gates run, in which order, and what each stands on."""
