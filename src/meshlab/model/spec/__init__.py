"""Load, validate and write the YAML spec that describes a cluster. Start with `schemas`, then `load`."""

from meshlab.model.data_files import data_file
from meshlab.model.spec.bundled import spec_file
from meshlab.model.spec.load import load, load_stored, parse, reference
from meshlab.model.spec.writing.write import dump

__all__ = ["data_file", "dump", "load", "load_stored", "parse", "reference", "spec_file"]
