"""promtool evaluates the exported rules of `hardened` on series with the labels of its exported targets."""

from __future__ import annotations

import subprocess
from datetime import UTC, datetime
from functools import cache

import pytest

import meshlab
from meshlab.live import yaml_text
from meshlab.live.target import Target
from meshlab.model.alerts import build_certificate_group
from meshlab.model.platform.chain_service import get_max_head_age_s
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.readiness import build_readiness_script
from support import needs
from support.chain_evidence import START, add_ethereum_workload, load_files, write_series
from support.exports import export_files

MINUTE, HOUR, DAY = 60, 3600, 86400
FAULT = 5 * MINUTE
"""When a fault begins."""
TODAY = datetime(2027, 1, 2, tzinfo=UTC).timestamp()
MASTERS = ("master-1", "master-2", "master-3")
WORKERS = tuple(f"worker-{number}" for number in range(1, 7))
REPLICAS = tuple(f"{role}-{number}-0" for role in CHAINS for number in (0, 1))
TURN_S = {"ethereum": 12 * MINUTE, "tron": 15 * MINUTE, "solana": 30 * MINUTE}


@cache
def export(**extra):
    """Export `hardened`, with a further Ethereum workload if `extra` has arguments for one."""
    cluster = add_ethereum_workload(**extra) if extra else meshlab.load("hardened")
    cluster = cluster.update("hardened", monitoring={"namespace": "monitoring", "exporters": ["solana"]})
    return export_files(cluster.topology, Target.live())


def run_promtool(folder, *arguments):
    program = needs.find_program("promtool") or needs.skip("promtool")
    result = subprocess.run([program, *arguments], cwd=folder, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


def read_metrics(program, labels, now, state):
    """Return what a program serves. `state` may have the `age` of its head, or say what it lacks."""
    age = state.get("age", 1)
    block_s = CHAINS[labels["job"].removeprefix("meshlab-")].block_interval if "workload" in labels else 1
    height, latest = ((1e8 + at) // block_s for at in (now - age, now))
    height = state.get("height", height)
    is_unsealed = not state.get("sealed")
    epoch = state.get("epoch", latest // 32)
    optimistic_s = state.get("optimistic_s", 0)
    return {
        "geth": {"chain_head_block": height, "chain_head_finalized": 32 * epoch},
        "lighthouse": {
            "beacon_head_slot": latest - state.get("slots", 0),
            "slotclock_present_slot": latest,
            "beacon_finalized_epoch": epoch,
            'execution_layer_payload_status|status="valid"': (now - optimistic_s) // 12,
            'execution_layer_payload_status|status="syncing"': optimistic_s // 12,
        },
        "java-tron": {"tron:header_height": height, "tron:header_time": (now - age) * 1000},
        "solana-exporter": {
            "solana_node_slot_height": height,
            "solana_node_num_slots_behind": state.get("slots", 0),
        },
        "vault": {
            'vault_core_unsealed|cluster=""': 0,
            'vault_core_unsealed|cluster="vault"': int(is_unsealed),
            "vault_core_active": int(is_unsealed and labels["instance"] == state.get("active", "vault-0")),
        },
        "kubelet": {},
        "etcd": {"etcd_server_has_leader": int(not state.get("leaderless"))},
    }[program]


def iter_series(files, times, get_state):
    """Yield each target's series. `get_state` gets its instance and the time, and returns None while it is down."""
    for job in yaml_text.load(files["prometheus/scrape.yaml"])["scrape_configs"]:
        program = job["job_name"].removeprefix("meshlab-").partition("-solana-")[0]
        for labels in (target["labels"] for target in job["static_configs"]):
            states = [get_state(labels["instance"], now) for now in times]
            scrapes = [
                {"up": 0} if state is None else {"up": 1, **read_metrics(program, labels, now, state)}
                for now, state in zip(times, states, strict=True)
            ]
            for key in dict.fromkeys(key for scrape in scrapes for key in scrape):
                name, *own_labels = key.split("|")
                pairs = [*own_labels, *(f'{label}="{value}"' for label, value in labels.items())]
                values = (f"{scrape[key]:.0f}" if key in scrape else "stale" for scrape in scrapes)
                yield {"series": f"{name}{{{','.join(pairs)}}}", "values": " ".join(values)}


def assert_fired(
    folder, expected, get_state, span_s, *, groups="", step_s=15, volumes=None, start=TODAY, files=None
):
    """Assert which alerts fire at any time. Each is a name, and the instance, workload or site that it is about.

    `volumes` has a function of time for the free fraction of each claim of 1 TB, which the exported job scrapes.
    """
    files = files or export()
    rules = yaml_text.load(files["prometheus/rules.yaml"].replace("- time()", f"- time() - {start:.0f}"))
    rules["groups"] = [group for group in rules["groups"] if groups in group["name"]]
    times = range(0, span_s + 1, step_s)
    series = list(iter_series(files, times, get_state))
    jobs = {job["job_name"]: job for job in yaml_text.load(files["prometheus/scrape.yaml"])["scrape_configs"]}
    kubelets = {
        target["labels"]["node"]: target["labels"] for target in jobs["meshlab-kubelet"]["static_configs"]
    }
    recorded = [rule["labels"] for group in rules["groups"] for rule in group["rules"]]
    nodes = {labels.get("persistentvolumeclaim"): labels.get("node") for labels in recorded}
    for claim, get_free in (volumes or {}).items():
        scraped = kubelets[nodes[claim]] | {"namespace": "chains", "persistentvolumeclaim": claim}
        labels = "{" + ",".join(f'{label}="{value}"' for label, value in scraped.items()) + "}"
        free = " ".join(f"{get_free(now) * 1e12:.0f}" for now in times)
        series.append({"series": f"kubelet_volume_stats_available_bytes{labels}", "values": free})
        series.append(
            {"series": f"kubelet_volume_stats_capacity_bytes{labels}", "values": f"1e12x{len(times)}"}
        )
    fired = f'max_over_time(ALERTS{{alertstate="firing"}}[{span_s}s])'
    for label in ("site", "workload", "node", "pod"):  # The last that an alert has is its subject.
        fired = f'label_replace({fired}, "subject", "$1", "{label}", "(.+)")'
    check = {
        "expr": f"max by (alertname, subject) ({fired})",
        "eval_time": f"{span_s}s",
        "exp_samples": [
            {
                "labels": f'{{alertname="Meshlab{name}"' + (f',subject="{subject}"}}' if subject else "}"),
                "value": 1,
            }
            for name, subject in expected
        ],
    }
    test = {"interval": f"{step_s}s", "input_series": series, "promql_expr_test": [check]}
    document = {"rule_files": ["rules.yaml"], "evaluation_interval": f"{step_s}s", "tests": [test]}
    (folder / "rules.yaml").write_text(yaml_text.dump(rules))
    (folder / "test.yaml").write_text(yaml_text.dump(document))
    run_promtool(folder, "test", "rules", "test.yaml")


def fault(state, *instances, start=FAULT):
    """Return the states of a cluster in which some instances have a fault. `state` gets the time since it began."""
    return lambda instance, now: state(now - start) if instance in instances and now >= start else {}


def stalled(elapsed):
    return {"age": elapsed}


def down(elapsed):
    return None


@pytest.mark.parametrize("extra", [{}, {"needed": 2}])
def test_promtool_accepts_the_configuration(tmp_path, extra):
    (tmp_path / "token").touch()  # promtool looks for the token that a pod has.
    for name in ("scrape.yaml", "rules.yaml"):
        text = export(**extra)[f"prometheus/{name}"]
        (tmp_path / name).write_text(text.replace("/var/run/secrets/kubernetes.io/serviceaccount/", ""))
    run_promtool(tmp_path, "check", "config", "--lint-fatal", "scrape.yaml")


@pytest.mark.long
def test_a_rollout_with_reboots_and_unseals_is_quiet(tmp_path):
    def get_state(instance, now):
        role, number, *_ = instance.split("-")
        if (
            role in CHAINS
        ):  # The second replica stops as soon as the first has caught up, at twice the chain's speed.
            away_s = TURN_S[role] / 2
            elapsed = now - FAULT - int(number) * (2 * away_s + MINUTE)
            if 0 <= elapsed < 2 * away_s:
                return None if elapsed < away_s else {"age": 2 * away_s - elapsed}
            return {}
        turn, elapsed = divmod(now - FAULT, 10 * MINUTE)
        if turn != int(number) - (role == "master"):
            return {"active": "vault-2" if turn < 2 else "vault-0"}
        return None if elapsed < 8 * MINUTE else {"sealed": True}

    assert_fired(tmp_path, [], get_state, 70 * MINUTE)


@pytest.mark.long
def test_a_first_sync_is_quiet(tmp_path):
    def get_state(instance, now):
        if instance.startswith("solana"):  # It downloads a snapshot.
            return None
        return {"height": 0} if instance.startswith("ethereum") else {"age": 1e7 - 5 * now}

    volumes = {"data-tron-0-0": lambda now: 1 - now / DAY}
    assert_fired(tmp_path, [], get_state, 90 * MINUTE, step_s=30, volumes=volumes)


SCENARIOS = {
    "geth stalls": (
        fault(stalled, "ethereum-1-0"),
        "chain-ethereum",
        12,
        [("ReplicaBehind", "ethereum-1-0")],
    ),
    "lighthouse is behind": (
        fault(lambda elapsed: {"slots": 10}, "ethereum-0-0"),
        "chain-ethereum",
        12,
        [("ReplicaBehind", "ethereum-0-0")],
    ),
    "tron is too slow, for long": (
        fault(lambda elapsed: {"age": elapsed / 2}, "tron-0-0"),
        "chain-tron",
        35,
        [("ReplicaBehind", "tron-0-0"), ("ChainOneReplica", "tron")],
    ),
    "an isolated agave reports no lag": (
        fault(stalled, "solana-0-0"),
        "chain-solana",
        20,
        [("ReplicaBehind", "solana-0-0")],
    ),
    "both replicas stall": (
        fault(stalled, "ethereum-0-0", "ethereum-1-0"),
        "chain-ethereum",
        12,
        [("ChainDown", "ethereum"), ("ReplicaBehind", "ethereum-0-0"), ("ReplicaBehind", "ethereum-1-0")],
    ),
    "a replica was stalled before Prometheus started": (
        fault(stalled, "tron-1-0", start=-DAY),
        "chain-tron",
        6,
        [("ReplicaBehind", "tron-1-0")],
    ),
    "a replica is missing": (
        fault(down, "ethereum-0-0"),
        "chain-ethereum",
        25,
        [("TargetDown", "ethereum-0-0"), ("ChainOneReplica", "ethereum")],
    ),
    "a standby is sealed": (
        fault(lambda elapsed: {"sealed": True}, "vault-1"),
        "vault",
        12,
        [("VaultSealed", "vault-1")],
    ),
    "no vault server takes over": (
        fault(down, "vault-0"),
        "vault",
        22,
        [("VaultDown", "vault-server"), ("TargetDown", "vault-0")],
    ),
    "etcd has no leader": (
        fault(lambda elapsed: {"leaderless": True}, *MASTERS),
        "etcd",
        8,
        [("EtcdNoLeader", name) for name in MASTERS],
    ),
    "an etcd member is lost": (
        fault(down, "master-2"),
        "etcd",
        24,
        [("EtcdNoSpareVoter", ""), ("TargetDown", "master-2")],
    ),
    "the data centre is cut off": (
        fault(down, *REPLICAS, *WORKERS),
        "sites",
        9,
        [("SiteCutOff", "dc-1")],
    ),
    "only the kubelets of the data centre answer": (fault(down, *REPLICAS), "sites", 9, []),
}


@pytest.mark.parametrize(("get_state", "groups", "minutes", "expected"), SCENARIOS.values(), ids=SCENARIOS)
def test_a_fault_fires_its_alerts(tmp_path, get_state, groups, minutes, expected):
    assert_fired(tmp_path, expected, get_state, minutes * MINUTE, groups=groups)


@pytest.mark.parametrize(
    ("state", "minutes", "is_down"),
    [
        (lambda elapsed: {"age": elapsed / 2}, 14, True),
        (lambda elapsed: {"optimistic_s": elapsed}, 11, True),
        (lambda elapsed: {"epoch": 7}, 23, True),
        (lambda elapsed: {"epoch": 0}, 23, False),
        (lambda elapsed: {"epoch": 7 + elapsed // 768}, 35, False),
        (lambda elapsed: {"age": elapsed / 10}, 20, False),
    ],
    ids=["half speed", "optimistic", "no finality", "never final", "late finality", "missed slots"],
)
def test_a_current_slot_does_not_hide_a_fault_of_all_replicas(tmp_path, state, minutes, is_down):
    pods = ("ethereum-0-0", "ethereum-1-0")
    expected = [("ChainDown", "ethereum"), *(("ReplicaBehind", pod) for pod in pods)] if is_down else []
    assert_fired(tmp_path, expected, fault(state, *pods), minutes * MINUTE, groups="chain-ethereum")


@pytest.mark.parametrize(
    ("extra", "lost", "expected"),
    [
        ({"needed": 1}, ["extra"], []),
        ({"needed": 1}, [0, 1], [("ChainOneReplica", "ethereum")]),
        ({"needed": 2}, ["extra"], [("ChainOneReplica", "ethereum")]),
        ({"needed": 2}, [0, "extra"], [("ChainDown", "ethereum")]),
        ({"mode": "archive"}, [0, 1], [("ChainDown", "ethereum")]),
        ({"mode": "archive"}, ["extra"], [("ChainDown", "ethereum-extra")]),
        ({"chain_network": "sepolia"}, [0, 1], [("ChainDown", "ethereum")]),
    ],
)
def test_alerts_count_the_replicas_of_a_service(tmp_path, extra, lost, expected):
    pods = [f"ethereum-{name}-0" for name in lost]
    expected = [*expected, *(("ReplicaBehind", pod) for pod in pods)]
    assert_fired(
        tmp_path, expected, fault(stalled, *pods), 23 * MINUTE, groups="chain-ethereum", files=export(**extra)
    )


@pytest.mark.parametrize(
    ("network", "expected"), [("mainnet", [("ReplicaBehind", "ethereum-extra-0")]), ("sepolia", [])]
)
def test_heights_are_compared_only_within_a_service(tmp_path, network, expected):
    get_state = fault(lambda elapsed: {"age": HOUR}, "ethereum-extra-0", start=0)
    files = export(chain_network=network)
    assert_fired(tmp_path, expected, get_state, 10 * MINUTE, groups="chain-ethereum", files=files)


@pytest.mark.parametrize("role", ["ethereum", "solana", "tron"])
@pytest.mark.parametrize("excess_s", [-12, -1, 0, 18])
def test_probe_alerts_and_triage_agree_on_the_head_age(tmp_path, role, excess_s):
    limit_s, block_s = get_max_head_age_s(role), CHAINS[role].block_interval
    age_s = limit_s + excess_s
    script = build_readiness_script(f"echo 500 {age_s}", limit_s).replace("/tmp/", f"{tmp_path}/")
    serves = subprocess.run(["sh", "-c", script], capture_output=True, check=False).returncode == 0
    assert serves == (excess_s < 0)

    state = {"age": age_s, "slots": int(age_s / block_s)}  # 32 // 0.2 would be 159.
    get_state = fault(lambda elapsed: state, f"{role}-0-0", f"{role}-1-0")
    expected = [] if serves else [("ChainDown", role)]
    assert_fired(tmp_path, expected, get_state, FAULT + 150, groups=f"chain-{role}")

    program = {"ethereum": "lighthouse", "solana": "solana-exporter", "tron": "java-tron"}[role]
    labels = {"job": f"meshlab-{role}", "workload": role, "pod": f"{role}-0-0", "instance": f"{role}-0-0"}

    def scrape(seconds):
        metrics = read_metrics(program, labels, START.timestamp() + seconds, state)
        return metrics | (read_metrics("geth", labels, seconds, state) if program == "lighthouse" else {})

    names = (name for name in scrape(0) if "|" not in name)
    series = "".join(write_series(name, lambda s, name=name: scrape(s)[name], **labels) for name in names)
    states = load_files(tmp_path, {"range.json": series}).replicas()["state"]
    assert set(states) == {"following" if serves else "falling behind"}


@pytest.mark.parametrize(("hours", "expected"), [(71, []), (73, [("FirstSyncOverdue", "ethereum-1-0")])])
def test_a_first_sync_may_take_three_times_its_estimate(tmp_path, hours, expected):
    get_state = fault(lambda elapsed: {"height": 0}, "ethereum-1-0", start=0)
    assert_fired(tmp_path, expected, get_state, hours * HOUR, groups="chain-ethereum", step_s=5 * MINUTE)


@pytest.mark.long
def test_a_disk_is_reported_if_it_fills_within_the_lead_time_of_42_days(tmp_path):
    volumes = {
        "data-ethereum-0-0": lambda now: 0.5 * (1 - now / (44 * DAY)),
        "data-ethereum-1-0": lambda now: 0.5 * (1 - now / (47 * DAY)),
    }
    expected = [("DiskFilling", "ethereum-0-0")]
    assert_fired(
        tmp_path, expected, fault(down), 75 * HOUR, groups="ethereum", step_s=5 * MINUTE, volumes=volumes
    )


def test_an_almost_full_disk_is_reported_at_once(tmp_path):
    volumes = {"data-tron-0-0": lambda now: 0.06, "data-tron-1-0": lambda now: 0.04}
    assert_fired(
        tmp_path, [("DiskAlmostFull", "tron-1-0")], fault(down), 6 * MINUTE, groups="disks", volumes=volumes
    )


@pytest.mark.parametrize(("day", "expected"), [(12, []), (13, [("ForkApproaching", "ethereum")])])
def test_a_fork_that_a_client_lacks_is_reported_two_weeks_ahead(tmp_path, day, expected):
    start = datetime(2027, 1, day, tzinfo=UTC).timestamp()  # Lighthouse 8.3.3 lacks the fork of January 26.
    cluster = meshlab.load("hardened").update("ethereum", consensus_image="sigp/lighthouse:v8.3.3")
    files = export_files(cluster.topology, Target.live())
    assert_fired(tmp_path, expected, fault(down), 3 * MINUTE, groups="forks", start=start, files=files)


def test_a_volume_that_no_job_scrapes_is_reported(tmp_path):
    volumes = {"data-tron-0-0": lambda now: 0.5}
    expected = [("MetricMissing", "tron-1-0")]
    assert_fired(
        tmp_path, expected, fault(down), 3 * HOUR, groups="disks-tron", step_s=MINUTE, volumes=volumes
    )


@pytest.mark.parametrize(
    ("days_left", "expected"),
    [
        (31, []),
        (29, [("VaultCertificateExpiring", "vault-server")]),
        (None, [("MetricMissing", "vault-server")]),
    ],
)
def test_vaults_certificate_is_reported_a_month_ahead(tmp_path, days_left, expected):
    groups = yaml_text.load(export()["prometheus/rules.yaml"])["groups"]
    if days_left:
        groups.append(build_certificate_group("hardened", f"{TODAY + days_left * DAY:.0f}"))
    files = export() | {"prometheus/rules.yaml": yaml_text.dump({"groups": groups})}
    assert_fired(tmp_path, expected, fault(down), 3 * HOUR, groups="vault", step_s=MINUTE, files=files)
