// This file has the steps "write" and "once".

package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5"

	"holdfast"
)

func writeStep(_ *holdfast.Client, lease *holdfast.Lease, s step) (event, error) {
	ctx, fence := context.Background(), func(ctx context.Context, tx holdfast.Tx) error {
		protected := holdfast.Protected{Locks: []string{s.Name}, Namespace: s.Namespace}
		if s.IsSemaphore {
			protected.Locks, protected.Semaphore = nil, s.Name
		}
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
	if final, ok := errors.AsType[*holdfast.FinalError](err); ok {
		return event{"outcome": "final", "result": final.Data, "replayed": final.Replayed}, err
	}
	if pair, _ := answer.Result.([]any); s.ID != "" && err == nil {
		return event{"id": fmt.Sprint(pair[0]), "result": pair[1].(float64), "replayed": answer.Replayed}, nil
	}
	return event{"result": answer.Result, "replayed": answer.Replayed}, err
}
