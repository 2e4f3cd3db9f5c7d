"""Build and read the ids of steps. No other module splits or matches one.

An id is ``SYSTEM/NAME``, and that of a removal is ``remove/`` and the id of the creating step. Journals and plans
store ids, so none can change. Where a `Step` is at hand, ask its operation or its declaration instead. A journal
record has only the id.
"""

from collections.abc import Iterable
from dataclasses import dataclass


@dataclass(frozen=True)
class StepIdPattern:
    """The ids of one kind of step. They differ only in their subject, such as the name of a machine."""

    prefix: str
    suffix: str = ""

    def format(self, subject: str) -> str:
        return f"{self.prefix}{subject}{self.suffix}"

    def matches(self, step_id: str) -> bool:
        return step_id.startswith(self.prefix) and step_id.endswith(self.suffix)

    def read_subject(self, step_id: str) -> str:
        """Return the subject of an id; empty if the id is of another kind."""
        return step_id.removeprefix(self.prefix).removesuffix(self.suffix) if self.matches(step_id) else ""


REMOVAL = StepIdPattern("remove/")
ADOPTION = StepIdPattern("strongbox/adopt-")

AWS = StepIdPattern("aws/")
SCALING_GROUP = StepIdPattern("aws/group/")

OMNI_JOIN = StepIdPattern("omni/", "-joined")
OMNI_INSPECTION = StepIdPattern("omni/", "-inspected")
OMNI_CONFIG = StepIdPattern("omni/", "-config")
TALOS_CONFIG = StepIdPattern("talos/", "-config")
TALOS_WIPE = StepIdPattern("remove/talos/")

KUBERNETES = StepIdPattern("kubernetes/")
DRAIN = StepIdPattern("kubernetes/drain-")
UNCORDON = StepIdPattern("kubernetes/uncordon-")
STATEFUL_SET = StepIdPattern("kubernetes/", "-statefulset")
VAULT_OBJECT = StepIdPattern("kubernetes/vault-")
MONITORING_OBJECT = StepIdPattern("kubernetes/monitoring.")
"""Its subject is ``KIND.NAMESPACE.NAME``, so that the journal shows what may have to be removed."""
ALERT_RULES = StepIdPattern("kubernetes/monitoring.PrometheusRule.")


def get_creation_id(step_id: str) -> str:
    """Return the id of the step that creates what a removal deletes. Any other id is returned as it is."""
    return REMOVAL.read_subject(step_id) or step_id


def get_system(step_id: str) -> str:
    """Return the system that an id names, such as ``aws`` for ``aws/vpc`` and for ``remove/aws/vpc``."""
    system, _, _ = get_creation_id(step_id).partition("/")
    return system


def has_name(step_id: str, name: str) -> bool:
    """Return whether `name` is a short form of the id, such as ``vpc`` for ``aws/vpc``."""
    return step_id.endswith(f"/{name}")


def is_object_of(step_id: str, workload: str) -> bool:
    """Return whether a step applies a Kubernetes object that is named after a workload."""
    return step_id.startswith(KUBERNETES.format(f"{workload}-"))


def format_recovery_suffix(machine: str) -> str:
    """Return the end of the ids of the steps that follow a machine's restart."""
    return f"-after-{machine}"


def is_recovery_of(step_id: str, machine: str) -> bool:
    return step_id.endswith(format_recovery_suffix(machine))


def find_machine(step_id: str, machines: Iterable[str]) -> str:
    """Return the machine that an id names as its suffix; empty if it names none."""
    # The longest match wins: a step for "big-node-1" also ends in "-node-1".
    return max((name for name in machines if step_id.endswith(f"-{name}")), key=len, default="")


def format_monitoring_id(kind: str, namespace: str, name: str) -> str:
    return MONITORING_OBJECT.format(f"{kind}.{namespace}.{name}")


def read_monitoring_id(step_id: str) -> tuple[str, str, str]:
    """Return the kind, the namespace and the name of the object that a monitoring step applies."""
    kind, namespace, name = MONITORING_OBJECT.read_subject(step_id).split(".", 2)
    return kind, namespace, name
