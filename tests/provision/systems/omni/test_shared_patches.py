"""A shared setting reaches Omni's machines in turn, also in a cluster whose patches are still shared."""

from __future__ import annotations

from contextlib import contextmanager
from dataclasses import replace

import pytest

from fakes.omni_site import wait_for_cleanup
from fakes.racks import HOSTS, start_bare_metal_site
from meshlab.live.omni import clusters
from meshlab.live.omni import resources as types
from meshlab.live.omni.template import DesiredResource
from meshlab.model.spec import load
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.omni import shared_patches
from support.clock import until

pytestmark = pytest.mark.long

OLD, NEW = ["a.example.com", "b.example.com"], ["c.example.com"]
TURNS = ["omni/master-1-config", "omni/worker-1-config"]


def set_time_servers(site, servers):
    text = (
        site.spec.read_text().partition("control-plane: {")[0]
        + "control-plane: {cert-sans: [api.example.com]}\n"
    )
    site.spec.write_text(f"{text}networks: {{time-servers: {servers}}}\n")
    site.topology = load(site.spec)


@contextmanager
def install_with_shared_patches(folder):
    """Yield a cluster as an export or 0.7.0 builds it, and the time servers of each config that Omni sends later."""
    with start_bare_metal_site(folder) as site, pytest.MonkeyPatch.context() as patch:
        set_time_servers(site, OLD)
        machines = {name: site.boot(name) for name in HOSTS}
        with pytest.MonkeyPatch.context() as earlier:
            earlier.setattr(shared_patches, "is_shared", lambda _: False)
            assert site.run(site.plan("omni/running")) is Outcome.DONE, site.text
        assert len(list_shared(site)) == 2
        sent = []
        for name, machine in machines.items():

            def configure(text, name=name, machine=machine, original=machine.configure):
                original(text)
                sent.append((name, machine.config.get_value("machine.time.servers")))

            patch.setattr(machine, "configure", configure)
        yield site, sent


def list_shared(site):
    return [
        patch.id for patch in site.client.resources(types.CONFIG_PATCH) if shared_patches.is_shared(patch)
    ]


def is_locked(site):
    return types.ANNOTATION_CLUSTER_LOCKED in site.client.get(types.CLUSTER, "lab").annotations


def plan_until(site, goal):
    plan = plan_bringup(site.topology, site.target, fresh=True)
    return replace(plan, steps=tuple(step for step in plan if step.id in {goal, *plan.ancestors(goal)}))


def test_a_shared_setting_takes_turns_and_an_interrupted_split_resumes(tmp_path):
    def fail(*_):
        raise StepFailed("interrupted")

    with install_with_shared_patches(tmp_path) as (site, sent):
        assert "omni/cluster" not in plan_bringup(site.topology, site.target).edits
        set_time_servers(site, NEW)
        assert TURNS[0] in plan_bringup(site.topology, site.target).ancestors(TURNS[1])
        *earlier, sync = (blind := site.plan_installation()).steps
        sync = replace(sync, settings=sync.settings | {"unchecked": True})
        assert site.run(replace(blind, steps=(*earlier, sync))) is Outcome.DONE, site.text
        assert len(list_shared(site)) == 2, "a sync without turns leaves the setting for the next plan"

        with pytest.MonkeyPatch.context() as patch:  # The copies exist, and so do the shared patches.
            patch.setattr(clusters, "_remove", fail)
            assert site.run(plan_until(site, TURNS[0])) is Outcome.FAILED
        assert is_locked(site) and list_shared(site)
        set_time_servers(site, OLD)
        [edit] = plan_bringup(site.topology, site.target, fresh=True).edits["omni/cluster"]
        assert "locked" in str(edit) and sent == []

        set_time_servers(site, NEW)
        assert site.run(plan_until(site, TURNS[0])) is Outcome.DONE, site.text
        assert sent == [("master-1", NEW)] and not is_locked(site) and not list_shared(site)
        assert site.run(plan_until(site, "omni/cluster")) is Outcome.DONE, site.text
        until(lambda: len(sent) > 1, "the worker's config")
        assert sent == [("master-1", NEW), ("worker-1", NEW)]


def test_the_split_refuses_to_undo_a_foreign_override(tmp_path):
    def write(patch_id, text):
        spec = types.CONFIG_PATCH.spec_class(data=text)
        patch = DesiredResource(types.CONFIG_PATCH, patch_id, spec, {types.LABEL_CLUSTER: "lab"})
        change = clusters.TemplateChange(patch.kind, patch.id, patch, None)
        clusters.sync(site.client, [change], wait_for_cleanup)

    with install_with_shared_patches(tmp_path) as (site, _):
        set_time_servers(site, NEW)
        write("500-addition", "machine: {time: {servers: [d.example.com]}}")
        assert TURNS[1] in plan_bringup(site.topology, site.target).edits
        write("501-override", "cluster: {discovery: {enabled: false}}")
        with pytest.raises(CannotPlan, match="501-override overrides"):
            plan_bringup(site.topology, site.target)
