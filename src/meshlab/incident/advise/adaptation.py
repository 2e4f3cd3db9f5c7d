"""Adapt the catalogue's advice to the quoted error, to the installed version, and to nodes that do not run Talos."""

import re
from collections.abc import Iterable
from dataclasses import replace

from meshlab.base.parsing.coercion import as_string
from meshlab.importers.snapshot import Snapshot
from meshlab.incident.catalogue.interface import FaultDefinition
from meshlab.incident.detect.interface import Evidence

_READ_LOG = "read the container's log: the application reports that it or a dependency is unhealthy"
_LOG_COMMAND = "kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100"
_PROBE_ACTIONS = {
    r"statuscode: 40[45]": "correct the probe's path: the container does not serve it",
    r"statuscode: 40[13]": "point the probe at a path that needs no credentials",
    r"statuscode: 5\d\d": _READ_LOG,
    r"malformed HTTP|HTTP response to HTTPS": "correct the probe's protocol: the port serves another one",
    r"not found in \$PATH|no such file": "correct the probe's command: it needs a file that the container lacks",
    r"connection refused": "nothing listens on the probe's port: correct it, or allow more time to start",
    r"deadline exceeded|timeout|timed out": "check that the probe's port is right; if the container is only slow, "
    "give it more CPU or a longer probe timeout",
}
_ERROR_ACTIONS = {
    r"is forbidden: User .* cannot ": "grant its service account the quoted permission with a role and a binding",
    r"authentication (?:failed|required)|access denied for user|WRONGPASS": "make the client's credentials match "
    "the server's",
    r"connection slots|too many (?:clients|connections)|number of clients": "close idle connections, or raise the "
    "server's connection limit",
}
_ACTIONS = {
    "probes-fail": _PROBE_ACTIONS,
    "liveness-fails": _PROBE_ACTIONS,
    **dict.fromkeys(("container-exits", "errors-repeat", "dependency-fails"), _ERROR_ACTIONS),
    "service-port": {
        r"selector also matches": "narrow the Service's selector, or relabel the other workload"
    },
    "no-endpoints": {
        r"no workload is named after it": "restore the workload behind the Service; if it exists, correct the selector"
    },
    "runtime-hangs": {
        r"container runtime is down": "read the runtime's log on {component}, and start it if it has stopped"
    },
}
"""For each fault, the action that replaces its general one if the error matches a pattern."""
_FIXED_IN_KUBERNETES = {
    "stale-connection": (
        (1, 20),
        "restart the kubelet on {component}, and check the proxies on its path to the API server",
    ),
}
"""The version that makes an upgrade pointless, and the action from then on. See kubernetes/kubernetes#95981."""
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
            logs = (_LOG_COMMAND,) if action == _READ_LOG else ()
            return replace(fault, check=(*logs, *fault.check), advice=replace(fault.advice, do=action))
    return fault


def adapt_to_version(
    fault: FaultDefinition, node_name: str, evidence: Evidence, snapshot: Snapshot
) -> FaultDefinition:
    """Return a fault without the advice to upgrade, if the installed Kubernetes already has the fix."""
    if not fault.group or fault.id not in _FIXED_IN_KUBERNETES:
        return fault
    fixed_in, action = _FIXED_IN_KUBERNETES[fault.id]
    node = snapshot.find("Node", "", node_name)
    version = as_string(node.get("status", "nodeInfo", "kubeletVersion")) if node else ""
    if not version and evidence.has_spec:
        version = evidence.topology.versions.kubernetes
    is_fixed = tuple(map(int, re.findall(r"\d{1,9}", version))) >= fixed_in
    return replace(fault, advice=replace(fault.advice, do=action)) if is_fixed else fault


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
