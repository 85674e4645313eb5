// This file has the steps "run", "schedule", "act" and "end".

package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"holdfast"
)

// jobRuns is one job with a client of its own. Its first run follows acts, and later runs return at once.
type jobRuns struct {
	client *holdfast.Client
	acts   chan string
	runs   atomic.Int32
	grace  float64
}

var backgroundSteps = map[string]func(step){}

func init() {
	jobs := map[string]*jobRuns{}
	backgroundSteps["act"] = func(s step) { jobs[s.Name].acts <- s.Act }
	backgroundSteps["run"] = func(s step) {
		if jobs[s.Name] == nil {
			jobs[s.Name] = newJobRuns(holdfast.Config{}, s)
		}
		go jobs[s.Name].run(s)
	}
	backgroundSteps["schedule"] = func(s step) {
		if s.Grace == 0 {
			s.Grace = 60
		}
		jobs[s.Name] = newJobRuns(config, s)
		go jobs[s.Name].schedule(s)
	}
	backgroundSteps["end"] = func(s step) {
		go func(j *jobRuns) {
			j.shutDown(j.grace)
			emit(event{"event": "closed", "name": s.Name})
		}(jobs[s.Name])
	}
}

func newJobRuns(config holdfast.Config, s step) *jobRuns {
	if s.Server != "" {
		config.Servers = []string{s.Server}
	}
	return &jobRuns{client: must(connect(config)), acts: make(chan string, 1), grace: s.Grace}
}

func (j *jobRuns) run(s step) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	tick := holdfast.Tick{At: time.UnixMilli(s.At), CatchUp: s.catchUp()}
	outcome, err := j.client.RunScheduled(ctx, s.Name, tick, func(lease *holdfast.Lease, _ time.Time) error {
		emit(event{"event": "held", "name": s.Name})
		if j.runs.Add(1) > 1 {
			return nil
		}
		return j.followActs(lease, s, cancel)
	}, holdfast.TTL(seconds(s.TTL)), holdfast.MaxHold(seconds(s.MaxHold)))
	fields := event{"name": s.Name}
	if err == nil {
		fields["outcome"] = outcome
	} else if errors.Is(err, holdfast.ErrLost) {
		fields["outcome"] = "lost"
	}
	report("done", fields, err)
}

func (j *jobRuns) schedule(s step) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	options := holdfast.Job{
		Cron: s.Cron, TimeZone: s.TimeZone, Every: seconds(s.Every), Tolerance: seconds(s.Tolerance), CatchUp: s.catchUp(),
	}
	options.OnError = func(err error, _ time.Time) {
		fields := event{"name": s.Name}
		if errors.Is(err, holdfast.ErrLost) {
			fields["outcome"] = "lost"
		}
		report("error", fields, err)
	}
	err := j.client.Schedule(ctx, s.Name, options, func(lease *holdfast.Lease, at time.Time) error {
		token, _ := lease.Token()
		emit(event{"event": "held", "name": s.Name, "at": at.UnixMilli(), "token": fmt.Sprint(token)})
		if isFirst := j.runs.Add(1) == 1; isFirst && s.Work == "acts" {
			return j.followActs(lease, s, cancel)
		} else if s.Work == "fail" {
			return errWork
		}
		time.Sleep(seconds(s.Lasts))
		emit(event{"event": "freed", "name": s.Name, "at": at.UnixMilli()})
		return nil
	}, holdfast.TTL(seconds(s.TTL)), holdfast.MaxHold(seconds(s.MaxHold)))
	report("done", event{"name": s.Name}, err)
}

func (j *jobRuns) followActs(lease *holdfast.Lease, s step, cancel func()) error {
	// A later call of Revoked would count as seeing the stop.
	revoked := lease.Revoked()
	for ; ; emit(event{"event": "acted", "name": s.Name}) {
		switch <-j.acts {
		case "return":
			return nil
		case "throw":
			return errWork
		case "close":
			go j.shutDown(s.Grace)
			// The run holds this lock, so only the start of the shutdown ends the wait.
			j.client.Acquire(context.Background(), holdfast.Exclusive(s.Name))
		case "leave":
			go j.shutDown(s.Grace)
		case "cancel":
			cancel()
		case "await-revocation":
			<-revoked
		case "await-stop":
			select {
			case <-lease.Revoked():
			case <-lease.Context().Done():
			}
		case "await-loss":
			<-lease.Context().Done()
		}
	}
}

func (j *jobRuns) shutDown(grace float64) {
	ctx, cancel := context.WithTimeout(context.Background(), seconds(grace))
	defer cancel()
	j.client.Shutdown(ctx)
}
