//go:build !released

// This file has the parts of the worker that need more than the SDK of 0.4.0.

package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"

	"holdfast"
	"holdfast/grpcdriver"
)

func init() {
	connect = func(config holdfast.Config) (*holdfast.Client, error) {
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
	howOf = func(err error) any {
		if failure := (*holdfast.Error)(nil); errors.As(err, &failure) && failure.How != "" {
			return failure.How
		}
		return nil
	}
	catchUp = func(tick *holdfast.Tick, s step) {
		if s.Within > 0 {
			tick.CatchUp = &holdfast.CatchUp{
				Within: seconds(s.Within), Since: time.UnixMilli(s.Since), RetryUnknown: s.IfUnknown == "retry",
			}
		}
	}
	outcomes = append([]outcome{
		{"in-progress", holdfast.ErrInProgress}, {"reused", holdfast.ErrKeyReused}, {"failed", errWork},
		{"unknown", holdfast.ErrOutcomeUnknown}, {"missing", holdfast.ErrResultMissing},
		{"nothing-done", holdfast.ErrNothingDone},
	}, outcomes...)
	steps["write"], steps["once"] = writeStep, onceStep
}

func writeStep(_ *holdfast.Client, lease *holdfast.Lease, s step) (event, error) {
	ctx, fence := context.Background(), func(ctx context.Context, tx holdfast.Tx) error {
		protected := holdfast.Protected{Names: []string{s.Name}, Namespace: s.Namespace}
		return holdfast.FenceSequencer(ctx, tx, s.Sequencer, protected)
	}
	if s.Sequencer == "" {
		ctx, fence = lease.Context(), lease.Fence
	}
	database := must(pgx.Connect(ctx, s.Database))
	defer database.Close(ctx)
	return nil, pgx.BeginFunc(ctx, database, func(tx pgx.Tx) error {
		if err := fence(ctx, holdfast.Pgx(tx.Exec)); err != nil {
			return err
		}
		_, err := tx.Exec(ctx, "insert into writes (writer) values ($1)", job.Name)
		return err
	})
}

func onceStep(client *holdfast.Client, _ *holdfast.Lease, s step) (event, error) {
	intent, result := holdfast.Intent[any]{Key: s.Key}, any(s.Result)
	if s.ID != "" {
		result = []any{must(strconv.ParseInt(s.ID, 10, 64)), s.Result}
	}
	if s.Fingerprint != nil {
		intent.Fingerprint = s.Fingerprint
	}
	if s.IfUnknown == "retry" {
		intent.IfUnknown = holdfast.Retry[any]
	} else if s.IfUnknown == "done" {
		intent.IfUnknown = func(*holdfast.Lease) (any, bool, error) { return s.Result, true, nil }
	}
	wait := job.Wait
	if s.Wait != nil {
		wait = *s.Wait
	}
	answer, err := holdfast.Once(interrupted, client, intent, func(*holdfast.Lease) (any, error) {
		return result, map[string]error{
			"final":        &holdfast.FinalError{Message: "declined", Data: s.Result},
			"nothing-done": holdfast.ErrNothingDone,
			"fail":         errWork,
		}[s.Work]
	}, holdfast.Wait(seconds(wait)))
	if final := (*holdfast.FinalError)(nil); errors.As(err, &final) {
		return event{"outcome": "final", "result": final.Data, "replayed": final.Replayed}, err
	}
	if pair, _ := answer.Result.([]any); s.ID != "" && err == nil {
		return event{"id": fmt.Sprint(pair[0]), "result": pair[1].(float64), "replayed": answer.Replayed}, nil
	}
	return event{"result": answer.Result, "replayed": answer.Replayed}, err
}
