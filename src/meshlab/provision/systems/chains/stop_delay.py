"""Take a pod that has no stop delay out of its Service before it is deleted.

The clients of a pod that 0.7.0 or an earlier release made stop at once, while kube-proxy still sends them requests. So
the pod's Ready condition is cleared first. The kubelet restores that condition every 10 s, so an interruption leaves
nothing to repair. Removing a label would need a repair, and would take the pod from its StatefulSet.
"""

from meshlab.base.parsing.coercion import dig
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.provision.systems.chains.pods import is_serving
from meshlab.provision.systems.chains.running import Object
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.objects import refer_to
from meshlab.provision.systems.permissions import allow_kubernetes

LEAVE_PERMISSIONS = frozenset(allow_kubernetes("patch", "pods/status", NAMESPACE))
_UNREADY = {"status": {"conditions": [{"type": "Ready", "status": "False"}]}}
_UNREADY_S = 3.0
"""Every kube-proxy has removed the pod by then. Twice this time fits between two restores of the condition."""
_ATTEMPTS = 2


def has_stop_delay(pod: Object) -> bool:
    """Return whether a pod's preStop hook sleeps, by itself or in a shell."""
    return "sleep" in str(dig(pod["spec"]["containers"][0], "lifecycle", "preStop"))


def leave_service(context: OperationContext, pod: Object) -> None:
    """Make a pod unready for long enough that it gets no more requests. The caller must then delete it at once."""
    api, name = context.connections.kubernetes, pod["metadata"]["name"]
    reference = refer_to("v1", "Pod", name, NAMESPACE)
    with translate_kubernetes_errors(f"taking pod {name} out of its Service"):
        for _ in range(_ATTEMPTS):
            api.merge(reference, _UNREADY, subresource="status")
            context.stop.wait(_UNREADY_S if context.target.real else 0.0)
            if not is_serving(api.read(reference)):
                return
