"""`help()` and IPython's completer offer the real keywords and the current names."""

import inspect
import pkgutil
import pydoc
from importlib import import_module

import pytest

import meshlab
import meshlab.api
from meshlab.api.incidents.drill import drill
from meshlab.base.keywords import OMITTED
from meshlab.capacity.explore.dimensions import list_applicable_dimensions
from meshlab.model.spec.schemas import cluster as schema
from meshlab.views.panels.components.panel import Panel

ONLY_OTHER_SPELLINGS = {"PlanningMethods.explore"}
"""Their keywords are written out; ``**`` takes command-line names."""


def list_keywords(function):
    parameters = inspect.signature(function).parameters.values()
    return {parameter.name for parameter in parameters if parameter.kind is parameter.KEYWORD_ONLY}


def iter_public_functions():
    exports = [getattr(meshlab, name) for name in meshlab.__all__]
    for module in pkgutil.walk_packages(meshlab.api.__path__, "meshlab.api."):
        classes = inspect.getmembers(import_module(module.name), inspect.isclass)
        exports += [cls for _, cls in classes if issubclass(cls, (meshlab.Result, Panel))]
    for export in exports:
        names = [name for name in dir(export) if name[0] != "_"] if inspect.isclass(export) else []
        for member in (export, *(inspect.getattr_static(export, name) for name in names)):
            function = getattr(member, "__func__", member)
            if inspect.isfunction(function) and function.__module__.startswith("meshlab."):
                yield function


def test_no_public_function_hides_its_keywords():
    hiding = set()
    for function in iter_public_functions():
        parameters = inspect.signature(function).parameters.values()
        is_variadic = any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters)
        if is_variadic and not any(parameter.default is OMITTED for parameter in parameters):
            hiding.add(function.__qualname__)
    assert hiding == ONLY_OTHER_SPELLINGS


@pytest.mark.parametrize(
    ("function", "receiver"),
    [
        (meshlab.Cluster.triage, meshlab.load_incident),
        (meshlab.Cluster.drill, drill),
    ],
)
def test_forwarded_keywords_are_those_of_the_receiver(function, receiver):
    assert list_keywords(function) - {"timeout"} == list_keywords(receiver)


def test_explore_lists_every_dimension():
    dimensions = {name.replace("-", "_") for name in list_applicable_dimensions(meshlab.reference().topology)}
    assert dimensions <= list_keywords(meshlab.Cluster.explore)


def test_help_describes_spec_keys():
    text = pydoc.render_doc(meshlab.Cluster.add_machine)
    assert "instance_type=..." in text and schema.MachineSpec.model_fields["nat"].description in text
    assert {"memory", "latency", "talos", "seal", "overlay"} <= list_keywords(meshlab.Cluster.update)


@pytest.mark.long
def test_ipython_completes_keywords_and_members():
    from IPython.core.completer import IPCompleter, provisionalcompleter

    namespace = {"meshlab": meshlab, "cluster": meshlab.reference()}
    completer = IPCompleter(namespace=namespace, global_namespace={}, use_jedi=True)
    completer.disable_matchers = [
        matcher.__qualname__ for matcher in completer.matchers if "jedi" not in matcher.__name__
    ]

    def complete(text):
        with provisionalcompleter():
            return {completion.text for completion in completer.completions(text, len(text))}

    assert "memory=" in complete("cluster.add_machine('w', mem")
    assert "bandwidth=" in complete("cluster.update('link', ban")
    assert "about=" in complete("cluster.triage(abo")
    assert "cores=" in complete("meshlab.new_cluster('lab', cor")
    assert "migrate_seal=" in complete("cluster.plan(m")
    assert complete("cluster.") & {"capacity", "machines", "of", "pods_needed"} == {"capacity", "machines"}
