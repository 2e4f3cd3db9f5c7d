"""The references cover every command, option, spec key, fault kind and public name."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from command_tree import GLOBAL_OPTIONS, get_option_defaults, get_root_command, list_commands, parse

import meshlab
from meshlab.model.spec.schemas.cluster import json_schema
from meshlab.simulate.scenario.kinds.table import KINDS
from support.doc_snippets import ROOT, iter_inline_code

COMMANDS = list_commands()
GROUPS = {
    name: command for name, command in get_root_command().commands.items() if hasattr(command, "commands")
}
HEADINGS = {"meshlab": get_root_command()} | {
    f"meshlab {name}": command for name, command in (COMMANDS | GROUPS).items()
}
OPTION = re.compile(r"(?<![\w-])--?[a-z][a-z-]*")
OTHER_PROGRAMS_OPTIONS = {
    "--allow-outage",
    "--bdd",
    "--probability",
    "-l",
    "--strict",
    "--nodekeyhex",
    "--use-user-role",
    "-p",
    "--ethstats",
    "--ip-masq-fully-random-disable",
    "-light-mode",
    "-rpc-url",
    "-option",
    "--token-id",
    "--immediate-shutdown",
    "--build-arg",
}


@pytest.fixture(scope="module")
def pages() -> dict[str, str]:
    return {page.stem: page.read_text() for page in (ROOT / "docs" / "reference").glob("*.md")}


@pytest.mark.long
@pytest.mark.parametrize(("columns", "cpu_count"), [(40, 1), (200, 64)])
def test_references_are_current_on_any_machine(columns: int, cpu_count: int, tmp_path: Path) -> None:
    environment = {
        **os.environ,
        "COLUMNS": str(columns),
        "HOME": str(tmp_path),
        "MESHLAB_STATE": str(tmp_path / "state"),
        "PYTHONHASHSEED": str(columns),
    }
    code = f"""
import os, runpy
os.cpu_count = lambda: {cpu_count}
os.sched_getaffinity = lambda pid: set(range({cpu_count}))
runpy.run_path({str(ROOT / "scripts" / "references.py")!r}, run_name="__main__")
"""
    command = [sys.executable, "-c", code, "--check"]
    result = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr


def test_references_contain_no_path_of_the_checkout(pages: dict[str, str]) -> None:
    assert [
        name for name, text in pages.items() if re.search(rf"{re.escape(str(ROOT))}/(src|data)", text)
    ] == []


def parse_tables(page: str, level: str) -> dict[str, list[list[str]]]:
    """Return the cells of the table rows under each heading of one level."""
    _, *parts = re.split(rf"(?m)^{level} (.+)$", page)
    return {
        heading: [row.split(" | ") for row in re.findall(r"(?m)^\| (`.*) \|$", body)]
        for heading, body in zip(parts[::2], parts[1::2], strict=True)
    }


def test_the_reference_has_every_command_and_no_other(pages: dict[str, str]) -> None:
    assert set(parse_tables(pages["cli"], "###")) == set(HEADINGS)


@pytest.mark.parametrize("name", HEADINGS)
def test_the_reference_has_arguments_options_and_defaults(name: str, pages: dict[str, str]) -> None:
    command = HEADINGS[name]
    rows = parse_tables(pages["cli"], "###")[name]
    listed = {flag: row[1] for row in rows for flag in OPTION.findall(row[0])}
    assert set(listed) == set(get_option_defaults(command)) - GLOBAL_OPTIONS
    for flag, cell in listed.items():
        if default := get_option_defaults(command)[flag]:
            assert cell == f"`{default}`"
    arguments = [parameter for parameter in command.params if parameter.param_type_name == "argument"]
    assert len([row for row in rows if not row[0].startswith("`-")]) == len(arguments)


def test_inline_options_exist() -> None:
    known = GLOBAL_OPTIONS.union(OTHER_PROGRAMS_OPTIONS, *map(get_option_defaults, HEADINGS.values()))
    client_options = "".join(file.read_text() for file in (ROOT / "data/chains").glob("*/programs.csv"))
    known |= set(OPTION.findall(re.sub(r'[,"=|]', " ", client_options)))
    snippets = [
        (page, code)
        for page, code in iter_inline_code()
        if code[0] == "-" or code.split()[0] in get_root_command().commands
    ]
    assert len(snippets) > 50
    assert [(page, code) for page, code in snippets if set(OPTION.findall(code)) - known] == []


def test_the_reference_describes_every_spec_key(pages: dict[str, str]) -> None:
    schema = json_schema()
    sections = parse_tables(pages["spec"], "##")
    assert [row[0] for rows in sections.values() for row in rows if not (row[1] and row[3])] == []
    keys = {heading: {row[0].strip("`") for row in rows} for heading, rows in sections.items()}
    listed = [*keys.values(), *(section_keys | keys["Common keys"] for section_keys in keys.values())]
    listed.append(keys["workloads"] | keys["applications"] | keys["Common keys"])
    for part in (schema, *schema["$defs"].values()):
        assert set(part["properties"]) in listed, part["title"]


def test_reference_lists_exports_and_results(pages: dict[str, str]) -> None:
    listed = set(re.findall(r"(?m)^### (\w+)$", pages["python"]))
    assert listed >= {*meshlab.__all__, "Simulation", "ClusterPlan", "Run", "Status"} - {"__version__"}


def test_the_reference_has_every_fault_kind(pages: dict[str, str]) -> None:
    rows = parse_tables(pages["scenario"], "##")["Fault kinds"]
    assert {row[0].strip("`").partition(":")[0] for row in rows} == set(KINDS)


@pytest.mark.parametrize("name", COMMANDS)
def test_command_help_has_valid_example(name: str) -> None:
    examples = re.findall(
        r"`meshlab ([^`]+)`", COMMANDS[name].help.partition("Example: ")[2].split("\n\n")[0]
    )
    assert examples, f"the docstring of {name} has no Example: `meshlab {name} ...`"
    assert name in [parse(example.split()) for example in examples]
