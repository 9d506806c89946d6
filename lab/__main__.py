"""`python -m lab`: in a checkout, what `rke2-acceptance lab` is anywhere."""

import runpy

runpy.run_module("rke2_acceptance.lab", run_name="__main__")
