package main

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// holderTTL is the shortest that etcd grants by default.
const holderTTL = 2 * time.Second

// A holder takes a lease on a connection of its own. Its extend reports whether the server still had the lease.
type holder func(target, name string) (extend func() bool, disconnect func())

var holders = map[string]holder{"etcd-transaction": etcdHolder, "unary-http": httpHolder}

// holdLeases extends each lease three times per TTL. The returned function stops that, and counts the lost leases.
// A lease is lost when the server says so, or when an extension is not confirmed before the lease's local deadline.
func holdLeases(target string, count int) (stop func() int64) {
	var lost atomic.Int64
	var isOver atomic.Bool
	var running sync.WaitGroup
	for range count {
		confirmed := time.Now()
		extend, disconnect := holders[os.Args[1]](target, "bench/held/"+rand.Text())
		running.Go(func() {
			defer disconnect()
			for !isOver.Load() {
				time.Sleep(holderTTL/3 - time.Since(confirmed))
				sent := time.Now()
				if !extend() || time.Since(confirmed) > holderTTL {
					lost.Add(1)
					return
				}
				confirmed = sent
			}
		})
	}
	return func() int64 {
		isOver.Store(true)
		running.Wait()
		return lost.Load()
	}
}

func etcdHolder(target, name string) (func() bool, func()) {
	client := must(clientv3.New(clientv3.Config{Endpoints: []string{target}}))
	lease := must(client.Grant(background, int64(holderTTL.Seconds()))).ID
	must(client.Put(background, name, "", clientv3.WithLease(lease)))
	return func() bool {
		_, err := client.KeepAliveOnce(background, lease)
		return err == nil
	}, func() { check(client.Close()) }
}

func httpHolder(target, name string) (func() bool, func()) {
	client := &http.Client{Transport: &http.Transport{}}
	request := fmt.Sprintf(`{"names":[%q],"key":%q,"ttlMs":%d}`, name, rand.Text(), holderTTL.Milliseconds())
	call := func(method string) bool {
		url := strings.TrimSuffix(target, "/") + lockService + method
		response := must(client.Post(url, "application/json", strings.NewReader(request)))
		must(io.Copy(io.Discard, response.Body))
		check(response.Body.Close())
		return response.StatusCode == http.StatusOK
	}
	if !call("Acquire") {
		check(fmt.Errorf("%s was not granted", name))
	}
	return func() bool { return call("Extend") }, client.CloseIdleConnections
}
