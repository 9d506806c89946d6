"""The lab's machines over SSH."""
