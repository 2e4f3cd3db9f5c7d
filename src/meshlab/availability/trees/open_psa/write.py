"""Export a service's availability formula as a fault tree in Open-PSA XML, so that other tools can check the
results.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from xml.etree import ElementTree as xml

from meshlab.availability.trees.formula import AllOf, AnyOf, AtLeast, Formula, Works, list_events


def to_open_psa(formula: Formula, down: Mapping[str, float], name: str) -> str:
    """Return the XML fault tree of a formula's failure, with one basic event per component.

    `down` holds each component's unavailability, which defaults to 0. Names are converted to valid identifiers,
    and the original name goes into the label.
    """
    names = _IdentifierMap()
    root = xml.Element("opsa-mef")
    tree = xml.SubElement(root, "define-fault-tree", name=names.get(f"{name}-down"))
    gates: dict[Formula, str] = {}
    _write_gate(tree, formula, f"{name}-down-top", gates, names)
    data = xml.SubElement(root, "model-data")
    for component in list_events(formula):
        event = xml.SubElement(data, "define-basic-event", name=names.get(component))
        xml.SubElement(event, "label").text = component
        xml.SubElement(event, "float", value=repr(float(down.get(component, 0.0))))
    xml.indent(root)
    return '<?xml version="1.0" encoding="UTF-8"?>\n' + xml.tostring(root, encoding="unicode") + "\n"


class _IdentifierMap:
    """Assigns each name a unique, valid Open-PSA identifier."""

    def __init__(self) -> None:
        self._identifiers: dict[str, str] = {}
        self._taken: set[str] = set()

    def get(self, name: str) -> str:
        if name not in self._identifiers:
            base = re.sub(r"[^A-Za-z0-9]+", "_", name).strip("_") or "x"
            base = base if base[0].isalpha() else f"x_{base}"
            identifier = base
            number = 2
            while identifier in self._taken:
                identifier = f"{base}_{number}"
                number = number + 1
            self._taken.add(identifier)
            self._identifiers[name] = identifier
        return self._identifiers[name]


def _write_gate(
    tree: xml.Element, formula: Formula, name: str, gates: dict[Formula, str], names: _IdentifierMap
) -> str:
    """Write the gate for a formula's failure after its child gates, and return its identifier."""
    if formula in gates:
        return gates[formula]
    parts = (formula,) if isinstance(formula, Works) else formula.parts
    references = []
    for i, part in enumerate(parts, 1):
        if isinstance(part, Works):
            references.append(("basic-event", names.get(part.name)))
        else:
            references.append(("gate", _write_gate(tree, part, f"{name}-{i}", gates, names)))
    gates[formula] = names.get(name)
    gate = xml.SubElement(tree, "define-gate", name=gates[formula])
    match formula:
        case AllOf(()) | AnyOf(()):
            xml.SubElement(gate, "constant", value="false" if isinstance(formula, AllOf) else "true")
            return gates[formula]
        case AllOf() if len(parts) > 1:
            gate = xml.SubElement(gate, "or")
        case AnyOf() if len(parts) > 1:
            gate = xml.SubElement(gate, "and")
        case AtLeast(k, group):
            # Fewer than k of n parts work exactly when at least n - k + 1 have failed.
            gate = xml.SubElement(gate, "atleast", min=str(len(group) - k + 1))
        case _:
            pass
    for kind, reference in references:
        xml.SubElement(gate, kind, name=reference)
    return gates[formula]
