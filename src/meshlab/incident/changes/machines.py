"""Find changes to machines in their logs and Talos resources: boots, new versions and extra arguments."""

import re
from collections.abc import Iterator, Sequence

from meshlab.base.errors import InputError
from meshlab.base.masking.text import mask_arguments
from meshlab.base.parsing import YAML_LIMITS, parse_yaml_documents, read_text
from meshlab.base.parsing.coercion import as_mapping, as_strings, dig
from meshlab.importers.snapshot.changes.interface import ObjectChange
from meshlab.importers.snapshot.health import unix_time
from meshlab.incident.collect.files.source import EvidenceFile
from meshlab.incident.detect.bursts import group_bursts
from meshlab.incident.detect.changes import detect_upgrades
from meshlab.incident.detect.interface import Evidence

SAME_BOOT_S = 180.0
"""The kernel, the journal and the kubelet report one boot within this time."""
_PROGRAMS = {
    "apiserver": "kube-apiserver",
    "controllermanager": "kube-controller-manager",
    "scheduler": "kube-scheduler",
}
_CONFIG_FILE_PATTERN = re.compile(rf"/({'|'.join(_PROGRAMS)})configs\.[\w.]*yaml$", re.IGNORECASE)


def iter_machine_changes(evidence: Evidence, known: Sequence[ObjectChange]) -> Iterator[ObjectChange]:
    """Yield the logged boots and version changes, except the reboots that are already `known`."""
    reboots = [(change.key[2], change.at or 0.0) for change in known if change.action == "reboot"]
    boots = (row for row in evidence.select("booted") if row.dated and row.component)
    for machine, (row, *_) in group_bursts(boots, lambda row: row.component, SAME_BOOT_S):
        if not any(name == machine and abs(at - row.time) <= SAME_BOOT_S for name, at in reboots):
            yield ObjectChange(("Node", "", machine), "reboot", row.time, "booted", row.evidence)
    for finding in detect_upgrades(evidence):
        key = ("Node", "", finding.details["machine"])
        yield ObjectChange(key, "upgrade", finding.start[1], finding.text, finding.proof[0])


def iter_extra_arguments(sources: Sequence[EvidenceFile], evidence: Evidence) -> Iterator[ObjectChange]:
    """Yield when Talos last configured each static pod that has extra arguments. It keeps no earlier values."""
    for source in sources:
        match = _CONFIG_FILE_PATTERN.search(source.name)
        if not match or not (machine := source.origin.get("machine")):
            continue
        try:
            resources = parse_yaml_documents(read_text(source.path, YAML_LIMITS), source.name)
        except InputError:  # The parser has counted the lines of this file as unparsed.
            continue
        pod = f"{_PROGRAMS[match[1].lower()]}-{evidence.names.resolve(machine).component or machine}"
        for resource in resources:
            arguments = [
                f"--{name}={','.join(as_strings(dig(value, 'values') or value)) or value}"
                for name, value in as_mapping(dig(resource, "spec", "extraArgs")).items()
            ]
            if arguments:
                text = f"was configured with the extra arguments {' '.join(mask_arguments(arguments))}"
                at = unix_time(dig(resource, "metadata", "updated"))
                yield ObjectChange(("Pod", "kube-system", pod), "edit", at, text, f"{source.name}:1")
