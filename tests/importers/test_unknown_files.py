"""Format detection, and the errors for unsupported files."""

from __future__ import annotations

from pathlib import Path

import pytest

from fakes.amber import TEMPLATE
from meshlab.importers import import_design
from meshlab.importers.table import detect_format
from meshlab.model import InputError


@pytest.mark.parametrize(
    ("text", "what"),
    [
        ("services:\n  web: {image: shop}\n", "YAML in an unknown format"),
        ("replicaCount: 2\n", "Helm values"),
        ('{"a": 1}', "JSON in an unknown format"),
        ("<mxfile/>", "XML"),
        ("digraph g {\n  a -> b\n}\n", "a Graphviz diagram"),
        ("meshlab: v1\nname: x\n", "a meshlab spec"),
    ],
)
def test_unsupported_file_error_names_its_format(text: str, what: str, tmp_path: Path) -> None:
    (tmp_path / "file").write_text(text)
    with pytest.raises(InputError, match=f"looks like {what}") as caught:
        import_design(tmp_path / "file")
    assert "known: an Omni cluster template (YAML), " in str(caught.value)


def test_markdown_quoting_a_config_is_a_diagram(tmp_path: Path) -> None:
    text = "# Ours\n```mermaid\nflowchart TD\nworker-1\n```\n```yaml\nmachine:\n  type: worker\n```\n"
    (tmp_path / "file").write_text(text)

    assert [m.name for m in import_design(tmp_path / "file").topology.machines] == ["worker-1"]


def test_format_is_detected_from_content(tmp_path: Path) -> None:
    for text, name in (
        (TEMPLATE, "an Omni cluster template (YAML)"),
        ("a: 1\n", ""),
        ("meshlab: v1\nmachine:\n", ""),
    ):
        (tmp_path / "file").write_text(text)
        assert detect_format(tmp_path / "file") == name
