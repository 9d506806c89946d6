# Functions that run RKE2's cluster reset with the environment of its server, for the restore drill
# and for a real restore. They need UNIT and PREFIX.

# The variables of the unit may hold secrets, so they go into a private file, which is the argument.
# The caller removes that file once the reset's unit runs.
save_unit_environment() (
    umask 077
    UNIT_VARIABLES=$(systemctl show --value -p Environment "$UNIT") || exit
    printf "%s\n" "$UNIT_VARIABLES" | grep -oE "\"([^\"\\\\]|\\\\.)*\"|[^ ]+" |
        sed -E "s/^\"([^=]*)=/\\1=\"/" >"$1"
)

# The arguments are that file, and then the remaining options and the command for systemd-run.
start_reset_unit() (
    SAVED=$1
    shift
    FILES=$(systemctl show --value -p EnvironmentFiles "$UNIT") || exit
    # Each option goes in front of the others, and the last file must still have the last word.
    REVERSED=
    for FILE in $(echo "$FILES" | cut -d " " -f 1); do REVERSED="$FILE $REVERSED"; done
    for FILE in $REVERSED; do set -- -p "EnvironmentFile=-$FILE" "$@"; done
    systemd-run --quiet --no-block -p KillMode=process -p Delegate=yes -p LimitNOFILE=1048576 \
        -p TasksMax=infinity -p "EnvironmentFile=$SAVED" "$@"
)
