"""Compare an Omni cluster with the text of a template."""

from collections.abc import Sequence

from meshlab.live.omni import template
from meshlab.live.omni.client import OmniClient
from meshlab.live.omni.clusters import TemplateChange, diff_resources


def diff_template(
    client: OmniClient, text: str, extra_resources: Sequence[template.DesiredResource] = ()
) -> list[TemplateChange]:
    """Return the ordered changes that make a cluster match its template and `extra_resources`.

    Raises
    ------
    meshlab.live.omni.template.TemplateError
        The template is not valid.
    """
    return diff_resources(client, [*template.read(text), *extra_resources])
