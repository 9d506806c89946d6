"""What stands before every command that is sent to a host."""

OUTPUT_START_MARKER = b"rke2-acceptance:answer\n"
"""On each stream the answer begins behind it; before it only the login shell has spoken."""

# The quotes keep the marker out of a shell's repetition of the line. Plain C is not UTF-8, which
# Ansible insists on; LANGUAGE would beat C.UTF-8.
COMMAND_PREAMBLE = (
    "export LC_ALL=C.UTF-8 LANGUAGE=C; "
    "echo rke2-acceptance:'answer'; echo rke2-acceptance:'answer' >&2; "
)

EXIT_STATUS_MARKER = "\nrke2-acceptance:status "
"""Where one command stands for several, it ends each one's answer; the exit status follows it."""
BUNDLED_COMMAND_SUFFIX = (
    "; printf '\\nrke2-acceptance:status %s\\n' $?; printf '\\nrke2-acceptance:status 0\\n' >&2; "
)
