"""A notebook panel for choosing one episode (a separate period of symptoms) in imported logs and reading its
diagnosis.
"""

from collections.abc import Callable, Sequence

import ipywidgets as widgets

from meshlab.incident.episodes.selection import select
from meshlab.incident.report.from_logs.content import episode_line
from meshlab.incident.summary.records import Summary
from meshlab.views.diagnosis import render_diagnosis
from meshlab.views.panels.components.panel import Panel, synchronized


class EpisodePanel(Panel):
    """Choose an episode and read its diagnosis. `on_select` receives the summary of each chosen episode."""

    name = "meshlab-episode-panel"

    def __init__(self, summary: Summary, on_select: Callable[[Summary], None]) -> None:
        super().__init__()
        self._summary = summary
        self._on_select = on_select

    def html(self) -> str:
        """Return the static HTML shown in a saved notebook."""
        return render_diagnosis(self._summary)

    def _build(self) -> Sequence[widgets.Widget]:
        summary = self._summary
        picker = widgets.Dropdown(
            options=[(episode_line(summary, index), index) for index in range(len(summary.episodes))],
            value=summary.episode,
            description="episode",
            disabled=not summary.episodes,
            layout=widgets.Layout(width="98%"),
        )
        picker.observe(lambda change: self._select_episode(change["new"]), names="value")
        self._diagnosis = widgets.HTML()
        return [picker, self._diagnosis]

    @synchronized
    def _select_episode(self, index: int) -> None:
        self._summary = select(self._summary, index=index)
        self._on_select(self._summary)
        self._refresh()

    def _refresh(self) -> None:
        self._diagnosis.value = self.html()

    def __repr__(self) -> str:
        return f"EpisodePanel: {self._summary.headline}"
