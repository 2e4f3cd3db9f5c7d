"""Tests for the notebook log viewer."""

from __future__ import annotations

import json
from html.parser import HTMLParser
from pathlib import Path

from meshlab.incident.pipeline import analyse_files
from meshlab.views.panels.lines import LinesPanel

HOSTILE = '"></iframe></script><img src=x onerror=alert(1)>'


class _TagCollector(HTMLParser):
    def __init__(self, text: str) -> None:
        super().__init__()
        self.tags: list[tuple[str, dict[str, str | None]]] = []
        self.feed(text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append((tag, dict(attrs)))


def test_log_markup_is_escaped_and_sandboxed(tmp_path: Path) -> None:
    log = tmp_path / "etcd-master-1.log"
    record = {
        "level": "warn",
        "ts": "2026-03-01T10:00:00.000Z",
        "caller": "etcdserver/util.go:1",
        "msg": HOSTILE,
    }
    log.write_text(json.dumps(record) + "\n")
    analyse_files([log], tmp_path / "incident")
    panel = LinesPanel(tmp_path / "incident")

    assert "master-1" in panel.html()
    _, frame = panel.widget().children
    (theme_tag, _), (tag, attributes) = _TagCollector(frame.value).tags
    assert (theme_tag, tag, attributes["sandbox"]) == ("style", "iframe", "allow-scripts")
    page = attributes["srcdoc"] or ""
    assert "onerror=alert(1)" in page, "the line is there"
    assert "img" not in [tag for tag, _ in _TagCollector(page).tags]
