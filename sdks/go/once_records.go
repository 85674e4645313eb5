package holdfast

import (
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"strconv"
	"strings"
	"time"

	"holdfast/internal/codec"
	"holdfast/internal/unary"
)

// The calls for a record are repeated at least this long, which covers a restart or a failover. Tests shorten it.
var recordRetries = 20 * time.Second

// The outcome of finished work is repeated for longer, while the key's lease is valid.
const outcomeRetries = 5 * time.Minute

const (
	maxFailureBytes = 56 << 10
	maxMessageBytes = 3_900
	maxMissingBytes = 900
)

const (
	// stateNew lets the calling attempt do the work. stateUnknown means that an earlier attempt reported no outcome.
	stateNew        = "STATE_NEW"
	stateUnknown    = "STATE_UNKNOWN"
	stateInProgress = "STATE_IN_PROGRESS"
	stateDone       = "STATE_DONE"
	stateFailed     = "STATE_FAILED"
)

// record is what the servers keep for an idempotency key of Once (the protocol's message Intent): whether the work has
// begun, and its outcome. State is empty if the key has no record.
type record struct {
	State, Fingerprint, BegunAt, LeaseID, KeepMs string
	Result                                       struct {
		JSON    string
		Missing *string
	}
	Failure struct{ Message, JSON string }
}

func (r record) isFinished() bool { return r.State == stateDone || r.State == stateFailed }

// records makes the calls of IdempotencyService for one key.
type records struct {
	client           *Client
	key, fingerprint string
	// sequencers are the fields of the request that are not compared, because a retry may come under a new lease.
	sequencers []string
	// keepMs is the record's own retention period, or 0 for the server's.
	keepMs int64
	// retryFor is how long a call is repeated during an outage.
	retryFor time.Duration
	// writer is the key's lease during the write of an outcome.
	writer *Lease
}

func newRecords(client *Client, key string, request any) (r records, err error) {
	if r.key, err = codec.StoredKey(key); err != nil {
		return r, newError(ErrRefused, "%v", err)
	}
	r.client, r.retryFor = client, recordRetries
	if r.fingerprint, err = codec.FingerprintOf(request); err != nil {
		return r, causedBy(err, ErrRefused, "invalid fingerprint")
	}
	var fields map[string]any
	text, _ := json.Marshal(request)
	// Only an object has fields.
	_ = json.Unmarshal(text, &fields)
	for name, field := range fields {
		if value, ok := field.(string); ok && isSequencer(value) {
			r.sequencers = append(r.sequencers, name)
		}
	}
	return r, nil
}

// matches reports whether a stored fingerprint is that of the same request.
func (r records) matches(stored string) bool {
	var own, other map[string]string
	if json.Unmarshal([]byte(r.fingerprint), &own) != nil || json.Unmarshal([]byte(stored), &other) != nil {
		return stored == r.fingerprint
	}
	for _, name := range r.sequencers {
		delete(own, name)
		delete(other, name)
	}
	return reflect.DeepEqual(own, other)
}

// waiting returns a copy whose calls are repeated for at least wait.
func (r records) waiting(wait time.Duration) records {
	if wait > r.retryFor {
		r.retryFor = wait
	}
	return r
}

func (r records) find(ctx context.Context) (record, error) {
	known, err := r.read(ctx, "Get", map[string]string{"namespace": r.client.namespace, "key": r.key})
	if errors.Is(err, ErrKeyReused) {
		r.reportReuse(ctx)
	}
	return known, err
}

// reportReuse lets holdfast doctor name this client, because a lookup carries no fingerprint. A failure is ignored.
func (r records) reportReuse(ctx context.Context) {
	request := map[string]string{"namespace": r.client.namespace, "key": r.key, "reusedBy": r.client.name}
	c := unary.Call{Service: "IdempotencyService", Method: "Get", Response: &struct{}{}}
	c.Request = func() any { return request }
	_ = r.client.transport.TryOnce(ctx, c)
}

// begin records that an attempt starts. With takeOver, it replaces an attempt whose outcome is unknown.
func (r records) begin(ctx context.Context, lease *Lease, takeOver bool) (record, error) {
	attempt := map[string]string{
		"namespace": r.client.namespace, "key": r.key, "leaseId": lease.id, "token": strconv.FormatUint(lease.token, 10),
	}
	request := map[string]any{
		"attempt": attempt, "fingerprint": r.fingerprint, "clientName": r.client.name, "takeOver": takeOver,
	}
	if r.keepMs != 0 {
		request["keepMs"] = strconv.FormatInt(r.keepMs, 10)
	}
	known, err := r.read(ctx, "Begin", request)
	if r.keepMs != 0 && known.State == stateNew && known.KeepMs == "" {
		return record{}, newError(ErrRefused, "Keep not supported: the server would let %s expire; upgrade the server", r.key)
	}
	if known.State == "" || known.Fingerprint == r.fingerprint {
		return known, err
	}
	// The store compares fingerprints as text, so begin again with the stored one.
	r.fingerprint = known.Fingerprint
	return r.begin(ctx, lease, takeOver)
}

// read returns the record in a response, or ErrKeyReused if the record has another fingerprint.
func (r records) read(ctx context.Context, method string, request any) (record, error) {
	var response struct{ Intent record }
	if err := r.call(ctx, method, request, &response); err != nil {
		return record{}, err
	}
	known := response.Intent
	if known.State != "" && !r.matches(known.Fingerprint) {
		return record{}, newError(ErrKeyReused, "%s was begun at %s with another fingerprint; "+
			"check the first request's outcome, because a new key would run the work again", r.key, known.BegunAt)
	}
	return known, nil
}

// complete records a result, or the problem because of which it cannot be kept.
func (r records) complete(ctx context.Context, lease *Lease, result []byte, problem error) (bool, error) {
	// The fields of the message IntentResult are json (1) and missing (2).
	if problem != nil {
		r.client.warn("result not recorded: retries of %s will get ErrResultMissing: %v", r.key, problem)
		missing := storableText(problem.Error(), maxMissingBytes)
		return r.write(ctx, "Complete", lease, unary.Protobuf{}.WithBytes(2, missing))
	}
	return r.write(ctx, "Complete", lease, unary.Protobuf{}.WithBytes(1, result))
}

// fail records a final error. Without one, it deletes the record.
func (r records) fail(ctx context.Context, lease *Lease, final *FinalError) (bool, error) {
	if final == nil {
		return r.write(ctx, "Fail", lease, nil)
	}
	// The fields of the message IntentFailure are message (1) and json (2).
	failure := unary.Protobuf{}.WithBytes(1, storableText(final.Message, maxMessageBytes))
	if data := final.Data; len(data) <= maxFailureBytes && json.Valid(data) && checkText(string(data)) == nil {
		failure = failure.WithBytes(2, data)
	} else if len(data) > 0 {
		r.client.warn("error data not recorded: the data of %s is not JSON of at most %d bytes", r.key, maxFailureBytes)
	}
	return r.write(ctx, "Fail", lease, failure)
}

// write sends an outcome, and reports whether it was recorded. It uses protobuf, because a large result that is quoted
// inside JSON would exceed the server's limit on a request.
func (r records) write(ctx context.Context, method string, lease *Lease, outcome unary.Protobuf) (bool, error) {
	// The request has the attempt (1) and the outcome (2). The response has the boolean recorded (1).
	request := r.requestFor(lease)
	if outcome != nil {
		request = request.WithBytes(2, outcome)
	}
	var response unary.Protobuf
	r.writer = lease
	err := r.call(ctx, method, request, &response)
	return string(unary.FieldsOf(response)[1]) == "\x01", err
}

// requestFor returns a request that has only the attempt under this lease.
func (r records) requestFor(lease *Lease) unary.Protobuf {
	attempt := unary.Protobuf{}.WithBytes(1, []byte(r.client.namespace)).WithBytes(2, []byte(r.key))
	return unary.Protobuf{}.WithBytes(1, attempt.WithBytes(3, []byte(lease.id)).WithNumber(4, lease.token))
}

func (r records) call(ctx context.Context, method string, request, response any) error {
	c := unary.Call{Service: "IdempotencyService", Method: method, Response: response}
	c.Request = func() any { return request }
	if r.writer != nil {
		c.TokenWait = recordRetries
	}
	return publicError(r.client.transport.Repeat(ctx, c, r.retryLimit))
}

func (r records) retryLimit() time.Duration {
	switch {
	case r.writer != nil && r.client.closing.Err() != nil:
		return 0
	case r.writer != nil && r.writer.Err() == nil:
		return outcomeRetries
	}
	return r.retryFor
}

// storableText replaces what a store cannot hold, and shortens the text to whole characters.
func storableText(text string, maxBytes int) []byte {
	text = strings.ReplaceAll(strings.ToValidUTF8(text, "\uFFFD"), "\x00", "\uFFFD")
	if len(text) > maxBytes {
		text = strings.ToValidUTF8(text[:maxBytes], "")
	}
	return []byte(text)
}
