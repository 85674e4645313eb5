"""Lets python-etcd3 run on the native protobuf runtime that the SDK uses. Call `install` before importing `etcd3`.

Its stubs need protobuf 3, which for this Python exists only in pure Python and would slow it down unfairly.
"""

import ast
import sys
from importlib.util import find_spec
from pathlib import Path
from types import ModuleType

from google.protobuf import descriptor_pool
from google.protobuf.internal import builder


def install() -> None:
    """Rebuilds each stub from the serialized descriptor in its source."""
    folder = Path(find_spec("etcd3").origin).parent / "etcdrpc"
    for stub in ("kv_pb2", "auth_pb2", "rpc_pb2"):
        nodes = ast.walk(ast.parse((folder / f"{stub}.py").read_text()))
        text = next(node for node in nodes if isinstance(node, ast.keyword) and node.arg == "serialized_pb")
        name = f"etcd3.etcdrpc.{stub}"
        module = sys.modules[name] = ModuleType(name)
        descriptor = descriptor_pool.Default().AddSerializedFile(text.value.args[0].value.encode("latin1"))
        builder.BuildMessageAndEnumDescriptors(descriptor, vars(module))
        builder.BuildTopDescriptorsAndMessages(descriptor, name, vars(module))
