"""Omni applies every write, so no state between two writes may lack a setting that both ends have."""

from __future__ import annotations

import json
from random import Random
from types import SimpleNamespace

from meshlab.live.omni import resources as types
from meshlab.live.omni.clusters import TemplateChange
from meshlab.provision.plan.settings import read_settings
from meshlab.provision.systems.omni.rendering import ClusterTemplate
from meshlab.provision.systems.omni.user_patches import (
    build_patch_resources,
    keep_live_ids,
    order_patch_writes,
)


def build(patches):
    """Return inline patches that set these sysctls, with the positional ids of a new cluster."""
    texts = [json.dumps({"machine": {"sysctls": dict.fromkeys(keys, "1")}}) for keys in patches]
    references = [{"source": f"patch {n}", "digest": text, "shared": True} for n, text in enumerate(texts)]
    template = read_settings(
        ClusterTemplate, {"cluster": {"name": "lab"}, "nodes": {"cp": {"patches": references}}}
    )
    return build_patch_resources(template, {"cp": "1"}, {"cp": texts})


def store(patches):
    return {patch.id: SimpleNamespace(**vars(patch), phase="running") for patch in patches}


def read(live):
    return ["".join(json.loads(live[name].spec.data)["machine"]["sysctls"]) for name in sorted(live)]


def sync(live, patches):
    """Yield the id of each write after making it."""
    desired = keep_live_ids(build(patches), list(live.values()))
    changes = [TemplateChange(types.CONFIG_PATCH, patch.id, patch, live.get(patch.id)) for patch in desired]
    for change in order_patch_writes(changes):
        if change.existing is None or change.existing.spec != change.desired.spec:
            live.update(store([change.desired]))
            yield change.id
    for name in sorted(live.keys() - {patch.id for patch in desired}):
        del live[name]
        yield name


def test_insertion_edit_and_removal_each_write_one_patch():
    live = store(build(["a", "b"]))
    for patches, weights in (
        (["a", "b"], []),
        (["c", "a", "b"], ["499.1"]),
        (["c", "a", "d", "b"], ["500.1"]),
        (["c", "ae", "d", "b"], ["500"]),
        (["ae", "d", "b"], ["499.1"]),
        (["ae", "d", "f"], ["502", "501"]),
        (["a", "d", "fe"], ["502", "500"]),
    ):
        assert [name.partition("-")[0] for name in sync(live, patches)] == weights
        assert read(live) == patches


def test_no_patch_is_missing_during_reorders_and_interrupted_syncs():
    rng = Random(4)
    live = store(build("abc"))
    for _ in range(150):
        patches = rng.sample("abcdefg", rng.randint(1, 6))
        kept = set(read(live)) & set(patches)
        for _ in sync(live, patches):
            assert kept <= set(read(live))
            if rng.random() < 0.1:
                break
        else:
            assert read(live) == patches and not list(sync(live, patches))
