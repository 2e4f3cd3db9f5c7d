"""The offline examples of the last release's manual run. Those that today's manual repeats run in project/documents.

To record a release: PYTHONPATH=tests python tests/compat/test_released_examples.py TREE > examples.json
"""

from __future__ import annotations

import doctest
import json
import re
import shutil
import sys
from collections.abc import Iterator
from dataclasses import asdict, replace
from functools import partial
from pathlib import Path

import pytest

from support import doc_runner
from support.doc_snippets import ROOT, CodeBlock, parse_blocks, read_written_part

DATA = Path(__file__).parent / "data"
RECORDS = sorted(DATA.glob("*/examples.json"))
_HELP_EXAMPLE_PATTERN = re.compile(r"Example: `(meshlab (?!incident )[^`]+)`")
"""The examples of `incident` need a recording."""
_PAGES_WITH_OTHER_YAML = ("docs/contributing.md", "docs/faults.md")
_CONTRIBUTING_GUIDE = "docs/contributing.md"
"""Its examples are edits of meshlab's own source, which the promise to users does not cover."""
_REMOVED_PATTERN = re.compile(r"meshlab site |--(half-width|crews|open-psa)\b")
"""The changelog announces the removal of these features."""
_ANNOUNCED_CHANGES = {
    "]\n'degraded'": "]\n'up'",
    "set_sliders(workers=1)\n": "set_sliders(workers=1)\n>>> editor.adopt()\n",
    'steps["irreversible"]])': 'steps["irreversible"]])[-2:]',
}
"""The changelog announces that a chain which fails no requests is up, that an experiment must be adopted, and that
the erasure of an install disk is irreversible."""

pytestmark = [
    pytest.mark.long,
    pytest.mark.timeout(900),  # Kernels compile on first use.
]


def iter_examples(tree: Path) -> Iterator[CodeBlock]:
    """Yield the offline examples of a checkout. The Python blocks of a generated reference are only signatures."""
    for page in (tree / "README.md", *sorted((tree / "docs").rglob("*.md"))):
        name, text = page.relative_to(tree).as_posix(), page.read_text()
        languages = ("sh", "python") if name in _PAGES_WITH_OTHER_YAML else ("sh", "python", "yaml")
        blocks = [
            block for block in parse_blocks(name, read_written_part(page)) if block.language in languages
        ]
        blocks += [block for block in parse_blocks(name, text) if block.language == "pycon"]
        blocks += [
            CodeBlock(name, text.count("\n", 0, match.start()) + 1, "sh", match[1])
            for match in _HELP_EXAMPLE_PATTERN.finditer(text)
        ]
        yield from (block for block in blocks if block.language != "sh" or doc_runner.select_runnable(block))


def list_replaced_examples() -> list[tuple[str, CodeBlock]]:
    """Return each released example that today's manual lacks, once, with its release."""
    current = {block.text for block in iter_examples(ROOT)}
    examples = {
        entry["text"]: (record.parent.name, CodeBlock(**entry))
        for record in RECORDS
        for entry in json.loads(record.read_text())
        if not entry["text"].startswith("apiVersion:")  # Kubernetes reads it, not meshlab.
        and entry["document"] != _CONTRIBUTING_GUIDE
        and not _REMOVED_PATTERN.search(entry["text"])
    }
    return [example for text, example in examples.items() if text not in current]


def _continue_first_example(release: str, block: CodeBlock) -> CodeBlock:
    """The later examples of a README use the names that its first one defines."""
    if block.document != "README.md" or "import meshlab" in block.text:
        return block
    entries = json.loads((DATA / release / "examples.json").read_text())
    first = next(entry for entry in entries if entry["language"] == "python")
    return replace(block, text=f"{first['text']}\n{block.text}")


@pytest.mark.parametrize(
    ("release", "block"), list_replaced_examples(), ids=lambda value: getattr(value, "name", value)
)
def test_a_released_example_runs(release: str, block: CodeBlock, tmp_path, monkeypatch, capfd) -> None:
    if block.language == "yaml":
        return doc_runner.check_yaml_example(block, tmp_path)
    doc_runner.write_reader_files(tmp_path, monkeypatch)
    shutil.copy(DATA / release / "reference.yaml", "cluster.yaml")
    if block.language == "sh":
        doc_runner.run_shell_block(
            block, partial(doc_runner.run_command, monkeypatch=monkeypatch, capfd=capfd)
        )
    elif block.language == "python":
        doc_runner.run_snippet(_continue_first_example(release, block), monkeypatch)
    else:
        text = block.text
        for former, announced in _ANNOUNCED_CHANGES.items():
            text = text.replace(former, announced)
        session = doctest.DocTestParser().get_doctest(text, {}, block.name, block.document, block.line)
        assert not doctest.DocTestRunner().run(session).failed


def test_each_record_has_every_kind_of_example() -> None:
    languages = {
        record.parent.name: {entry["language"] for entry in json.loads(record.read_text())}
        for record in RECORDS
    }
    assert languages.keys() == {"2e8c3655"}
    assert all(found == {"sh", "python", "pycon", "yaml"} for found in languages.values())


if __name__ == "__main__":
    rows = (json.dumps(asdict(block)) for block in iter_examples(Path(sys.argv[1])))
    print("[\n" + ",\n".join(rows) + "\n]")
