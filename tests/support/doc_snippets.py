"""Extract code blocks, inline code and shell commands from the documentation."""

from __future__ import annotations

import doctest
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parents[2]
DOCUMENTS = (
    ROOT / "README.md",
    *sorted((ROOT / "docs").rglob("*.md")),
    *sorted((ROOT / "contributing").glob("*.md")),
)
OPERATORS = ("&&", "||", ";", ";;", "|", "&", "(", ")")
REDIRECTS = (">", "<")
MAKE_OPTIONS = (
    f"--file={ROOT / 'Makefile'}",
    f"VENV={sys.prefix}",
    f"--old-file={sys.prefix}/.ready",
    f"--old-file={sys.prefix}/.test-ready",
)
"""With these, `make` uses the current Python environment and installs nothing."""


@dataclass(frozen=True)
class CodeBlock:
    """One fenced block of a document."""

    document: str
    line: int
    language: str
    text: str

    @property
    def name(self) -> str:
        return f"{self.document}:{self.line}"


@dataclass(frozen=True)
class ShellCommand:
    """A simple command's words and its redirection target, if any."""

    words: tuple[str, ...]
    output: str = ""


def read_written_part(document: Path) -> str:
    """Return a page without its generated reference, whose examples run as doctests and help examples."""
    return document.read_text().partition("<!-- The rest is generated")[0]


def find_block(language: str, words: str) -> CodeBlock:
    """Return the only block in `language` that contains `words`."""
    [block] = [block for block in find_blocks(language) if words in block.text]
    return block


def find_blocks(language: str = "") -> list[CodeBlock]:
    """Return the fenced blocks of all documents, optionally filtered by language."""
    all_blocks = [
        block
        for document in DOCUMENTS
        for block in parse_blocks(document.relative_to(ROOT).as_posix(), read_written_part(document))
    ]
    return [block for block in all_blocks if block.language == language] if language else all_blocks


def parse_blocks(name: str, text: str) -> Iterator[CodeBlock]:
    """Yield the fenced blocks in the text of a document."""
    for match in re.finditer(r"^```(\w*)\n(.*?)^```$", text, re.M | re.S):
        line = text[: match.start()].count("\n") + 2
        yield CodeBlock(name, line, match[1], match[2])


def iter_inline_code() -> Iterator[tuple[str, str]]:
    """Yield the document name and text of each inline code span."""
    for document in DOCUMENTS:
        prose = re.sub(r"^```.*?^```$", "", read_written_part(document), flags=re.M | re.S)
        for code in re.findall(r"`([^`]+)`", prose):
            yield document.relative_to(ROOT).as_posix(), " ".join(code.split())


def split_commands(text: str) -> list[ShellCommand]:
    """Split shell text into simple commands, including those in `$(...)`."""
    parsed = []
    for line in text.replace("\\\n", " ").splitlines():
        words: list[str] = []
        output = ""
        lexer = shlex.shlex(line, posix=True, punctuation_chars=True)
        lexer.whitespace_split = True
        for token in [*lexer, ";"]:
            if token in OPERATORS:
                if words:
                    parsed.append(ShellCommand(tuple(words), output))
                words = []
                output = ""
            elif words and words[-1] in REDIRECTS:
                words.pop()
                output = token
            else:
                words.append(token)
    return parsed


def run(words: Sequence[str], *options: str) -> str:
    """Run a documented command, and approve its plan if it has one."""
    approval = ["--yes"] if words[1] in ("apply", "destroy") and "--approve" not in options else []
    environment = os.environ | {"PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
    result = subprocess.run([*words, *approval, *options], capture_output=True, text=True, env=environment)
    assert result.returncode == 0, f"{words}\n{result.stdout[-2000:]}{result.stderr[-2000:]}"
    return result.stdout


def read_example(words: str) -> list[tuple[str, ...]]:
    """Return the commands of the shell block that contains `words`."""
    return [command.words for command in split_commands(find_block("sh", words).text)]


def run_example(words: str) -> list[str]:
    """Run each command of the shell block that contains `words`, and return their outputs."""
    return [run(command) for command in read_example(words)]


def run_script(words: str, replacements: Mapping[str, str] | None = None) -> str:
    """Run the block that contains `words` in a shell, with the test's values in place of the example's."""
    script = find_block("sh", words).text
    for placeholder, value in (replacements or {}).items():
        assert placeholder in script
        script = script.replace(placeholder, value)
    return run(["bash", "-e", "-o", "pipefail", "-c", script])


def assert_matches(sample: str, printed: str) -> None:
    """Compare output with a documented sample, in which `...` stands for omitted text."""
    flags = doctest.ELLIPSIS | doctest.NORMALIZE_WHITESPACE
    assert doctest.OutputChecker().check_output(sample, printed, flags), f"the output is now:\n{printed}"
