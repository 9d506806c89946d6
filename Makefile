# Everything runs from .venv, made from the lock files. `make` alone lists the targets.

PYTHON ?=
python := .venv/bin/python
selftests := $(python) -m pytest selftests
# More than two cores would take: the drills wait much.
workers := -n 4 --dist=worksteal

# Compiled files are kept: without them every process would compile, and rewrite, the whole suite anew.
unexport PYTHONDONTWRITEBYTECODE

.DEFAULT_GOAL := help
.PHONY: help rehearse check lint types test external thorough machines machines-full bench docs lock clean stale

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-14s %s\n", $$1, $$2 }' Makefile

rehearse: .venv/.stamp ## decide every built gate against the embedded lab, drills included, and write a report
	@.ci/step 'rehearsal on the embedded lab' .ci/rehearse

check: lint types test ## linters, types and the suite's own tests

lint: .venv/.stamp ## ruff: rules and format
	@.ci/step 'ruff: rules' $(python) -m ruff check .
	@.ci/step 'ruff: format' $(python) -m ruff format --check .

types: .venv/.stamp ## mypy, strict
	@.ci/step 'mypy: strict' $(python) -m mypy

test: .venv/.stamp ## the suite's own tests that need nothing but Python
	@.ci/step 'selftests' $(selftests) $(workers) -m 'not external and not thorough' $(if $(JUNIT),--junitxml='$(JUNIT)')

thorough: .venv/.stamp ## the long selftests: every drill scenario, a runner killed at every step
	@.ci/step 'thorough selftests' $(selftests) $(workers) -m 'thorough and not external' $(if $(JUNIT),--junitxml='$(JUNIT)')

external: .venv/.bench ## the selftests that need Chromium, OpenSSH, Ansible, promtool or systemd
	@.ci/step 'external selftests' $(selftests) -m external $(if $(JUNIT),--junitxml='$(JUNIT)')

machines: .venv/.stamp ## as root on Linux: build the machines lab, run what it covers, stop it
	@.ci/step 'machines lab' .ci/machines

machines-full: .venv/.stamp ## as root on Linux: the longer proofs on the machines lab, which CI leaves out
	@.ci/step 'health under real faults' $(python) -m machines acceptance --fault health

bench: .venv/.bench ## round trips, milliseconds and memory on 6, 24 and 100 nodes, beside testinfra's backends and ansible
	@.ci/step 'benchmark' $(python) -m bench
	@.ci/step 'a health run' $(python) -m bench.health
	@.ci/step 'a health run on 50,000 pods' $(python) -m bench.health_pods

docs: .venv/.stamp ## write the pages of gates, limits, alerts and the API from the code
	@.ci/step 'docs/gates.md' $(python) docs/gate_list.py
	@.ci/step 'docs/api.md' $(python) docs/api_reference.py
	@.ci/step 'docs/limits.md' $(python) docs/limit_list.py
	@.ci/step 'docs/alerts.md' $(python) docs/alert_list.py

lock: ## write the lock files anew from pyproject.toml (UPGRADE=1 moves versions)
	@.ci/step 'lock files' .ci/lock "$$(.ci/find-python '$(PYTHON)')"

clean: ## remove .venv and caches; reports/ is never touched
	@.ci/step 'clean' rm -rf .venv .mypy_cache .ruff_cache .pytest_cache .hypothesis *.egg-info

.venv/.stamp: requirements-build.lock requirements.lock pyproject.toml .ci/venv
	@.ci/step 'virtual environment from the lock files' .ci/venv '$(PYTHON)'

# What only the benchmark and the external selftests need goes on top, when it is asked for.
.venv/.bench: requirements-bench.lock .venv/.stamp
	@.ci/step 'what the benchmark compares with' $(python) -m pip --disable-pip-version-check install --quiet --no-input \
		--no-compile --require-hashes --no-build-isolation --requirement requirements-bench.lock
	@touch $@

# A virtual environment knows its own path: one that came along with a copied checkout is made again. So is one made
# with another Python than the one named now.
ifneq ($(shell sed -n 1p .venv/.stamp 2>/dev/null),$(CURDIR))
.venv/.stamp: stale
else ifneq ($(PYTHON),)
ifneq ($(shell sed -n 2p .venv/.stamp),$(PYTHON))
.venv/.stamp: stale
endif
endif
stale:
