"""A notebook panel that embeds the interactive log viewer."""

from collections.abc import Sequence
from html import escape
from pathlib import Path

import ipywidgets as widgets

from meshlab.base.reporting.blocks import Section
from meshlab.incident.report.blocks import Page
from meshlab.incident.report.html import html
from meshlab.incident.report.lines import EVERY_LINE, lines
from meshlab.views.log_viewer.viewer import load_viewer_script, render_log_viewer
from meshlab.views.panels.components.panel import Panel

_THEME_CSS = (
    ".meshlab-lines-panel iframe { color-scheme: light; }"
    ' :is(body[data-jp-theme-light="false"], body.vscode-dark) .meshlab-lines-panel iframe { color-scheme: dark; }'
)
"""A frame's ``prefers-color-scheme`` follows its element, so this makes it follow the notebook's theme."""


class LinesPanel(Panel):
    """Search and zoom through an incident's logs, in a sandboxed frame.

    Raises
    ------
    InputError
        The directory has no log store.
    """

    name = "meshlab-lines-panel"

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self._log_data = lines(folder)

    def html(self) -> str:
        """Return the static HTML shown in a saved notebook."""
        if not self._log_data:
            return "<p>No log record has a usable timestamp.</p>"
        components = escape(", ".join(self._log_data["parts"]))
        return f"<p>{self._log_data['total']:,} timestamped log records from {components}.</p>"

    def _build(self) -> Sequence[widgets.Widget]:
        if not self._log_data:
            return [widgets.HTML(self.html())]
        page = Page("Log explorer", "", (Section("All logs on one timeline", (EVERY_LINE,)),))
        document = escape(
            html(page, {"lines": render_log_viewer(self._log_data)}, load_viewer_script()), quote=True
        )
        style = 'style="width:100%;height:900px;border:0"'
        return [
            widgets.HTML(
                f"<style>{_THEME_CSS}</style>"
                f'<iframe title="log explorer" sandbox="allow-scripts" {style} srcdoc="{document}"></iframe>'
            )
        ]

    def __repr__(self) -> str:
        return f"LinesPanel of {self._log_data.get('total', 0):,} lines"
