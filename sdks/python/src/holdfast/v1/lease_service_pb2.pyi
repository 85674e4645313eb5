from holdfast.v1 import client_frame_pb2 as _client_frame_pb2
from holdfast.v1 import server_frame_pb2 as _server_frame_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SessionRequest(_message.Message):
    __slots__ = ["frames"]
    FRAMES_FIELD_NUMBER: _ClassVar[int]
    frames: _containers.RepeatedCompositeFieldContainer[_client_frame_pb2.ClientFrame]
    def __init__(self, frames: _Optional[_Iterable[_Union[_client_frame_pb2.ClientFrame, _Mapping]]] = ...) -> None: ...

class SessionResponse(_message.Message):
    __slots__ = ["frames"]
    FRAMES_FIELD_NUMBER: _ClassVar[int]
    frames: _containers.RepeatedCompositeFieldContainer[_server_frame_pb2.ServerFrame]
    def __init__(self, frames: _Optional[_Iterable[_Union[_server_frame_pb2.ServerFrame, _Mapping]]] = ...) -> None: ...
