from holdfast.rpc import status_pb2 as _status_pb2
from holdfast.v1 import circular_wait_pb2 as _circular_wait_pb2
from holdfast.v1 import client_frame_pb2 as _client_frame_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Closed(_message.Message):
    __slots__ = []
    def __init__(self) -> None: ...

class Denied(_message.Message):
    __slots__ = ["holder", "position", "reason", "store_problem", "suspected_deadlock"]
    class Reason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = []
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    REASON_CANCELLED: Denied.Reason
    REASON_FIELD_NUMBER: _ClassVar[int]
    REASON_HELD: Denied.Reason
    REASON_UNSPECIFIED: Denied.Reason
    REASON_WAIT_EXPIRED: Denied.Reason
    STORE_PROBLEM_FIELD_NUMBER: _ClassVar[int]
    SUSPECTED_DEADLOCK_FIELD_NUMBER: _ClassVar[int]
    holder: Holder
    position: int
    reason: Denied.Reason
    store_problem: str
    suspected_deadlock: _containers.RepeatedCompositeFieldContainer[_circular_wait_pb2.CircularWait]
    def __init__(self, reason: _Optional[_Union[Denied.Reason, str]] = ..., holder: _Optional[_Union[Holder, _Mapping]] = ..., position: _Optional[int] = ..., suspected_deadlock: _Optional[_Iterable[_Union[_circular_wait_pb2.CircularWait, _Mapping]]] = ..., store_problem: _Optional[str] = ...) -> None: ...

class Draining(_message.Message):
    __slots__ = ["remaining_ms"]
    REMAINING_MS_FIELD_NUMBER: _ClassVar[int]
    remaining_ms: int
    def __init__(self, remaining_ms: _Optional[int] = ...) -> None: ...

class Extended(_message.Message):
    __slots__ = ["anchor", "groups", "heartbeat_interval_ms", "store_unavailable"]
    ANCHOR_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    STORE_UNAVAILABLE_FIELD_NUMBER: _ClassVar[int]
    anchor: int
    groups: _containers.RepeatedCompositeFieldContainer[ExtendedGroup]
    heartbeat_interval_ms: int
    store_unavailable: bool
    def __init__(self, anchor: _Optional[int] = ..., groups: _Optional[_Iterable[_Union[ExtendedGroup, _Mapping]]] = ..., heartbeat_interval_ms: _Optional[int] = ..., store_unavailable: bool = ...) -> None: ...

class ExtendedGroup(_message.Message):
    __slots__ = ["duration_ms", "request_ids"]
    DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_IDS_FIELD_NUMBER: _ClassVar[int]
    duration_ms: int
    request_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, duration_ms: _Optional[int] = ..., request_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class Failed(_message.Message):
    __slots__ = ["status"]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    status: _status_pb2.Status
    def __init__(self, status: _Optional[_Union[_status_pb2.Status, _Mapping]] = ...) -> None: ...

class Granted(_message.Message):
    __slots__ = ["heartbeat_interval_ms", "lease_id", "push", "slot", "slots", "tokens", "ttl_ms", "validity"]
    HEARTBEAT_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    PUSH_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    SLOT_FIELD_NUMBER: _ClassVar[int]
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    VALIDITY_FIELD_NUMBER: _ClassVar[int]
    heartbeat_interval_ms: int
    lease_id: str
    push: int
    slot: int
    slots: _client_frame_pb2.Slots
    tokens: _containers.RepeatedScalarFieldContainer[int]
    ttl_ms: int
    validity: Validity
    def __init__(self, lease_id: _Optional[str] = ..., tokens: _Optional[_Iterable[int]] = ..., validity: _Optional[_Union[Validity, _Mapping]] = ..., ttl_ms: _Optional[int] = ..., heartbeat_interval_ms: _Optional[int] = ..., push: _Optional[int] = ..., slot: _Optional[int] = ..., slots: _Optional[_Union[_client_frame_pb2.Slots, _Mapping]] = ...) -> None: ...

class HeldListRequested(_message.Message):
    __slots__ = []
    def __init__(self) -> None: ...

class Holder(_message.Message):
    __slots__ = ["client_name", "detached_ms", "free_within_ms", "held_ms", "lease_id", "value"]
    CLIENT_NAME_FIELD_NUMBER: _ClassVar[int]
    DETACHED_MS_FIELD_NUMBER: _ClassVar[int]
    FREE_WITHIN_MS_FIELD_NUMBER: _ClassVar[int]
    HELD_MS_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    client_name: str
    detached_ms: int
    free_within_ms: int
    held_ms: int
    lease_id: str
    value: str
    def __init__(self, lease_id: _Optional[str] = ..., client_name: _Optional[str] = ..., held_ms: _Optional[int] = ..., detached_ms: _Optional[int] = ..., free_within_ms: _Optional[int] = ..., value: _Optional[str] = ...) -> None: ...

class Limits(_message.Message):
    __slots__ = ["default_ttl_ms", "grace_ms", "max_frames_per_message", "max_message_bytes", "max_name_bytes", "max_names_per_lease", "max_permits", "max_requests_per_session", "max_ttl_ms", "max_value_bytes", "max_weight", "min_ttl_ms"]
    DEFAULT_TTL_MS_FIELD_NUMBER: _ClassVar[int]
    GRACE_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_FRAMES_PER_MESSAGE_FIELD_NUMBER: _ClassVar[int]
    MAX_MESSAGE_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_NAMES_PER_LEASE_FIELD_NUMBER: _ClassVar[int]
    MAX_NAME_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_PERMITS_FIELD_NUMBER: _ClassVar[int]
    MAX_REQUESTS_PER_SESSION_FIELD_NUMBER: _ClassVar[int]
    MAX_TTL_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_VALUE_BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_WEIGHT_FIELD_NUMBER: _ClassVar[int]
    MIN_TTL_MS_FIELD_NUMBER: _ClassVar[int]
    default_ttl_ms: int
    grace_ms: int
    max_frames_per_message: int
    max_message_bytes: int
    max_name_bytes: int
    max_names_per_lease: int
    max_permits: int
    max_requests_per_session: int
    max_ttl_ms: int
    max_value_bytes: int
    max_weight: int
    min_ttl_ms: int
    def __init__(self, min_ttl_ms: _Optional[int] = ..., max_ttl_ms: _Optional[int] = ..., default_ttl_ms: _Optional[int] = ..., max_name_bytes: _Optional[int] = ..., max_message_bytes: _Optional[int] = ..., max_frames_per_message: _Optional[int] = ..., max_requests_per_session: _Optional[int] = ..., grace_ms: _Optional[int] = ..., max_names_per_lease: _Optional[int] = ..., max_permits: _Optional[int] = ..., max_value_bytes: _Optional[int] = ..., max_weight: _Optional[int] = ...) -> None: ...

class Lost(_message.Message):
    __slots__ = ["push", "reason", "request_id"]
    class Reason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = []
    PUSH_FIELD_NUMBER: _ClassVar[int]
    REASON_DISPLACED: Lost.Reason
    REASON_EXPIRED: Lost.Reason
    REASON_FIELD_NUMBER: _ClassVar[int]
    REASON_REVOKED: Lost.Reason
    REASON_UNSPECIFIED: Lost.Reason
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    push: int
    reason: Lost.Reason
    request_id: int
    def __init__(self, request_id: _Optional[int] = ..., reason: _Optional[_Union[Lost.Reason, str]] = ..., push: _Optional[int] = ...) -> None: ...

class Opened(_message.Message):
    __slots__ = ["heartbeat_interval_ms", "leases_pinned", "limits", "protocol_version", "server_id"]
    HEARTBEAT_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    LEASES_PINNED_FIELD_NUMBER: _ClassVar[int]
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_VERSION_FIELD_NUMBER: _ClassVar[int]
    SERVER_ID_FIELD_NUMBER: _ClassVar[int]
    heartbeat_interval_ms: int
    leases_pinned: bool
    limits: Limits
    protocol_version: int
    server_id: str
    def __init__(self, protocol_version: _Optional[int] = ..., server_id: _Optional[str] = ..., heartbeat_interval_ms: _Optional[int] = ..., limits: _Optional[_Union[Limits, _Mapping]] = ..., leases_pinned: bool = ...) -> None: ...

class Queued(_message.Message):
    __slots__ = ["holder", "position"]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    holder: Holder
    position: int
    def __init__(self, position: _Optional[int] = ..., holder: _Optional[_Union[Holder, _Mapping]] = ...) -> None: ...

class Released(_message.Message):
    __slots__ = ["outcome"]
    class Outcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = []
    OUTCOME_EXPIRED: Released.Outcome
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_RELEASED: Released.Outcome
    OUTCOME_UNKNOWN: Released.Outcome
    OUTCOME_UNSPECIFIED: Released.Outcome
    outcome: Released.Outcome
    def __init__(self, outcome: _Optional[_Union[Released.Outcome, str]] = ...) -> None: ...

class Resumed(_message.Message):
    __slots__ = ["heartbeat_interval_ms", "leases", "push"]
    HEARTBEAT_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    LEASES_FIELD_NUMBER: _ClassVar[int]
    PUSH_FIELD_NUMBER: _ClassVar[int]
    heartbeat_interval_ms: int
    leases: _containers.RepeatedCompositeFieldContainer[ResumedLease]
    push: int
    def __init__(self, leases: _Optional[_Iterable[_Union[ResumedLease, _Mapping]]] = ..., push: _Optional[int] = ..., heartbeat_interval_ms: _Optional[int] = ...) -> None: ...

class ResumedLease(_message.Message):
    __slots__ = ["outcome", "request_id", "validity"]
    class Outcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = []
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_HELD: ResumedLease.Outcome
    OUTCOME_LOST: ResumedLease.Outcome
    OUTCOME_RELEASED: ResumedLease.Outcome
    OUTCOME_UNKNOWN: ResumedLease.Outcome
    OUTCOME_UNSPECIFIED: ResumedLease.Outcome
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    VALIDITY_FIELD_NUMBER: _ClassVar[int]
    outcome: ResumedLease.Outcome
    request_id: int
    validity: Validity
    def __init__(self, request_id: _Optional[int] = ..., outcome: _Optional[_Union[ResumedLease.Outcome, str]] = ..., validity: _Optional[_Union[Validity, _Mapping]] = ...) -> None: ...

class RevokeRequested(_message.Message):
    __slots__ = ["request_id"]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    request_id: int
    def __init__(self, request_id: _Optional[int] = ...) -> None: ...

class ServerFrame(_message.Message):
    __slots__ = ["closed", "denied", "draining", "extended", "failed", "granted", "held_list_requested", "id", "lost", "opened", "queued", "released", "resumed", "revoke_requested"]
    CLOSED_FIELD_NUMBER: _ClassVar[int]
    DENIED_FIELD_NUMBER: _ClassVar[int]
    DRAINING_FIELD_NUMBER: _ClassVar[int]
    EXTENDED_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    GRANTED_FIELD_NUMBER: _ClassVar[int]
    HELD_LIST_REQUESTED_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    OPENED_FIELD_NUMBER: _ClassVar[int]
    QUEUED_FIELD_NUMBER: _ClassVar[int]
    RELEASED_FIELD_NUMBER: _ClassVar[int]
    RESUMED_FIELD_NUMBER: _ClassVar[int]
    REVOKE_REQUESTED_FIELD_NUMBER: _ClassVar[int]
    closed: Closed
    denied: Denied
    draining: Draining
    extended: Extended
    failed: Failed
    granted: Granted
    held_list_requested: HeldListRequested
    id: int
    lost: Lost
    opened: Opened
    queued: Queued
    released: Released
    resumed: Resumed
    revoke_requested: RevokeRequested
    def __init__(self, id: _Optional[int] = ..., opened: _Optional[_Union[Opened, _Mapping]] = ..., resumed: _Optional[_Union[Resumed, _Mapping]] = ..., extended: _Optional[_Union[Extended, _Mapping]] = ..., held_list_requested: _Optional[_Union[HeldListRequested, _Mapping]] = ..., queued: _Optional[_Union[Queued, _Mapping]] = ..., granted: _Optional[_Union[Granted, _Mapping]] = ..., denied: _Optional[_Union[Denied, _Mapping]] = ..., released: _Optional[_Union[Released, _Mapping]] = ..., lost: _Optional[_Union[Lost, _Mapping]] = ..., failed: _Optional[_Union[Failed, _Mapping]] = ..., draining: _Optional[_Union[Draining, _Mapping]] = ..., closed: _Optional[_Union[Closed, _Mapping]] = ..., revoke_requested: _Optional[_Union[RevokeRequested, _Mapping]] = ...) -> None: ...

class Validity(_message.Message):
    __slots__ = ["anchor", "duration_ms"]
    ANCHOR_FIELD_NUMBER: _ClassVar[int]
    DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    anchor: int
    duration_ms: int
    def __init__(self, anchor: _Optional[int] = ..., duration_ms: _Optional[int] = ...) -> None: ...
