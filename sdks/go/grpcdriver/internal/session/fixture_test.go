package session

import (
	"fmt"
	"slices"
	"sort"
	"strings"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "holdfast/grpcdriver/holdfastv1"
	"holdfast/internal/driver"
)

const second, ms = time.Second, time.Millisecond

// fixture runs a session in virtual time. Tests play the servers.
type fixture struct {
	*testing.T
	*Session
	clock time.Duration
	// suspended has passed only by the wall clock.
	suspended time.Duration
	seed      [32]byte
	alarms    []*alarm
	wires     []*wire
	// onDial and onFrame, if set, play the servers without the test's help.
	onDial  func(*wire)
	onFrame func(*wire, *pb.ClientFrame)
}

type alarm struct {
	at  time.Duration
	due func()
}

func start(t *testing.T, servers ...string) *fixture {
	f := &fixture{T: t, clock: time.Hour}
	f.Session = New(f, Options{Servers: servers})
	t.Cleanup(func() {
		f.Stop()
		f.onFrame = nil
		f.pass(time.Minute)
		equal(f, len(f.alarms), 0)
		for _, w := range f.wires {
			equal(f, w.hasEnded, true)
		}
	})
	return f
}

func (f *fixture) Now() driver.Instant {
	return driver.Instant{Monotonic: f.clock, Wall: f.clock + f.suspended}
}

func (f *fixture) NewSeed() [32]byte {
	f.seed[0]++
	return f.seed
}

func (f *fixture) After(delay time.Duration, due func()) func() {
	a := &alarm{f.clock + min(max(delay, 0), never-f.clock), due}
	f.alarms = slices.Insert(f.alarms, sort.Search(len(f.alarms), func(i int) bool { return f.alarms[i].at > a.at }), a)
	return func() { f.alarms = slices.DeleteFunc(f.alarms, func(other *alarm) bool { return other == a }) }
}

func (f *fixture) pass(d time.Duration) {
	end := f.clock + d
	for len(f.alarms) > 0 && f.alarms[0].at <= end {
		a := f.alarms[0]
		f.alarms, f.clock = f.alarms[1:], a.at
		a.due()
	}
	f.clock = end
}

func (f *fixture) Dial(stream *Stream, _ Connection) Connection {
	w := &wire{Stream: stream, f: f}
	if f.wires = append(f.wires, w); f.onDial != nil {
		f.After(0, func() { f.onDial(w) })
	}
	return w
}

func (f *fixture) latest() *wire { return f.wires[len(f.wires)-1] }

// accept opens the latest stream.
func (f *fixture) accept() *wire {
	w := f.latest()
	w.Connected()
	w.answer(0, w.opened(5*second))
	return w
}

func (f *fixture) reconnect() *wire {
	f.current.Ended(Unavailable("", "cut"))
	for f.dialing == nil {
		f.pass(10 * ms)
	}
	return f.accept()
}

// request starts a request and, if it is the first, accepts its stream.
func (f *fixture) request(request driver.Request) *holder {
	if request.Names == nil {
		request.Names = []string{"a"}
	}
	h := &holder{}
	if h.cancel = f.Acquire(request, h); !f.wasAccepted && f.onDial == nil {
		f.accept()
	}
	h.id = f.lastID
	f.pass(0)
	return h
}

func (f *fixture) hold(request driver.Request) *holder {
	h := f.request(request)
	f.latest().answer(h.id, grantOf(h.id, 30*second))
	return h
}

func grantOf(id uint64, ttl time.Duration) *pb.Granted {
	return &pb.Granted{
		LeaseId: fmt.Sprintf("0198f2c5-7b1a-7c3e-9f20-%012x", id), Tokens: []uint64{7}, Push: id,
		TtlMs: uint32(ttl / ms), Validity: validFor(id, ttl),
	}
}

func validFor(anchor uint64, ttl time.Duration) *pb.Validity {
	return &pb.Validity{Anchor: anchor, DurationMs: uint32(ttl/ms*99/100 - 5)}
}

func extensionOf(v *pb.Validity, ids ...uint64) *pb.Extended {
	return &pb.Extended{Anchor: v.Anchor, Groups: []*pb.ExtendedGroup{{DurationMs: v.DurationMs, RequestIds: ids}}}
}

func failed(code codes.Code, reason string) *pb.Failed {
	detailed, _ := status.New(code, "no").WithDetails(&errdetails.ErrorInfo{Reason: reason, Domain: "holdfast"})
	return &pb.Failed{Status: detailed.Proto()}
}

// wire is the server's end of a stream.
type wire struct {
	*Stream
	f        *fixture
	frames   []*pb.ClientFrame
	hasEnded bool
}

func (w *wire) End() { w.hasEnded = true }

func (w *wire) Wake() {
	w.f.After(0, func() {
		for message := w.NextMessage(); message != nil; message = w.NextMessage() {
			equal(w.f, proto.Size(message) <= 65_536 && len(message.Frames) <= 1_000, true)
			for _, frame := range message.Frames {
				equal(w.f, len(w.frames) == 0 || frame.Id > w.frames[len(w.frames)-1].Id, true)
				if w.frames = append(w.frames, frame); w.f.onFrame != nil {
					w.f.onFrame(w, frame)
				}
			}
		}
	})
}

func (w *wire) opened(interval time.Duration) *pb.Opened {
	return &pb.Opened{
		ProtocolVersion: 1, ServerId: w.f.options.Servers[w.Server], HeartbeatIntervalMs: uint32(interval / ms),
		Limits: &pb.Limits{
			DefaultTtlMs: 30_000, MaxFramesPerMessage: 1_000, MaxRequestsPerSession: 2_000,
			MaxPermits: new(uint32(9)), MaxValueBytes: new(uint32(9)),
		},
	}
}

func (w *wire) answer(id uint64, kind proto.Message) {
	frame := &pb.ServerFrame{Id: id}
	fields := frame.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if fields.Get(i).Message() == kind.ProtoReflect().Descriptor() {
			frame.ProtoReflect().Set(fields.Get(i), protoreflect.ValueOf(kind.ProtoReflect()))
		}
	}
	w.f.pass(0)
	w.Received([]*pb.ServerFrame{frame})
	w.f.pass(0)
}

func (w *wire) last() *pb.ClientFrame {
	w.f.pass(0)
	return w.frames[len(w.frames)-1]
}

// holder records what a caller is told.
type holder struct {
	driver.Grant
	id      uint64
	cancel  func()
	failure *driver.Failure
	events  []string
}

func (h *holder) Failed(f *driver.Failure) {
	h.failure, h.events = f, append(h.events, "failed:"+f.Reason)
}
func (h *holder) Granted(g driver.Grant)        { h.Grant, h.events = g, append(h.events, "granted") }
func (h *holder) Extended(v driver.Validity)    { h.Validity = v }
func (h *holder) NotExtended(f *driver.Failure) { h.failure = f }
func (h *holder) RevokeRequested()              { h.events = append(h.events, "revoked") }
func (h *holder) Lost(bool)                     { h.events = append(h.events, "lost") }
func (h *holder) story() string                 { return strings.Join(h.events, " ") }

func (h *holder) release() {
	h.Release(false, func(failure *driver.Failure) {
		h.events = append(h.events, fmt.Sprint("confirmed:", failure == nil))
	})
}

func equal[T comparable](f *fixture, got, want T) {
	f.Helper()
	if got != want {
		f.Fatalf("got %v, want %v", got, want)
	}
}
