"""The only room that knows pytest: options, selection, order, verdicts, plan."""
