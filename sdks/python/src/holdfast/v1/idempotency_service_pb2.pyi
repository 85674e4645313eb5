from google.protobuf import timestamp_pb2 as _timestamp_pb2
from holdfast.rpc import status_pb2 as _status_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class BatchAnswer(_message.Message):
    __slots__ = ["begin", "complete", "fail", "failed", "get"]
    BEGIN_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    FAIL_FIELD_NUMBER: _ClassVar[int]
    GET_FIELD_NUMBER: _ClassVar[int]
    begin: BeginResponse
    complete: CompleteResponse
    fail: FailResponse
    failed: _status_pb2.Status
    get: GetResponse
    def __init__(self, get: _Optional[_Union[GetResponse, _Mapping]] = ..., begin: _Optional[_Union[BeginResponse, _Mapping]] = ..., complete: _Optional[_Union[CompleteResponse, _Mapping]] = ..., fail: _Optional[_Union[FailResponse, _Mapping]] = ..., failed: _Optional[_Union[_status_pb2.Status, _Mapping]] = ...) -> None: ...

class BatchCall(_message.Message):
    __slots__ = ["begin", "complete", "fail", "get"]
    BEGIN_FIELD_NUMBER: _ClassVar[int]
    COMPLETE_FIELD_NUMBER: _ClassVar[int]
    FAIL_FIELD_NUMBER: _ClassVar[int]
    GET_FIELD_NUMBER: _ClassVar[int]
    begin: BeginRequest
    complete: CompleteRequest
    fail: FailRequest
    get: GetRequest
    def __init__(self, get: _Optional[_Union[GetRequest, _Mapping]] = ..., begin: _Optional[_Union[BeginRequest, _Mapping]] = ..., complete: _Optional[_Union[CompleteRequest, _Mapping]] = ..., fail: _Optional[_Union[FailRequest, _Mapping]] = ...) -> None: ...

class BatchRequest(_message.Message):
    __slots__ = ["calls"]
    CALLS_FIELD_NUMBER: _ClassVar[int]
    calls: _containers.RepeatedCompositeFieldContainer[BatchCall]
    def __init__(self, calls: _Optional[_Iterable[_Union[BatchCall, _Mapping]]] = ...) -> None: ...

class BatchResponse(_message.Message):
    __slots__ = ["answers"]
    ANSWERS_FIELD_NUMBER: _ClassVar[int]
    answers: _containers.RepeatedCompositeFieldContainer[BatchAnswer]
    def __init__(self, answers: _Optional[_Iterable[_Union[BatchAnswer, _Mapping]]] = ...) -> None: ...

class BeginRequest(_message.Message):
    __slots__ = ["attempt", "client_name", "fingerprint", "keep_ms", "take_over"]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    CLIENT_NAME_FIELD_NUMBER: _ClassVar[int]
    FINGERPRINT_FIELD_NUMBER: _ClassVar[int]
    KEEP_MS_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_FIELD_NUMBER: _ClassVar[int]
    attempt: IntentAttempt
    client_name: str
    fingerprint: str
    keep_ms: int
    take_over: bool
    def __init__(self, attempt: _Optional[_Union[IntentAttempt, _Mapping]] = ..., fingerprint: _Optional[str] = ..., client_name: _Optional[str] = ..., take_over: bool = ..., keep_ms: _Optional[int] = ...) -> None: ...

class BeginResponse(_message.Message):
    __slots__ = ["intent"]
    INTENT_FIELD_NUMBER: _ClassVar[int]
    intent: Intent
    def __init__(self, intent: _Optional[_Union[Intent, _Mapping]] = ...) -> None: ...

class CompleteRequest(_message.Message):
    __slots__ = ["attempt", "result"]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    attempt: IntentAttempt
    result: IntentResult
    def __init__(self, attempt: _Optional[_Union[IntentAttempt, _Mapping]] = ..., result: _Optional[_Union[IntentResult, _Mapping]] = ...) -> None: ...

class CompleteResponse(_message.Message):
    __slots__ = ["recorded"]
    RECORDED_FIELD_NUMBER: _ClassVar[int]
    recorded: bool
    def __init__(self, recorded: bool = ...) -> None: ...

class ExportRequest(_message.Message):
    __slots__ = ["page_token"]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    page_token: str
    def __init__(self, page_token: _Optional[str] = ...) -> None: ...

class ExportResponse(_message.Message):
    __slots__ = ["intents", "next_page_token"]
    INTENTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    intents: _containers.RepeatedCompositeFieldContainer[Intent]
    next_page_token: str
    def __init__(self, intents: _Optional[_Iterable[_Union[Intent, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class FailRequest(_message.Message):
    __slots__ = ["attempt", "failure"]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    attempt: IntentAttempt
    failure: IntentFailure
    def __init__(self, attempt: _Optional[_Union[IntentAttempt, _Mapping]] = ..., failure: _Optional[_Union[IntentFailure, _Mapping]] = ...) -> None: ...

class FailResponse(_message.Message):
    __slots__ = ["recorded"]
    RECORDED_FIELD_NUMBER: _ClassVar[int]
    recorded: bool
    def __init__(self, recorded: bool = ...) -> None: ...

class GetRequest(_message.Message):
    __slots__ = ["key", "namespace", "reused_by"]
    KEY_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    REUSED_BY_FIELD_NUMBER: _ClassVar[int]
    key: str
    namespace: str
    reused_by: str
    def __init__(self, namespace: _Optional[str] = ..., key: _Optional[str] = ..., reused_by: _Optional[str] = ...) -> None: ...

class GetResponse(_message.Message):
    __slots__ = ["intent", "keep_ms"]
    INTENT_FIELD_NUMBER: _ClassVar[int]
    KEEP_MS_FIELD_NUMBER: _ClassVar[int]
    intent: Intent
    keep_ms: int
    def __init__(self, intent: _Optional[_Union[Intent, _Mapping]] = ..., keep_ms: _Optional[int] = ...) -> None: ...

class ImportRequest(_message.Message):
    __slots__ = ["intents"]
    INTENTS_FIELD_NUMBER: _ClassVar[int]
    intents: _containers.RepeatedCompositeFieldContainer[Intent]
    def __init__(self, intents: _Optional[_Iterable[_Union[Intent, _Mapping]]] = ...) -> None: ...

class ImportResponse(_message.Message):
    __slots__ = ["knows_keep_ms", "outcomes"]
    class Outcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = []
    KNOWS_KEEP_MS_FIELD_NUMBER: _ClassVar[int]
    OUTCOMES_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_CONFLICT: ImportResponse.Outcome
    OUTCOME_EXPIRED: ImportResponse.Outcome
    OUTCOME_IMPORTED: ImportResponse.Outcome
    OUTCOME_PRESENT: ImportResponse.Outcome
    OUTCOME_UNSPECIFIED: ImportResponse.Outcome
    knows_keep_ms: bool
    outcomes: _containers.RepeatedScalarFieldContainer[ImportResponse.Outcome]
    def __init__(self, outcomes: _Optional[_Iterable[_Union[ImportResponse.Outcome, str]]] = ..., knows_keep_ms: bool = ...) -> None: ...

class Intent(_message.Message):
    __slots__ = ["begun_at", "client_name", "exit_code", "failure", "fingerprint", "finished_at", "keep_ms", "key", "lease_id", "may_settle", "namespace", "result", "state", "token"]
    class State(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = []
    BEGUN_AT_FIELD_NUMBER: _ClassVar[int]
    CLIENT_NAME_FIELD_NUMBER: _ClassVar[int]
    EXIT_CODE_FIELD_NUMBER: _ClassVar[int]
    FAILURE_FIELD_NUMBER: _ClassVar[int]
    FINGERPRINT_FIELD_NUMBER: _ClassVar[int]
    FINISHED_AT_FIELD_NUMBER: _ClassVar[int]
    KEEP_MS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    MAY_SETTLE_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    STATE_DONE: Intent.State
    STATE_FAILED: Intent.State
    STATE_FIELD_NUMBER: _ClassVar[int]
    STATE_IN_PROGRESS: Intent.State
    STATE_NEW: Intent.State
    STATE_UNKNOWN: Intent.State
    STATE_UNSPECIFIED: Intent.State
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    begun_at: _timestamp_pb2.Timestamp
    client_name: str
    exit_code: int
    failure: IntentFailure
    fingerprint: str
    finished_at: _timestamp_pb2.Timestamp
    keep_ms: int
    key: str
    lease_id: str
    may_settle: bool
    namespace: str
    result: IntentResult
    state: Intent.State
    token: int
    def __init__(self, namespace: _Optional[str] = ..., key: _Optional[str] = ..., state: _Optional[_Union[Intent.State, str]] = ..., fingerprint: _Optional[str] = ..., begun_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., lease_id: _Optional[str] = ..., token: _Optional[int] = ..., client_name: _Optional[str] = ..., finished_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., result: _Optional[_Union[IntentResult, _Mapping]] = ..., failure: _Optional[_Union[IntentFailure, _Mapping]] = ..., exit_code: _Optional[int] = ..., keep_ms: _Optional[int] = ..., may_settle: bool = ...) -> None: ...

class IntentAttempt(_message.Message):
    __slots__ = ["key", "lease_id", "namespace", "token"]
    KEY_FIELD_NUMBER: _ClassVar[int]
    LEASE_ID_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    key: str
    lease_id: str
    namespace: str
    token: int
    def __init__(self, namespace: _Optional[str] = ..., key: _Optional[str] = ..., lease_id: _Optional[str] = ..., token: _Optional[int] = ...) -> None: ...

class IntentFailure(_message.Message):
    __slots__ = ["json", "message"]
    JSON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    json: str
    message: str
    def __init__(self, message: _Optional[str] = ..., json: _Optional[str] = ...) -> None: ...

class IntentResult(_message.Message):
    __slots__ = ["json", "missing"]
    JSON_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    json: str
    missing: str
    def __init__(self, json: _Optional[str] = ..., missing: _Optional[str] = ...) -> None: ...

class ListRequest(_message.Message):
    __slots__ = ["key_prefix", "namespace", "page_size", "page_token", "unfinished"]
    KEY_PREFIX_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    UNFINISHED_FIELD_NUMBER: _ClassVar[int]
    key_prefix: str
    namespace: str
    page_size: int
    page_token: str
    unfinished: bool
    def __init__(self, namespace: _Optional[str] = ..., key_prefix: _Optional[str] = ..., unfinished: bool = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListResponse(_message.Message):
    __slots__ = ["intents", "next_page_token"]
    INTENTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    intents: _containers.RepeatedCompositeFieldContainer[Intent]
    next_page_token: str
    def __init__(self, intents: _Optional[_Iterable[_Union[Intent, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class NothingDone(_message.Message):
    __slots__ = []
    def __init__(self) -> None: ...

class SettleRequest(_message.Message):
    __slots__ = ["attempt", "client_name", "done", "not_done"]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    CLIENT_NAME_FIELD_NUMBER: _ClassVar[int]
    DONE_FIELD_NUMBER: _ClassVar[int]
    NOT_DONE_FIELD_NUMBER: _ClassVar[int]
    attempt: IntentAttempt
    client_name: str
    done: IntentResult
    not_done: NothingDone
    def __init__(self, attempt: _Optional[_Union[IntentAttempt, _Mapping]] = ..., done: _Optional[_Union[IntentResult, _Mapping]] = ..., not_done: _Optional[_Union[NothingDone, _Mapping]] = ..., client_name: _Optional[str] = ...) -> None: ...

class SettleResponse(_message.Message):
    __slots__ = ["before", "settled"]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    SETTLED_FIELD_NUMBER: _ClassVar[int]
    before: Intent
    settled: bool
    def __init__(self, settled: bool = ..., before: _Optional[_Union[Intent, _Mapping]] = ...) -> None: ...
