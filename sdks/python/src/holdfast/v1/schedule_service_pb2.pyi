from holdfast.v1 import idempotency_service_pb2 as _idempotency_service_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class BeginRerunRequest(_message.Message):
    __slots__ = ["attempt", "client_name", "take_over"]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    CLIENT_NAME_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_FIELD_NUMBER: _ClassVar[int]
    attempt: _idempotency_service_pb2.IntentAttempt
    client_name: str
    take_over: bool
    def __init__(self, attempt: _Optional[_Union[_idempotency_service_pb2.IntentAttempt, _Mapping]] = ..., client_name: _Optional[str] = ..., take_over: bool = ...) -> None: ...

class BeginRerunResponse(_message.Message):
    __slots__ = ["intent"]
    INTENT_FIELD_NUMBER: _ClassVar[int]
    intent: _idempotency_service_pb2.Intent
    def __init__(self, intent: _Optional[_Union[_idempotency_service_pb2.Intent, _Mapping]] = ...) -> None: ...

class DeclareJobRequest(_message.Message):
    __slots__ = ["cron", "every_ms", "name", "namespace", "since_ms", "started_for_ms", "time_zone"]
    CRON_FIELD_NUMBER: _ClassVar[int]
    EVERY_MS_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    STARTED_FOR_MS_FIELD_NUMBER: _ClassVar[int]
    TIME_ZONE_FIELD_NUMBER: _ClassVar[int]
    cron: str
    every_ms: int
    name: str
    namespace: str
    since_ms: int
    started_for_ms: int
    time_zone: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., cron: _Optional[str] = ..., time_zone: _Optional[str] = ..., every_ms: _Optional[int] = ..., since_ms: _Optional[int] = ..., started_for_ms: _Optional[int] = ...) -> None: ...

class DeclareJobResponse(_message.Message):
    __slots__ = ["watched"]
    WATCHED_FIELD_NUMBER: _ClassVar[int]
    watched: bool
    def __init__(self, watched: bool = ...) -> None: ...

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

class Job(_message.Message):
    __slots__ = ["cron", "early_run", "every_ms", "has_more_missed", "latest_run", "missed_since_ms", "missed_ticks_ms", "name", "namespace", "needs_attention", "next_tick_ms", "state", "time_zone"]
    class State(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = []
    CRON_FIELD_NUMBER: _ClassVar[int]
    EARLY_RUN_FIELD_NUMBER: _ClassVar[int]
    EVERY_MS_FIELD_NUMBER: _ClassVar[int]
    HAS_MORE_MISSED_FIELD_NUMBER: _ClassVar[int]
    LATEST_RUN_FIELD_NUMBER: _ClassVar[int]
    MISSED_SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    MISSED_TICKS_MS_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    NEEDS_ATTENTION_FIELD_NUMBER: _ClassVar[int]
    NEXT_TICK_MS_FIELD_NUMBER: _ClassVar[int]
    STATE_EARLY: Job.State
    STATE_FAILED: Job.State
    STATE_FIELD_NUMBER: _ClassVar[int]
    STATE_HUNG: Job.State
    STATE_OK: Job.State
    STATE_OVERDUE: Job.State
    STATE_RETIRED: Job.State
    STATE_UNSPECIFIED: Job.State
    STATE_UNWATCHED: Job.State
    TIME_ZONE_FIELD_NUMBER: _ClassVar[int]
    cron: str
    early_run: _idempotency_service_pb2.Intent
    every_ms: int
    has_more_missed: bool
    latest_run: _idempotency_service_pb2.Intent
    missed_since_ms: int
    missed_ticks_ms: _containers.RepeatedScalarFieldContainer[int]
    name: str
    namespace: str
    needs_attention: bool
    next_tick_ms: int
    state: Job.State
    time_zone: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., state: _Optional[_Union[Job.State, str]] = ..., cron: _Optional[str] = ..., time_zone: _Optional[str] = ..., every_ms: _Optional[int] = ..., next_tick_ms: _Optional[int] = ..., latest_run: _Optional[_Union[_idempotency_service_pb2.Intent, _Mapping]] = ..., early_run: _Optional[_Union[_idempotency_service_pb2.Intent, _Mapping]] = ..., needs_attention: bool = ..., missed_ticks_ms: _Optional[_Iterable[int]] = ..., missed_since_ms: _Optional[int] = ..., has_more_missed: bool = ...) -> None: ...

class ListJobsRequest(_message.Message):
    __slots__ = ["name", "name_prefix", "namespace", "page_token"]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    NAME_PREFIX_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    name: str
    name_prefix: str
    namespace: str
    page_token: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., page_token: _Optional[str] = ..., name_prefix: _Optional[str] = ...) -> None: ...

class ListJobsResponse(_message.Message):
    __slots__ = ["jobs", "next_page_token"]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    jobs: _containers.RepeatedCompositeFieldContainer[Job]
    next_page_token: str
    def __init__(self, jobs: _Optional[_Iterable[_Union[Job, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class RetireJobRequest(_message.Message):
    __slots__ = ["name", "namespace"]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    namespace: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class RetireJobResponse(_message.Message):
    __slots__ = ["retired"]
    RETIRED_FIELD_NUMBER: _ClassVar[int]
    retired: bool
    def __init__(self, retired: bool = ...) -> None: ...
