"""Splitting Markdown into diagrams and prose."""

from __future__ import annotations

import pytest

from meshlab.importers.markdown import extract_diagrams

DRAWN = "flowchart TD\n  a --> b\n"


@pytest.mark.parametrize(
    ("document", "line"),
    [
        ("```mermaid\nflowchart TD\n  a --> b\n```\n", 2),
        ("words\n\n~~~ mermaid\nflowchart TD\n  a --> b\n~~~\n", 4),
        ("`````mermaid\nflowchart TD\n  a --> b\n`````\n", 2),
        ('```mermaid title="Machines" {#one}\nflowchart TD\n  a --> b\n```\n', 2),
        ("```{.mermaid width=400}\nflowchart TD\n  a --> b\n```\n", 2),
        ("1. The machines:\n\n   ```mermaid\n   flowchart TD\n     a --> b\n   ```\n", 4),
        ("> ```mermaid\n> flowchart TD\n>   a --> b\n> ```\n", 2),
        ("# Open\n```mermaid\nflowchart TD\n  a --> b\n", 3),
        ("a\r\n\r\n```mermaid\r\nflowchart TD\r\n  a --> b\r\n```\r\n", 4),
    ],
)
def test_commonmark_fences_are_found(document: str, line: int) -> None:
    [result] = extract_diagrams(document, "design.md").diagrams

    assert (result.text, result.line, result.kind) == (DRAWN, line, "flowchart")


@pytest.mark.parametrize(
    "document",
    [
        "# Words\n\nNo drawing; graph theory is another thing.\n",
        "```text\nflowchart TD\n```\n",
        "```mermaid-example\nflowchart TD\n```\n",
        "<!--\n```mermaid\nflowchart TD\n```\n-->\n",
        "    ```mermaid\n    flowchart TD\n    ```\n",
        "graph theory is what this is about, not mermaid\n",
    ],
)
def test_other_content_stays_in_prose(document: str) -> None:
    result = extract_diagrams(document, "design.md")

    assert result.diagrams == ()
    assert result.prose == document


def test_diagram_types_and_line_numbers() -> None:
    document = """First
```mermaid
%% who
sequenceDiagram
```
between
```mermaid
architecture-beta
```
```mermaid
---
title: x
---
C4Context
```
last"""

    result = extract_diagrams(document, "design.md")

    assert [(d.kind, d.line) for d in result.diagrams] == [
        ("sequenceDiagram", 3),
        ("architecture-beta", 8),
        ("C4Context", 11),
    ]
    assert [(n, line) for n, line in enumerate(result.prose.split("\n"), 1) if line] == [
        (1, "First"),
        (6, "between"),
        (16, "last"),
    ]


@pytest.mark.parametrize(
    ("text", "file", "kind"),
    [
        ("flowchart TD\na\n", "design.md", "flowchart"),
        ("graph LR; a-->b", "design.txt", "flowchart"),
        ('%%{init: {"theme": "dark"}}%%\nflowchart-elk\na\n', "", "flowchart"),
        ("---\ntitle: x\n---\narchitecture-beta\n", "", "architecture-beta"),
        ("Not a diagram, but named like one", "design.mmd", ""),
    ],
)
def test_standalone_diagram_file(text: str, file: str, kind: str) -> None:
    result = extract_diagrams(text, file)

    assert [(d.text, d.line, d.kind) for d in result.diagrams] == [(text, 1, kind)]
    assert result.prose == ""
