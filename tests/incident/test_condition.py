"""Tests of the cluster condition at the end of a recording, and of the resulting advice."""

from __future__ import annotations

from collections.abc import Callable

from fakes.probe_samples import (
    END_S,
    REFUSED,
    TIMED_OUT,
    UP,
    ProbeResponse,
    merge_samples,
    record_with_overrides,
    sample_probe,
)
from meshlab.incident.advise.condition import (
    ClusterCondition,
    advise_on_condition,
    infer_condition_from_recording,
)
from meshlab.incident.collect.observe.samples import WatchSamples
from meshlab.model import Topology
from support.sample_incidents import build_incident_from_samples

END = 20.0


def make_vault_response(*, sealed: bool = False, standby: bool = True) -> ProbeResponse:
    return ("answered", {"initialized": True, "sealed": sealed, "standby": standby}, 0.01)


def record_vault(pods: dict[str, ProbeResponse], silent: tuple[str, ...] = ()) -> WatchSamples:
    """Return samples in which each Vault pod switches to its response at 10 s. `silent` machines fail at 12 s."""

    def make_responder(
        name: str, first: ProbeResponse, then: ProbeResponse
    ) -> Callable[[float], ProbeResponse]:
        def respond(time: float) -> ProbeResponse:
            if time < END / 2:
                return first
            return TIMED_OUT if name in silent and time > END / 2 + 2 else then

        return respond

    machines = [sample_probe("machine", name, END, make_responder(name, UP, UP)) for name in pods]
    vault_runs = [
        sample_probe("vault", name, END, make_responder(name, make_vault_response(), last))
        for name, last in pods.items()
    ]
    return merge_samples(*machines, *vault_runs, end=END)


def test_sealed_standby_is_reported(cluster: Topology) -> None:
    samples = record_vault(
        {
            "master-1": make_vault_response(standby=False),
            "master-2": make_vault_response(sealed=True),
            "master-3": make_vault_response(),
        }
    )
    incident = build_incident_from_samples(samples, cluster, "night")
    condition = infer_condition_from_recording(incident.timeline, cluster)
    assert (condition.down, dict(condition.states)) == ((), {"master-2": "sealed"})
    (first,), (etcd, vault) = advise_on_condition(condition, cluster)
    assert "unseal master-2" in first["do"]
    assert (etcd.now.margin, vault.now.margin) == (1, 0)


def test_leaderless_unsealed_pods_get_no_unseal_advice(cluster: Topology) -> None:
    """The cause text contains "unsealed", which must not be matched as "sealed"."""
    incident = build_incident_from_samples(
        record_vault({f"master-{n}": make_vault_response() for n in (1, 2, 3)}), cluster, "night"
    )
    assert infer_condition_from_recording(incident.timeline, cluster).down == ("vault",)


def test_fully_sealed_vault_is_not_listed_as_down(cluster: Topology) -> None:
    samples = record_vault({f"master-{n}": make_vault_response(sealed=True) for n in (1, 2, 3)})
    condition = infer_condition_from_recording(
        build_incident_from_samples(samples, cluster, "night").timeline, cluster
    )
    assert condition.down == () and set(condition.states.values()) == {"sealed"}
    assert len(condition.states) == 3


def test_down_machine_gets_no_unseal_advice(cluster: Topology) -> None:
    pods = {
        "master-1": make_vault_response(standby=False),
        "master-2": make_vault_response(sealed=True),
        "master-3": make_vault_response(),
    }
    incident = build_incident_from_samples(record_vault(pods, silent=("master-2",)), cluster, "night")
    condition = infer_condition_from_recording(incident.timeline, cluster)
    assert (condition.down, dict(condition.states)) == (("master-2",), {})


def test_only_down_machines_are_brought_back(cluster: Topology) -> None:
    condition = ClusterCondition(("master-3",), {"master-1": "sealed"})
    _, (_, vault) = advise_on_condition(condition, cluster)
    assert {action.component for action in vault.actions} == {"master-3"}


def test_impairments_reduce_quorum_margin(
    cluster: Topology,
) -> None:
    """A responsive machine can still lose its vote, but not through its kubelet."""
    margins = {
        state: [
            advice.now.margin
            for advice in advise_on_condition(ClusterCondition((), {"master-1": state}), cluster)[1]
        ]
        for state in ("no-etcd", "stalled", "no-kubelet", "nospace")
    }
    assert margins == {"no-etcd": [0, 1], "stalled": [0, 0], "no-kubelet": [1, 1], "nospace": [1, 1]}


def test_service_states_come_from_final_machine_status(cluster: Topology) -> None:
    def make_status(*unmet: str) -> ProbeResponse:
        return ("answered", {"stage": "running", "ready": not unmet, "unmet": list(unmet)}, 0.01)

    first = sample_probe(
        "machine",
        "master-1",
        END,
        lambda t: make_status("services: etcd not running") if t > 5 else make_status(),
    )
    second = sample_probe("machine", "master-2", END, lambda _: make_status("services: kubelet not healthy"))
    third = sample_probe(
        "machine",
        "master-3",
        END,
        lambda t: make_status("services: etcd not running") if t < 5 else make_status(),
    )
    incident = build_incident_from_samples(merge_samples(first, second, third, end=END), cluster, "night")
    condition = infer_condition_from_recording(incident.timeline, cluster)
    assert dict(condition.states) == {"master-1": "no-etcd", "master-2": "no-kubelet"}


def test_member_with_alternating_failures_is_idle(cluster: Topology) -> None:
    samples = record_with_overrides(
        {("etcd", "master-2"): lambda time: REFUSED if int(time / 2) % 2 else {"leader": "0"}}
    )
    condition = infer_condition_from_recording(
        build_incident_from_samples(samples, cluster, "night").timeline, cluster
    )
    assert dict(condition.states) == {"master-2": "idle-etcd"}


def test_just_restarted_crash_looping_etcd_counts_as_down(
    cluster: Topology,
) -> None:
    def make_status(time: float) -> dict[str, object]:
        unmet = "not healthy" if time > END_S - 4 else "not running"
        return {"ready": False, "unmet": [f"services: etcd {unmet}"]}

    samples = record_with_overrides({("etcd", "master-2"): REFUSED, ("machine", "master-2"): make_status})
    condition = infer_condition_from_recording(
        build_incident_from_samples(samples, cluster, "night").timeline, cluster
    )
    assert dict(condition.states) == {"master-2": "no-etcd"}
