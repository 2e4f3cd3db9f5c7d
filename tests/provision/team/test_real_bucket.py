"""Shared state in a real S3 server, and its encryption with the emulated KMS."""

from __future__ import annotations

import json
import shutil
import tarfile
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest
from typer.testing import CliRunner

import meshlab
from fakes.awslab import lab, make_lab  # noqa: F401
from fakes.fake_operations import CANARY, make_plan, make_step
from meshlab.commands.cli import app
from meshlab.emulate.aws.iam.policies import IamRequest, allows
from meshlab.live.aws import keys
from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.aws.session import AwsSession, CallerIdentity
from meshlab.live.secret import Secret
from meshlab.live.state_location import DEFAULT_KMS_KEY, PASSPHRASE_VARIABLE, StateLocation
from meshlab.live.target import Target
from meshlab.model import InputError, MeshlabError
from meshlab.model.spec import dump
from meshlab.provision.export.policies import IAM_FILE, export_policies
from meshlab.provision.run.attach import RunHandle, attach
from meshlab.provision.run.start import PauseOptions, start_if_new
from meshlab.provision.run.status import read_run_status
from meshlab.provision.state.ownership import Ownership
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.revision import ForeignState
from meshlab.provision.state.seal import verify
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.shared.encryption import Envelope
from meshlab.provision.state.shared.sync import BucketUnavailable, SharedState
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.vault.keys import INIT_REPLY
from support.doc_snippets import find_block, read_example
from support.s3_server import PASSPHRASE, make_environment, run_s3_server


@pytest.fixture(scope="module")
def server():
    with run_s3_server() as server:
        yield server


@pytest.fixture
def log_in(tmp_path, monkeypatch):
    def log_in(operator):
        for name, value in make_environment(operator, tmp_path / operator).items():
            monkeypatch.setenv(name, value)

    return log_in


@pytest.mark.long
def test_killed_runner_is_taken_over(
    server, log_in, cluster, target, fake_cloud, fake_runner, tmp_path, monkeypatch
):
    steps = (make_step(fake_cloud.path, "key", "kept"), make_step(fake_cloud.path, "init", "once", "key"))
    plan = make_plan(*steps, purpose="maintenance")
    target = replace(target, state=StateLocation(**server.get_state("killed")))
    monkeypatch.setenv("MESHLAB_TEST_KILL", "inside-effect:key")
    monkeypatch.setenv("MESHLAB_TEST_KILL_MARK", str(tmp_path / "killed"))
    log_in("alice")
    run = RunHandle(plan, cluster, target, fake_runner)
    start_if_new(run, lambda phrase: phrase, PauseOptions())
    assert run.wait() is Outcome.FAILED
    shutil.rmtree(target.directory)

    log_in("bob")
    target = replace(target, directory=tmp_path / "bob")
    assert read_run_status(target, "hybrid").steps == {"key": "working", "init": "waiting"}
    run = attach(target, "hybrid", plan.run, runner=fake_runner)
    run.resume()
    assert run.wait() is Outcome.DONE
    operators = [record.data["run_by"] for record in run.records() if "run_by" in record.data]
    assert [operator.partition("@")[0] for operator in operators] == ["alice", "bob"]
    assert [fake_cloud.count_creations(step.id) for step in steps] == [1, 1]
    with open_context(target, "hybrid") as context:
        assert context.secret_store.require("kept").reveal_text() == CANARY
    assert CANARY.encode() not in b"".join(server.read_all_versions("killed/"))


@pytest.mark.long
def test_mistyped_bucket_is_not_created(server, log_in, target):
    log_in("admin")
    target = replace(target, state=StateLocation("s3://mistyped/prod", endpoint=server.url))
    with closing(SharedState(target, "hybrid")) as shared, pytest.raises(BucketUnavailable):
        shared.prepare_uploads()
    assert len(server.client.list_buckets()["Buckets"]) == 1


@pytest.mark.long
@pytest.mark.parametrize("part", [".", "interrupted"])
def test_state_of_0_3_0_moves_as_the_guide_says(server, log_in, tmp_path, monkeypatch, part):
    with tarfile.open(Path(__file__).parents[2] / "compat/data/d1f5e536/state.tar.xz") as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(tmp_path / "old")
    (tmp_path / "old/reference.yaml").rename(tmp_path / "old/cluster.yaml")
    monkeypatch.chdir(tmp_path / "old" / part)
    # The recorded emulator no longer exists, and another one may have its addresses.
    monkeypatch.setattr("meshlab.provision.run.staleness.list_lease_backends", lambda *_: [])
    log_in("alice")
    old_target = Target.load("target.json")
    target = replace(old_target, state=StateLocation(**server.get_state(tmp_path.name)))
    target.save("team.json")

    def read_state(target):
        status = read_run_status(target, "hybrid")
        with open_context(target, "hybrid") as context:
            assert verify(context.journal, context.secret_store)
            secrets = list(map(context.secret_store.get, context.secret_store.names()))
            return status.plan.hash, status.stops, context.journal.records(), secrets

    before = read_state(old_target)
    for _, *words in read_example("# each run, and who approved it"):
        result = CliRunner().invoke(app, [*words, "--json"], catch_exceptions=False)
    assert json.loads(result.stdout)["runs"][0]["approvals"][0]["by"] == "operator"
    log_in("bob")
    assert read_state(replace(target, directory=tmp_path / "bob")) == before


@pytest.mark.long
def test_two_targets_in_one_folder_are_refused_and_work_in_two(
    server, log_in, cluster, tmp_path, monkeypatch
):
    """In 0.4.0, following the warnings of these commands gave production the keys of staging."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("meshlab.provision.run.staleness.list_lease_backends", lambda *_: [])
    Path("cluster.yaml").write_text(dump(cluster))
    log_in("alice")

    def write_target(folder, name):
        Path(folder).mkdir(exist_ok=True)
        path = Path(folder, f"{name}.json")
        settings = {"name": "hybrid", "real": False, "aws_endpoint": server.url}
        path.write_text(json.dumps(settings | {"state": server.get_state(f"two/{name}")}))
        return path

    def run(command, target_file, *options):
        return CliRunner().invoke(app, [command, "cluster.yaml", "--target", str(target_file), *options])

    def read_unseal_keys(target_file):
        assert run("credentials", target_file, "--shares").exit_code == 0
        keys = Path("credentials/vault-shares.json").read_text()
        shutil.rmtree("credentials")
        return keys

    for name in ("prod", "staging"):
        target_file = write_target(f"{name}-admin", name)
        store = SecretStore.for_workspace(workspace := Workspace.ensure(Target.load(target_file), "hybrid"))
        store.put(INIT_REPLY, Secret(f"keys of {name}"))
        with workspace.open_journal() as journal:
            journal.hold(False)
            Ownership(store, journal).owner_id()
        assert run("share", target_file).exit_code == 0
    before = server.read_all_versions("two/")

    prod, staging = write_target("both", "prod"), write_target("both", "staging")
    assert read_unseal_keys(prod) == "keys of prod"
    for command, *options in (
        ("credentials", "--shares"),
        ("share", "--discard-local"),
        ("share",),
        ("backup",),
        ("status",),
        ("plan", "--offline"),
    ):
        result = run(command, staging, *options)
        assert isinstance(result.exception, ForeignState), command
    assert not Path("credentials").exists()
    assert read_unseal_keys(prod) == "keys of prod"
    assert read_unseal_keys(write_target("own-folder", "staging")) == "keys of staging"
    log_in("bob")
    assert read_unseal_keys(write_target("bob", "prod")) == "keys of prod"
    assert server.read_all_versions("two/") == before


@pytest.mark.long
def test_key_in_another_region_or_account(lab, monkeypatch):  # noqa: F811
    with (
        closing(
            AwsSession("us-east-1", endpoint_url=lab.cloud.endpoint, credentials=lab.cloud.credentials)
        ) as aws,
        closing(aws.in_region("eu-west-1")) as europe,
    ):
        location = StateLocation("s3://bucket", europe.call("kms", "create_key")["KeyMetadata"]["Arn"])
        regions = set()
        call = AwsSession.call

        def call_without_tags(session, service, operation, **parameters):
            regions.add(session.region)
            if operation == "list_resource_tags":
                raise AwsError(ErrorKind.DENIED, "AccessDeniedException", "")
            return call(session, service, operation, **parameters)

        monkeypatch.setattr(AwsSession, "call", call_without_tags)
        with pytest.raises(InputError):  # In the caller's own account, the tags must be checked.
            Envelope.create(location, aws, "hybrid")
        monkeypatch.setattr(AwsSession, "identity", lambda _: CallerIdentity("999999999999", "", True))
        body = Envelope.create(location, aws, "hybrid").encrypt(b"content")
        assert Envelope.open(body, location, aws, "hybrid").decrypt(body) == b"content"
    assert regions == {"eu-west-1"}


@pytest.mark.parametrize("name", ["key/1234", "alias/state"])
def test_policy_covers_a_foreign_key_and_the_buckets_key_through_s3_only(cluster, name):
    account = "arn:aws:kms:eu-west-1:999999999999"
    location = StateLocation.parse({"url": "s3://bucket/prod", "kms_key": f"{account}:{name}"}, Path())
    statements = json.loads(export_policies(make_plan(), cluster, "us-east-1", location)[IAM_FILE])[
        "Statement"
    ]

    def is_allowed(action, key, context):
        return allows(statements, IamRequest(action, key, {f"kms:{k}": [v] for k, v in context.items()}))

    state = {"EncryptionContext:meshlab:state": "hybrid"}
    assert is_allowed("kms:Decrypt", f"{account}:key/1234", state)
    assert not is_allowed("kms:Decrypt", "arn:aws:kms:eu-west-1:111111111111:key/1234", state)
    bucket_key = "arn:aws:kms:us-west-2:111111111111:key/5678"
    for path, expected in {"": True, "/prod/hybrid/state": True, "/staging/hybrid/state": False}.items():
        context = {"EncryptionContext:aws:s3:arn": f"arn:aws:s3:::bucket{path}"}
        for action in ("kms:GenerateDataKey", "kms:Decrypt"):
            assert not is_allowed(action, bucket_key, context)
            assert (
                is_allowed(action, bucket_key, context | {"ViaService": "s3.us-west-2.amazonaws.com"})
                is expected
            )


@pytest.mark.long
def test_either_key_decrypts_and_the_policy_names_each_call(lab, cluster, monkeypatch):  # noqa: F811
    location = StateLocation.parse(json.loads(find_block("json", "acme-meshlab").text)["state"], Path())
    calls = []
    with closing(
        AwsSession(
            "us-east-1",
            endpoint_url=lab.cloud.endpoint,
            credentials=lab.cloud.credentials,
            on_call=calls.append,
        )
    ) as aws:
        doomed_key = keys.create_key(aws, "a bring-up's key", {"meshlab:cluster": "hybrid"}).id
        aws.call(
            "kms", "create_alias", AliasName=DEFAULT_KMS_KEY, TargetKeyId=keys.create_key(aws, "state", {}).id
        )
        calls.clear()
        with pytest.raises(InputError, match="destroy"):
            Envelope.create(replace(location, kms_key=doomed_key), aws, "hybrid")
        monkeypatch.setenv(PASSPHRASE_VARIABLE, PASSPHRASE)
        body = Envelope.create(location, aws, "hybrid").encrypt(b"content")
        assert Envelope.open(body, location, None, "hybrid").decrypt(body) == b"content"
        monkeypatch.delenv(PASSPHRASE_VARIABLE)
        assert Envelope.open(body, StateLocation(location.url), aws, "hybrid").decrypt(body) == b"content"
    policy = json.loads(export_policies(make_plan(), cluster, "us-east-1", location)[IAM_FILE])
    kms_actions = {"kms:" + call.operation.removeprefix("kms.").title().replace("_", "") for call in calls}
    allowed = {action for statement in policy["Statement"] for action in statement["Action"]}
    assert allowed == {*kms_actions, "kms:GenerateDataKey", "s3:GetObject", "s3:PutObject", "s3:ListBucket"}


@pytest.mark.parametrize(
    "state",
    ["bucket/hunter2", "s3://bucket/../hunter2", {"url": "s3://bucket", "passphrase": "hunter2"}, {}, 3],
)
def test_invalid_state_is_refused_without_quoting_it(target, state):
    with pytest.raises(MeshlabError) as error:
        meshlab.reference().bind(target, state=state)
    assert "hunter2" not in str(error.value)
