"""An operator's own checks: tests without `@gate`, decided by the same rules."""
