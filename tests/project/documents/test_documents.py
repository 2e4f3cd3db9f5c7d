"""Run the commands and snippets in the README and docs/, or parse those that cannot run here."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from collections.abc import Callable, Sequence
from dataclasses import asdict
from functools import partial
from pathlib import Path

import pytest
from command_tree import get_option_defaults, get_root_command, list_commands, parse

from meshlab import load
from meshlab.commands.incidents.group import DEFAULT_COMMAND
from meshlab.live.target import Target, TargetTimeouts
from support.doc_runner import (
    NEEDS_SYSTEMS,
    find_parse_only_words,
    run_command,
    run_shell_block,
    run_snippet,
    select_runnable,
    write_reader_files,
)
from support.doc_snippets import (
    DOCUMENTS,
    ROOT,
    CodeBlock,
    ShellCommand,
    find_block,
    find_blocks,
    iter_inline_code,
    split_commands,
)
from support.e2e_cluster import load_isolated_reference
from support.exports import save_without_backups

# Kernels compile on first use, which can take minutes on a busy machine.
pytestmark = pytest.mark.timeout(900)
LANGUAGES = {"sh", "dockerfile", "python", "yaml", "json", "hcl", "toml", "diff", "mermaid", "text"}
OTHER_PROGRAMS = {
    "make",
    "pip",
    "kubectl",
    "talosctl",
    "bao",
    "cp",
    "dask",
    "source",
    "cd",
    "kill",
    "tail",
    "umask",
}
SHELL = find_blocks("sh")
WALKTHROUGHS = ("README.md", "docs/core.md")
"""The pages whose blocks depend on each other. test_walkthroughs.py runs them in order."""
RUNNABLE = [block for block in SHELL if select_runnable(block) and block.document not in WALKTHROUGHS]
SNIPPETS = [block for block in find_blocks("python") if block.document not in WALKTHROUGHS]


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a folder with a reader's own files, and nothing from a checkout."""
    write_reader_files(tmp_path, monkeypatch)
    return tmp_path


@pytest.fixture
def run(monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]) -> Callable[[ShellCommand], str]:
    """A function that runs a command and returns its stdout. meshlab runs in-process."""
    return partial(run_command, monkeypatch=monkeypatch, capfd=capfd)


def test_blocks_declare_language() -> None:
    assert [block.name for block in find_blocks() if block.language not in LANGUAGES] == []


@pytest.mark.parametrize("document", DOCUMENTS, ids=lambda path: path.name)
def test_commands_are_fenced(document: Path) -> None:
    prose = re.sub(r"^```.*?^```$", "", document.read_text(), flags=re.M | re.S)
    assert re.findall(r"^    (?:meshlab|make|python|pip|from|import) .*", prose, re.M) == []


@pytest.mark.parametrize("block", SHELL, ids=lambda block: block.name)
def test_shell_commands_exist(block: CodeBlock) -> None:
    subprocess.run(["bash", "-n"], input=block.text, check=True, text=True, capture_output=True)
    for shell_command in split_commands(block.text):
        assert_command_exists(shell_command.words)


def assert_command_exists(words: Sequence[str]) -> None:
    """Check that a command's program and target exist, and that meshlab arguments parse."""
    name, *rest = words
    if name == "meshlab":
        assert parse(rest) in list_commands()
    elif name == "make":
        assert re.search(rf"^{rest[0]}:", (ROOT / "Makefile").read_text(), re.M), f"no target {rest[0]}"
    elif name == "pip":
        [extras] = re.findall(r"^[./][\w/]*\[([\w,]+)\]$", rest[1])  # a path: meshlab is not on PyPI
        for extra in extras.split(","):
            assert f"\n{extra} = [" in (ROOT / "pyproject.toml").read_text(), f"no extra {extra}"
    elif name in ("python", "python3.14"):
        assert rest[0] in ("-c", "-m") or (ROOT / rest[0]).exists(), f"no file {rest[0]}"
    else:
        assert name in OTHER_PROGRAMS or re.match(r"\w+=", name), f"{name}: add it to OTHER_PROGRAMS"


@pytest.mark.long
@pytest.mark.parametrize("block", RUNNABLE, ids=lambda block: block.name)
def test_every_command_runs(block: CodeBlock, folder: Path, run: Callable[[ShellCommand], str]) -> None:
    if "meshlab export" in block.text:
        save_without_backups("reference", folder / "cluster.yaml")
    run_shell_block(block, run)


def find_help_examples(name: str) -> list[tuple[str, ...]]:
    return [tuple(e.split()) for e in re.findall(r"Example: `(meshlab [^`]+)`", list_commands()[name].help)]


@pytest.mark.long
@pytest.mark.parametrize(
    "name",
    [name for name in list_commands() if not find_parse_only_words(name.split()) and "incident " not in name],
)
def test_help_examples_run(name: str, folder: Path, run: Callable[[ShellCommand], str]) -> None:
    """The examples of `incident` need a recording; the guide's examples run those commands on saved logs."""
    if name == "export":
        save_without_backups("reference", folder / "cluster.yaml")
    for words in find_help_examples(name):
        run(ShellCommand(words))


def test_exemptions_are_all_used() -> None:
    shown = [shell_command.words for block in SHELL for shell_command in split_commands(block.text)]
    help_examples = [words for name in list_commands() for words in find_help_examples(name)]
    assert (
        set().union(*(find_parse_only_words(words[1:]) for words in [*shown, *help_examples]))
        == NEEDS_SYSTEMS
    )
    assert {words[0] for words in shown} >= OTHER_PROGRAMS


def test_some_test_runs_every_shell_example() -> None:
    """Other files select an example by some of its words."""
    sources = "".join(path.read_text("utf-8") for path in (ROOT / "tests").rglob("test_*.py"))
    selected = []
    for words in re.findall(r'\b(?:read_example|run_example|run_script)\(\s*"([^"]+)"', sources):
        matches = [block for block in SHELL if words in block.text]
        assert len(matches) == 1, words
        selected += matches
    untested = [
        block.name
        for block in SHELL
        if select_runnable(block) != split_commands(block.text) and block not in selected
    ]
    assert untested == []


def test_inline_commands_exist() -> None:
    known = list_commands()
    global_options = set(get_option_defaults(get_root_command())) | {"--help", "-h", "--json"}
    invalid = []
    for document, code in iter_inline_code():
        words = code.split()
        if words[0] != "meshlab" or len(words) < 2 or not re.match(r"[a-z]", words[1]):
            continue
        name = next(
            (n for n in (" ".join(words[1:3]), words[1], f"{words[1]} {DEFAULT_COMMAND}") if n in known), ""
        )
        group = len(words) == 2 and words[1] in get_root_command().commands and not name
        flags = {word for word in words[2:] if re.match(r"--?[a-z]", word)}
        if not group and (not name or flags - set(get_option_defaults(known[name])) - global_options):
            invalid.append(f"{document}: {code}")
    assert invalid == []


def test_inline_scripts_and_targets_exist() -> None:
    mentioned = [code.split() for _, code in iter_inline_code() if re.match(r"(python|make) [a-z]", code)]
    assert mentioned
    for words in mentioned:
        assert_command_exists(words)


@pytest.mark.parametrize("block", SNIPPETS, ids=lambda block: block.name)
def test_every_snippet_runs(block: CodeBlock, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Plans are offline here; the next test uses the emulator."""
    run_snippet(block, monkeypatch)


@pytest.mark.long
@pytest.mark.nightly
@pytest.mark.embedded
def test_the_bring_up_snippet_runs_on_the_emulator(folder: Path) -> None:
    shutil.copy(load_isolated_reference(folder).origin, "cluster.yaml")
    try:
        exec(find_block("python", ".emulate()").text, {"__name__": "snippet"})
    finally:
        load("cluster.yaml").stop_emulator()


def test_every_page_named_in_the_source_exists() -> None:
    files = [
        path
        for top in ("src", "data", "pods", "scripts", "notebooks/source")
        for path in (ROOT / top).rglob("*")
        if path.suffix in (".py", ".yaml", ".csv")
    ]
    pattern = re.compile(r"docs/(?<![\w/-]docs/)(?:reference/)?[a-z-]+\.md")
    named = {(path.name, page) for path in files for page in pattern.findall(path.read_text())}
    assert named
    assert [(file, page) for file, page in sorted(named) if not (ROOT / page).exists()] == []


def test_no_page_refers_to_a_folder_beside_the_checkout() -> None:
    assert [
        page.name for page in (*DOCUMENTS, ROOT / "CHANGELOG.md") if "../shared" in page.read_text()
    ] == []


def test_example_target_file_shows_defaults(tmp_path: Path) -> None:
    block = find_block("json", '"patience"')
    file = tmp_path / "prod.json"
    file.write_text(block.text)
    target = Target.load(file)
    assert target.real
    assert json.loads(block.text)["patience"] == asdict(TargetTimeouts())
    assert target.timeouts == TargetTimeouts() == Target.load(_remove_patience(file)).timeouts


def _remove_patience(file: Path) -> Path:
    data = json.loads(file.read_text())
    del data["patience"]
    file.write_text(json.dumps(data))
    return file
