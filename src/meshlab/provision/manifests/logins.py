"""Turn each ``${secret:KEY}`` in a chain's container into a variable that the kubelet reads from the user's Secret."""

import re

from meshlab.model.spec.logins import LOGINS_SECRET, REFERENCE_PATTERN
from meshlab.provision.manifests.vault import Manifest

_VARIABLE_PATTERN = re.compile(r"\$\(LOGIN_([A-Z0-9_]+)\)")


def escape_value(value: str) -> str:
    """Escape all but the references. The kubelet expands ``$(NAME)``, and reduces ``$$`` to ``$``."""
    return value.replace("$", "$$").replace("$${secret:", "${secret:")


def resolve_references(container: Manifest) -> Manifest:
    """Return the container with variables in place of the references in its arguments and environment."""
    keys: dict[str, str] = {}

    def refer(match: re.Match[str]) -> str:
        variable = f"LOGIN_{match[1].upper().replace('-', '_')}"
        keys[variable] = match[1]
        return f"$({variable})"

    def resolve(text: str) -> str:
        return REFERENCE_PATTERN.sub(refer, text)

    arguments = {"args": list(map(resolve, container["args"]))} if "args" in container else {}
    env = [item | {"value": resolve(item["value"])} if "value" in item else item for item in container["env"]]
    sources = [
        {"name": variable, "valueFrom": {"secretKeyRef": {"name": LOGINS_SECRET, "key": key}}}
        for variable, key in keys.items()
    ]
    # A value can use only the variables before it.
    return container | arguments | {"env": [*sources, *env]}


def restore_references(value: str) -> str:
    """Return a value of a deployed container as the spec states it."""
    stated = _VARIABLE_PATTERN.sub(lambda match: f"$${{secret:{match[1].lower().replace('_', '-')}}}", value)
    return stated.replace("$$", "$")


def list_keys(stateful_set: Manifest) -> list[str]:
    """Return the keys of the Secret without which a StatefulSet's pod cannot start."""
    pod = stateful_set["spec"]["template"]["spec"]
    variables = (
        item
        for container in (*pod["initContainers"], *pod["containers"])
        for item in container.get("env", ())
    )
    references = (item.get("valueFrom", {}).get("secretKeyRef", {}) for item in variables)
    return sorted({reference["key"] for reference in references if reference.get("name") == LOGINS_SECRET})
