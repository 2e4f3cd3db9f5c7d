"""Exchange monotone fault trees with other tools, in the XML of the Open-PSA Model Exchange Format.

A fault tree says when a service fails, and a formula says when it works. So AND and OR swap, and at least k of n
parts work unless at least n - k + 1 have failed.
"""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from xml.etree import ElementTree as xml

from meshlab.simulate.availability.trees.formula import (
    AllOf,
    Formula,
    Works,
    at_least,
    get_threshold,
    list_events,
)
from support import needs
from support.clock import WAIT_TIMEOUT_S


def read_fault_tree(file: Path) -> tuple[Formula, dict[str, float]]:
    """Return the formula that holds unless the top event occurs, and the probability of each basic event."""
    root = xml.parse(file).getroot()
    gates = {gate.attrib["name"]: gate[0] for gate in root.iter("define-gate")}
    [top] = gates.keys() - {reference.attrib["name"] for reference in root.iter("gate")}

    @cache
    def convert(element: xml.Element) -> Formula:
        match element.tag:
            case "basic-event":
                return Works(element.attrib["name"])
            case "gate":
                return convert(gates[element.attrib["name"]])
            case "and":
                fatal_count = len(element)
            case "or":
                fatal_count = 1
            case "atleast":
                fatal_count = int(element.attrib["min"])
            case _:
                raise ValueError(f"{file}: <{element.tag}> is not supported")
        return at_least(len(element) - fatal_count + 1, map(convert, element))

    events = root.iter("define-basic-event")
    return convert(gates[top]), {event.attrib["name"]: float(event[0].attrib["value"]) for event in events}


def write_fault_tree(file: Path, formula: Formula, down: Mapping[str, float]) -> None:
    """Write the fault tree of a formula. The format restricts names, so events and gates are numbered."""
    root = xml.Element("opsa-mef")
    tree = xml.SubElement(root, "define-fault-tree", name="service")

    @cache
    def define(part: Formula) -> xml.Element:
        """Add the definition of an event or gate to the tree, and return a reference to it."""
        if isinstance(part, Works):
            name = f"e{events.index(part.name)}"
            event = xml.SubElement(tree, "define-basic-event", name=name)
            xml.SubElement(event, "float", value=str(down.get(part.name, 0.0)))
            return xml.Element("basic-event", name=name)
        arguments = [define(argument) for argument in part.parts]
        name = f"g{len(tree)}"
        gate = xml.SubElement(tree, "define-gate", name=name)
        gate.append(_connect(arguments, fatal_count=len(arguments) - get_threshold(part) + 1))
        return xml.Element("gate", name=name)

    events = list_events(formula)
    define(AllOf((formula,)))  # The top must be a gate, even if the formula is one event.
    xml.ElementTree(root).write(file)


def _connect(arguments: list[xml.Element], fatal_count: int) -> xml.Element:
    """Return the element that is true if `fatal_count` of the arguments are. SCRAM demands the simplest form."""
    if not arguments:
        return xml.Element("constant", value="false" if fatal_count else "true")
    if len(arguments) == 1:
        return arguments[0]
    if fatal_count == 1:
        connective = xml.Element("or")
    elif fatal_count == len(arguments):
        connective = xml.Element("and")
    else:
        connective = xml.Element("atleast", min=str(fatal_count))
    connective.extend(arguments)
    return connective


def run_scram(file: Path) -> xml.Element:
    """Return SCRAM's report on a fault tree, with exact probabilities, cut sets and importance measures."""
    if shutil.which("scram") is None:
        needs.skip("SCRAM")
    command = ["scram", "--bdd", "--probability", "1", "--importance", "1", str(file)]
    process = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_TIMEOUT_S)
    assert process.returncode == 0, process.stderr
    return xml.fromstring(process.stdout)
