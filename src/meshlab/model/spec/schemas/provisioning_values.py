"""The schema types of values that only provisioning uses: patches, images, extensions and AWS IDs."""

import re
from functools import partial
from pathlib import PurePath
from typing import Annotated, Any

from pydantic import AfterValidator, BeforeValidator, PlainValidator, WithJsonSchema

from meshlab.model.constraints import Labels
from meshlab.model.spec.inline_patch import InlinePatch
from meshlab.model.spec.plain_yaml import dump_portable_yaml

_IMAGE_PATTERN = re.compile(
    r"[A-Za-z0-9][\w.:-]*(?:/[\w.-]+)*(?::\w[\w.-]*)?(?:@sha256:[0-9a-f]{64})?", re.ASCII
)
_KUBERNETES_COMPONENTS = (
    "kubelet",
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
    "kube-proxy",
)
_COMPONENTS = (
    *_KUBERNETES_COMPONENTS,
    "etcd",
    "coredns",
    "probe",
    "kms-plugin",
    "initial-data",
    "backup",
    "talosctl",
)


def _parse_patch(value: Any) -> str:
    """Return a file name or an `InlinePatch`. Errors do not quote the value, which can contain secrets."""
    from yaml import YAMLError

    if isinstance(value, InlinePatch):
        return value
    if isinstance(value, dict):
        try:
            return InlinePatch(dump_portable_yaml(value))
        except YAMLError:
            raise ValueError(
                "a patch can contain only mappings, lists, strings, numbers and booleans"
            ) from None
    if isinstance(value, str) and "\n" in value:
        return InlinePatch(value)
    if isinstance(value, str | PurePath) and str(value).strip():
        if ": " in str(value):
            raise ValueError("this patch is a quoted string; remove the quotes, or write it as a `|` block")
        return str(value)
    raise ValueError("a patch must be a mapping, a `|` block of YAML or a file name")


def _require_list(value: Any) -> Any:
    if not isinstance(value, list | tuple):
        raise ValueError("expected a list; start each patch with a dash")
    return value


def _check_image(image: str) -> str:
    if image and not _IMAGE_PATTERN.fullmatch(image):
        raise ValueError("not an image reference; write REGISTRY/REPOSITORY, with an optional tag")
    return image


def _parse_component_images(value: Any) -> Labels:
    if isinstance(value, tuple):
        value = dict(value)
    if not isinstance(value, dict):
        raise ValueError("expected a mapping from component to image")
    for component, image in value.items():
        if component not in _COMPONENTS:
            raise ValueError(
                f"unknown component {str(component)[:60]!r}; use one of {', '.join(_COMPONENTS)}"
            )
        if not isinstance(image, str) or not _IMAGE_PATTERN.fullmatch(image):
            raise ValueError(f"the image of {component} is not an image reference")
        if component in _KUBERNETES_COMPONENTS and ":" in image.rpartition("/")[2]:
            raise ValueError(f"remove the tag of {component}: it is `versions.kubernetes`")
        if component == "kms-plugin" and not re.search(r":v\d+\.\d+\.\d+[\w.-]*@sha256:", image):
            raise ValueError("kms-plugin needs a version and a digest: write REPOSITORY:v0.1.0@sha256:DIGEST")
    return tuple(sorted(value.items()))


def _check_aws_id(prefix: str, value: str) -> str:
    if value and not re.fullmatch(rf"{prefix}-[0-9a-f]{{8,17}}", value):
        raise ValueError(f"{value[:60]!r} is not an AWS ID such as {prefix}-0123456789abcdef0")
    return value


Patch = Annotated[str, PlainValidator(_parse_patch), WithJsonSchema({"type": ["object", "string"]})]
Patches = Annotated[tuple[Patch, ...], BeforeValidator(_require_list)]
Image = Annotated[str, AfterValidator(_check_image)]
Extensions = tuple[str, ...]
ComponentImages = Annotated[
    Labels,
    BeforeValidator(_parse_component_images),
    WithJsonSchema(
        {
            "type": "object",
            "propertyNames": {"enum": list(_COMPONENTS)},
            "additionalProperties": {"type": "string"},
        }
    ),
]
VpcId = Annotated[str, AfterValidator(partial(_check_aws_id, "vpc"))]
SubnetId = Annotated[str, AfterValidator(partial(_check_aws_id, "subnet"))]
