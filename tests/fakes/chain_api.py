"""Run the steps of a chain plan against objects in memory. No controller acts, unless a method says so."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

from meshlab.live.kubernetes import KubernetesError
from meshlab.provision.plan.data_loss import format_consent
from meshlab.provision.state.approval import approve, consume, format_approval_phrase
from meshlab.provision.systems.operations import create_operation
from support.provision.operation_context import make_context

POLLS_UNTIL_STOP = 5


class FakeChainApi:
    """A Kubernetes API with the `objects` of `chain_objects.list_objects`, and a Ready Node for each machine.

    Attributes
    ----------
    writes
        The verb, kind and name of each request that would change the cluster.
    dry_runs
        The kind and name of each object of a dry run.
    rejections
        The error for a dry run, by kind and name.
    frozen
        The pods that stay Ready, but import no block.
    has_controllers
        Whether a stopped replica's pod disappears, and a new pod succeeds.
    """

    def __init__(self, objects):
        machines = {item["spec"]["nodeName"] for item in objects if item["kind"] == "Pod"}
        ready = {"allocatable": {"cpu": "64", "memory": "1Ti"}}
        nodes = [{"kind": "Node", "metadata": {"name": name}, "status": dict(ready)} for name in machines]
        self.objects = [*objects, *nodes]
        for item in self.objects:
            item["metadata"].setdefault("uid", item["metadata"]["name"])
        for name in machines:
            self.set_ready("Node", name, "True")
        self.writes, self.dry_runs, self.rejections, self.frozen = [], [], {}, set()
        self.has_controllers = True
        self._height = 100

    def set_ready(self, kind, name, status):
        self.find("", kind, name)["status"]["conditions"] = [{"type": "Ready", "status": status}]

    def drop(self, kind, name):
        self.objects = [item for item in self.objects if item is not self.find("", kind, name)]

    def list(self, version, kind, namespace="", fields=""):
        items = (item for item in self.objects if item["kind"] == kind)
        return [item for item in items if fields in ("", f"metadata.name={item['metadata']['name']}")]

    def find(self, version, kind, name, namespace=""):
        return next((item for item in self.list(version, kind) if item["metadata"]["name"] == name), None)

    get = find

    def read(self, manifest):
        return self.find("", *_identify(manifest))

    def path(self, version, kind, namespace):
        return kind

    def request(self, method, path, query=None, body=None):
        if path == "Pod":
            assert (method, query) == ("POST", {"dryRun": "All"})
            self._admit(body)
            if self.read(body):
                raise KubernetesError("the pod already exists", 409, "AlreadyExists")
            return body
        self._height += 1
        is_frozen = any(f":{pod}:" in path for pod in self.frozen)
        return self._build_head(1 if is_frozen else self._height)

    def _build_head(self, height):
        """Return a reply that suits Ethereum and Tron."""
        future_s = 4_000_000_000
        tron = {"raw_data": {"number": height, "timestamp": future_s * 1000}}
        return {"result": {"number": hex(height), "timestamp": hex(future_s)}, "block_header": tron}

    def server_side_apply(self, manifest, *, dry_run):
        assert dry_run
        self._admit(manifest)
        return {**manifest, "metadata": {**manifest["metadata"], "uid": "dry-run"}}

    def _admit(self, manifest):
        self.dry_runs.append(_identify(manifest))
        if error := self.rejections.get(_identify(manifest)):
            raise error

    def apply(self, manifest):
        self.writes.append(("apply", *_identify(manifest)))
        if manifest["kind"] == "Pod":
            self.objects.append(
                {**manifest, "status": {"phase": "Succeeded" if self.has_controllers else "Running"}}
            )
            return manifest
        live = self.read(manifest)
        live["spec"] = manifest["spec"]
        live["status"]["updateRevision"] = "b"
        if self.has_controllers:
            self.drop("Pod", f"{manifest['metadata']['name']}-0")
        return live

    def merge(self, reference, patch, subresource=""):
        self.writes.append(("merge", *_identify(reference)))
        if subresource:
            self.read(reference)[subresource] |= patch[subresource]
        self.read(reference)["spec"] |= patch.get("spec", {})
        if self.has_controllers and patch == {"spec": {"replicas": 0}}:
            self.drop("Pod", f"{reference['metadata']['name']}-0")

    def delete(self, version, kind, name, namespace, grace_s=None):
        self.writes.append(("delete" if grace_s is None else "force-delete", kind, name))
        self.drop(kind, name)

    def remove(self, manifest):
        self.drop(*_identify(manifest))


def _identify(manifest):
    return manifest["kind"], manifest["metadata"]["name"]


class _StopAfterPolls:
    """Ends a wait that has not succeeded, without a clock."""

    def __init__(self):
        self._polls = 0

    def wait(self, timeout_s):
        self._polls += 1
        return self._polls > POLLS_UNTIL_STOP

    def is_set(self):
        return self._polls > POLLS_UNTIL_STOP


class ChainRun:
    """A run of a plan on a real target. Its approval names all the data that the plan lists."""

    def __init__(self, plan, api, target, journal):
        self.plan, self.api, self.journal = plan, api, journal
        self._context = make_context(target, journal).with_changes(
            target=replace(target, real=True), connections=SimpleNamespace(kubernetes=api)
        )
        journal.begin(plan.run, plan.hash, plan.purpose, 0)
        self.approve(format_consent(plan.last_copies))

    def approve(self, words):
        approval = approve(self.plan, f"{format_approval_phrase(self.plan)} {words}", self.journal)
        consume(approval, self.plan, self.journal, self.plan.run)

    def perform(self, step):
        """Raises `StepFailed` with the reaction ``retry`` if the step is still waiting after a few polls."""
        return create_operation(self.plan[step]).perform(self._context.with_changes(stop=_StopAfterPolls()))
