"""The image and seal checks, and the delivery of registry credentials to nodes."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.oci_registry import FakeRegistry, serve_registry, write_auth_file
from fakes.omni_site import OmniSite
from fakes.talos_site import TalosTestSite, call
from meshlab.base.errors import InputError
from meshlab.live.checks import CheckResult
from meshlab.live.omni import resources as types
from meshlab.live.registry import ImageReference, RegistryError
from meshlab.live.registry_auth import DOCKER_HUB, read_logins
from meshlab.live.talos.config_view import ConfigView
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec.inline_patch import InlinePatch
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.outcome import Found, Probe
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes import images
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.vault.seal import run_seal_checks
from support import single_control_plane
from support.clock import until
from support.provision.omni_classes import make_omni_cluster_step, run_with_omni
from support.provision.operation_context import make_context

PASSWORD = "canary: first #1"
ROTATED = "canary-second"
DIGEST = "sha256:" + "ab" * 32


@pytest.fixture
def registry() -> Iterator[FakeRegistry]:
    with serve_registry() as running:
        yield running


def with_releases(cluster: Topology, agave: str) -> Topology:
    """Name the releases that the reference leaves open."""
    cluster = cluster.with_component(replace(cluster.workload("solana"), image=agave))
    return cluster.with_component(
        replace(cluster.workload("ethereum"), consensus_image="sigp/lighthouse:v8.3.3")
    )


def check_image(cluster: Topology, target: Target, image: str, role: str = "solana") -> CheckResult:
    workload = next(candidate for candidate in cluster.workloads if candidate.role == role)
    draft = PlanBuilder(cluster.with_component(replace(workload, image=image)), target)
    results = images.check_images(make_context(target), draft)
    assert "canary" not in repr(results)
    return next(candidate for candidate in results if candidate.subject == image)


@pytest.mark.parametrize(
    ("image", "parts"),
    [
        ("sigp/lighthouse:v8", (DOCKER_HUB, "sigp/lighthouse", "v8")),
        ("docker.io/busybox", (DOCKER_HUB, "library/busybox", "latest")),
        ("localhost/a", ("localhost", "a", "latest")),
        ("[::1]:5000/a/b/c:Tag_1", ("[::1]:5000", "a/b/c", "Tag_1")),
        (f"r.example:5000/a:1@{DIGEST}", ("r.example:5000", "a", DIGEST)),
    ],
)
def test_references_are_normalised(image: str, parts: tuple[str, str, str]) -> None:
    assert ImageReference.parse(image) == ImageReference(*parts)


@pytest.mark.parametrize(
    "image", ["", "a/Upper:1", "https://r.example/a", "a:", "r.example/../a", "a@sha256:1"]
)
def test_invalid_references_are_refused(image: str) -> None:
    with pytest.raises(RegistryError) as caught:
        ImageReference.parse(image)
    assert caught.value.kind == "invalid"


@pytest.mark.parametrize(
    ("built", "status"),
    [("amd64", "pass"), ("arm64 amd64", "pass"), ("arm64", "fail"), ("arm64 s390x", "fail")],
)
def test_an_image_must_fit_its_node(
    cluster: Topology, target: Target, registry: FakeRegistry, built: str, status: str
) -> None:
    assert check_image(cluster, target, registry.push("team/agave:v4", *built.split())).status == status


def test_architecture_comes_from_the_label_or_instance_type(
    cluster: Topology, target: Target, registry: FakeRegistry
) -> None:
    arm = cluster.with_component(
        replace(cluster.machine("worker-1"), labels=(("kubernetes.io/arch", "arm64"),))
    )
    assert check_image(arm, target, registry.push("agave:v4", "arm64")).status == "pass"
    for kind, status in (("m7gd.large", "fail"), ("g5.xlarge", "pass")):
        mixed = cluster.with_component(replace(cluster.machine("master-2"), instance_type=kind))
        assert check_image(mixed, target, registry.push("openbao:2", "amd64"), "vault").status == status


@pytest.mark.parametrize(
    ("code", "body", "status"),
    [
        (404, {}, "fail"),
        (403, {"errors": []}, "fail"),
        (403, "blocked by a proxy", "unknown"),
        (429, {}, "unknown"),
        (200, "a login page", "unknown"),
        (200, {"manifests": [None]}, "unknown"),
    ],
)
def test_only_a_definite_response_fails(
    cluster: Topology, target: Target, registry: FakeRegistry, code: int, body: object, status: str
) -> None:
    registry.responses["/v2/agave/manifests/v4"] = (code, {}, body)
    result = check_image(cluster, target, f"{registry.host}/agave:v4")
    assert result.status == status and result.fix


def test_a_redirect_loop_is_unknown(cluster: Topology, target: Target, registry: FakeRegistry) -> None:
    registry.responses["/v2/agave/manifests/v4"] = (307, {"Location": "/v2/agave/manifests/v4"}, "")
    assert check_image(cluster, target, f"{registry.host}/agave:v4").status == "unknown"


def test_an_unreachable_registry_is_unknown(cluster: Topology, target: Target) -> None:
    with serve_registry() as stopped:
        image = stopped.push("agave:v4", "amd64")
    assert check_image(cluster, target, image).status == "unknown"


@pytest.mark.parametrize(("password", "status"), [("", "fail"), (ROTATED, "fail"), (PASSWORD, "pass")])
def test_a_private_image_needs_its_login(
    cluster: Topology, target: Target, tmp_path: Path, password: str, status: str
) -> None:
    with serve_registry(PASSWORD) as private:
        target = replace(
            target, registry_auth_file=password and write_auth_file(tmp_path, private.host, password)
        )
        assert check_image(cluster, target, private.push("agave:v4", "amd64")).status == status


def test_a_redirect_to_blob_storage_carries_no_token(
    cluster: Topology, target: Target, registry: FakeRegistry
) -> None:
    image = registry.push("agave:v4", "amd64")
    blob = next(path for path in registry.responses if "/blobs/" in path)
    with serve_registry() as storage:
        storage.responses["/blob"] = registry.responses[blob]
        registry.responses[blob] = (307, {"Location": f"http://{storage.host}/blob"}, "")
        assert check_image(cluster, target, image).status == "pass"
    assert storage.requests == [("/blob", "")]


@pytest.mark.parametrize(
    ("real", "aws", "offline", "looked_up"),
    [
        (False, "", "", False),
        (True, "http://127.0.0.1:1", "", False),
        (True, "", "1", False),
        (True, "", "", True),
    ],
)
def test_remote_registries_are_for_real_targets_only(
    cluster: Topology,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    real: bool,
    aws: str,
    offline: str,
    looked_up: bool,
) -> None:
    queried: list[ImageReference] = []
    monkeypatch.setattr(
        images, "fetch_architectures", lambda image, *_, **__: queried.append(image) or {"amd64"}
    )
    monkeypatch.setenv(images.OFFLINE_VARIABLE, offline)
    target = Target("t", tmp_path, real=real, aws_endpoint=aws)
    cluster = with_releases(cluster, "ghcr.io/acme/agave:v4.4.0")
    results = images.check_images(make_context(target), PlanBuilder(cluster, target))
    assert bool(queried) is looked_up
    assert {result.status for result in results} == {"pass" if looked_up else "unknown"}
    assert check_image(cluster, target, "localhost:5000/agave:v4").status == (
        "unknown" if looked_up else "pass"
    )


@pytest.mark.parametrize("host", ["registry.hybrid.internal", "registry.example", "docker.example.com:5000"])
def test_a_placeholder_image_fails_on_a_real_target(
    cluster: Topology, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, host: str
) -> None:
    monkeypatch.setenv(images.OFFLINE_VARIABLE, "1")
    image = f"{host}/agave:v4.4.0"
    result = check_image(cluster, Target("live", tmp_path), image)
    assert (result.id, result.status) == (f"image.placeholder/{image}", "fail")


def test_a_private_domain_or_an_emulated_target_has_no_placeholder(
    cluster: Topology, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(images.OFFLINE_VARIABLE, "1")
    private = with_releases(cluster, "harbor.acme.internal/agave:v4.4.0")
    for topology, target in (
        (private, Target("live", tmp_path)),
        (cluster, Target("t", tmp_path, real=False)),
    ):
        results = images.check_images(make_context(target), PlanBuilder(topology, target))
        assert [result.id for result in results] == ["image.unchecked"]


def test_every_image_in_the_plan_is_required(cluster: Topology, tmp_path: Path) -> None:
    target = Target("live", tmp_path)
    required = images.list_required_images(PlanBuilder(cluster, target))
    manifests = [
        step.settings.get("manifest", {})
        for step in plan_bringup(cluster, target, "direct", compare_live=False)
    ]
    pods = [item["spec"]["template"]["spec"] for item in manifests if item.get("kind") == "StatefulSet"]
    planned = {item["image"] for pod in pods for item in (*pod["containers"], *pod.get("initContainers", ()))}
    assert len(planned) == 6 and planned <= required.keys()
    assert {item.rpartition("/")[2].partition(":")[0] for item in required.keys() - planned} == {
        *("installer", "kubelet", "etcd", "coredns", "flannel", "kube-network-policies", "pause"),
        *("kube-proxy", "kube-apiserver", "kube-scheduler", "kube-controller-manager"),
    }


@pytest.mark.parametrize(
    "text",
    [
        '["canary"]',
        '{"auths": {"r.example": {"password": canary}}}',
        '{"auths": {"r.example": {}}, "credsStore": "desktop"}',
        '{"auths": {"r.example": {"auth": "canary"}}}',
        '{"auths": {"r.example": {"auth": 5}}}',
        '{"auths": {"https://me:canary@r.example": {"auth": "YTpi"}}}',
        '{"auths": {"docker.io": {"auth": "YTpi"}, "https://index.docker.io/v1/": {"auth": "YTpj"}}}',
    ],
)
def test_an_unusable_auth_file_is_named_but_not_quoted(tmp_path: Path, text: str) -> None:
    (path := tmp_path / "auth.json").write_text(text)
    with pytest.raises(InputError, match=r"auth\.json") as caught:
        read_logins(str(path))
    assert "canary" not in str(caught.value)


def test_the_auth_file_is_relative_to_the_target_and_survives_saving(tmp_path: Path) -> None:
    path = write_auth_file(tmp_path, "https://index.docker.io/v1/", PASSWORD)
    (tmp_path / "t.json").write_text(json.dumps({"name": "t", "registry_auth_file": Path(path).name}))
    Target.load(tmp_path / "t.json").save(tmp_path / "saved.json")
    logins = read_logins(Target.load(tmp_path / "saved.json").registry_auth_file)
    assert logins[DOCKER_HUB].password.reveal() == PASSWORD and "canary" not in repr(logins)


def get_passwords(config: ConfigView | None) -> list[str]:
    return [document["password"] for document in config.get_documents("RegistryAuthConfig")] if config else []


def assert_masked_drift(probe: Probe) -> None:
    assert isinstance(probe, Found) and probe.differs
    assert "canary" not in probe.reason + repr([edit.masked() for edit in probe.differs])


def write_logins(directory: Path, password: str) -> str:
    """Write a login for Docker Hub, which the reference pulls from, and one for a registry that it does not name."""
    auths = {"docker.io": password, "unused.example": "canary-unused"}
    path = directory / "auth.json"
    path.write_text(
        json.dumps({"auths": {host: {"username": "u", "password": text} for host, text in auths.items()}})
    )
    return str(path)


@pytest.mark.parametrize(
    ("image", "patches", "expected"),
    [
        ("tronprotocol/java-tron:1", (), (DOCKER_HUB,)),
        ("unused.example/java-tron:1", (), (DOCKER_HUB, "unused.example")),
        (
            "tronprotocol/java-tron:1",
            ("machine: {registries: {mirrors: {ghcr.io: {endpoints: ['https://unused.example/v2']}}}}",),
            (DOCKER_HUB, "unused.example"),
        ),
    ],
)
def test_machines_get_only_the_logins_in_use(cluster, target, tmp_path, image, patches, expected):
    target = replace(target, registry_auth_file=write_logins(tmp_path, PASSWORD))
    cluster = cluster.with_component(replace(cluster.workload("tron"), image=image))
    cluster = replace(cluster, patches=tuple(map(InlinePatch, patches)))
    assert images.list_used_logins(PlanBuilder(cluster, target)) == expected


def test_direct_logins_rotate_without_leaking(cluster: Topology, target: Target, tmp_path: Path) -> None:
    target = replace(target, registry_auth_file=write_logins(tmp_path, PASSWORD))
    plan = plan_bringup(cluster, target, compare_live=False)
    assert "canary" not in json.dumps(plan.to_dict())

    async def scenario(site: TalosTestSite, context: OperationContext, step: Step) -> None:
        await single_control_plane.wait_for_probe(step, context, Found, lambda probe: not probe.differs)
        assert get_passwords(site.site.machines["master-2"].config) == [PASSWORD]
        write_logins(tmp_path, ROTATED)
        assert_masked_drift(await single_control_plane.wait_for_probe(step, context, Found))
        await call(create_operation(step).perform, context)
        assert get_passwords(site.site.machines["master-2"].config) == [ROTATED]

        operation = create_operation(step)
        without_logins = step.with_operation(
            replace(operation, cluster=replace(operation.cluster, registry_logins=()))
        )
        edits = await call(create_operation(without_logins).pending_edits, context)
        assert len(list(images.describe_withdrawn_logins(replace(plan, edits={step.id: edits})))) == 1

    single_control_plane.run_on_control_plane(tmp_path, target, plan["talos/master-2-config"], scenario)


@pytest.mark.long
def test_omni_logins_are_applied_and_removed(cluster: Topology, target: Target, tmp_path: Path) -> None:
    target = replace(target, registry_auth_file=write_logins(tmp_path, PASSWORD))
    step = make_omni_cluster_step(cluster, target, "master-1", "worker-1")

    def scenario(omni: OmniSite, context: OperationContext) -> None:
        create_operation(step).perform(context)
        until(
            lambda: get_passwords(omni.master.config) == get_passwords(omni.worker.config) == [PASSWORD],
            "the login",
        )
        write_logins(tmp_path, ROTATED)
        assert_masked_drift(create_operation(step).probe(context))
        create_operation(replace(step, intent="remove")).undo(context)
        assert not any("canary" in patch.spec.data for patch in omni.client.resources(types.CONFIG_PATCH))

    run_with_omni(tmp_path, target, scenario)


@pytest.mark.parametrize(
    ("image", "status", "has_plugin"),
    [
        ("openbao/openbao:2.7.2", "pass", True),
        ("r.example:5000/openbao-ubi", "pass", True),
        ("openbao/openbao:latest", "pass", True),
        ("openbao/openbao:2.6.2", "pass", False),
        ("hashicorp/vault:2.0.4", "pass", False),
        (f"openbao/openbao@{DIGEST}", "unknown", False),
        ("r.example/secrets:1.0", "unknown", False),
    ],
)
def test_an_image_without_the_kms_seal_gets_the_plugin(
    cluster: Topology, target: Target, image: str, status: str, has_plugin: bool
) -> None:
    sealed = cluster.with_component(replace(cluster.workload("vault-server"), seal="awskms", image=image))
    assert [
        result.status for result in run_seal_checks(make_context(target), PlanBuilder(sealed, target))
    ] == [status]
    config = plan_bringup(sealed, target, compare_live=False)["kubernetes/vault-config"].settings["manifest"]
    assert ('plugin "kms"' in config["data"]["vault.hcl"]) is has_plugin


def test_an_image_without_a_shell_is_refused(cluster: Topology, target: Target) -> None:
    bare = replace(cluster.workload("vault-server"), image="openbao/openbao-distroless:2.7.2")
    with pytest.raises(CannotPlan, match="openbao-distroless"):
        plan_bringup(cluster.with_component(bare), target, compare_live=False)


@pytest.mark.parametrize(
    ("hosts", "status"),
    [
        ([f"https://index.docker.io/v1/{key}" for key in ("", "access-token", "refresh-token")], "pass"),
        (["123456789012.dkr.ecr.eu-west-1.amazonaws.com"], "unknown"),
    ],
)
def test_files_written_by_docker_login(cluster, target, tmp_path, hosts, status):
    file = tmp_path / "config.json"
    file.write_text(json.dumps({"auths": {host: {"username": "u", "password": host} for host in hosts}}))
    target = replace(target, registry_auth_file=str(file))
    image = "123456789012.dkr.ecr.eu-west-1.amazonaws.com/java-tron:1"
    cluster = cluster.with_component(replace(cluster.workload("tron"), image=image))
    result = images.check_images(make_context(target), PlanBuilder(cluster, target))[0]
    assert (result.id, result.status) == ("image.credentials", status)
    assert [login.password.reveal() for login in read_logins(str(file)).values()] == hosts[:1]
