"""Suite-wide environment, Hypothesis profile, fixtures and test order.

The slowest files run first, so that parallel workers finish together. Emulated clusters run last, each alone.
"""

from __future__ import annotations

import gc
import os
import signal
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
import typer.testing
from hypothesis import HealthCheck, Phase, settings

from meshlab.base.gc_tuning import reduce_gc_frequency
from meshlab.live.talos import pki
from meshlab.model.profiles.readiness import PHASE_FILE, STOPPING_FILE
from support import collection
from support.cluster_lock import ClusterLock, find_cluster_files
from support.isolation import Isolation
from support.needs import STRICT, find_forbidden_skips, summarize_skips

if TYPE_CHECKING:
    from fakes.awslab import BackgroundLoop
    from meshlab.emulate.aws.moto.backend import MotoBackend

# Cache bytecode, because the tests start about a thousand Python processes.
sys.dont_write_bytecode = False
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
reduce_gc_frequency()
# Before any test imports gRPC: its fork handlers crash or hang the child processes of in-process emulators.
os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"
# Tests already run in parallel, so BLAS threads would only compete for CPU.
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
# pytest-xdist sets COLUMNS in its workers, but piped output must not wrap to a terminal width.
os.environ.pop("COLUMNS", None)
# Before any test module is imported: some libraries read the home directory at import.
ISOLATION = Isolation(Path(__file__).parent.parent, shared_files=(PHASE_FILE, STOPPING_FILE))
# Blockchain database sizes depend on the date, so pin it to 1 December 2026.
os.environ["SOURCE_DATE_EPOCH"] = "1796083200"
# Explaining a failure traces every line of every example, which makes parsing a spec twenty times slower.
settings.register_profile(
    "meshlab",
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],  # this check measures the host
    derandomize=True,
    phases=[phase for phase in Phase if phase is not Phase.explain],
)
settings.load_profile("meshlab")
# CliRunner would rebuild all commands for every call, which takes longer than most commands.
typer.testing._get_command = cache(typer.testing._get_command)
# jsonschema would spend four seconds importing this optional checker of the format "iri", which no schema here uses.
sys.modules.setdefault("rfc3987_syntax", None)

ROOT = Path(__file__).parent
SLOW = set((ROOT / "slow.txt").read_text().splitlines())
LONGEST_FIRST = (
    "cluster/test_chain_changes.py",
    "cluster/test_run_from_export.py",
    "cluster/test_vault_stays_up.py",
    "cluster/test_deploy_workloads.py",
    "cluster/test_real_waits.py",
    "provision/systems/aws/test_steps_aws.py",
    "provision/run/test_crash.py",
    "live/aws/test_aws_client.py",
    "commands/test_cli.py",
    "project/documents/test_documents.py",
    "capacity/test_explore.py",
    "emulate/kubernetes/test_faults.py",
    "emulate/pods/test_vault.py",
    "emulate/test_etcd.py",
    "project/test_scripts.py",
    "notebooks/test_browser.py",
    "notebooks/test_diagram_browser.py",
    "simulate/test_kube_controller_agreement.py",
    "project/distribution/test_windows.py",
    "provision/team/test_real_bucket.py",
    "provision/systems/vault/test_vault_snapshots.py",
    "validation/test_disk_stall.py",
    "validation/test_real_groups.py",
)
BACKGROUND = (
    "api/",
    "base/",
    "commands/",
    "compat/",
    "fuzz/",
    "importers/",
    "incident/",
    "model/",
    "notebooks/test_notebooks.py",
    "notebooks/test_planning_answers.py",
    "notebooks/test_projects.py",
    "capacity/",
    "project/distribution/",
    "project/documents/",
    "project/test_chain_clients.py",
    "project/test_import_graph.py",
    "provision/export/test_alert_inputs.py",
    "provision/export/test_export_asks_planner.py",
    "provision/export/test_unsafe_edits.py",
    "provision/export/test_what_must_not_move.py",
    "provision/guard/test_brute_force.py",
    "provision/guard/test_quorum_consistency.py",
    "provision/plan/",
    "provision/test_alert_rules.py",
    "review/",
    "simulate/",
    "traces/",
    "validation/test_models.py",
    "validation/test_published_incidents.py",
    "validation/test_stored_results.py",
    "views/",
)
"""Folders and files whose tests only compute, so that they pass with a small share of the CPU."""
NOT_BACKGROUND = (
    "api/test_bind",
    "api/test_connect.py",
    "api/test_plan_and_run.py",
    "api/test_status_applications.py",
    "simulate/availability/test_open_psa.py",
    "commands/test_cli_invalid_input.py",
    "commands/test_cli_terminal.py",
    "commands/test_ctrl_c.py",
    "commands/test_debug_log.py",
    "commands/test_demo.py",
    "commands/test_help_and_progress.py",
    "commands/test_lab_shutdown.py",
    "commands/test_live_screens.py",
    "commands/test_status_and_drift.py",
    "commands/test_support_bundle.py",
    "commands/test_triage.py",
    "compat/test_released_state.py",
    "importers/test_existing_faults.py",
    "incident/collect/",
    "incident/report/test_log_report.py",
    "incident/report/test_report_layout.py",
    "model/scheduling/test_kube_scheduler_agreement.py",
    "base/test_file_parsing.py",
    "simulate/parameters/calibration/test_real_etcd.py",
    "simulate/latency/test_real_tcp.py",
    "capacity/test_rightsizing_control_plane.py",
    "capacity/usage/",
    "project/distribution/test_windows.py",
    "simulate/test_kube_controller_agreement.py",
    "views/test_incident_page.py",
    "views/test_panel",
    "views/test_whatif_panel.py",
)
"""The tests among these that use a server, a browser or a time limit."""


def pytest_configure(config: pytest.Config) -> None:
    """Fail the run if tests write outside their own folders, and coordinate parallel workers."""
    config.pluginmanager.register(ISOLATION, "isolation")
    if hasattr(config, "workerinput"):
        config.pluginmanager.register(collection)
        config.pluginmanager.register(ClusterLock())


@cache
def get_relative_name(path: Path) -> str:
    return path.relative_to(ROOT).as_posix()


def is_background(path: Path) -> bool:
    file = get_relative_name(path)
    return file.startswith(BACKGROUND) and not file.startswith(NOT_BACKGROUND)


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not import the files that `-m` deselects as a whole. Each worker would spend ten seconds on them."""
    expression = config.option.markexpr
    if " or " in expression or not collection_path.match("test_*.py"):
        return None
    terms = set(expression.split(" and "))
    if "embedded" in terms:
        return "mark.embedded" not in collection_path.read_text(encoding="utf-8") or None
    excluding_terms = {"not background", "not embedded"} if is_background(collection_path) else {"background"}
    return excluding_terms <= terms or None


def pytest_itemcollected(item: pytest.Item) -> None:
    """Mark the background tests, and mark those that slow.txt lists, by file or by function, as long."""
    file = get_relative_name(item.path)
    function = item.name.partition("[")[0]
    if file in SLOW or f"{file}::{function}" in SLOW:
        item.add_marker(pytest.mark.long)
    if is_background(item.path) and not item.get_closest_marker("embedded"):
        item.add_marker(pytest.mark.background)


@pytest.hookimpl(trylast=True)  # after `-m` has deselected tests
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Move the slowest files first and those with an emulated cluster last, preserving the order of the rest."""
    priority = {name: number for number, name in enumerate(LONGEST_FIRST)}
    items.sort(key=lambda item: priority.get(get_relative_name(item.path), len(priority)))
    cluster_files = find_cluster_files(items)
    items.sort(key=lambda item: item.path in cluster_files)


def pytest_collection_finish() -> None:
    """Exclude the long-lived modules and test items from garbage collection, which is slow to scan them."""
    gc.collect()
    gc.freeze()


@pytest.fixture(autouse=True)
def default_sigint_handler() -> None:
    """Restore Python's SIGINT handler, which a background start or an earlier test may have replaced."""
    signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.fixture(scope="session", autouse=True)
def shared_rsa_key() -> Iterator[None]:
    """Give every secrets bundle of this process the same service account key. A new one takes seconds."""
    generate_key = pki.generate_key
    get_shared_key = cache(generate_key)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            pki, "generate_key", lambda kind: (get_shared_key if kind == "rsa" else generate_key)(kind)
        )
        yield


@pytest.fixture
def few_replicates(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Replay and price an incident with 10 replicates. Long tests keep the numbers that users get.

    That is too few for a test in which the observed downtime must fall within the predicted range.
    """
    if request.node.get_closest_marker("long"):
        return
    monkeypatch.setattr("meshlab.incident.report.episode.replay.REPLICATES", 10)
    monkeypatch.setattr("meshlab.incident.report.counterfactuals.REPLICATES", 10)


@pytest.fixture
def without_figures(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Write plans and post-mortems without drawing, for tests that read only their text. Long tests draw."""
    if request.node.get_closest_marker("long"):
        return
    from meshlab.views.plots import plan_figures, report_figures

    monkeypatch.setattr(plan_figures, "get_figure_factories", lambda _: {})
    monkeypatch.setattr(
        report_figures, "render_report_figures", lambda _: {report_figures.OVERVIEW: b"image"}
    )


@pytest.fixture(scope="session")
def loop() -> Iterator[BackgroundLoop]:
    from fakes.awslab import BackgroundLoop

    loop = BackgroundLoop()
    yield loop
    loop.close()


@pytest.fixture(scope="session")
def moto(loop: BackgroundLoop) -> Iterator[MotoBackend]:
    """A shared moto server. It takes seconds to start, and an imported fixture would start once per file."""
    from meshlab.emulate.aws.moto.backend import MotoBackend

    backend = MotoBackend()
    loop.run(backend.start())
    yield backend
    loop.run(backend.stop())


def list_skip_reasons(config: pytest.Config) -> list[str]:
    """Return the reasons of the skipped tests and modules. A parallel worker leaves that to its controller."""
    reporter = config.pluginmanager.get_plugin("terminalreporter")
    reports = reporter.stats.get("skipped", []) if reporter and not hasattr(config, "workerinput") else []
    return [report.longrepr[2] for report in reports if isinstance(report.longrepr, tuple)]


def pytest_sessionfinish(session: pytest.Session) -> None:
    if session.exitstatus == pytest.ExitCode.OK and find_forbidden_skips(list_skip_reasons(session.config)):
        session.exitstatus = pytest.ExitCode.TESTS_FAILED


@pytest.hookimpl(trylast=True)
def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Summarize the missing dependencies of skipped tests, just above pytest's final line."""
    reasons = list_skip_reasons(terminalreporter.config)
    for reason in find_forbidden_skips(reasons):
        terminalreporter.write_line(f"FAILED: {STRICT} forbids this skip (tests/support/needs.py): {reason}")
    terminalreporter.write_line(summarize_skips(reasons))
