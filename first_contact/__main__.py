"""Installs RKE2 on a throwaway host, and tries the suite's checks, an upgrade and a restore."""

import argparse
import os
import re
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from first_contact.host import Host, RefusalError, StepError
from first_contact.trial import Trial

EXIT_FAILED: Final = 1
EXIT_REFUSED: Final = 4
_VERSION_PATTERN: Final = re.compile(r"v(\d+)\.(\d+)\.(\d+)\+rke2r(\d+)")


def parse_arguments(argv: list[str]) -> argparse.Namespace:
    """Return the options, or exit with status 2 if they are invalid."""
    parser = argparse.ArgumentParser("python -m first_contact", description=__doc__)
    # An abbreviation such as `--d` would not be an explicit consent.
    parser.allow_abbrev = False
    parser.add_argument("host", help="an SSH alias whose account has sudo without a password")
    parser.add_argument(
        "--install",
        required=True,
        metavar="COMMAND",
        help="the command that installs $INSTALL_RKE2_VERSION; it runs on the host as root",
    )
    parser.add_argument("--from", dest="old", required=True, help="the release to install first")
    parser.add_argument("--to", dest="new", required=True, help="the release to upgrade to")
    parser.add_argument(
        "--reports",
        type=Path,
        default=Path("reports/first-contact"),
        help="a new directory for the reports (default: %(default)s)",
    )
    parser.add_argument(
        "--waive",
        action="append",
        default=[],
        metavar="CODE",
        help="a health finding that should only warn, such as H12.unsynchronized (repeatable)",
    )
    parser.add_argument(
        "--destroy-host", action="store_true", help="confirm that the host is a throwaway"
    )
    options = parser.parse_args(argv)
    if not options.destroy_host:
        parser.error(
            f"this installs RKE2 on {options.host} and destroys that cluster's data; "
            "add --destroy-host if the host is a throwaway"
        )
    versions = []
    for version in (options.old, options.new):
        match = _VERSION_PATTERN.fullmatch(version)
        if not match:
            parser.error(f"{version!r} is not a release of RKE2, such as v1.36.3+rke2r1")
        versions.append([int(number) for number in match.groups()])
    if versions[0] >= versions[1]:
        parser.error("--from must be an earlier release than --to")
    try:
        options.reports.mkdir(parents=True)
    except OSError as error:
        parser.error(f"{options.reports}: {error.strerror}; name a new directory with --reports")
    return options


def run_trial(trial: Trial) -> int:
    """Run the trial, print its result, and return the exit status."""
    status = EXIT_FAILED
    try:
        trial.run()
        status = 0
    except RefusalError as error:
        trial.log(f"REFUSED  {error}")
        status = EXIT_REFUSED
    except (StepError, OSError) as error:
        trial.log(f"FAIL  {error}")
    except subprocess.TimeoutExpired as error:
        trial.log(f"FAIL  a command on {trial.host.alias} timed out after {error.timeout:.0f} s")
    except KeyboardInterrupt:
        trial.log("FAIL  the run was interrupted")
    finally:
        for path in trial.remove_leaking_reports():
            trial.log(f"FAIL  {path} contained a secret, and was deleted")
            status = status or EXIT_FAILED
    if status == 0:
        trial.log(
            f"PASS  RKE2 {trial.old_version} was upgraded to {trial.new_version} and restored"
        )
    trial.log(f"The reports are in {trial.reports}.")
    return status


def main(argv: list[str]) -> int:
    """Run the script and return its exit status."""
    options = parse_arguments(argv)
    with tempfile.TemporaryDirectory(prefix="first-contact-") as private:
        trial = Trial(
            host=Host(options.host),
            install_command=options.install,
            old_version=options.old,
            new_version=options.new,
            reports=options.reports.resolve(),
            private=Path(private),
            waivers=options.waive,
        )
        return run_trial(trial)


if __name__ == "__main__":
    os.umask(0o077)
    # A cancelled job must also delete the token and the snapshots.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main(sys.argv[1:]))
