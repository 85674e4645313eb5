// The worker of the conformance suite for the Go SDK. test/e2e/sdks/README.md describes its protocol.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"time"

	"holdfast"
	"holdfast/grpcdriver"
)

var job struct {
	SDK, Command, Name, Namespace, Value, File, CA, Cert, Key, Token string
	Servers, Names                                                   []string
	Shared, Resizable, FromEnv, PreferFirst, Lingers                 bool
	Permits, Weight, Tasks, Rounds                                   int
	TTL, KeptTTL, Wait, MaxHold, HoldLeast                           float64
}

type step struct {
	Step, Name, Database, Key, Work, IfUnknown, ID string
	Server, Act, Cron, TimeZone                    string
	Sequencer, Namespace                           string
	Escapes, IsSemaphore, OmitsCatchUp             bool
	At, Since                                      int64
	Grace, Tolerance, TTL, Every, Within, MaxHold  float64
	Lasts                                          float64
	Wait                                           *float64
	Fingerprint, Result                            json.RawMessage
}

func (s step) catchUp() *holdfast.CatchUp {
	if s.OmitsCatchUp {
		return nil
	} else if s.Within == 0 {
		return holdfast.NoCatchUp
	}
	return &holdfast.CatchUp{Within: seconds(s.Within), Since: time.UnixMilli(s.Since), RetryUnknown: s.IfUnknown == "retry"}
}

type event map[string]any

var outcomes = []outcome{
	{"in-progress", holdfast.ErrInProgress}, {"reused", holdfast.ErrKeyReused}, {"failed", errWork},
	{"unknown", holdfast.ErrOutcomeUnknown}, {"missing", holdfast.ErrResultMissing},
	{"nothing-done", holdfast.ErrNothingDone},
	{"ok", nil}, {"lost", holdfast.ErrLost}, {"closed", holdfast.ErrClosed}, {"held", holdfast.ErrHeld},
	{"unavailable", holdfast.ErrUnavailable}, {"refused", holdfast.ErrRefused}, {"cancelled", context.Canceled},
}

// A step gets no lease under the command "steps".
var steps = map[string]func(*holdfast.Client, *holdfast.Lease, step) (event, error){
	"lock": lockStep, "release": releaseStep, "close": closeStep, "tick": tickStep, "write": writeStep, "once": onceStep,
}

type outcome struct {
	name string
	kind error
}

var errWork = errors.New("the work failed")

// config is that of the worker's own client.
var config holdfast.Config

// interrupted ends at SIGINT.
var interrupted, _ = signal.NotifyContext(context.Background(), os.Interrupt)

// closed gets the result of Shutdown. It is nil unless a step has called that.
var closed chan error

func emit(e event) { json.NewEncoder(os.Stdout).Encode(e) }

// report emits an event with the outcome of a call, unless the fields have one.
func report(kind string, fields event, err error) {
	e := event{"event": kind, "message": fmt.Sprint(err)}
	if failure := (*holdfast.Error)(nil); errors.As(err, &failure) && failure.How != "" {
		e["how"] = failure.How
	}
	for _, o := range outcomes {
		if e["outcome"] == nil && errors.Is(err, o.kind) {
			e["outcome"] = o.name
		}
	}
	maps.Copy(e, fields)
	if e["outcome"] == nil {
		panic(err)
	}
	emit(e)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func seconds(s float64) time.Duration { return time.Duration(s*1000+0.5) * time.Millisecond }

func connect(config holdfast.Config) (*holdfast.Client, error) {
	config.PreferFirst = job.PreferFirst
	switch usesGRPC := job.SDK == "go-grpc"; {
	case job.FromEnv && usesGRPC:
		return grpcdriver.FromEnv(holdfast.Config{Name: config.Name})
	case job.FromEnv:
		return holdfast.FromEnv(holdfast.Config{Name: config.Name})
	case usesGRPC:
		return grpcdriver.New(config)
	}
	return holdfast.New(config)
}

func main() {
	must(0, json.Unmarshal([]byte(os.Args[1]), &job))
	config = holdfast.Config{Servers: job.Servers, Name: job.Name, Namespace: job.Namespace}
	if job.CA != "" {
		config.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		config.TLS.RootCAs.AppendCertsFromPEM(must(os.ReadFile(job.CA)))
	}
	if job.Cert != "" {
		config.TLS.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(job.Cert, job.Key))}
	}
	if job.Token != "" {
		config.Token = func(context.Context) (string, error) { return job.Token, nil }
	}
	client, err := connect(config)
	if err != nil {
		report("ended", event{"outcome": "refused"}, err)
		return
	}
	defer client.Close()
	if err = run(interrupted, client); closed != nil {
		<-closed
	}
	report("ended", nil, err)
}

func run(ctx context.Context, client *holdfast.Client) error {
	options := []holdfast.Option{
		holdfast.TTL(seconds(job.TTL)), holdfast.Wait(seconds(job.Wait)), holdfast.Value(job.Value),
		holdfast.MaxHold(seconds(job.MaxHold)), holdfast.HoldLeast(seconds(job.HoldLeast)),
	}
	target := holdfast.Exclusive(job.Names...)
	if job.Shared {
		target = holdfast.Shared(job.Names...)
	} else if job.Resizable {
		target = holdfast.ResizableSemaphore(job.Names[0], job.Permits)
	} else if job.Weight != 0 {
		target = holdfast.WeightedSemaphore(job.Names[0], job.Weight, job.Permits)
	} else if job.Permits != 0 {
		target = holdfast.Semaphore(job.Names[0], job.Permits)
	}
	input := make(chan step)
	go func() {
		defer close(input)
		for lines := json.NewDecoder(os.Stdin); lines.More(); {
			var s step
			must(0, lines.Decode(&s))
			input <- s
		}
	}()

	hold := func(lease *holdfast.Lease) error {
		token := fmt.Sprint(must(lease.Token()))
		emit(event{"event": "held", "token": token, "leaseId": lease.ID(), "slots": append([]int{}, lease.Slots()...)})
		done, revoked, trustedAt := lease.Context().Done(), lease.Revoked(), int64(0)
		defer func() {
			if emit(event{"event": "stopped", "trustedAt": trustedAt}); job.Lingers {
				<-input
			}
		}()
		for {
			now := time.Now().UnixMilli()
			if _, err := lease.Token(); err == nil {
				trustedAt = now
			}
			select {
			case <-done:
				return lease.Context().Err()
			case <-revoked:
				revoked = nil
				emit(event{"event": "revoked"})
			case s, isOpen := <-input:
				if !isOpen {
					return nil
				}
				if !s.Escapes {
					take(client, lease, s)
				} else if _, err := steps[s.Step](client, lease, s); err != nil {
					return fmt.Errorf("step failed: %w", err)
				}
			case <-time.After(20 * time.Millisecond):
			}
		}
	}
	switch job.Command {
	case "hold":
		return client.Do(ctx, target, hold, options...)
	case "outstay":
		lease := must(client.Acquire(ctx, target, options...))
		emit(event{"event": "held"})
		var validUntil time.Time
		for ; lease.Err() == nil; time.Sleep(20 * time.Millisecond) {
			if now, remaining := time.Now(), lease.Remaining(); remaining > 0 {
				validUntil = now.Add(remaining)
			}
		}
		emit(event{"event": "lost", "validUntil": validUntil.UnixMilli()})
		for s := range input {
			take(client, lease, s)
		}
		return nil
	case "campaign":
		return client.Campaign(ctx, job.Names[0], hold, options...)
	case "steps":
		emit(event{"event": "started"})
		for s := range input {
			if start := backgroundSteps[s.Step]; start != nil {
				start(s)
			} else {
				take(client, nil, s)
			}
		}
		return nil
	case "holders":
		holders, err := client.Holders(ctx, job.Names[0])
		rows := [][]any{}
		for _, h := range holders {
			token := fmt.Sprint(h.Token)
			rows = append(rows, []any{h.ClientName, h.Value, token, h.LeaseID, h.Shared, h.Slot, h.RemainingMs > 0})
		}
		emit(event{"event": "holders", "holders": rows})
		return err
	}
	return contend(ctx, client, target, options)
}

func take(client *holdfast.Client, lease *holdfast.Lease, s step) {
	fields, err := steps[s.Step](client, lease, s)
	report("done", fields, err)
}

func lockStep(client *holdfast.Client, lease *holdfast.Lease, s step) (event, error) {
	ctx := context.Background()
	if lease != nil {
		ctx = lease.Context()
	}
	return nil, client.Do(ctx, holdfast.Exclusive(s.Name), (*holdfast.Lease).Err)
}

func releaseStep(_ *holdfast.Client, lease *holdfast.Lease, _ step) (event, error) {
	return nil, lease.Release()
}

func closeStep(client *holdfast.Client, _ *holdfast.Lease, s step) (event, error) {
	closed = make(chan error, 1)
	go func() {
		grace, cancel := context.WithTimeout(context.Background(), seconds(s.Grace))
		defer cancel()
		closed <- client.Shutdown(grace)
	}()
	return nil, client.Do(context.Background(), holdfast.Exclusive(job.Names[0]), (*holdfast.Lease).Err)
}

func tickStep(client *holdfast.Client, _ *holdfast.Lease, s step) (event, error) {
	tick := holdfast.Tick{Every: seconds(s.Every), Tolerance: seconds(s.Tolerance), CatchUp: s.catchUp()}
	if s.Every == 0 {
		tick.At = time.UnixMilli(s.At)
	}
	run := func(lease *holdfast.Lease, _ time.Time) error {
		switch s.Work {
		case "fail":
			return errWork
		case "hang":
			emit(event{"event": "held"})
			<-lease.Context().Done()
		}
		return nil
	}
	outcome, err := client.RunScheduled(context.Background(), s.Name, tick, run, holdfast.TTL(seconds(s.TTL)))
	if err != nil {
		return nil, err
	}
	return event{"outcome": outcome}, nil
}

// contend lets tasks take turns at the lock, while the client must keep another lease alive.
func contend(
	ctx context.Context, client *holdfast.Client, target holdfast.Target, options []holdfast.Option,
) error {
	file := must(os.OpenFile(job.File, os.O_APPEND|os.O_WRONLY, 0))
	turn := func(lease *holdfast.Lease) error {
		fmt.Fprintln(file, "enter", must(lease.Token()), job.Name)
		time.Sleep(time.Millisecond)
		fmt.Fprintln(file, "leave", must(lease.Token()), job.Name)
		return nil
	}
	return client.Do(ctx, holdfast.Exclusive(job.Names[0]+"/"+job.Name), func(*holdfast.Lease) error {
		results := make(chan error, job.Tasks)
		for i := 0; i < job.Tasks; i++ {
			go func() {
				var err error
				for round := 0; round < job.Rounds && err == nil; round++ {
					err = client.Do(ctx, target, turn, options...)
				}
				results <- err
			}()
		}
		emit(event{"event": "started"})
		for i := 0; i < job.Tasks; i++ {
			if err := <-results; err != nil {
				return err
			}
		}
		return nil
	}, holdfast.TTL(seconds(job.KeptTTL)))
}
