"""The only package that depends on pytest: options, selection, order, verdicts and plans."""
