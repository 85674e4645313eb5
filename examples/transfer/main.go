// Transfers money once per idempotency key, however often and from however many processes it is run:
//
//	go run . KEY FROM TO CENTS
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"

	"holdfast"
)

// Transfer is a request. Its JSON is the fingerprint, so a key cannot be reused for another transfer.
type Transfer struct {
	Key   string `json:"key"`
	From  string `json:"from"`
	To    string `json:"to"`
	Cents int64  `json:"cents"`
}

// transfer returns the number of the ledger's entry.
func transfer(ctx context.Context, client *holdfast.Client, ledger Ledger, t Transfer) (holdfast.Answer[int], error) {
	intent := holdfast.Intent[int]{
		Key:         "transfers/" + t.Key,
		Fingerprint: t,
		// An earlier attempt died, and only the ledger knows whether it had moved the money.
		IfUnknown: func(*holdfast.Lease) (int, bool, error) { return ledger.Find(t.Key) },
	}
	return holdfast.Once(ctx, client, intent, func(attempt *holdfast.Lease) (int, error) {
		// One request for both accounts cannot deadlock with a transfer in the other direction.
		accounts, err := client.Acquire(attempt.Context(), holdfast.Exclusive("accounts/"+t.From, "accounts/"+t.To))
		if err != nil {
			return 0, fmt.Errorf("%w: %v", holdfast.ErrNothingDone, err)
		}
		defer accounts.Release()
		balance, err := ledger.Balance(t.From)
		if err != nil {
			return 0, fmt.Errorf("%w: %v", holdfast.ErrNothingDone, err)
		} else if balance < t.Cents {
			return 0, &holdfast.FinalError{Message: fmt.Sprintf("declined: %s has only %d cents", t.From, balance)}
		}
		// A file cannot check a fencing token, so a stall after this check could still write late. With accounts in
		// PostgreSQL, call accounts.Fence in the transaction instead.
		for _, lease := range []*holdfast.Lease{attempt, accounts} {
			if err := lease.Err(); err != nil {
				return 0, fmt.Errorf("%w: %v", holdfast.ErrNothingDone, err)
			}
		}
		return ledger.Append(t)
	})
}

func run(args []string) error {
	usage := errors.New("usage: go run . KEY FROM TO CENTS, with two accounts and a positive amount")
	if len(args) != 4 || args[1] == args[2] {
		return usage
	}
	cents, err := strconv.ParseInt(args[3], 10, 64)
	if err != nil || cents <= 0 {
		return usage
	}
	client, err := holdfast.FromEnv(holdfast.Config{})
	if err != nil {
		return err
	}
	defer client.Close()
	answer, err := transfer(context.Background(), client, "ledger.jsonl", Transfer{args[0], args[1], args[2], cents})
	if err != nil {
		return err
	}
	fmt.Printf("entry %d, replayed: %t\n", answer.Result, answer.Replayed)
	return nil
}

func main() {
	log.SetFlags(0)
	if err := run(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}
