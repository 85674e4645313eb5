from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class AcquireRequest(_message.Message):
    __slots__ = ["client_name", "hold_least_ms", "key", "max_hold_ms", "names", "namespace", "permit", "report_waiting", "shared_names", "ttl_ms", "value", "wait_ms", "waited_ms"]
    CLIENT_NAME_FIELD_NUMBER: _ClassVar[int]
    HOLD_LEAST_MS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    MAX_HOLD_MS_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    PERMIT_FIELD_NUMBER: _ClassVar[int]
    REPORT_WAITING_FIELD_NUMBER: _ClassVar[int]
    SHARED_NAMES_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    WAITED_MS_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    client_name: str
    hold_least_ms: int
    key: str
    max_hold_ms: int
    names: _containers.RepeatedScalarFieldContainer[str]
    namespace: str
    permit: NamedPermit
    report_waiting: bool
    shared_names: _containers.RepeatedScalarFieldContainer[str]
    ttl_ms: int
    value: str
    wait_ms: int
    waited_ms: int
    def __init__(self, names: _Optional[_Iterable[str]] = ..., namespace: _Optional[str] = ..., key: _Optional[str] = ..., ttl_ms: _Optional[int] = ..., wait_ms: _Optional[int] = ..., client_name: _Optional[str] = ..., value: _Optional[str] = ..., shared_names: _Optional[_Iterable[str]] = ..., permit: _Optional[_Union[NamedPermit, _Mapping]] = ..., max_hold_ms: _Optional[int] = ..., hold_least_ms: _Optional[int] = ..., report_waiting: bool = ..., waited_ms: _Optional[int] = ...) -> None: ...

class AcquireResponse(_message.Message):
    __slots__ = ["lease_id", "revoke_requested", "slot", "slots", "token", "valid_ms", "waiting"]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    REVOKE_REQUESTED_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    VALID_MS_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    lease_id: str
    revoke_requested: bool
    slot: int
    slots: GrantedSlots
    token: int
    valid_ms: int
    waiting: StillWaiting
    def __init__(self, token: _Optional[int] = ..., valid_ms: _Optional[int] = ..., slot: _Optional[int] = ..., lease_id: _Optional[str] = ..., revoke_requested: bool = ..., waiting: _Optional[_Union[StillWaiting, _Mapping]] = ..., slots: _Optional[_Union[GrantedSlots, _Mapping]] = ...) -> None: ...

class BatchLocksRequest(_message.Message):
    __slots__ = ["extensions", "releases"]
    EXTENSIONS_FIELD_NUMBER: _ClassVar[int]
    RELEASES_FIELD_NUMBER: _ClassVar[int]
    extensions: _containers.RepeatedCompositeFieldContainer[ExtendRequest]
    releases: _containers.RepeatedCompositeFieldContainer[ReleaseRequest]
    def __init__(self, extensions: _Optional[_Iterable[_Union[ExtendRequest, _Mapping]]] = ..., releases: _Optional[_Iterable[_Union[ReleaseRequest, _Mapping]]] = ...) -> None: ...

class BatchLocksResponse(_message.Message):
    __slots__ = ["extensions", "releases"]
    EXTENSIONS_FIELD_NUMBER: _ClassVar[int]
    RELEASES_FIELD_NUMBER: _ClassVar[int]
    extensions: _containers.RepeatedCompositeFieldContainer[ExtendResult]
    releases: _containers.RepeatedCompositeFieldContainer[ReleaseResult]
    def __init__(self, extensions: _Optional[_Iterable[_Union[ExtendResult, _Mapping]]] = ..., releases: _Optional[_Iterable[_Union[ReleaseResult, _Mapping]]] = ...) -> None: ...

class CurrentHolder(_message.Message):
    __slots__ = ["client_name", "lease_id", "remaining_ms", "shared", "slot", "token", "value"]
    CLIENT_NAME_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    REMAINING_MS_FIELD_NUMBER: _ClassVar[int]
    SHARED_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    client_name: str
    lease_id: str
    remaining_ms: int
    shared: bool
    slot: int
    token: int
    value: str
    def __init__(self, client_name: _Optional[str] = ..., value: _Optional[str] = ..., lease_id: _Optional[str] = ..., token: _Optional[int] = ..., shared: bool = ..., slot: _Optional[int] = ..., remaining_ms: _Optional[int] = ...) -> None: ...

class EntryError(_message.Message):
    __slots__ = ["message", "reason"]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    message: str
    reason: str
    def __init__(self, reason: _Optional[str] = ..., message: _Optional[str] = ...) -> None: ...

class ExtendRequest(_message.Message):
    __slots__ = ["key", "names", "namespace", "permit", "shared_names", "ttl_ms"]
    KEY_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    PERMIT_FIELD_NUMBER: _ClassVar[int]
    SHARED_NAMES_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    key: str
    names: _containers.RepeatedScalarFieldContainer[str]
    namespace: str
    permit: NamedPermit
    shared_names: _containers.RepeatedScalarFieldContainer[str]
    ttl_ms: int
    def __init__(self, names: _Optional[_Iterable[str]] = ..., namespace: _Optional[str] = ..., key: _Optional[str] = ..., ttl_ms: _Optional[int] = ..., shared_names: _Optional[_Iterable[str]] = ..., permit: _Optional[_Union[NamedPermit, _Mapping]] = ...) -> None: ...

class ExtendResponse(_message.Message):
    __slots__ = ["revoke_requested", "token", "valid_ms"]
    REVOKE_REQUESTED_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    VALID_MS_FIELD_NUMBER: _ClassVar[int]
    revoke_requested: bool
    token: int
    valid_ms: int
    def __init__(self, valid_ms: _Optional[int] = ..., revoke_requested: bool = ..., token: _Optional[int] = ...) -> None: ...

class ExtendResult(_message.Message):
    __slots__ = ["error", "response"]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    RESPONSE_FIELD_NUMBER: _ClassVar[int]
    error: EntryError
    response: ExtendResponse
    def __init__(self, response: _Optional[_Union[ExtendResponse, _Mapping]] = ..., error: _Optional[_Union[EntryError, _Mapping]] = ...) -> None: ...

class GetHoldersRequest(_message.Message):
    __slots__ = ["name", "namespace"]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    namespace: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class GetHoldersResponse(_message.Message):
    __slots__ = ["holder_count", "holders"]
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    HOLDER_COUNT_FIELD_NUMBER: _ClassVar[int]
    holder_count: int
    holders: _containers.RepeatedCompositeFieldContainer[CurrentHolder]
    def __init__(self, holders: _Optional[_Iterable[_Union[CurrentHolder, _Mapping]]] = ..., holder_count: _Optional[int] = ...) -> None: ...

class GrantedSlots(_message.Message):
    __slots__ = ["indexes"]
    INDEXES_FIELD_NUMBER: _ClassVar[int]
    indexes: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, indexes: _Optional[_Iterable[int]] = ...) -> None: ...

class HeldLease(_message.Message):
    __slots__ = ["granted_at_ms", "identity", "permits_of", "remaining_ms", "session_id", "session_state", "ttl_ms", "waiters"]
    class SessionState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = []
    GRANTED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    IDENTITY_FIELD_NUMBER: _ClassVar[int]
    PERMITS_OF_FIELD_NUMBER: _ClassVar[int]
    REMAINING_MS_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_STATE_ATTACHED: HeldLease.SessionState
    SESSION_STATE_DETACHED: HeldLease.SessionState
    SESSION_STATE_FIELD_NUMBER: _ClassVar[int]
    SESSION_STATE_KEPT: HeldLease.SessionState
    SESSION_STATE_UNCLAIMED: HeldLease.SessionState
    SESSION_STATE_UNSPECIFIED: HeldLease.SessionState
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    WAITERS_FIELD_NUMBER: _ClassVar[int]
    granted_at_ms: int
    identity: str
    permits_of: int
    remaining_ms: int
    session_id: str
    session_state: HeldLease.SessionState
    ttl_ms: int
    waiters: int
    def __init__(self, session_id: _Optional[str] = ..., identity: _Optional[str] = ..., session_state: _Optional[_Union[HeldLease.SessionState, str]] = ..., granted_at_ms: _Optional[int] = ..., ttl_ms: _Optional[int] = ..., remaining_ms: _Optional[int] = ..., waiters: _Optional[int] = ..., permits_of: _Optional[int] = ...) -> None: ...

class MoveRequest(_message.Message):
    __slots__ = ["key", "names", "namespace", "new_key", "permit", "shared_names", "token", "ttl_ms"]
    KEY_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    NEW_KEY_FIELD_NUMBER: _ClassVar[int]
    PERMIT_FIELD_NUMBER: _ClassVar[int]
    SHARED_NAMES_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    key: str
    names: _containers.RepeatedScalarFieldContainer[str]
    namespace: str
    new_key: str
    permit: NamedPermit
    shared_names: _containers.RepeatedScalarFieldContainer[str]
    token: int
    ttl_ms: int
    def __init__(self, names: _Optional[_Iterable[str]] = ..., namespace: _Optional[str] = ..., key: _Optional[str] = ..., ttl_ms: _Optional[int] = ..., shared_names: _Optional[_Iterable[str]] = ..., permit: _Optional[_Union[NamedPermit, _Mapping]] = ..., new_key: _Optional[str] = ..., token: _Optional[int] = ...) -> None: ...

class MoveResponse(_message.Message):
    __slots__ = ["valid_ms"]
    VALID_MS_FIELD_NUMBER: _ClassVar[int]
    valid_ms: int
    def __init__(self, valid_ms: _Optional[int] = ...) -> None: ...

class NameHolder(_message.Message):
    __slots__ = ["client_name", "lease", "lease_id", "value"]
    CLIENT_NAME_FIELD_NUMBER: _ClassVar[int]
    LEASE_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    client_name: str
    lease: HeldLease
    lease_id: str
    value: str
    def __init__(self, client_name: _Optional[str] = ..., value: _Optional[str] = ..., lease_id: _Optional[str] = ..., lease: _Optional[_Union[HeldLease, _Mapping]] = ...) -> None: ...

class NamedPermit(_message.Message):
    __slots__ = ["capacity", "name", "of", "resizable", "weight"]
    CAPACITY_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    OF_FIELD_NUMBER: _ClassVar[int]
    RESIZABLE_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    capacity: int
    name: str
    of: int
    resizable: bool
    weight: int
    def __init__(self, name: _Optional[str] = ..., of: _Optional[int] = ..., resizable: bool = ..., weight: _Optional[int] = ..., capacity: _Optional[int] = ...) -> None: ...

class ReleaseRequest(_message.Message):
    __slots__ = ["key", "lost", "names", "namespace", "permit", "shared_names"]
    KEY_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    PERMIT_FIELD_NUMBER: _ClassVar[int]
    SHARED_NAMES_FIELD_NUMBER: _ClassVar[int]
    key: str
    lost: bool
    names: _containers.RepeatedScalarFieldContainer[str]
    namespace: str
    permit: NamedPermit
    shared_names: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, names: _Optional[_Iterable[str]] = ..., namespace: _Optional[str] = ..., key: _Optional[str] = ..., shared_names: _Optional[_Iterable[str]] = ..., permit: _Optional[_Union[NamedPermit, _Mapping]] = ..., lost: bool = ...) -> None: ...

class ReleaseResponse(_message.Message):
    __slots__ = ["outcome"]
    class Outcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = []
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_RELEASED: ReleaseResponse.Outcome
    OUTCOME_UNKNOWN: ReleaseResponse.Outcome
    OUTCOME_UNSPECIFIED: ReleaseResponse.Outcome
    outcome: ReleaseResponse.Outcome
    def __init__(self, outcome: _Optional[_Union[ReleaseResponse.Outcome, str]] = ...) -> None: ...

class ReleaseResult(_message.Message):
    __slots__ = ["error", "response"]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    RESPONSE_FIELD_NUMBER: _ClassVar[int]
    error: EntryError
    response: ReleaseResponse
    def __init__(self, response: _Optional[_Union[ReleaseResponse, _Mapping]] = ..., error: _Optional[_Union[EntryError, _Mapping]] = ...) -> None: ...

class StillWaiting(_message.Message):
    __slots__ = ["position"]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    position: int
    def __init__(self, position: _Optional[int] = ...) -> None: ...

class WatchRequest(_message.Message):
    __slots__ = ["leases", "lock_only", "name", "name_prefix", "namespace", "progress"]
    LEASES_FIELD_NUMBER: _ClassVar[int]
    LOCK_ONLY_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    NAME_PREFIX_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_FIELD_NUMBER: _ClassVar[int]
    leases: WatchedLeases
    lock_only: bool
    name: str
    name_prefix: str
    namespace: str
    progress: bool
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., name_prefix: _Optional[str] = ..., leases: _Optional[_Union[WatchedLeases, _Mapping]] = ..., progress: bool = ..., lock_only: bool = ...) -> None: ...

class WatchResponse(_message.Message):
    __slots__ = ["complete", "names", "parts", "progress_interval_ms"]
    COMPLETE_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    PARTS_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    complete: bool
    names: _containers.RepeatedCompositeFieldContainer[WatchedName]
    parts: _containers.RepeatedCompositeFieldContainer[WatchedPart]
    progress_interval_ms: int
    def __init__(self, names: _Optional[_Iterable[_Union[WatchedName, _Mapping]]] = ..., complete: bool = ..., parts: _Optional[_Iterable[_Union[WatchedPart, _Mapping]]] = ..., progress_interval_ms: _Optional[int] = ...) -> None: ...

class WatchedLeases(_message.Message):
    __slots__ = ["all_namespaces", "name_prefix"]
    ALL_NAMESPACES_FIELD_NUMBER: _ClassVar[int]
    NAME_PREFIX_FIELD_NUMBER: _ClassVar[int]
    all_namespaces: bool
    name_prefix: str
    def __init__(self, name_prefix: _Optional[str] = ..., all_namespaces: bool = ...) -> None: ...

class WatchedName(_message.Message):
    __slots__ = ["holder", "name", "namespace", "token"]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    holder: NameHolder
    name: str
    namespace: str
    token: int
    def __init__(self, name: _Optional[str] = ..., holder: _Optional[_Union[NameHolder, _Mapping]] = ..., token: _Optional[int] = ..., namespace: _Optional[str] = ...) -> None: ...

class WatchedPart(_message.Message):
    __slots__ = ["holder", "name", "namespace", "slot", "token"]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    holder: NameHolder
    name: str
    namespace: str
    slot: int
    token: int
    def __init__(self, name: _Optional[str] = ..., slot: _Optional[int] = ..., holder: _Optional[_Union[NameHolder, _Mapping]] = ..., token: _Optional[int] = ..., namespace: _Optional[str] = ...) -> None: ...
