"""The shell prefix and the output markers of the commands that are sent to hosts."""

OUTPUT_START_MARKER = b"rke2-acceptance:answer\n"
"""The marker on stdout and stderr that separates login shell output from the command's output."""

# The quotes keep the marker from appearing if a shell echoes the command line. The locale is
# C.UTF-8 because Ansible requires UTF-8, and LANGUAGE is set because it would override LC_ALL.
COMMAND_PREAMBLE = (
    "export LC_ALL=C.UTF-8 LANGUAGE=C; "
    "echo rke2-acceptance:'answer'; echo rke2-acceptance:'answer' >&2; "
)

SUDO_WITH_PROMPT = "exec sudo -k -S -p "
"""The start of a command line that lets sudo ask for a password. The prompt follows it."""

EXIT_STATUS_MARKER = "\nrke2-acceptance:status "
"""The marker that ends the output of each command in a bundle. The exit status follows it."""
BUNDLED_COMMAND_SUFFIX = (
    "; printf '\\nrke2-acceptance:status %s\\n' $?; printf '\\nrke2-acceptance:status 0\\n' >&2; "
)
