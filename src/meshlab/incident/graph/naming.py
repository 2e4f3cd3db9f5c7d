"""Name the fault that an object's own message states."""

import re
from dataclasses import replace

from meshlab.incident.catalogue.patterns import encode_text
from meshlab.incident.catalogue.table import FAULTS, Catalogue
from meshlab.incident.graph.interface import Explanation

_MISSING_OBJECT_PATTERN = re.compile(
    r'\b(?:serviceaccount|secret|configmap|persistentvolumeclaim|runtimeclass)s? "[^"]{1,253}" not found'
    r"|couldn't find key \S+ in (?:Secret|ConfigMap) \S+|references non-existent (?:secret|config) key: \S+"
    r"|no PriorityClass with name \S+",
    re.IGNORECASE,
)


def refine(
    explanation: Explanation, catalogue: Catalogue, *, subject: str, event: str = "pending"
) -> Explanation:
    """Replace the general fault of a condition or event by a more specific one, if a rule matches its message.

    `subject` is ``pod`` or ``node``, and `event` is the kind of record that signatures may require.
    """
    text = explanation.lines[0].text
    if subject == "pod" and (missing := _MISSING_OBJECT_PATTERN.search(text)):
        return replace(explanation, fault=FAULTS["missing-reference"], role="cause", detail=missing[0])
    program = "kubelet" if subject == "node" else ""
    for matcher in catalogue.classify(encode_text(text), program, event, "error"):
        fault = matcher.fault
        # A node's condition may name any fault of that node. A workload's event concerns a pod or its admission.
        applies = subject == "node" or fault.subject == "pod" or fault.kind == "webhook" or not fault.group
        if matcher.role == "fault" and fault.role != "symptom" and applies:
            return replace(
                explanation, fault=fault, role="cause" if fault.role == "cause" else explanation.role
            )
    return explanation
