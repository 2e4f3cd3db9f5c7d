"""Dependencies that an import infers from the Service addresses in environments and arguments."""

import json
from dataclasses import replace

import pytest

import meshlab
from meshlab.importers.from_snapshot import topology_of, with_workloads
from meshlab.importers.snapshot import Snapshot, kubernetes_record
from meshlab.model.dependencies.edges import UNKNOWN_DEPENDENCIES, Dependency, list_dependencies
from meshlab.model.failover import failover_assumptions
from meshlab.model.spec import dump, parse
from meshlab.simulate.run.steady_state import compute_steady_state


def build_snapshot(client, server=None, server_name="postgres"):
    """Return `api`, and a server behind the Service `db`. The arguments are fields of their containers."""
    objects = [
        ("Node", {"name": "cp-1", "labels": {"node-role.kubernetes.io/control-plane": ""}}, {}),
        ("Node", {"name": "wk-1"}, {}),
        ("Service", {"name": "db"}, {"selector": {"app": server_name}, "clusterIP": "10.96.0.7"}),
        ("Service", {"name": "api"}, {"selector": {"app": "api"}}),
        ("Service", {"name": "alias"}, {"externalName": "db.shop.svc.cluster.local"}),
    ]
    for name, container in (("api", client), (server_name, server or {})):
        template = {
            "metadata": {"labels": {"app": name}},
            "spec": {"containers": [{"name": "main", **container}]},
        }
        objects.append(("Deployment", {"name": name}, {"template": template}))
    return Snapshot(
        kubernetes_record(kind, {"metadata": {"namespace": "shop", **metadata}, "spec": spec}, "shop.json")
        for kind, metadata, spec in json.loads(json.dumps(objects))
    )


def env(name, value):
    return {"env": [{"name": name, "value": value}]}


@pytest.mark.parametrize(
    ("container", "source"),
    [
        (env("PGHOST", "db"), "env PGHOST"),
        (env("DB", "db:5432"), "env DB"),
        (env("AUTH_URL", "http://db.shop/login"), "env AUTH_URL"),
        (env("STORE", "postgres://ann:hunter2@db:5432/orders"), "env STORE"),
        (env("STORE", "jdbc:postgresql://db.shop.svc.corp.internal/a?password=hunter2"), "env STORE"),
        (env("DSN", "ann:hunter2@tcp(db:3306)/orders"), "env DSN"),
        (env("DSN", "user=ann password=hunter2 host=db"), "env DSN"),
        (env("BROKERS", "other:9092,postgres-0.db:9092"), "env BROKERS"),
        (env("DB_ADDR", "10.96.0.7:5432"), "env DB_ADDR"),
        (env("DB_HOST", "alias"), "env DB_HOST"),
        ({"args": ["--store=db:5432"]}, "arg --store"),
        ({"args": ["--db-host", "db"]}, "arg --db-host"),
        ({"command": ["sh", "-c", "serve 'postgres://ann:hunter2@db/orders'"]}, "arg db"),
        (env("PGUSER", "db"), None),
        (env("NO_PROXY", "db.shop.svc"), None),
        (env("DB_HOST", "db.example.com"), None),
        (env("DB_HOST", "db.other.svc"), None),
        (env("PUBLIC_URL", "http://api"), None),
        (env("LOGIN", "hunter2:1234"), None),
        (env("DB_URL", "postgres://ann:a@hunter2/b@db/orders"), None),
        (env("DB_URL", "postgres://db?password=a@hunter2"), None),
        ({"args": ["migrate", "db"]}, None),
    ],
)
def test_addresses_become_edges_and_credentials_do_not_survive(container, source):
    snapshot = build_snapshot(container)
    topology = parse(dump(topology_of(snapshot)))
    edges = [edge for edge in list_dependencies(topology) if edge.client == "api"]
    assert edges == ([Dependency("api", "postgres", source)] if source else [])
    assert (UNKNOWN_DEPENDENCIES in failover_assumptions(topology)) == (source is None)
    assert "hunter2" not in json.dumps([record.data for record in snapshot])


@pytest.mark.parametrize("edit", [{}, {"needs": ()}, {"optional_needs": ("postgres",)}])
def test_edge_counts_until_it_is_removed_or_optional_also_after_another_import(edit):
    snapshot = build_snapshot(env("DB_HOST", "db"))
    topology = topology_of(snapshot)
    edited = topology.with_component(replace(topology.workload("api"), **edit))
    for variant in (edited, with_workloads(edited, snapshot)):
        assert compute_steady_state(variant, ["postgres"])["api"].serving == bool(edit)


def test_services_may_call_each_other():
    topology = parse(dump(topology_of(build_snapshot(env("DB_HOST", "db"), env("HOOK_URL", "http://api")))))
    assert compute_steady_state(topology, [])["postgres"].serving
    assert not compute_steady_state(topology, ["api"])["postgres"].serving


def test_edge_follows_a_workload_that_is_renamed():
    snapshot = build_snapshot(env("DB_HOST", "db"), server_name="etcd")
    topology = topology_of(snapshot)
    for variant in (topology, with_workloads(topology, snapshot)):
        assert variant.workload("api").needs == ("etcd-application",)


FROM_CONFIG_MAP = {"envFrom": [{"configMapRef": {"name": "settings"}}]}


def from_key(variable):
    return {
        "env": [{"name": variable, "valueFrom": {"configMapKeyRef": {"name": "settings", "key": "store"}}}]
    }


def import_with_config_map(container, data):
    config_map = {"metadata": {"namespace": "shop", "name": "settings"}, "data": data}
    records = [record for record in build_snapshot(container) if record.kind != "Node"]
    snapshot = Snapshot([*records, kubernetes_record("ConfigMap", config_map, "shop.json")])
    return with_workloads(meshlab.new_cluster("lab", workers=2), snapshot)


@pytest.mark.parametrize(
    ("container", "data", "is_needed"),
    [
        (FROM_CONFIG_MAP, {"DB_HOST": "db"}, True),
        (FROM_CONFIG_MAP, {"app.json": '{"user": "ann", "password": "x", "host": "db"}'}, True),
        (FROM_CONFIG_MAP, {"app.yaml": "store:\n  url: postgres://ann:x@db:5432/a?ssl=off\n"}, True),
        (FROM_CONFIG_MAP, {"nginx.conf": "# server db:80;\nserver_name db;"}, False),
        (FROM_CONFIG_MAP | env("DB_HOST", "localhost"), {"DB_HOST": "db"}, False),
        ({}, {"DB_HOST": "db"}, False),
        (from_key("DB_HOST"), {"store": "db"}, True),
        (from_key("DB_ADDR"), {"store": "db.shop:5432"}, True),
        (from_key("DB_NAME"), {"store": "db"}, False),
        (from_key("DB_HOST"), {"store": "localhost", "other": "db"}, False),
        (FROM_CONFIG_MAP, {"store": "db"}, False),
    ],
)
def test_addresses_in_a_referenced_config_map_become_edges(container, data, is_needed):
    assert bool(parse(dump(import_with_config_map(container, data))).workload("api").needs) is is_needed


def test_config_map_keeps_only_the_values_that_name_a_service():
    config_map = {
        "metadata": {"namespace": "shop", "name": "settings"},
        "data": {"store": "db", "word": "hunter2"},
    }
    record = kubernetes_record("ConfigMap", config_map, "shop.json")
    Snapshot([*build_snapshot(from_key("DB_HOST")), record])
    assert record.get("hosts") == {"store": ["db"]}
    assert "hunter2" not in f"{record!r} {record.data}"


@pytest.mark.long
def test_outage_through_an_inferred_edge_is_uncertain_until_the_edge_is_stated():
    inferred = meshlab.load(import_with_config_map(FROM_CONFIG_MAP, {"DB_HOST": "db"}))
    for cluster, uncertain in ((inferred, ("api",)), (inferred.update("api", inferred_from={}), ())):
        for result in (cluster.fail("postgres"), cluster.simulate(fail="postgres", replicates=2)):
            assert result.uncertain == uncertain
            assert ("api may be down" in result.title) == bool(uncertain)
    assert inferred.fail("postgres")._display_frame().loc["api", "state"] == "may be down"


@pytest.mark.long
@pytest.mark.parametrize("source", ["configMapRef", "secretRef"])
def test_headline_names_a_workload_whose_configuration_was_not_read(source):
    cluster = meshlab.load(topology_of(build_snapshot({"envFrom": [{source: {"name": "settings"}}]})))
    for result in (cluster.fail("postgres"), cluster.simulate(fail="postgres", replicates=2)):
        assert "the dependencies of api are unknown" in result.title
    assert "dependencies" not in cluster.update("api", needs=["postgres"]).fail("etcd").title
