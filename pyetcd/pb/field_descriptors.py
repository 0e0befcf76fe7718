"""Read properties of field descriptors in the same way in every supported protobuf version."""

from __future__ import annotations

from typing import Any, Final

from google.protobuf.descriptor import FieldDescriptor

# Early protobuf versions have only ``label``, and protobuf 7 has only ``is_repeated``.
_HAS_IS_REPEATED: Final = hasattr(FieldDescriptor, "is_repeated")


def is_repeated(field: Any) -> bool:
    """Return whether the field descriptor describes a repeated field."""
    return bool(field.is_repeated if _HAS_IS_REPEATED else field.label == FieldDescriptor.LABEL_REPEATED)
