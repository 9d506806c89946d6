#!/bin/bash
# ssh-sudo.sh -F CONFIG HOST sudo COMMAND...
#
# Works like ssh for a host whose sudo may need a password. It asks on the terminal and sends the
# password ahead of the standard input, which the command may need for a file.
config=$2
host=$3
shift 4
if ssh -n -F "$config" "$host" sudo -k -n true 2>/dev/null; then
    exec ssh -F "$config" "$host" sudo "$@"
fi
IFS= read -r -s -p "sudo password on $host: " password </dev/tty || exit
echo >&2
# After a wrong password, sudo would take the lines of the file for further attempts.
printf '%s\n' "$password" | ssh -F "$config" "$host" sudo -k -S -p "''" true || exit
{
    printf '%s\n' "$password"
    [ -t 0 ] || cat
} | ssh -F "$config" "$host" sudo -k -S -p "''" "$@"
