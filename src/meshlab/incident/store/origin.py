"""Infer the machine and program that wrote a file, or one section of a cluster dump."""

from collections.abc import Mapping
from typing import NamedTuple

from meshlab.incident.parse.names import NameResolver

_PROGRAM_BY_LOG_NAME = {
    "cri": "containerd",
    "machined": "talos",
    "controller-runtime": "talos",
    "dmesg": "kernel",
}


class LogOrigin(NamedTuple):
    """Defaults for attributes that a line does not state. Unknown fields are empty."""

    subject: str = ""
    """The machine or pod that the line is about."""
    writer: str = ""
    """The machine that wrote it, or the pod if its node is unknown."""
    clock: str = ""
    """The name of the clock that produced its timestamp."""
    program: str = ""


def infer_file_origin(metadata: Mapping[str, str]) -> LogOrigin:
    """Return the origin implied by the metadata that was derived from a file's path."""
    machine = metadata.get("machine", "")
    program = metadata.get("container", "")
    if not program and metadata.get("command", "").startswith("talosctl logs"):
        program = metadata.get("program", "")
    subject = machine or metadata.get("pod", "")
    return LogOrigin(subject, subject, machine, _PROGRAM_BY_LOG_NAME.get(program, program))


def infer_section_origin(marker: Mapping[str, str], names: NameResolver) -> LogOrigin:
    """Return the origin of a container's log in a cluster dump."""
    pod = marker["pod"]
    container = marker["container"]
    subject = (marker["namespace"] == "kube-system" and names.static_pod_node(pod)) or pod
    # Each container is its own stream of timestamps; otherwise time would run backwards at every marker.
    return LogOrigin(subject, names.pod_nodes.get(pod, subject), f"{container}/{subject}", container)
