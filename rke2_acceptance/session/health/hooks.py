"""The hooks for the health options. Every pytest run loads this module, so it imports little."""

import sys
from collections.abc import Generator

import pytest

from rke2_acceptance.session.arguments import invocation
from rke2_acceptance.session.arguments.options import (
    HEALTH_OPTIONS,
    KUBECONFIG_OPTIONS,
    OPTION_CHOICES,
    PREFIXED_OPTIONS,
    add_prefixes,
)
from rke2_acceptance.session.arguments.shared_options import share_options
from rke2_acceptance.session.arguments.user_options import find_user_options
from rke2_acceptance.session.health import settings
from rke2_acceptance.session.state import CLUSTER, ERROR_HAS_COMMAND, SELECTED_ITEMS, SUITE_ACTIVE


@pytest.hookimpl(wrapper=True)
def pytest_load_initial_conftests(
    early_config: pytest.Config, args: list[str], parser: pytest.Parser
) -> Generator[None]:
    """Accept the short names of our options, unless a plugin or a conftest.py defines them."""
    claimed = parser._opt2dest.keys() | find_user_options(args)
    if (prefixed := add_prefixes(args, claimed)) != args:
        # pytest has taken the value in `--check H7` for a path.
        paths = parser.parse_known_args(prefixed).file_or_dir
        early_config.known_args_namespace.file_or_dir = paths
    yield
    args[:] = add_prefixes(args, parser._opt2dest)
    args[:] = share_options(args, parser.optparser, _is_valid_value)
    _warn_about_claimed_options(args, early_config.known_args_namespace.markexpr)
    if {word.partition("=")[0] for word in args} & set(add_prefixes([*HEALTH_OPTIONS, "--json"])):
        # pytest would refuse them before the error could reach the metrics and the webhook.
        unknown = [word for word in parser.parse_known_and_unknown_args(args)[1] if word[:1] == "-"]
        early_config.stash[settings.UNKNOWN_OPTIONS] = unknown
        args[:] = [word for word in args if word not in unknown]


def _is_valid_value(name: str, value: str) -> bool:
    """Return whether the value can be meant for the suite's option, and not only for the user's."""
    if name in OPTION_CHOICES:
        return value in OPTION_CHOICES[name]
    if name in {"--deadline", "--wait"}:
        return settings.parse_duration(value) is not None
    if name in {"--check", "--skip-check"}:
        from rke2_acceptance.cluster.inventory.health_checks import are_all_health_checks

        return are_all_health_checks(word.strip() for word in value.split(","))
    is_file = PREFIXED_OPTIONS[name]["metavar"] == "FILE"
    return bool(value) and not (is_file and "://" in value)


def _warn_about_claimed_options(args: list[str], markexpr: str) -> None:
    """Say which options the selected command would take, if the user had not defined them too.

    Otherwise a plugin that defines `--fail-on` or `--drain` would silently turn it off.
    """
    given = {word.partition("=")[0] for word in args}
    for name in settings.list_options_of_selection(markexpr):
        (prefixed,) = add_prefixes([name])
        if name in given and prefixed not in given:
            effect = ", so it does not choose the cluster" if name in KUBECONFIG_OPTIONS else ""
            sys.stderr.write(
                f"warning: {name} goes to the plugin or conftest.py that defines it{effect}. "
                f"For the suite's option, use {prefixed}.\n"
            )


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> Generator[None, int, int]:
    """Run pytest, and exit with status 3 if a full disk keeps a run of the suite from starting."""
    try:
        return (yield from _monitor_health(config))
    except pytest.UsageError as error:
        from rke2_acceptance.records.applylog.errors import (
            EXIT_LOG_UNWRITABLE,
            is_caused_by_full_disk,
        )

        is_suite_run = invocation.is_explicit_suite_run(config) or invocation.find_inventory(config)
        if is_suite_run and ERROR_HAS_COMMAND not in config.stash:
            from rke2_acceptance.records.applylog.redaction.refused_values import (
                hide_refused_values,
            )

            arguments = config.invocation_params.args
            error.args = tuple(hide_refused_values(str(line), arguments) for line in error.args)
        if not (config.stash.get(SUITE_ACTIVE, False) and is_caused_by_full_disk(error)):
            raise
        sys.stderr.write(f"ERROR: {error}\n")
        return EXIT_LOG_UNWRITABLE


def _monitor_health(config: pytest.Config) -> Generator[None, int, int]:
    """Monitor a health run. A health option implies `-m health`, unless gates are selected."""
    if settings.implies_health(config):
        config.stash[settings.IMPLYING_OPTION] = settings.list_given_options(config)[0]
        config.option.markexpr = "health"
    settings.unify_json_options(config)
    health_options = settings.list_given_options(config)
    if not (settings.runs_checks(config) and settings.list_accepted_options(config)):
        # Such a run has no result that could carry the refusal.
        settings.require_valid_health_options(config)
        return (yield)
    notifies = settings.has_webhook(config) and settings.selects_health(config)
    if hasattr(config, "workerinput") or not (
        health_options or (notifies and invocation.is_suite_run(config))
    ):
        return (yield)
    from rke2_acceptance.session.health.monitor import Monitor

    return (yield from Monitor(config).wrap_session())


def pytest_collection_finish(session: pytest.Session) -> None:
    """Leave out the checks that do not apply, once the session has selected its tests."""
    stash = session.config.stash
    _refuse_missing_gates(session)
    if CLUSTER in stash and any(
        item.get_closest_marker("health_check") for item in stash.get(SELECTED_ITEMS, ())
    ):
        from rke2_acceptance.session.health.left_out import deselect_inapplicable_checks

        deselect_inapplicable_checks(session)


def _refuse_missing_gates(session: pytest.Session) -> None:
    """Refuse a run in which one option keeps the gates that another has asked for from running."""
    reason = settings.explain_missing_gates(session.config)
    if not reason or session.testsfailed:
        return
    if not session.items:
        raise pytest.UsageError(reason)
    if session.config.option.gate and invocation.is_typed(session.config, "--gate"):
        from rke2_acceptance.session.marks import get_gate

        if not any(map(get_gate, session.items)):
            raise pytest.UsageError(reason)
