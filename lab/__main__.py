"""`python -m lab`, a shortcut for `rke2-acceptance lab` in a source checkout."""

import runpy

runpy.run_module("rke2_acceptance.lab", run_name="__main__")
