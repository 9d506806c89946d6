"""The built-in bring-up runbook. Only this package names its phases and gates."""
