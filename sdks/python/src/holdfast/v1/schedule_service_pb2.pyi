from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Optional as _Optional

DESCRIPTOR: _descriptor.FileDescriptor

class GetTicksRequest(_message.Message):
    __slots__ = ["at_ms", "cron", "time_zone"]
    AT_MS_FIELD_NUMBER: _ClassVar[int]
    CRON_FIELD_NUMBER: _ClassVar[int]
    TIME_ZONE_FIELD_NUMBER: _ClassVar[int]
    at_ms: int
    cron: str
    time_zone: str
    def __init__(self, cron: _Optional[str] = ..., time_zone: _Optional[str] = ..., at_ms: _Optional[int] = ...) -> None: ...

class GetTicksResponse(_message.Message):
    __slots__ = ["ticks_ms", "warning"]
    TICKS_MS_FIELD_NUMBER: _ClassVar[int]
    WARNING_FIELD_NUMBER: _ClassVar[int]
    ticks_ms: _containers.RepeatedScalarFieldContainer[int]
    warning: str
    def __init__(self, ticks_ms: _Optional[_Iterable[int]] = ..., warning: _Optional[str] = ...) -> None: ...
