"""Inject faults one after another, without clearing events, and save a folder for each.

| File | Contents |
|---|---|
| `case.json` | The fault, the right answer, for how long each service did not serve, and the effect of each undo |
| `before.zip` | A snapshot of the healthy cluster, from which `simulate` predicts |
| `during/`, `repaired/` | What `triage --from-cluster` reads at the end of the fault, and after its repair |
"""

from __future__ import annotations

import http.client
import itertools
import json
import random
import shlex
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import asdict
from pathlib import Path

import kubernetes

import meshlab
from campaign.application import DATABASE_PATH, POSTGRES, Application, Manifest, draw_application
from campaign.faults import Fault, FaultSource
from campaign.scoring import list_undo_commands
from meshlab.api.live.triage import save_evidence
from support.clock import until
from support.real_cluster.bootstrap import start_cluster
from support.real_cluster.cluster import RealCluster, is_ready
from support.real_cluster.images import with_postgres

WORKERS = 3
SAMPLE_INTERVAL_S = 2
STABLE_S = 10
"""A repair is complete once everything has been Ready and serving for this long."""
STUCK_S = 25
"""A repair deletes pods that stay unready this long. A StatefulSet never replaces them, and back-off takes minutes."""
UNDO_S = 20
"""How long an undo has to take effect."""


def capture_evidence(cluster: RealCluster, folder: Path) -> None:
    """Save what `triage --from-cluster` reads."""
    live = meshlab.connect(cluster.kubeconfig)
    save_evidence(live._validated_topology, live._require_binding("triage"), folder, 120)


class Recorder:
    """Observes one application from outside the cluster."""

    def __init__(self, cluster: RealCluster, application: Application) -> None:
        self._cluster = cluster
        self._application = application
        client = kubernetes.config.new_client_from_config(str(cluster.kubeconfig))
        self._api = kubernetes.client.CoreV1Api(client)

    def record(self, fault: Fault, folder: Path) -> None:
        folder.mkdir(parents=True)
        meshlab.connect(self._cluster.kubeconfig).snapshot().save(folder / "before.zip")

        def capture(name: str) -> None:
            if fault.component:
                capture_evidence(self._cluster, folder / name)

        with ThreadPoolExecutor(1) as pool:
            # A drain takes effect while it is being injected. Other injections may first have to prepare.
            early = pool.submit(self._measure_downtime, fault.hold_s) if fault.scenario else None
            with fault.injection:
                downtime = early.result() if early else self._measure_downtime(fault.hold_s)
                capture("during")
                commands = list_undo_commands(folder / "during") if fault.component else []
                undos = [self._try_undo(command) for command in commands]
        self.wait_until_healthy()
        capture("repaired")
        case = {key: getattr(fault, key) for key in ("kind", "component", "reason", "hold_s", "scenario")}
        case |= {"downtime_s": downtime, "undos": undos, "application": asdict(self._application)}
        (folder / "case.json").write_text(json.dumps(case, indent=1))

    def _try_undo(self, command: str) -> Manifest:
        """Run a command that triage printed, and return each service's downtime just before and afterwards."""
        before = self._measure_downtime(STABLE_S)
        self._cluster.kubectl(*shlex.split(command)[1:])
        time.sleep(UNDO_S)
        return {"command": command, "before_s": before, "after_s": self._measure_downtime(STABLE_S)}

    def wait_until_healthy(self) -> None:
        unready_since: dict[str, float] = {}
        last_unhealthy = time.monotonic()

        def is_stable() -> bool:
            nonlocal last_unhealthy
            now = time.monotonic()
            pods = self._list_pods()
            unready = [pod["metadata"] for pod in pods if not is_ready(pod)]
            for pod in unready:
                if now - unready_since.setdefault(pod["uid"], now) > STUCK_S:
                    self._cluster.kubectl("-n", pod["namespace"], "delete", "pod", pod["name"], check=False)
            nodes = json.loads(self._api.list_node(_preload_content=False).data)["items"]
            if (
                unready
                or not all(map(is_ready, nodes))
                or self._count_serving(pods) != self._application.replicas
            ):
                last_unhealthy = time.monotonic()
            return now - last_unhealthy >= STABLE_S

        until(is_stable, "a healthy cluster", pause_s=SAMPLE_INTERVAL_S)

    def _measure_downtime(self, duration_s: float) -> dict[str, int]:
        downtime = dict.fromkeys(self._application.replicas, 0.0)
        previous = time.monotonic()
        end = previous + duration_s
        while previous < end:
            time.sleep(SAMPLE_INTERVAL_S)
            serving = self._count_serving(self._list_pods())
            now = min(time.monotonic(), end)
            for name, count in serving.items():
                if not count:
                    downtime[name] += now - previous
            previous = now
        return {name: round(seconds) for name, seconds in downtime.items()}

    def _list_pods(self) -> list[Manifest]:
        pods = json.loads(self._api.list_pod_for_all_namespaces(_preload_content=False).data)["items"]
        return [pod for pod in pods if pod["status"]["phase"] not in ("Succeeded", "Failed")]

    def _count_serving(self, pods: list[Manifest]) -> dict[str, int]:
        """Count the pods of each service that are Ready, and so get its traffic, and that answer."""
        with ThreadPoolExecutor(len(pods)) as pool:
            serving = itertools.compress(pods, pool.map(self._is_serving, pods))
            names = [pod["metadata"]["labels"]["app"] for pod in serving]
        return {name: names.count(name) for name in self._application.replicas}

    def _is_serving(self, pod: Manifest) -> bool:
        name = pod["metadata"]["labels"].get("app")
        address = pod["status"].get("podIP")
        if name not in self._application.replicas or not address or not is_ready(pod):
            return False
        with closing(
            http.client.HTTPConnection(address, self._application.get_port(name), timeout=1)
        ) as client:
            try:
                client.connect()
                if name == self._application.database:
                    return True
                client.request("GET", "/ok")
                return client.getresponse().status == 200
            except OSError, http.client.HTTPException:
                return False


def record_series(
    seed: int, failures: int, disruptions: int, output: Path, histories: int = 0
) -> Iterator[Path]:
    """Start a cluster with the seed's application, and yield the folder of each fault when it is complete."""
    rng = random.Random(seed)
    with start_cluster(WORKERS) as cluster:
        application = draw_application(rng, list(cluster.nodes)[1:])
        source = FaultSource(cluster, application, rng)
        faults: list[Fault] = []
        for draw, count in ((source.draw_failures, failures), (source.draw_disruptions, disruptions)):
            faults += itertools.islice(itertools.chain.from_iterable(iter(draw, None)), count)
        rng.shuffle(faults)

        cluster.kubectl("taint", "node", "cp-1", "node-role.kubernetes.io/control-plane:NoSchedule")
        cluster.load_image(with_postgres(), POSTGRES)
        cluster.nodes[application.database_node].run("install", "-d", "-o", "999", DATABASE_PATH)
        cluster.apply(*application.build_manifests())
        recorder = Recorder(cluster, application)
        if histories:
            faults[:0] = source.draw_histories(recorder.wait_until_healthy)[:histories]
        try:
            cluster.wait_until_ready(1, "-n", application.namespace, "pod", f"{application.database}-0")
            recorder.wait_until_healthy()
            for number, fault in enumerate(faults, 1):
                folder = output / f"{seed}-{number:02}-{fault.kind}"
                recorder.record(fault, folder)
                yield folder
        except Exception as error:
            error.add_note(cluster.describe())
            raise
