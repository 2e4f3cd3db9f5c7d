"""How well the simulator matches real etcd, OpenBao, WireGuard and kube-apiserver processes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from meshlab.api import arguments
from meshlab.api.result import SHOWN, Table, build_frame, finish_plot
from meshlab.model import UnknownComponent

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.views.panels.validation import ValidationPanel

_LEADER_KILL_EXPERIMENT = "etcd-3-kill-leadership-100-1000-delay0"


def accuracy() -> Accuracy:
    """Compare the simulator with the bundled measurements of real processes.

    Examples
    --------
    >>> import meshlab
    >>> list(meshlab.accuracy().to_frame().columns)
    ['experiments', 'met', 'worst']
    """
    return Accuracy()


class Accuracy(Table):
    """The accuracy targets, and in how many experiments each is met. Returned by `meshlab.accuracy`.

    `experiments` holds each experiment by name: its ``"setting"``, and its measurements under ``"real"``.
    """

    def __init__(self) -> None:
        from meshlab.validation.results import evaluate_targets, format_target_row, load_compared_results

        self.experiments = load_compared_results()
        # Cell 3 of a formatted row describes the worst result.
        rows = [
            (title, len(results), sum(met for *_, met in results), format_target_row(title, results)[3])
            for title, results in evaluate_targets(self.experiments)
        ]
        # "commit" experiments time writes. In the others, each of the "n" samples is one injected fault.
        fault_count = sum(
            experiment["real"]["n"]
            for experiment in self.experiments.values()
            if experiment["setting"]["measure"] != "commit"
        )
        super().__init__(
            f"{sum(0 < count == met for _, count, met, _ in rows)} of {len(rows)} targets are met in every "
            f"experiment ({len(self.experiments)} experiments, {fault_count:,} injected faults)",
            build_frame(rows, {"target": str, "experiments": int, "met": int, "worst": str}),
        )

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        is_met = (frame["met"] == frame["experiments"]) & (frame["experiments"] > 0)
        return ["met target" if met else SHOWN for met in is_met]

    def widget(self, experiment: str = _LEADER_KILL_EXPERIMENT) -> ValidationPanel:
        """Return a panel that shows measured against simulated times for any of the `experiments`."""
        from meshlab.views.panels.validation import ValidationPanel

        timed_experiments = ValidationPanel(self.experiments).documents
        if experiment not in timed_experiments:
            raise UnknownComponent(experiment, timed_experiments, "timed experiment")
        return ValidationPanel(timed_experiments, experiment)

    def plot(
        self, ax: Axes | None = None, *, experiment: str = _LEADER_KILL_EXPERIMENT, quantity: str = ""
    ) -> Figure | Axes:
        """Draw the measured and simulated distributions of one experiment, on `ax` or on a new figure."""
        panel = self.widget(experiment)
        panel.choose(experiment, quantity)
        if quantity and quantity not in panel.quantities:
            raise UnknownComponent(quantity, panel.quantities, "quantity")
        return finish_plot(panel.figure(ax), ax)

    async def measure(self) -> Table:
        """Kill the leader of three local etcd processes three times, and check the elections against Raft's bounds.

        Takes about ten seconds, on loopback only, and needs the ``emulate`` extra.
        """
        with arguments.explain_missing_extras():
            from meshlab.validation.quick_check import evaluate_checks, run_quick_validation

            run = await run_quick_validation()
        times = ", ".join(f"{ms:,.0f} ms" for ms in run["real"]["leader_after_ms"])
        return Table(
            f"Time to a new leader: {times}",
            build_frame(evaluate_checks(run), {"check": str, "passed": bool}),
        )
