"""Adapt the advice of the catalogue to the quoted error, and to nodes that do not run Talos."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import replace

from meshlab.incident.catalogue.interface import FaultDefinition
from meshlab.model.parsing.coercion import as_string
from meshlab.model.snapshot import Snapshot

_PROBE_ACTIONS = {
    r"statuscode: 40[45]": "correct the probe's path: the container does not serve it",
    r"statuscode: 40[13]": "point the probe at a path that needs no credentials",
    r"statuscode: 5\d\d": "read the container's log: the application reports that it or a dependency is unhealthy",
    r"malformed HTTP|HTTP response to HTTPS": "correct the probe's protocol: the port serves another one",
    r"not found in \$PATH|no such file": "correct the probe's command: it needs a file that the container lacks",
    r"connection refused": "nothing listens on the probe's port: correct it, or allow more time to start",
    r"deadline exceeded|timeout|timed out": "check that the probe's port is right; if the container is only slow, "
    "give it more CPU or a longer probe timeout",
}
_ACTIONS = {
    "probes-fail": _PROBE_ACTIONS,
    "liveness-fails": _PROBE_ACTIONS,
    "runtime-hangs": {
        r"container runtime is down": "read the runtime's log on {component}, and start it if it has stopped"
    },
}
"""For each fault, the action that replaces its general one if the error matches a pattern."""
_SYSTEMD_COMMANDS = {
    r"services": "systemctl status kubelet containerd",
    r"service (kubelet|containerd)": r"systemctl status \1",
    r"service (kubelet|containerd) restart": r"sudo systemctl restart \1",
    r"logs (kubelet|containerd)": r"sudo journalctl -u \1 -n 200",
    r"containers -k": "sudo crictl ps -a",
    r"dmesg": "sudo dmesg",
    r"read (\S+)": r"cat \1",
    r"mounts": "df -h",
    r"time": "timedatectl",
}
"""The equivalents of talosctl's subcommands on a node with systemd and containerd."""
_ACTIONS_WITHOUT_TALOS = {
    "api-server-exits": "fix the quoted error in the API server's static pod manifest, or in the file that it names",
    "unknown-client": "read the reason in the API server log; after a CA rotation, renew the kubelet's certificate",
}


def adapt_to_error(fault: FaultDefinition, text: str) -> FaultDefinition:
    """Return a fault with the action that fits the text of its finding."""
    for pattern, action in _ACTIONS.get(fault.id, {}).items():
        if re.search(pattern, text, re.IGNORECASE):
            return replace(fault, advice=replace(fault.advice, do=action))
    return fault


def adapt_to_system(fault: FaultDefinition, node_name: str, snapshot: Snapshot) -> FaultDefinition:
    """Return a built-in fault without talosctl commands if the node, or else every node, reports another system."""
    node = snapshot.find("Node", "", node_name)
    nodes = [node] if node else snapshot.get_records("Node")
    images = [as_string(node.get("status", "nodeInfo", "osImage")).lower() for node in nodes]
    if not fault.group or not any(images) or any("talos" in image for image in images):
        return fault
    advice = replace(
        fault.advice,
        do=_ACTIONS_WITHOUT_TALOS.get(fault.id, fault.advice.do),
        commands=_translate(fault.advice.commands),
    )
    if any("talosctl" in text for text in (advice.destructive, *advice.destructive_commands)):
        advice = replace(advice, destructive="", destructive_commands=())
    checks = (*_translate(fault.check), "kubectl describe node {node}", "kubectl describe nodes")
    return replace(fault, check=checks, advice=advice)


def _translate(templates: Iterable[str]) -> tuple[str, ...]:
    """Replace each talosctl command by its equivalent. One that has none is left out."""
    commands = []
    for template in templates:
        if not template.startswith("talosctl "):
            commands.append(template)
            continue
        arguments = template.removeprefix("talosctl -n {address} ").replace(" cri", " containerd")
        for pattern, equivalent in _SYSTEMD_COMMANDS.items():
            if match := re.fullmatch(pattern, arguments):
                commands.append("ssh {address} " + match.expand(equivalent))
    return tuple(commands)
