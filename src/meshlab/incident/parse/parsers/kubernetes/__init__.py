"""Kubernetes: what its programs log, its events, its audit log, its objects, and what kubectl prints of them."""

from meshlab.incident.parse.parsers.kubernetes.reader import Kubernetes as Kubernetes
