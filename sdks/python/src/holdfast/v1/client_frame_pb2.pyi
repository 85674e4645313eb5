from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor
LOCK_MODE_EXCLUSIVE: LockMode
LOCK_MODE_SHARED: LockMode
LOCK_MODE_UNSPECIFIED: LockMode

class Acquire(_message.Message):
    __slots__ = ["earlier_secrets", "hold_least_ms", "manual_extension", "max_hold_ms", "mode", "perhaps_under", "permit", "resources", "secret", "traceparent", "tracestate", "ttl_ms", "under", "value", "wait_ms"]
    EARLIER_SECRETS_FIELD_NUMBER: _ClassVar[int]
    HOLD_LEAST_MS_FIELD_NUMBER: _ClassVar[int]
    MANUAL_EXTENSION_FIELD_NUMBER: _ClassVar[int]
    MAX_HOLD_MS_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    PERHAPS_UNDER_FIELD_NUMBER: _ClassVar[int]
    PERMIT_FIELD_NUMBER: _ClassVar[int]
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    SECRET_FIELD_NUMBER: _ClassVar[int]
    TRACEPARENT_FIELD_NUMBER: _ClassVar[int]
    TRACESTATE_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    UNDER_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    earlier_secrets: _containers.RepeatedScalarFieldContainer[bytes]
    hold_least_ms: int
    manual_extension: bool
    max_hold_ms: int
    mode: LockMode
    perhaps_under: LeaseIds
    permit: Permit
    resources: _containers.RepeatedCompositeFieldContainer[ResourceClaim]
    secret: bytes
    traceparent: str
    tracestate: str
    ttl_ms: int
    under: LeaseIds
    value: str
    wait_ms: int
    def __init__(self, resources: _Optional[_Iterable[_Union[ResourceClaim, _Mapping]]] = ..., ttl_ms: _Optional[int] = ..., wait_ms: _Optional[int] = ..., secret: _Optional[bytes] = ..., earlier_secrets: _Optional[_Iterable[bytes]] = ..., manual_extension: bool = ..., traceparent: _Optional[str] = ..., tracestate: _Optional[str] = ..., under: _Optional[_Union[LeaseIds, _Mapping]] = ..., max_hold_ms: _Optional[int] = ..., hold_least_ms: _Optional[int] = ..., perhaps_under: _Optional[_Union[LeaseIds, _Mapping]] = ..., mode: _Optional[_Union[LockMode, str]] = ..., permit: _Optional[_Union[Permit, _Mapping]] = ..., value: _Optional[str] = ...) -> None: ...

class Cancel(_message.Message):
    __slots__ = ["request_id"]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    request_id: int
    def __init__(self, request_id: _Optional[int] = ...) -> None: ...

class ClientFrame(_message.Message):
    __slots__ = ["acquire", "cancel", "close", "extend", "heartbeat", "held_list", "id", "open", "release", "resume"]
    ACQUIRE_FIELD_NUMBER: _ClassVar[int]
    CANCEL_FIELD_NUMBER: _ClassVar[int]
    CLOSE_FIELD_NUMBER: _ClassVar[int]
    EXTEND_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    HELD_LIST_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    OPEN_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    RESUME_FIELD_NUMBER: _ClassVar[int]
    acquire: Acquire
    cancel: Cancel
    close: Close
    extend: Extend
    heartbeat: Heartbeat
    held_list: HeldList
    id: int
    open: Open
    release: Release
    resume: Resume
    def __init__(self, id: _Optional[int] = ..., open: _Optional[_Union[Open, _Mapping]] = ..., resume: _Optional[_Union[Resume, _Mapping]] = ..., heartbeat: _Optional[_Union[Heartbeat, _Mapping]] = ..., held_list: _Optional[_Union[HeldList, _Mapping]] = ..., acquire: _Optional[_Union[Acquire, _Mapping]] = ..., cancel: _Optional[_Union[Cancel, _Mapping]] = ..., release: _Optional[_Union[Release, _Mapping]] = ..., extend: _Optional[_Union[Extend, _Mapping]] = ..., close: _Optional[_Union[Close, _Mapping]] = ...) -> None: ...

class Close(_message.Message):
    __slots__ = []
    def __init__(self) -> None: ...

class Extend(_message.Message):
    __slots__ = ["request_id"]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    request_id: int
    def __init__(self, request_id: _Optional[int] = ...) -> None: ...

class Heartbeat(_message.Message):
    __slots__ = ["held_count", "held_hash", "push_seen"]
    HELD_COUNT_FIELD_NUMBER: _ClassVar[int]
    HELD_HASH_FIELD_NUMBER: _ClassVar[int]
    PUSH_SEEN_FIELD_NUMBER: _ClassVar[int]
    held_count: int
    held_hash: int
    push_seen: int
    def __init__(self, push_seen: _Optional[int] = ..., held_count: _Optional[int] = ..., held_hash: _Optional[int] = ...) -> None: ...

class HeldList(_message.Message):
    __slots__ = ["heartbeat_id", "last", "request_ids"]
    HEARTBEAT_ID_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    REQUEST_IDS_FIELD_NUMBER: _ClassVar[int]
    heartbeat_id: int
    last: bool
    request_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, heartbeat_id: _Optional[int] = ..., request_ids: _Optional[_Iterable[int]] = ..., last: bool = ...) -> None: ...

class LeaseIds(_message.Message):
    __slots__ = ["lease_ids"]
    LEASE_IDS_FIELD_NUMBER: _ClassVar[int]
    lease_ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, lease_ids: _Optional[_Iterable[str]] = ...) -> None: ...

class Open(_message.Message):
    __slots__ = ["client_name", "first_session_id", "knows_other_servers", "namespace", "protocol_version", "resume", "session_id", "session_secret"]
    CLIENT_NAME_FIELD_NUMBER: _ClassVar[int]
    FIRST_SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    KNOWS_OTHER_SERVERS_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_VERSION_FIELD_NUMBER: _ClassVar[int]
    RESUME_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_SECRET_FIELD_NUMBER: _ClassVar[int]
    client_name: str
    first_session_id: str
    knows_other_servers: bool
    namespace: str
    protocol_version: int
    resume: bool
    session_id: str
    session_secret: bytes
    def __init__(self, protocol_version: _Optional[int] = ..., session_id: _Optional[str] = ..., session_secret: _Optional[bytes] = ..., client_name: _Optional[str] = ..., namespace: _Optional[str] = ..., resume: bool = ..., knows_other_servers: bool = ..., first_session_id: _Optional[str] = ...) -> None: ...

class Permit(_message.Message):
    __slots__ = ["capacity", "of", "resizable", "slot", "slots", "weight"]
    CAPACITY_FIELD_NUMBER: _ClassVar[int]
    OF_FIELD_NUMBER: _ClassVar[int]
    RESIZABLE_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    capacity: int
    of: int
    resizable: bool
    slot: int
    slots: Slots
    weight: int
    def __init__(self, of: _Optional[int] = ..., slot: _Optional[int] = ..., resizable: bool = ..., weight: _Optional[int] = ..., capacity: _Optional[int] = ..., slots: _Optional[_Union[Slots, _Mapping]] = ...) -> None: ...

class Release(_message.Message):
    __slots__ = ["lost", "request_id"]
    LOST_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    lost: bool
    request_id: int
    def __init__(self, request_id: _Optional[int] = ..., lost: bool = ...) -> None: ...

class ResourceClaim(_message.Message):
    __slots__ = ["name"]
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class Resume(_message.Message):
    __slots__ = ["entries", "last"]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    entries: _containers.RepeatedCompositeFieldContainer[ResumeEntry]
    last: bool
    def __init__(self, entries: _Optional[_Iterable[_Union[ResumeEntry, _Mapping]]] = ..., last: bool = ...) -> None: ...

class ResumeEntry(_message.Message):
    __slots__ = ["acquire", "claim", "held_ms", "lease_id", "lost", "request_id", "tokens", "waited_ms"]
    class Claim(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = []
    ACQUIRE_FIELD_NUMBER: _ClassVar[int]
    CLAIM_FIELD_NUMBER: _ClassVar[int]
    CLAIM_GIVEN_UP: ResumeEntry.Claim
    CLAIM_HELD: ResumeEntry.Claim
    CLAIM_OPEN: ResumeEntry.Claim
    CLAIM_UNSPECIFIED: ResumeEntry.Claim
    HELD_MS_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    WAITED_MS_FIELD_NUMBER: _ClassVar[int]
    acquire: Acquire
    claim: ResumeEntry.Claim
    held_ms: int
    lease_id: str
    lost: bool
    request_id: int
    tokens: _containers.RepeatedScalarFieldContainer[int]
    waited_ms: int
    def __init__(self, claim: _Optional[_Union[ResumeEntry.Claim, str]] = ..., acquire: _Optional[_Union[Acquire, _Mapping]] = ..., request_id: _Optional[int] = ..., lease_id: _Optional[str] = ..., tokens: _Optional[_Iterable[int]] = ..., held_ms: _Optional[int] = ..., waited_ms: _Optional[int] = ..., lost: bool = ...) -> None: ...

class Slots(_message.Message):
    __slots__ = ["indexes"]
    INDEXES_FIELD_NUMBER: _ClassVar[int]
    indexes: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, indexes: _Optional[_Iterable[int]] = ...) -> None: ...

class LockMode(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = []
