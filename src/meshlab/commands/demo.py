"""The end-to-end demo: choose a design, bring it up on the emulator, break it and write the post-mortem.

The demo passes if the bring-up is verified and the drill fails about the predicted share of its requests.
"""

from __future__ import annotations

import json
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any, cast

from meshlab.api.loading import load
from meshlab.base.environment.extras import require_posix
from meshlab.base.folders import write_folder
from meshlab.model import MeshlabError

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.figure import Figure

    from meshlab.api.cluster import Cluster
    from meshlab.api.incidents.incident import Incident

RECORDING = "75s"
"""The drill's length, of which the first 10 s precede the fault. Kubernetes needs about 50 s to notice it."""
REPORTED_FILES = ("report.html", "incident.html", "topology.png", "timeline.png", "summary.json")

LogCallback = Callable[[str], None]


@dataclass
class DemoResult:
    """Whether the demo passed, with its report as text and as JSON."""

    passed: bool = False
    text: str = ""
    summary: dict[str, Any] = field(default_factory=dict)


class _PhaseTimer:
    """Logs the start of each phase and records its duration."""

    def __init__(self, log: LogCallback) -> None:
        self.log = log
        self.durations_s: dict[str, float] = {}
        self._start = time.monotonic()

    @contextmanager
    def time_phase(self, name: str, text: str) -> Iterator[None]:
        start = time.monotonic()
        self.log(f"[{start - self._start:5.1f} s] {text}")
        yield
        self.durations_s[name] = round(time.monotonic() - start, 1)

    @property
    def total_s(self) -> float:
        return round(time.monotonic() - self._start, 1)


def run(
    output: Path, log: LogCallback, status: LogCallback | None = None, *, overwrite: bool = False
) -> DemoResult:
    """Run the demo, and write its post-mortem, figures and summary to `output`.

    The emulator of an earlier demo is removed first, even if it was killed. Only `output` remains afterwards.
    No recording is replaced, and `overwrite` is needed to replace a file that the user wrote or edited.
    With `status`, which redraws a progress line, the bring-up reports phases instead of steps.
    """

    def log_detail(text: str) -> None:
        log(f"  {text}")

    timer = _PhaseTimer(log)
    output.mkdir(parents=True, exist_ok=True)
    with timer.time_phase("simulate", "Choosing a design for a cluster with one chain node"):
        today = _load_small_cluster()
        design, choice = _choose_design(today, log_detail)
    machine = today.workers[0].name
    with timer.time_phase("predict", f"Simulating a power loss of {machine} in that design"):
        log_detail(design.simulate(fail=machine, duration="2m", replicates=20).title)
    require_posix("the rest of the demo")

    # These imports take seconds on their first use, so they follow the first result.
    from meshlab.emulate import lifecycle
    from meshlab.emulate.traffic import REQUESTS_PER_SECOND
    from meshlab.live.target import state_root

    state_dir = state_root() / "demo"
    lifecycle.down(state_dir)
    with timer.time_phase("model", "Reviewing the design"):
        review = design.review()
        log_detail(review.title)
        figures = {"topology.png": _render(design.plot())}
    try:
        with timer.time_phase("up", f"Starting the emulator: AWS, Omni and {len(design.workers)} workers"):
            live = design.emulate(state_dir=state_dir)
        with timer.time_phase("bring-up", "Bringing up the design"):
            checks = _bring_up(live, log_detail, status)
        text = f"Sending {REQUESTS_PER_SECOND} requests a second for {RECORDING}, while {machine} loses power"
        with timer.time_phase("incident", text):
            incident = live.drill(machine=machine, folder=output / "incident", duration=RECORDING).run()
    finally:
        with timer.time_phase("down", "Removing the emulated cluster"):
            lifecycle.down(state_dir)
    with timer.time_phase("explain", "Writing the post-mortem"):
        incident.report(output / "report.html", overwrite=overwrite)
        incident.report(output / "report.md", overwrite=overwrite)
        figures |= _render_incident(incident)
        replay = incident.replay()
    summary = {
        **_evaluate(checks, replay.to_frame()),
        "killed": machine,
        "conclusion": replay.conclusion,
        "services": json.loads(incident.outages().to_frame().to_json(orient="index")),
        "findings": dict(Counter(finding.severity for finding in review)),
        "seconds": {**timer.durations_s, "total": timer.total_s},
        "files": [str(output / name) for name in REPORTED_FILES],
    }
    _write_results(
        output, figures | {"summary.json": json.dumps(summary, indent=2).encode()}, overwrite=overwrite
    )
    lines = [
        "",
        f"Design:      {choice}.",
        f"Bring-up:    {_describe_checks(checks)}.",
        f"Post-mortem: {output / 'report.html'}",
        "Next:        `meshlab init my-cluster --from hardened` starts a project.",
        "",
        f"The demo {'passed' if summary['holds'] else 'failed'} in {timer.total_s:.0f} s."
        + ("" if summary["as_predicted"] else " If this host was busy, run it again when it is idle."),
        f"{machine} lost power. {replay.conclusion}",
    ]
    return DemoResult(summary["holds"], "\n".join(lines), summary)


def _load_small_cluster() -> Cluster:
    """Return `reference` with only its last chain, and example request rates.

    Its addresses differ from those of `hardened`, so the demo can run beside the emulator of a new project.
    """
    cluster = load("reference")
    *other_chains, chain = [workload for workload in cluster.workloads if workload.is_blockchain]
    for other in other_chains:
        cluster = cluster.remove(other.name, *other.machines)
    return cluster.update(chain.name, requests_per_second=400, max_requests_per_second=1000)


def _choose_design(today: Cluster, log: LogCallback) -> tuple[Cluster, str]:
    """Search the designs by failed requests and the bill. Return the recommended one, and the headline."""
    search = today.explore()
    if search.recommended is None:
        raise MeshlabError(search.title)
    # The headline is repeated at the end, and the last line is for notebooks.
    for line in str(search).splitlines()[1:-1]:
        log(line)
    return search.design(search.recommended), search.title


def _bring_up(live: Cluster, log: LogCallback, status: LogCallback | None) -> pd.DataFrame:
    """Approve and run the plan, and return its checks. `plan.apply` would report on stdout, where the JSON goes."""
    from meshlab.api.provisioning.runs import Run
    from meshlab.provision.run.interactive import run_interactively

    plan = live.plan()
    assert plan.target is not None
    handle = run_interactively(
        plan.plan, plan.topology, plan.target, lambda phrase: phrase, log, draw_status=status
    )
    return Run(handle).checks().to_frame()


def _render_incident(incident: Incident) -> dict[str, bytes]:
    """Return the replay and the figures, by file name."""
    with TemporaryDirectory(prefix="meshlab-") as scratch:
        replay = incident.export_replay(Path(scratch, "incident.html")).read_bytes()
    return {
        "incident.html": replay,
        "timeline.png": _render(incident.plot()),
    }


def _render(figure: object) -> bytes:
    image = BytesIO()
    cast("Figure", figure).savefig(image, format="png", dpi=150)
    return image.getvalue()


def _write_results(output: Path, files: dict[str, bytes], *, overwrite: bool) -> None:
    # Until 0.7.0, the demo wrote no index.
    is_earlier_demo = all((output / name).is_file() for name in REPORTED_FILES)
    unindexed = files if is_earlier_demo else ()
    write_folder(output, files, overwrite=overwrite, prune=False, unindexed=unindexed).log_backups(output)


def _is_verified(checks: pd.DataFrame) -> bool:
    statuses = set(checks["status"])
    return "passed" in statuses and "failed" not in statuses


def _evaluate(checks: pd.DataFrame, replayed: pd.DataFrame) -> dict[str, Any]:
    """Return the summary's verdict, with what it rests on. `replayed` is the frame of the drill's replay."""
    counted = replayed.dropna(subset=["observed_failed_requests"])
    is_as_predicted = not counted.empty and bool(counted["matches"].fillna(False).all())
    return {
        "holds": _is_verified(checks) and is_as_predicted,
        "verified": _is_verified(checks),
        "not_run": list(checks.index[checks["status"] == "not run"]),
        "as_predicted": is_as_predicted,
    }


def _describe_checks(checks: pd.DataFrame) -> str:
    counts = ", ".join(f"{count} {status}" for status, count in Counter(checks["status"]).items())
    return f"{'Verified' if _is_verified(checks) else 'Not verified'} on the emulator (checks: {counts or 'none'})"
