package holdfast

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// everyMinute answers GetTicks for "* * * * *".
func everyMinute(w http.ResponseWriter, r *http.Request) {
	var request struct {
		AtMs int64 `json:"atMs,string"`
	}
	json.NewDecoder(r.Body).Decode(&request)
	at := request.AtMs - request.AtMs%60_000
	fmt.Fprintf(w, `{"ticksMs":["%d","%d","%d","%d"]}`, at, at+60_000, at+120_000, at+180_000)
}

// startJob calls Schedule, and returns the errors that its handler gets, and then its result.
func (f *fixture) startJob(ctx context.Context, job Job, run func(*Lease, time.Time) error) (reports, result chan error) {
	reports, result = make(chan error, 100), make(chan error, 1)
	job.OnError = func(err error, _ time.Time) { reports <- err }
	go func() { result <- f.Schedule(ctx, "a@b c", job, run) }()
	return reports, result
}

func TestAnInvalidJobFailsTheCall(t *testing.T) {
	invalid := reply(400, failure("invalid_argument", "FIELD_INVALID", "holdfast"))
	f := start(t, map[string]http.HandlerFunc{"GetTicks": invalid, "Acquire": invalid})
	for want, job := range map[string]Job{
		"set either":         {},
		"Cron or Every":      {Cron: "* * * * *", TimeZone: "UTC", Every: time.Hour},
		"needs a TimeZone":   {Cron: "* * * * *"},
		"holdfast.NoCatchUp": {Cron: "* * * * *", TimeZone: "UTC"},
		"takes none":         {Every: time.Hour, TimeZone: "UTC"},
		"invalid interval":   {Every: 60},
		"CatchUp.Within":     {Every: time.Hour, CatchUp: &CatchUp{Within: time.Second}},
		"refused: no":        {Cron: "H * * * *", TimeZone: "UTC", CatchUp: NoCatchUp},
		": no":               {Every: time.Hour, CatchUp: NoCatchUp},
		"an hour or more":    {Every: time.Hour},
	} {
		err := f.Schedule(context.Background(), "job", job, idle)
		if expect(t, err, ErrRefused); !strings.Contains(err.Error(), want) {
			t.Error(want, err)
		}
	}
	expect(t, f.Schedule(context.Background(), "job", Job{Every: time.Minute}, nil), ErrRefused)
	f.Close()
	expect(t, f.Schedule(context.Background(), "job", Job{Every: time.Hour - time.Millisecond}, idle), ErrClosed)
}

func TestOnlyTheLatestTickRunsAndNoFailureEndsASchedule(t *testing.T) {
	for _, job := range []Job{{Every: time.Minute}, {Cron: "* * * * *", TimeZone: "UTC", CatchUp: NoCatchUp}} {
		var isDown atomic.Bool
		f := start(t, map[string]http.HandlerFunc{"GetTicks": func(w http.ResponseWriter, r *http.Request) {
			if isDown.Swap(true) {
				w.WriteHeader(http.StatusBadGateway)
			}
			everyMinute(w, r)
		}})
		f.transport.Log = log.New(io.Discard, "", 0)
		ran, results := make(chan int64), make(chan func() error)
		job.Tolerance, job.OnError = time.Hour, func(error, time.Time) { panic("in the handler") }
		ended := make(chan error)
		go func(job Job) {
			ended <- f.Schedule(context.Background(), "job", job, func(_ *Lease, at time.Time) error {
				ran <- at.Unix()
				return (<-results)()
			})
		}(job)
		for _, step := range []struct {
			at, end int64
			result  func() error
		}{
			{0, 130, func() error { return io.EOF }},
			{120, 185, func() error { isDown.Store(false); panic("in the run") }},
			{180, 185, func() error { return nil }},
		} {
			if at := <-ran; at != step.at {
				t.Fatal(at, step.at)
			}
			f.wall.Store(step.end * int64(time.Second))
			results <- step.result
		}
		expect(t, f.Shutdown(context.Background()), nil)
		expect(t, <-ended, nil)
	}
}

func TestEqualSchedulesAskForTheirTicksOnce(t *testing.T) {
	var asked, runs atomic.Int32
	f := start(t, map[string]http.HandlerFunc{"GetTicks": func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		everyMinute(w, r)
	}})
	run := func(*Lease, time.Time) error { runs.Add(1); return nil }
	for _, tenant := range []string{"a", "b", "c"} {
		go f.Schedule(context.Background(), tenant, Job{Cron: "* * * * *", TimeZone: "UTC", CatchUp: NoCatchUp}, run)
	}
	eventually(t, "a run for each tenant", func() bool { return runs.Load() == 3 })
	if expect(t, f.Shutdown(context.Background()), nil); asked.Load() != 1 {
		t.Fatal(asked.Load())
	}
}

func TestAMissingRouteIsReportedEveryMinute(t *testing.T) {
	asked := make(chan struct{})
	f := start(t, map[string]http.HandlerFunc{"GetTicks": func(w http.ResponseWriter, r *http.Request) {
		select {
		case asked <- struct{}{}:
		case <-r.Context().Done():
		}
		reply(404, failure("unimplemented", "UNKNOWN_FRAME", "holdfast"))(w, r)
	}})
	reports, result := f.startJob(context.Background(), Job{Cron: "* * * * *", TimeZone: "UTC", CatchUp: NoCatchUp}, idle)
	// The clock moves while a try is open, so each step's report is due when the next try arrives.
	for i, step := range []struct {
		pass    time.Duration
		reports int
	}{{0, 0}, {failureGrace, 1}, {time.Second, 1}, {time.Minute, 2}} {
		eventually(t, "a new connection", func() bool { return f.connections.Load() > int64(i) })
		f.monotonic.Add(int64(step.pass))
		<-asked
		eventually(t, "the next try", func() bool { return f.connections.Load() > int64(i+1) })
		if len(reports) != step.reports {
			t.Fatal(i, len(reports))
		}
	}
	if err := <-reports; !strings.Contains(err.Error(), "method not found") {
		t.Fatal(err)
	}
	f.Close()
	expect(t, <-result, nil)
}

func TestADenialNamesThePermissionAndTheScheduleGoesOn(t *testing.T) {
	denied := reply(403, failure("permission_denied", "NOT_PERMITTED", "holdfast"))
	f := start(t, map[string]http.HandlerFunc{"Get": denied})
	f.wall.Store(int64(time.Hour))
	job := Job{Every: time.Hour, CatchUp: &CatchUp{Within: time.Hour, Since: time.Unix(0, 0)}}
	reports, result := f.startJob(context.Background(), job, idle)
	const line = "\n<identity> schedule default/a@b%20c"
	for _, origin := range []string{"the check", "the tick"} {
		err := <-reports
		if expect(t, err, ErrRefused); !strings.HasSuffix(err.Error(), line) {
			t.Fatal(origin, err)
		}
	}
	f.Close()
	expect(t, <-result, nil)
}

func TestARunOutlivesTheContextOfItsScheduleButNotTheClient(t *testing.T) {
	for _, catchUp := range []*CatchUp{NoCatchUp, {Within: time.Hour, Since: time.Unix(0, 0)}} {
		f := start(t, map[string]http.HandlerFunc{"Begin": reply(200, `{"intent":{"state":"STATE_NEW"}}`)})
		f.wall.Store(int64(time.Hour))
		ctx, cancel := context.WithCancel(context.Background())
		running := make(chan *Lease)
		reports, result := f.startJob(ctx, Job{Every: time.Hour, CatchUp: catchUp}, func(lease *Lease, _ time.Time) error {
			running <- lease
			<-lease.Context().Done()
			return nil
		})
		lease := <-running
		cancel()
		expect(t, <-result, context.Canceled)
		grace, endGrace := context.WithCancel(context.Background())
		shutDown := f.beginShutdown(grace)
		expect(t, lease.Context().Err(), nil)
		endGrace()
		expect(t, <-shutDown, context.Canceled)
		expect(t, <-reports, ErrLost)
	}
}

func TestARunThatHasSeenItsCancellationIsNotDone(t *testing.T) {
	for name, c := range map[string]struct {
		before, after func(context.Context)
		want          error
	}{
		"Err":     {after: func(ctx context.Context) { _ = ctx.Err() }, want: ErrOutcomeUnknown},
		"Done":    {after: func(ctx context.Context) { <-ctx.Done() }, want: ErrOutcomeUnknown},
		"earlier": {before: func(ctx context.Context) { _, _ = ctx.Err(), ctx.Done() }},
	} {
		var isDone atomic.Bool
		f := start(t, map[string]http.HandlerFunc{
			"Begin": reply(200, `{"intent":{"state":"STATE_NEW"}}`),
			"Complete": func(w http.ResponseWriter, _ *http.Request) {
				isDone.Store(true)
				w.Header().Set("Content-Type", "application/proto")
				io.WriteString(w, "\x08\x01")
			},
		})
		f.wall.Store(int64(time.Hour))
		ctx, cancel := context.WithCancel(context.Background())
		tick := Tick{At: time.Unix(3_600, 0), CatchUp: &CatchUp{Within: time.Hour, Since: time.Unix(0, 0)}}
		_, err := f.RunScheduled(ctx, "a", tick, func(lease *Lease, _ time.Time) error {
			if c.before != nil {
				c.before(lease.Context())
			}
			if cancel(); c.after != nil {
				c.after(lease.Context())
			}
			return nil
		})
		if expect(t, err, c.want); isDone.Load() != (c.want == nil) {
			t.Error(name, isDone.Load())
		}
	}
}
