package main

import (
	"context"
	"log"
	"sync"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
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

// etcdLockService lets the server run that mutex.
func etcdLockService(target string) lockClient {
	client, session, disconnect := etcdSession(target)
	locks := v3lockpb.NewLockClient(client.ActiveConnection())
	return lockClient{close: disconnect, lockAndUnlock: func(name string, hold func()) {
		held := must(locks.Lock(background, &v3lockpb.LockRequest{Name: []byte(name), Lease: int64(session.Lease())}))
		hold()
		must(locks.Unlock(background, &v3lockpb.UnlockRequest{Key: held.Key}))
	}}
}

// etcdKeepAliveWorkers returns one step per lease. All steps share one stream.
func etcdKeepAliveWorkers(j job) (steps []func(), disconnect func()) {
	client, _, disconnect := etcdSession(j.Target)
	stream := must(etcdserverpb.NewLeaseClient(client.ActiveConnection()).LeaseKeepAlive(background))
	var sending sync.Mutex
	renewed := map[int64]chan int64{}
	for range j.Load.InFlight {
		id := int64(must(client.Grant(background, 60)).ID)
		ttls := make(chan int64, 1)
		renewed[id] = ttls
		steps = append(steps, func() {
			sending.Lock()
			check(stream.Send(&etcdserverpb.LeaseKeepAliveRequest{ID: id}))
			sending.Unlock()
			if <-ttls <= 0 {
				log.Fatal("lease ", id, " is gone")
			}
		})
	}
	go func() {
		for response, err := stream.Recv(); err == nil; response, err = stream.Recv() {
			renewed[response.ID] <- response.TTL
		}
	}()
	return steps, disconnect
}
