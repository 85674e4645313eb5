package holdfast_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os/signal"
	"syscall"
	"time"

	"holdfast"
)

var (
	ctx    context.Context
	client *holdfast.Client
	db     *sql.DB
)

func ExampleNew() {
	client, err := holdfast.New(holdfast.Config{Servers: []string{"http://localhost:7422"}, Name: "invoicer"})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
}

func ExampleFromEnv() {
	// HOLDFAST_HTTP_SERVER names the servers, and other variables the namespace, the access token and certificates.
	client, err := holdfast.FromEnv(holdfast.Config{Name: "invoicer"})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
}

func ExampleClient_Do() {
	err := client.Do(ctx, holdfast.Exclusive("orders/42"), func(lease *holdfast.Lease) error {
		// The lease's context is cancelled if the lease is lost.
		_, err := db.ExecContext(lease.Context(), "update orders set state = 'paid' where id = 42")
		return err
	}, holdfast.Wait(5*time.Second))
	if failure, ok := errors.AsType[*holdfast.Error](err); ok && errors.Is(err, holdfast.ErrLost) {
		log.Print("the lease was lost: ", failure.How)
	}
}

func ExampleClient_Acquire() {
	lease, err := client.Acquire(ctx, holdfast.Semaphore("api-calls", 5), holdfast.Wait(0))
	if errors.Is(err, holdfast.ErrHeld) {
		fmt.Println("all five permits are taken")
		return
	} else if err != nil {
		log.Fatal(err)
	}
	defer lease.Release()
	fmt.Println("using slot", lease.Slot())
}

func ExampleLease_Fence() {
	pay := func(lease *holdfast.Lease) error {
		tx, err := db.BeginTx(lease.Context(), nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		// For a transaction of pgx, pass holdfast.Pgx(tx.Exec).
		if err := lease.Fence(lease.Context(), tx); err != nil {
			return err
		}
		if _, err := tx.Exec("update orders set state = 'paid' where id = 42"); err != nil {
			return err
		}
		return tx.Commit()
	}
	if err := client.Do(ctx, holdfast.Exclusive("orders/42"), pay); err != nil {
		log.Print(err)
	}
}

func ExampleClient_Campaign() {
	err := client.Campaign(ctx, "scheduler", func(term *holdfast.Lease) error {
		fmt.Println("leading")
		<-term.Context().Done()
		return term.Context().Err()
	}, holdfast.Value("10.0.0.7:8080"), holdfast.OnError(func(err error) { log.Print(err) }))
	log.Print("left the election: ", err)
}

func ExampleClient_Observe() {
	err := client.Observe(ctx, "scheduler", func(leader *holdfast.Holder) error {
		if leader != nil {
			fmt.Println("the leader is at", leader.Value)
		}
		return nil
	})
	log.Print("the watch has ended: ", err)
}

func ExampleClient_Schedule() {
	catchUp := &holdfast.CatchUp{Within: 6 * time.Hour, Since: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	nightly := holdfast.Job{Cron: "0 3 * * *", TimeZone: "Europe/Berlin", CatchUp: catchUp}
	err := client.Schedule(ctx, "report", nightly, func(lease *holdfast.Lease, at time.Time) error {
		_, err := db.ExecContext(lease.Context(), "call make_report($1)", at)
		return err
	})
	log.Print("the schedule has ended: ", err)
}

func ExampleOnce() {
	// This key names a business fact, so its record must not expire.
	intent := holdfast.Intent[int]{
		Key: "welcome/ada", Fingerprint: map[string]string{"to": "ada@example.com"}, Keep: holdfast.Forever,
	}
	answer, err := holdfast.Once(ctx, client, intent, func(lease *holdfast.Lease) (int, error) {
		request, err := http.NewRequestWithContext(lease.Context(), "POST", "https://mail.example.com/welcome/ada", nil)
		if err != nil {
			return 0, fmt.Errorf("%w: %v", holdfast.ErrNothingDone, err)
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			// The mail may have been sent, so later attempts fail with ErrOutcomeUnknown.
			return 0, err
		}
		defer response.Body.Close()
		return response.StatusCode, nil
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(answer.Result, answer.Replayed)
}

func ExampleClient_Shutdown() {
	terminated, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	<-terminated.Done()
	grace, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := client.Shutdown(grace); err != nil {
		log.Print("some work did not finish: ", err)
	}
}
