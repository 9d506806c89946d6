"""The shell prefix and the output markers of the commands that are sent to hosts."""

OUTPUT_START_MARKER = b"rke2-acceptance:answer\n"
"""The marker on stdout and stderr that separates login shell output from the command's output."""

# The quotes keep the marker from appearing if a shell echoes the command line. The locale is
# C.UTF-8 because Ansible requires UTF-8, and LANGUAGE is set because it would override LC_ALL.
COMMAND_PREAMBLE = (
    "export LC_ALL=C.UTF-8 LANGUAGE=C; "
    "echo rke2-acceptance:'answer'; echo rke2-acceptance:'answer' >&2; "
)

SUDO_CHECK = "sudo -n true </dev/null; [ $? != 1 ] || exit 1; "
"""The start of a host's first command line with sudo. If sudo refuses, the rest is not run."""

SUDO_WITH_PROMPT = "exec sudo -k -S -p "
"""The start of a command line that lets sudo ask for a password. The prompt follows it."""

EXIT_STATUS_MARKER = "\nrke2-acceptance:status "
"""The marker that ends the output of each command in a bundle. The exit status follows it."""
BUNDLED_COMMAND_SUFFIX = (
    "; printf '\\nrke2-acceptance:status %s\\n' $?; printf '\\nrke2-acceptance:status 0\\n' >&2; "
)

RELAY_STARTED_MARKER = b"rke2-acceptance:connecting\n"
RELAY_CONNECTED_MARKER = b"rke2-acceptance:connected\n"
"""The marker on a relay's stdout after which every byte belongs to the TCP stream."""
RELAY_LOCAL_ADDRESS_STATUS = 98

_RELAY_STEPS = (
    "export LC_ALL=C PATH=$PATH:/usr/sbin:/sbin;",
    "printf %s:connecting\\\\n $0;",
    # sshd counts a session until its command ends, so the end of stdin must end a hanging connect.
    "{ read -r _; kill $$; } <&0 >/dev/null 2>&1 &",
    'trap "kill -9 %% 2>/dev/null" EXIT;',
    'if [ "$3" = remote ]; then found=$(getent ahosts "$1"); found=${found%% *};',
    'case $(ip route get "${found:-$1}" 2>&1) in',
    f"local*) exit {RELAY_LOCAL_ADDRESS_STATUS};; esac; fi;",
    'exec 3<>"/dev/tcp/$1/$2" || exit 1;',
    "exec 2>/dev/null; kill -9 %%; wait;",
    "printf %s:connected\\\\n $0;",
    # Only the first cat keeps stdout open, so the client sees when the server closes the stream.
    "cat <&3 & exec >/dev/null; cat >&3 || wait",
)
RELAY_COMMAND = f"exec bash --norc -c '{' '.join(_RELAY_STEPS)}' rke2-acceptance "
"""The command that connects its stdin and stdout to a TCP port.

Its arguments are the address, the port, and `any` or `remote`. With `remote`, it exits with
`RELAY_LOCAL_ADDRESS_STATUS` if the host itself has the address.
"""
