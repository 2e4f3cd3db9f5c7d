"""Apply the spec validation rules to a topology that was built in code."""

from meshlab.model.spec.validation.violation import SpecViolation
from meshlab.model.spec.writing.write import to_spec_dict
from meshlab.model.topology import Topology


def find_spec_violations(topology: Topology) -> tuple[SpecViolation, ...]:
    """Return the violations that `load` would report for this topology's spec."""
    from pydantic import ValidationError

    from meshlab.model.spec.schemas.cluster import Spec
    from meshlab.model.spec.validation.checks import RULES

    try:
        spec = Spec.model_validate(to_spec_dict(topology))
    except ValidationError as error:
        return tuple(
            SpecViolation(detail["loc"], f"{'.'.join(map(str, detail['loc']))}: {detail['msg']}")
            for detail in error.errors()
        )
    return tuple({violation.message: violation for rule in RULES for violation in rule(spec)}.values())
