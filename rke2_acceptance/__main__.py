"""`python -m rke2_acceptance`, which is the same as the command `rke2-acceptance`."""

import sys

from rke2_acceptance.cli import main

if __name__ == "__main__":
    if not sys.flags.safe_path:
        # Python puts the working directory first, where a `secrets.py` would hide its own module.
        del sys.path[0]
    sys.exit(main())
