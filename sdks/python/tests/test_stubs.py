import unittest
from pathlib import Path

from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet
from holdfast.rpc import error_details_pb2, status_pb2
from holdfast.v1 import (
    circular_wait_pb2,
    client_frame_pb2,
    idempotency_service_pb2,
    lease_service_pb2,
    lock_service_pb2,
    schedule_service_pb2,
    server_frame_pb2,
)

DESCRIPTORS = Path(__file__).parents[3] / "proto/gen/holdfast.binpb"


def schema(file):
    """Returns a file's definitions as text, without what differs between buf and protoc."""
    file.DiscardUnknownFields()
    text = "".join(map(str, [*file.message_type, *file.enum_type, *file.service]))
    return [line.replace("holdfast.rpc", "google.rpc") for line in text.splitlines() if "json_name:" not in line]


class Stubs(unittest.TestCase):
    def test_match_the_proto_files(self):
        current = {file.name: file for file in FileDescriptorSet.FromString(DESCRIPTORS.read_bytes()).file}
        services = (lease_service_pb2, lock_service_pb2, idempotency_service_pb2, schedule_service_pb2)
        for module in (*services, client_frame_pb2, server_frame_pb2, circular_wait_pb2, status_pb2, error_details_pb2):
            generated = FileDescriptorProto.FromString(module.DESCRIPTOR.serialized_pb)
            self.assertEqual(
                schema(generated),
                schema(current[generated.name.replace("holdfast/rpc", "google/rpc")]),
                "stale stubs: run scripts/generators/generate-python-sdk and commit the result",
            )
