"""Run the commands and snippets in the README and docs/, or parse those that cannot run here."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import zipfile
from collections.abc import Callable, Sequence
from dataclasses import asdict
from pathlib import Path
from unittest.mock import create_autospec

import pytest
from command_tree import get_option_defaults, get_root_command, list_commands, parse

from fakes import amber, sample_evidence
from meshlab import Cluster, cli, load
from meshlab.api.provisioning.plans import ClusterPlan
from meshlab.api.provisioning.runs import Run
from meshlab.cli import GROUPS
from meshlab.commands.incidents.group import DEFAULT_COMMAND
from meshlab.live.target import Target, TargetTimeouts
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

# Kernels compile on first use, which can take minutes on a busy machine.
pytestmark = pytest.mark.timeout(900)
LANGUAGES = {"sh", "dockerfile", "python", "yaml", "json", "toml", "diff", "mermaid", "text"}
NEEDS_SYSTEMS = {
    *("emulate", "plan", "doctor", "apply", "destroy", "drift", "status", "pause", "media", "snapshot"),
    *(
        "credentials",
        "backup",
        "restore",
        "share",
        "journal",
        "observe",
        "calibrate",
        "demo",
        "lab",
        "validate",
    ),
    *("incident collect", "incident watch", "incident serve", "incident incident"),
    *("--from-cluster", "--live", "--scheduler"),
}
"""Commands and options that need a cluster, a recording or a server.

Other test files run their examples in the guides. Their examples in `--help` are only parsed.
"""
OTHER_PROGRAMS = {"make", "pip", "kubectl", "talosctl", "bao", "cp", "dask", "source", "cd", "kill", "tail"}
FAST_ARGUMENTS = {
    "simulate": ("--replicates", "2"),
    "latency": ("--samples", "100"),
    "capacity": ("--samples", "100"),
    "cost": ("--samples", "100"),
    "explore": ("--samples", "200"),
    "report": ("--samples", "100"),
    "site": ("--samples", "100"),
}
FAST_OPTION_VALUES = {"--half-width": "50%", "--samples": "1000"}
SMALL_SEARCH = ("--vary", "masters=3")
"""Replaces the default search over all design options."""


def add_fast_options(words: Sequence[str]) -> list[str]:
    """Append options that make a command finish in seconds."""
    command, *rest = words
    overrides = list(FAST_ARGUMENTS.get(command, ()))
    for option, value in FAST_OPTION_VALUES.items():
        if option in rest and option not in overrides:
            overrides += [option, value]
    if command == "explore" and "--vary" not in rest:
        overrides += SMALL_SEARCH
    return [command, *rest, *overrides]


def find_parse_only_words(words: Sequence[str]) -> set[str]:
    """Return the entries of `NEEDS_SYSTEMS` that apply to a command."""
    options = [word for word in words if word.startswith("--")]
    return {*words[:1], " ".join(words[:2]), *options} & NEEDS_SYSTEMS


def select_runnable(block: CodeBlock) -> list[ShellCommand]:
    """Return a block's runnable commands. Python commands run only if nothing before them was skipped."""
    run = []
    skipped_any = False
    for shell_command in split_commands(block.text):
        is_runnable = shell_command.words[0] == "meshlab" and not find_parse_only_words(
            shell_command.words[1:]
        )
        python = shell_command.words[0] == "python" and shell_command.words[1:3] != ("-m", "venv")
        if is_runnable or shell_command.words[0] == "cd" or (python and not skipped_any):
            run.append(shell_command)
        else:
            skipped_any = True
    return run


SHELL = find_blocks("sh")
RUNNABLE = [block for block in SHELL if select_runnable(block)]


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a folder with a reader's own files, and nothing from a checkout."""
    shutil.copytree(ROOT / "data" / "scenarios", tmp_path / "scenarios")
    shutil.copy(ROOT / "data" / "reference.yaml", tmp_path / "cluster.yaml")
    shutil.copy(ROOT / "data" / "reference.yaml", tmp_path / "main.yaml")
    shutil.copy(ROOT / "tests" / "commands" / "own-design.yaml", tmp_path / "cheaper.yaml")
    shutil.copy(ROOT / "tests" / "data" / "design.md", tmp_path / "design.md")
    (tmp_path / "pair.yaml").write_text(find_block("yaml", "two-things-at-once").text)
    (tmp_path / "talconfig.yaml").write_text(TALCONFIG)
    (tmp_path / "tree.xml").write_text(TREE)
    (tmp_path / "cluster-template.yaml").write_text(amber.TEMPLATE)
    (tmp_path / "tfplan.json").write_text(amber.render_terraform_state(amber.make_terraform_resources()))
    (tmp_path / "cluster.json").write_text(amber.render_cluster_objects())
    for name in ("yesterday.zip", "now.zip"):
        with zipfile.ZipFile(tmp_path / name, "w") as archive:
            archive.write(tmp_path / "cluster.json", "cluster.json")
    sample_evidence.write_evidence(tmp_path / "saved")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path / "state"))
    return tmp_path


TALCONFIG = """clusterName: prod
endpoint: https://192.168.1.10:6443
nodes:
  - {hostname: cp-1, ipAddress: 192.168.1.10, controlPlane: true, installDisk: /dev/sda}
"""
TREE = """<opsa-mef>
<define-fault-tree name="two-of-three"><define-gate name="top"><atleast min="2">
<basic-event name="a"/><basic-event name="b"/><basic-event name="c"/></atleast></define-gate></define-fault-tree>
<model-data>
<define-basic-event name="a"><float value="0.01"/></define-basic-event>
<define-basic-event name="b"><float value="0.02"/></define-basic-event>
<define-basic-event name="c"><float value="0.03"/></define-basic-event>
</model-data>
</opsa-mef>
"""


@pytest.fixture
def run(monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]) -> Callable[[ShellCommand], str]:
    """A function that runs a command and returns its stdout. meshlab runs in-process."""

    def run_command(shell_command: ShellCommand) -> str:
        program, *rest = shell_command.words
        if program == "cd":
            os.chdir(*rest)
            return ""
        if program == "python":
            return subprocess.run([sys.executable, *rest], check=True, capture_output=True, text=True).stdout
        monkeypatch.setattr(sys, "argv", ["meshlab", *add_fast_options(rest)])
        capfd.readouterr()
        with pytest.raises(SystemExit) as exit_info:
            cli.main()
        out, err = capfd.readouterr()
        # The reference design has a deliberate error, so `review` exits with 1.
        allowed_codes = (0, 1) if rest[:1] == ["review"] else (0,)
        assert exit_info.value.code in allowed_codes, f"{' '.join(shell_command.words)}\n{err[-2000:]}"
        if shell_command.output:
            Path(shell_command.output).write_text(out)
        return out

    return run_command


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
        assert parse(rest) in list_commands(), "use the current name, not a hidden alias"
    elif name == "make":
        assert re.search(rf"^{rest[0]}:", (ROOT / "Makefile").read_text(), re.M), f"no target {rest[0]}"
    elif name == "pip":
        [extras] = re.findall(r"^[./][\w/]*\[([\w,]+)\]$", rest[1])  # a path: meshlab is not on PyPI
        for extra in extras.split(","):
            assert f"\n{extra} = [" in (ROOT / "pyproject.toml").read_text(), f"no extra {extra}"
    elif name == "python":
        assert rest[0] in ("-c", "-m") or (ROOT / rest[0]).exists(), f"no file {rest[0]}"
    else:
        assert name in OTHER_PROGRAMS or re.match(r"\w+=", name), f"{name}: add it to OTHER_PROGRAMS"


@pytest.mark.long
@pytest.mark.parametrize("block", RUNNABLE, ids=lambda block: block.name)
def test_every_command_runs(block: CodeBlock, folder: Path, run: Callable[[ShellCommand], str]) -> None:
    if "incident cause" in block.text:
        run(ShellCommand(("meshlab", "incident", "ingest", "saved", "-o", "night")))
    for shell_command in select_runnable(block):
        run(shell_command)


def find_help_examples(name: str) -> list[tuple[str, ...]]:
    return [tuple(e.split()) for e in re.findall(r"Example: `(meshlab [^`]+)`", list_commands()[name].help)]


@pytest.mark.long
@pytest.mark.parametrize(
    "name",
    [name for name in list_commands() if not find_parse_only_words(name.split()) and "incident " not in name],
)
def test_help_examples_run(name: str, folder: Path, run: Callable[[ShellCommand], str]) -> None:
    """The examples of `incident` need a recording; the guide's examples run those commands on saved logs."""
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
    """Other files select an example by some of its words, except that test_tutorial.py follows its page."""
    sources = "".join(path.read_text("utf-8") for path in (ROOT / "tests").rglob("test_*.py"))
    selected = []
    for words in re.findall(r'\b(?:read_example|run_example|run_script)\(\s*"([^"]+)"', sources):
        matches = [block for block in SHELL if words in block.text]
        assert len(matches) == 1, words
        selected += matches
    untested = [
        block.name
        for block in SHELL
        if select_runnable(block) != split_commands(block.text)
        and block not in selected
        and block.document != "docs/tutorial.md"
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
        group = len(words) == 2 and any(words[1] in groups for groups in GROUPS.values())
        flags = {word for word in words[2:] if re.match(r"--?[a-z]", word)}
        if not group and (not name or flags - set(get_option_defaults(known[name])) - global_options):
            invalid.append(f"{document}: {code}")
    assert invalid == []


def test_inline_scripts_and_targets_exist() -> None:
    mentioned = [code.split() for _, code in iter_inline_code() if re.match(r"(python|make) [a-z]", code)]
    assert mentioned
    for words in mentioned:
        assert_command_exists(words)


@pytest.mark.parametrize("block", find_blocks("python"), ids=lambda block: block.name)
def test_every_snippet_runs(block: CodeBlock, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Plans are offline here and only the signatures of a run are checked; the next test uses the emulator."""
    run = create_autospec(Run, instance=True)
    run.resume.return_value = run
    monkeypatch.setattr(Cluster, "emulate", lambda cluster: cluster)
    monkeypatch.setattr(ClusterPlan, "apply", create_autospec(ClusterPlan.apply, return_value=run))
    exec(compile(block.text, block.name, "exec"), {"__name__": "snippet"})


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
        for top in ("src", "data", "scripts", "notebooks/source")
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
