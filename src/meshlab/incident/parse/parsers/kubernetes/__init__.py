"""Parse Kubernetes logs, events, audit entries, objects and kubectl output. Start at `reader`."""

from meshlab.incident.parse.parsers.kubernetes.reader import KubernetesParser as KubernetesParser
