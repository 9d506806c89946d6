"""The exception that the lab raises."""


class LabError(Exception):
    """The lab cannot continue. The message names the machine or step, the problem and the fix."""
