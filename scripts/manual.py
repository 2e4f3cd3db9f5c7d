"""MkDocs hook that adds the pages and notebooks kept outside docs/ to the manual."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Any

from mkdocs.structure.files import File, Files

ROOT = Path(__file__).resolve().parent.parent
DOCS = ROOT / "docs"
OUTSIDE = {
    ROOT / "README.md": "index.md",
    ROOT / "CHANGELOG.md": "changelog.md",
    ROOT / "SECURITY.md": "security.md",
    ROOT / "data" / "README.md": "data-sources.md",
    **{notebook: notebook.name for notebook in sorted((ROOT / "notebooks").glob("*.ipynb"))},
}


def on_files(files: Files, config: Any) -> Files:
    """Add the pages in `OUTSIDE` to the site."""
    for source, name in OUTSIDE.items():
        files.append(File.generated(config, name, content=_rewrite_links(source)))
    return files


def _rewrite_links(source: Path) -> str:
    def relink(match: re.Match[str]) -> str:
        target = (source.parent / match[0]).resolve()
        return OUTSIDE.get(target) or os.path.relpath(target, DOCS)

    return re.sub(r"(?<=\]\()[\w./-]+(?=[)#])", relink, source.read_text(encoding="utf-8"))
