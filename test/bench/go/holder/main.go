// Command holder keeps locks with the Go SDK: holder URL CLIENTS LOCKS. Once it holds them all, it prints every second
// how many are lost.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"time"

	"holdfast"
)

// workers is the number of acquires in flight while the load is built up.
const workers = 64

func main() {
	clients := make([]*holdfast.Client, must(strconv.Atoi(os.Args[2])))
	for i := range clients {
		clients[i] = must(holdfast.New(holdfast.Config{Servers: []string{os.Args[1]}}))
	}
	leases := make([]*holdfast.Lease, must(strconv.Atoi(os.Args[3])))
	var acquiring sync.WaitGroup
	for first := range workers {
		acquiring.Go(func() {
			for i := first; i < len(leases); i += workers {
				name := holdfast.Exclusive(fmt.Sprintf("orders/%025d", i))
				leases[i] = must(clients[i%len(clients)].Acquire(context.Background(), name))
			}
		})
	}
	acquiring.Wait()
	for ; ; time.Sleep(time.Second) {
		lost := 0
		for _, lease := range leases {
			if lease.Err() != nil {
				lost++
			}
		}
		fmt.Println("lost", lost)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
