"""Operators with their own state directories, a bucket and a cluster lease in memory, and a virtual clock.

The real runner executes their plans, in the calling thread. Leases are renewed only when a test's clock or a new key
calls for it, so a seed determines every interleaving.
"""

from __future__ import annotations

import hashlib
import os
import threading
from contextlib import nullcontext, suppress
from copy import deepcopy
from dataclasses import replace
from io import BytesIO
from types import SimpleNamespace

from fakes.fake_operations import make_fast_target, make_plan, make_step, register_operation
from meshlab.live import permission
from meshlab.live.aws import bucket
from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.secret import Secret
from meshlab.live.state_location import PASSPHRASE_VARIABLE, StateLocation
from meshlab.model import LiveError, Topology
from meshlab.provision.plan.outcome import Absent, Found, Result
from meshlab.provision.run import distributed_lease, handover, outage, runner
from meshlab.provision.run.attach import RunHandle, find_open_plan
from meshlab.provision.run.lease_backends import KubernetesLeaseBackend
from meshlab.provision.run.start import PauseOptions, start_if_new
from meshlab.provision.state.journal import JournalError
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.shared import archive, encryption
from meshlab.provision.state.shared.encryption import Envelope
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.interface import Operation
from support.clock import ManualClock

TOPOLOGY = Topology("hybrid", ())


class Team:
    """The shared systems. `on_event` is called before and after each of their calls, to inject faults.

    A team made `beside` another manages a second cluster of the same name, under its own prefix. The operators start
    with the same directories. Requests reach the cluster of `Team.current`.
    """

    current: Team

    def __init__(self, folder, patch, *, shared=True, beside=None):
        Team.current = self
        self.clock = beside.clock if beside else ManualClock()
        prefix = "staging" if beside else "prod"
        self.by_prefix = beside.by_prefix if beside else {}
        self.by_prefix[f"{prefix}/hybrid/"] = self
        self.stop = None
        """The event that stops the latest runner."""
        self.versions = {}
        """The bodies of each object in the bucket, oldest first."""
        self.lease = {"metadata": {"resourceVersion": 0}}
        self.is_lease_reachable = True
        self.ignored_header = ""
        self.live_key = None
        """The key that protects the cluster's data."""
        self.requests = []
        """The operator, runner and step of each request that reached the cluster."""
        self.leases = []
        self.on_event = lambda name: None
        self.on_wait = lambda: None
        state = StateLocation(f"s3://bucket/{prefix}") if shared else None
        self.alice, self.bob = (Operator(folder / name, state) for name in ("alice", "bob"))
        if beside is None:
            self._install(patch)

    def _install(self, patch):
        class VirtualEvent(threading.Event):
            def wait(self, timeout=None):
                Team.current.clock.sleep(timeout)
                Team.current.on_wait()
                return self.is_set()

        def make_thread(target, **_):
            return SimpleNamespace(
                start=lambda: Team.current.leases.append(target.__self__),
                join=lambda: Team.current.leases.remove(target.__self__),
            )

        def run_inline(handle):
            Team.current.stop = VirtualEvent()
            runner.execute_run(handle._directory, Team.current.stop, target=handle.target)

        def call_s3(bucket, *args, **kwargs):
            return self.by_prefix[bucket._prefix]._call_s3(*args, **kwargs)

        lease_class = distributed_lease.DistributedLease
        threads = SimpleNamespace(Event=VirtualEvent, Lock=threading.RLock, Thread=make_thread)
        patch.setattr(distributed_lease, "threading", threads)
        patch.setattr(distributed_lease, "time", SimpleNamespace(time=self.clock.now))
        patch.setitem(lease_class.__init__.__kwdefaults__, "clock", self.clock.now)
        patch.setattr(lease_class, "renew_soon", lease_class.try_acquire_or_renew)
        patch.setattr(handover, "LEASE_S", 0)
        patch.setattr(KubernetesLeaseBackend, "read", lambda _: Team.current._read_lease())
        patch.setattr(KubernetesLeaseBackend, "write", lambda _, lease: Team.current._write_lease(lease))
        patch.setattr(bucket.Bucket, "_call", call_s3)
        patch.setattr(outage, "time", SimpleNamespace(monotonic=self.clock.now))
        patch.setattr(bucket, "RETRY_DELAYS_S", (0, 0, 0))
        patch.setattr(
            encryption, "derive_key", lambda text, salt: hashlib.sha256(text.reveal_bytes() + salt).digest()
        )
        patch.setattr(runner, "load_stored", lambda _: TOPOLOGY)
        patch.setattr(RunHandle, "_ensure_runner", run_inline)
        # Real operators share no process, and so not this lock.
        patch.setattr("meshlab.provision.state.ownership._WRITE_LOCK", nullcontext())
        patch.setattr(os, "fsync", lambda _: None)
        patch.setenv(PASSPHRASE_VARIABLE, "a passphrase for tests")

    def _read_lease(self):
        self.on_event("before cluster lease")
        if not self.is_lease_reachable:
            raise LiveError("no route to the API server")
        return deepcopy(self.lease)

    def _write_lease(self, lease):
        if lease["metadata"]["resourceVersion"] != self.lease["metadata"]["resourceVersion"]:
            return False
        self.lease = deepcopy(lease)
        self.lease["metadata"]["resourceVersion"] += 1
        return True

    def _call_s3(self, operation, name, **parameters):
        self.on_event(f"before {operation} {name}")
        versions = self.versions.setdefault(name, [])
        etag = _compute_etag(versions[-1]) if versions else ""
        if operation == "get_object":
            if not versions:
                raise AwsError(ErrorKind.INVALID, "NoSuchKey", "")
            return {"Body": BytesIO(versions[-1]), "ETag": etag}
        assert operation == "put_object"
        parameters.pop(self.ignored_header, None)
        if parameters.get("IfMatch", etag) != etag or ("IfNoneMatch" in parameters and versions):
            raise AwsError(ErrorKind.INVALID, "PreconditionFailed", "")
        versions.append(parameters["Body"])
        self.on_event(f"after {operation} {name}")
        return {"ETag": _compute_etag(parameters["Body"])}

    def read_secrets(self, version=-1):
        """Return the secrets in one version of the bucket's state."""
        body = self.versions["state"][version]
        return archive.read_secrets(
            Envelope.open(body, self.alice.target.state, None, "hybrid").decrypt(body)
        )

    def send(self, context, step):
        """Send a request to the cluster, as the live clients do."""
        self.on_event("before request")
        permission.check_allowed()
        self.requests.append((context.target.directory.name, context.stop, step))


def _compute_etag(body):
    return hashlib.sha256(body).hexdigest()


def make_outage():
    return AwsError(ErrorKind.UNREACHABLE, "EndpointConnectionError", "no route to the bucket")


def make_lost_response():
    return AwsError(ErrorKind.UNKNOWN_OUTCOME, "ConnectionClosedError", "no response")


class Operator:
    def __init__(self, directory, state):
        self.target = replace(make_fast_target(directory), state=state)
        self.warnings = []

    @property
    def workspace(self):
        return Workspace.locate(self.target, "hybrid")

    def use_own_directory(self):
        """Follow the advice to give the target another directory."""
        self.target = replace(self.target, directory=self.target.directory / os.urandom(4).hex())

    @property
    def store(self):
        return SecretStore(self.workspace.secret_store, self.workspace.secret_store_key)

    def plan(self, *kinds, **fields):
        """Return the unfinished plan, or else one with a step of each kind."""
        handover.catch_up(TOPOLOGY, self.target)
        with self.workspace.open_journal() as journal:
            serial = journal.next_serial()
        steps = [make_step("", kind, f"team-{kind}", *kinds[:index]) for index, kind in enumerate(kinds)]
        new_plan = make_plan(*steps, **{"purpose": "maintenance", "serial": serial} | fields)
        return find_open_plan(self.target, "hybrid", lambda _: True) or new_plan

    def apply(self, *kinds, plan=None, **fields):
        handle = RunHandle(plan or self.plan(*kinds, **fields), TOPOLOGY, self.target)
        if not start_if_new(handle, lambda phrase: phrase, PauseOptions(), report=self.warnings.append):
            handle.resume()
        return handle


@register_operation("fake.team-reboot")
class Reboot(Operation):
    """Two requests that must not interleave with another operator's. It needs the live key, as unsealing does."""

    repeatable = True
    marks_resources = True

    def probe(self, context):
        return Absent()

    def perform(self, context):
        for _ in range(2):
            Team.current.send(context, self.step.id)
            assert Team.current.live_key in (None, *context.secret_store.read_all().values())
        return Result()


@register_operation("fake.team-rekey")
class Rekey(Reboot):
    """Stores a new key, and then makes it the live one."""

    def perform(self, context):
        key = os.urandom(16).hex().encode()
        context.secret_store.put(f"key {len(context.secret_store.names())}", Secret(key))
        Team.current.send(context, self.step.id)
        Team.current.live_key = key
        Team.current.on_event("key in use")
        return Result()


@register_operation("fake.team-init")
class Initialize(Reboot):
    """Like Vault's init: the key arrives in a response, and protects nothing until it has been used."""

    def probe(self, context):
        return Found() if Team.current.live_key else Absent()

    def perform(self, context):
        team = Team.current
        if "init" not in context.secret_store:
            context.secret_store.verify_writable()
            team.send(context, self.step.id)
            team.on_event("after init")
            with suppress(JournalError):
                permission.check_allowed()
            context.secret_store.put("init", Secret(os.urandom(16).hex()))
        team.send(context, self.step.id)
        team.live_key = context.secret_store.require("init").reveal()
        team.on_event("key in use")
        return Result()
