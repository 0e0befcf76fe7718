"""The protobuf descriptor pool that holds pyetcd's generated messages.

The pool is separate from protobuf's default pool, so that the messages do not conflict with those of other etcd client
libraries. See protos/generate.py.
"""

from typing import Any, Final

from google.protobuf.descriptor import Descriptor, FileDescriptor
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.internal.enum_type_wrapper import EnumTypeWrapper
from google.protobuf.message_factory import GetMessageClass

POOL: Final = DescriptorPool()


def define_types(file: FileDescriptor, module: dict[str, Any]) -> None:
    """Define the enums and message classes of a .proto file in ``module``, the namespace of the generated module.

    Unlike the code that protoc normally generates, this function does not register the classes globally. In pure-Python
    protobuf, that registration would add each class to the default pool, where the class would conflict with the
    classes of other etcd clients.
    """
    for name, descriptor in (*file.enum_types_by_name.items(), *file.services_by_name.items()):
        module[f"_{name.upper()}"] = descriptor  # with pure-Python protobuf, the rest of the module uses these names
    for name, enum in file.enum_types_by_name.items():
        module[name] = EnumTypeWrapper(enum)
        module.update({value.name: value.number for value in enum.values})
    for name, message in file.message_types_by_name.items():
        module[name] = _message_class(message, module["__name__"], name)


def _message_class(descriptor: Descriptor, module_name: str, qualified_name: str) -> type:
    kind = GetMessageClass(descriptor)
    kind.__module__, kind.__qualname__ = module_name, qualified_name
    for name, nested in descriptor.nested_types_by_name.items():
        setattr(kind, name, _message_class(nested, module_name, f"{qualified_name}.{name}"))
    return kind
