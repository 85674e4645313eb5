package main

import (
	"context"
	"log"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

var background = context.Background()

// etcdSession connects a client with one lease, which all its locks share.
func etcdSession(target string) (*clientv3.Client, *concurrency.Session, func()) {
	client := must(clientv3.New(clientv3.Config{Endpoints: []string{target}}))
	session := must(concurrency.NewSession(client))
	return client, session, func() {
		check(session.Close())
		check(client.Close())
	}
}

// etcdTransaction is the cheapest lock that etcd offers: create a key under the lease, then delete it. It cannot wait.
func etcdTransaction(target string) lockClient {
	client, session, disconnect := etcdSession(target)
	return lockClient{close: disconnect, lockAndUnlock: func(name string, hold func()) {
		isFree := clientv3.Compare(clientv3.CreateRevision(name), "=", 0)
		put := clientv3.OpPut(name, "", clientv3.WithLease(session.Lease()))
		if !must(client.Txn(background).If(isFree).Then(put).Commit()).Succeeded {
			log.Fatal(name, " is held")
		}
		hold()
		must(client.Delete(background, name))
	}}
}

// etcdMutex uses the Go client's mutex, whose waiters watch their predecessors.
func etcdMutex(target string) lockClient {
	_, session, disconnect := etcdSession(target)
	return lockClient{close: disconnect, lockAndUnlock: func(name string, hold func()) {
		mutex := concurrency.NewMutex(session, name)
		check(mutex.Lock(background))
		hold()
		check(mutex.Unlock(background))
	}}
}
