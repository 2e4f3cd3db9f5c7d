"""Let gitleaks judge the masking: make up a secret for each of its rules, ingest them, and count what it still finds.

The secrets are drawn from the rules' own regexes, and only those that gitleaks finds in the input count. About half of
the rules match a value after a vendor's name. So there are two runs: one with a name as in a configuration, such as
``HEROKU_API_KEY``, and one with the vendor's name alone. The exit code is 1 if the first run leaves a finding.

Go downloads and builds gitleaks, unless ``--gitleaks`` names the program.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import re
import string
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path
from re import _parser  # type: ignore[attr-defined]
from typing import Any

MODULE = "github.com/zricethezav/gitleaks/v8@v8.30.1"
ATTEMPTS = 12
"""A drawn value may have too little entropy for its rule, or contain one of gitleaks's stop words."""
ALPHANUMERIC = string.ascii_letters + string.digits
CATEGORIES = {"CATEGORY_DIGIT": string.digits, "CATEGORY_WORD": ALPHANUMERIC + "_", "CATEGORY_SPACE": " "}
NAME_FILLER = r"(?:[ \t\w.-]{0,20})"
"""The part of a rule that allows any text between a vendor's name and the assignment."""
FILE_NAMES = ("app.log", "app.yaml", "app.tf", "app.php", "nuget.config")

Finding = dict[str, Any]


def draw_text(nodes: Any, rng: random.Random, mixes_case: bool) -> str:
    """Return a text that a parsed regex matches. Optional text is left out."""
    parts = []
    for operator, argument in nodes:
        match str(operator):
            case "LITERAL":
                parts.append(chr(argument))
            case "ANY" if len(nodes) > 1:  # The rules do not escape the dots of host names.
                parts.append(".")
            case "ANY" | "NOT_LITERAL":
                parts.append(rng.choice(ALPHANUMERIC))
            case "IN":
                character = rng.choice(list_characters(argument))
                parts.append(character.upper() if mixes_case and rng.random() < 0.5 else character)
            case "BRANCH":
                parts.append(draw_text(rng.choice(argument[1]), rng, mixes_case))
            case "SUBPATTERN":
                parts.append(draw_text(argument[3], rng, mixes_case))
            case "MIN_REPEAT" | "MAX_REPEAT":
                least, most, body = argument
                count = rng.randint(least, min(most, least + 24)) if least else 0
                parts += [draw_text(body, rng, mixes_case) for _ in range(count)]
    return "".join(parts)


def list_characters(members: Any) -> str:
    characters = ""
    for operator, argument in members:
        match str(operator):
            case "NEGATE":
                return ALPHANUMERIC
            case "LITERAL":
                characters += chr(argument)
            case "RANGE":
                characters += "".join(map(chr, range(argument[0], argument[1] + 1)))
            case "CATEGORY":
                characters += CATEGORIES.get(str(argument), ALPHANUMERIC)
    return " " if characters.isspace() else characters


def draw_secret(rule: dict[str, Any], rng: random.Random, is_named: bool) -> str:
    """Return a text that the rule's regex matches. With `is_named`, a name ends as the rule's ID does."""
    purpose = "_".join(rule["id"].split("-")[1:][-2:]) if is_named else ""
    regex = rule["regex"].replace(NAME_FILLER, f"_{purpose}" if purpose else "")
    mixes_case = "(?i" in regex and rng.random() < 0.5
    regex = regex.replace("(?i)", "").replace("[[:alnum:]]", "[A-Za-z0-9]")
    text = draw_text(_parser.parse(regex), rng, mixes_case)
    # gitleaks applies a rule only to a text that has one of its keywords.
    has_keyword = any(keyword in text.lower() for keyword in rule["keywords"])
    return text if has_keyword else f"{text}\n# {rule['keywords'][0]}"


def scan(gitleaks: str, folder: Path) -> list[Finding]:
    command = [gitleaks, "dir", ".", "--exit-code=0", "--report-format=json", "--report-path=-"]
    findings: list[Finding] = json.loads(
        subprocess.run(command, cwd=folder, check=True, capture_output=True).stdout
    )
    return findings


def plant_secrets(
    gitleaks: str, rules: list[dict[str, Any]], folder: Path, seed: int, is_named: bool
) -> dict[str, Finding]:
    """Leave one file for each rule in a folder, and return what gitleaks finds in it, by rule."""
    rng = random.Random(seed)
    for rule in rules:
        name = next(name for name in FILE_NAMES if re.search(rule.get("path", ""), name))
        for attempt in range(ATTEMPTS):
            path = folder / rule["id"] / str(attempt) / name
            path.parent.mkdir(parents=True)
            prefix = "2026-12-14T09:12:00Z error: cannot use " if name == FILE_NAMES[0] else ""
            path.write_text(f"{prefix}{draw_secret(rule, rng, is_named)}\n")
    findings = sorted(scan(gitleaks, folder), key=lambda finding: finding["File"])
    planted = {one["RuleID"]: one for one in findings if Path(one["File"]).parts[0] == one["RuleID"]}
    kept = {folder / finding["File"] for finding in planted.values()}
    for path in set(folder.glob("*/*/*")) - kept:
        path.unlink()
    return planted


def judge(gitleaks: str, rules: list[dict[str, Any]], seed: int, is_named: bool) -> int:
    """Print the result of one run, and return the number of findings in the folder and the report."""
    with tempfile.TemporaryDirectory() as directory:
        evidence, incident, report = (Path(directory, name) for name in ("evidence", "incident", "report"))
        planted = plant_secrets(gitleaks, rules, evidence, seed, is_named)
        report.mkdir()
        for arguments in (
            ("ingest", evidence, "-o", incident),
            ("explain", incident, "--report", report / "report.html"),
        ):
            subprocess.run([sys.executable, "-m", "meshlab", "incident", *arguments], capture_output=True)
        copies = {rule: incident / "sources" / one["File"] for rule, one in planted.items()}
        if not (report / "report.html").exists() or not any(map(Path.exists, copies.values())):
            sys.exit("The evidence could not be ingested and reported.")
        # The index has the SHA-256 of each copy, and a folder's name alone can make a rule match that.
        digests = {row["sha256"] for row in json.loads((incident / "sources.json").read_text())["sources"]}
        in_folder = [one for one in scan(gitleaks, incident) if one["Secret"] not in digests]
        in_report = scan(gitleaks, report)
        stored = "".join(path.read_text() for path in copies.values() if path.exists())
    readable = [rule for rule, finding in planted.items() if finding["Secret"] in stored]
    print(f"Seed {seed}, {'with names as in a configuration' if is_named else 'with bare vendor names'}:")
    print(
        f"  input: {len(planted)} of {len(rules)} rules;",
        "not",
        *sorted({r["id"] for r in rules} - {*planted}),
    )
    for place, findings in (("folder", in_folder), ("report", in_report)):
        found = sorted({finding["RuleID"] for finding in findings})
        print(f"  {place}: {len(findings)} findings of {len(found)} rules", *found)
    print(f"  stored unchanged: {len(readable)}", *readable)
    return len(in_folder) + len(in_report)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--gitleaks", help=f"a build of {MODULE}")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        module = json.loads(
            subprocess.check_output(["go", "mod", "download", "-json", MODULE], cwd=directory)
        )
        if not options.gitleaks:
            subprocess.run(["go", "install", MODULE], env=os.environ | {"GOBIN": directory}, check=True)
        gitleaks = options.gitleaks or str(Path(directory, "gitleaks"))
        config = tomllib.loads(Path(module["Dir"], "config", "gitleaks.toml").read_text())
        rules = [rule for rule in config["rules"] if "regex" in rule]
        findings = judge(gitleaks, rules, options.seed, is_named=True)
        judge(gitleaks, rules, options.seed, is_named=False)
    return int(findings > 0)


if __name__ == "__main__":
    sys.exit(main())
