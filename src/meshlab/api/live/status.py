"""A table of live states, which the status of a cluster and that of one machine share."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING

from meshlab.api.live.readings import NOT_BUILT, UNKNOWN, HealthReading
from meshlab.api.result import Table, build_frame, finish_plot
from meshlab.base.environment.extras import require_modules
from meshlab.base.messages.sanitize import shorten
from meshlab.model.states import State
from meshlab.model.topology import UnknownComponent

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure


class Status(Table):
    """Live states. The frame has the index ``component`` and the columns ``state``, ``source`` and ``detail``.

    ``status["etcd"].state`` selects one row. A component that could not be read is ``unknown``; `notes` has the reason.
    """

    def __init__(self, title: str, readings: Mapping[str, HealthReading], notes: Iterable[str]) -> None:
        columns = dict.fromkeys(("component", *HealthReading._fields), str)
        super().__init__(
            title, build_frame(((name, *reading) for name, reading in readings.items()), columns), notes
        )
        self._readings = dict(readings)

    def __getitem__(self, name: str) -> HealthReading:
        if name not in self._readings:
            raise UnknownComponent(name, self._readings)
        return self._readings[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._readings)

    def _display_frame(self) -> pd.DataFrame:
        """Show failures first, because a long table is cut off."""
        rank = {"degraded": 1, UNKNOWN: 2, NOT_BUILT: 3, "up": 4}
        return self.to_frame().loc[sorted(self, key=lambda name: rank.get(self[name].state, 0))]

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Draw one row per component with its state and detail, on `ax` or on a new figure."""
        require_modules("matplotlib")
        from matplotlib.figure import Figure

        from meshlab.views import style

        figure = Figure(figsize=(10.0, 0.6 + 0.3 * len(self._readings)), layout="constrained")
        axes = figure.add_subplot() if ax is None else ax
        for row, reading in enumerate(self._readings.values()):
            appearance = style.get_state_style(None if reading.state == UNKNOWN else State(reading.state))
            axes.barh(row, 1, color=appearance.colour, edgecolor=style.GRID_COLOUR)
            axes.text(0.5, row, reading.state, color=appearance.text, ha="center", va="center", size=9)
            detail = shorten(reading.detail, 105)
            axes.text(
                1.1,
                row,
                detail,
                color=style.MUTED_COLOUR,
                va="center",
                size=9,
                clip_on=True,
                parse_math=False,
            )
        axes.set_yticks(range(len(self._readings)), list(self._readings))
        axes.set(xlim=(-0.02, 8), ylim=(len(self._readings) - 0.5, -0.5), xticks=[], frame_on=False)
        axes.tick_params(length=0)
        axes.set_title(self.title, loc="left")
        return finish_plot(figure, ax, self.title)
