"""The messages in docs/troubleshooting.md are those of the product."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshlab.commands import cli
from support.doc_snippets import ROOT

MESSAGES = re.findall(r"(?m)^\| `([^`]+)` \|", (ROOT / "docs" / "troubleshooting.md").read_text())
SPEC = """meshlab: v1
name: tiny
sites: [{name: dc, network: 10.40.0.0/24}]
machines: [{name: cp, role: control-plane, site: dc, address: 10.40.0.11, memory: 64GiB}]
"""
FILES = {
    "tiny.yaml": SPEC,
    "misspelt.yaml": SPEC.replace("memory", "memroy"),
    "unversioned.yaml": SPEC.replace("meshlab: v1\n", ""),
    "pasted.yaml": SPEC.replace("name: tiny", "name:\N{NO-BREAK SPACE}tiny"),
    "usage.csv": "time,db disk (GB)\n01/02/2026,1\n01/03/2026,2\n",
    "support.zip.age": "age-encryption.org/v1\n-> X25519 a\n",
}
COMMANDS = {
    "unknown key … - did you mean …?": "review misspelt.yaml",
    "'meshlab' is missing in the spec": "review unversioned.yaml",
    "no-break space (U+00A0) in column …": "review pasted.yaml",
    "… is not in months": "capacity starter --horizon 12m",
    "the scenario does not apply to …": "simulate tiny.yaml --scenario cut-datacentre",
    "cannot compute availability: the spec has no services": "availability tiny.yaml",
    "the order of day and month in … is ambiguous": "capacity starter --usage usage.csv",
    "is encrypted with age": "triage support.zip.age",
    "no embedded cluster is up in …": "apply starter",
}
"""The command that prints each message. The others need a live system or another host."""


@pytest.mark.parametrize("message", COMMANDS, ids=COMMANDS.get)
def test_command_prints_the_documented_message(
    message: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    assert message in MESSAGES
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path / "state"))
    monkeypatch.setattr("sys.argv", ["meshlab", *COMMANDS[message].split()])
    with pytest.raises(SystemExit) as exit_info:
        cli.main()
    assert exit_info.value.code == 2
    assert re.search(re.escape(message).replace("…", ".+"), " ".join(capfd.readouterr().err.split()))


def find_strings(node: ast.AST) -> Iterator[str]:
    """Yield the string literals other than docstrings, with `…` for each formatted value."""
    if isinstance(node, ast.JoinedStr):
        yield "".join(part.value if isinstance(part, ast.Constant) else "…" for part in node.values)
    elif isinstance(node, ast.Constant):
        yield str(node.value)
    elif not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
        for child in ast.iter_child_nodes(node):
            yield from find_strings(child)


@pytest.mark.long
def test_other_messages_are_in_the_source() -> None:
    sources = [path.read_text() for path in (ROOT / "src").rglob("*.py")]

    def is_in_source(message: str) -> bool:
        words = sorted(re.findall(r"\w+", message), key=len, reverse=True)
        candidates = (source for source in sources if all(word in source for word in words))
        return any(message in text for source in candidates for text in find_strings(ast.parse(source)))

    others = [message for message in MESSAGES if message not in COMMANDS]
    assert len(others) > 10
    assert [message for message in others if not is_in_source(message)] == []
