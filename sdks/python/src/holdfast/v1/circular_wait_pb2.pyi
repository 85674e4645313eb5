from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Optional as _Optional

DESCRIPTOR: _descriptor.FileDescriptor

class CircularWait(_message.Message):
    __slots__ = ["client", "held_by", "lease_id", "namespace", "waits_for"]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    HELD_BY_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    WAITS_FOR_FIELD_NUMBER: _ClassVar[int]
    client: str
    held_by: str
    lease_id: str
    namespace: str
    waits_for: str
    def __init__(self, client: _Optional[str] = ..., waits_for: _Optional[str] = ..., held_by: _Optional[str] = ..., lease_id: _Optional[str] = ..., namespace: _Optional[str] = ...) -> None: ...
