"""Custom checks: tests without `@gate`, which get their verdicts by the same rules."""
