// Command generator is the load generator for etcd, the Go SDK and bare unary calls. Its argument names a driver.
// It reads the jobs and writes the reports of ../../generator/job.ts, as lines of JSON.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"math/rand"
	"os"
	"runtime/debug"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

type job struct {
	Target string
	Load   struct {
		Clients, InFlight, SharedNames int
		Holders                        int
		PerSecond, HoldMs              float64
	}
	Window struct {
		WarmUpMs, MeasureMs                 float64
		WarmUpOperations, MeasureOperations int64
	}
	KeepsClients bool
}

// A lockClient is one client of a system. Its lockAndUnlock acquires a name, calls hold, and releases the name.
type lockClient struct {
	lockAndUnlock func(name string, hold func())
	close         func()
}

var drivers = map[string]func(target string) lockClient{
	"etcd-transaction": etcdTransaction,
	"etcd-mutex":       etcdMutex,
	"go-grpc":          goGrpc,
	"go-http":          goHTTP,
	"unary-grpc":       unaryGrpc,
	"unary-http":       unaryHTTP,
}

// heldNanoseconds adds up the time for which workers have held their locks.
var heldNanoseconds atomic.Int64

// finished counts the operations of the current job.
var finished atomic.Int64

// skipsHold is set during the operations that warm a system up.
var skipsHold atomic.Bool

func main() {
	// Collect less often, to leave the CPU to the server.
	debug.SetGCPercent(800)
	report("started", nil)
	var steps []func()
	var disconnect func()
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var next job
		check(input.Decode(&next))
		if steps == nil {
			steps, disconnect = lockWorkers(next)
		}
		stopHolders := holdLeases(next.Target, next.Load.Holders)
		measurement := measure(steps, next)
		if lost := stopHolders(); next.Load.Holders > 0 {
			measurement["leasesLost"] = float64(lost)
		}
		if !next.KeepsClients {
			disconnect()
			steps = nil
		}
		report("measured", measurement)
	}
}

// lockWorkers connects the clients of a job, and returns one step per worker.
func lockWorkers(j job) (steps []func(), disconnect func()) {
	var clients []lockClient
	hold := func() {
		if j.Load.HoldMs > 0 && !skipsHold.Load() {
			begun := time.Now()
			time.Sleep(milliseconds(j.Load.HoldMs))
			heldNanoseconds.Add(int64(time.Since(begun)))
		}
	}
	replicas := strings.Split(j.Target, ",")
	for index := range j.Load.Clients {
		client := drivers[os.Args[1]](replicas[index%len(replicas)])
		clients = append(clients, client)
		for range j.Load.InFlight {
			own := fmt.Sprint("bench/own/", len(steps))
			steps = append(steps, func() {
				if j.Load.SharedNames == 0 {
					client.lockAndUnlock(own, hold)
				} else {
					client.lockAndUnlock(fmt.Sprint("bench/shared/", rand.Intn(j.Load.SharedNames)), hold)
				}
			})
		}
	}
	return steps, func() {
		var closing sync.WaitGroup
		for _, client := range clients {
			closing.Go(client.close)
		}
		closing.Wait()
	}
}

// measure repeats each step and counts those that finish within the window, like ../../generator/measure.ts.
func measure(steps []func(), j job) map[string]float64 {
	var isOpen, isOver atomic.Bool
	var workers sync.WaitGroup
	latencies := make([][]float64, len(steps))
	started := time.Now()
	finished.Store(0)
	skipsHold.Store(j.Window.WarmUpOperations > 0)
	for worker, step := range steps {
		workers.Go(func() {
			for turn := worker; turn == worker || !isOver.Load(); turn += len(steps) {
				if j.Load.PerSecond > 0 {
					time.Sleep(milliseconds(float64(turn)*1000/j.Load.PerSecond) - time.Since(started))
				}
				begun := time.Now()
				step()
				finished.Add(1)
				if isOpen.Load() {
					latencies[worker] = append(latencies[worker], time.Since(begun).Seconds()*1000)
				}
			}
		})
	}
	awaitFinished(j.Window.WarmUpOperations)
	skipsHold.Store(false)
	time.Sleep(milliseconds(j.Window.WarmUpMs))
	defer startProfile()()
	report("window-opened", nil)
	isOpen.Store(true)
	opened, before := time.Now(), finished.Load()
	heldNanoseconds.Store(0)
	time.Sleep(milliseconds(j.Window.MeasureMs))
	awaitFinished(before + j.Window.MeasureOperations)
	isOpen.Store(false)
	isOver.Store(true)
	seconds, held := time.Since(opened).Seconds(), time.Duration(heldNanoseconds.Load())
	report("window-closed", nil)
	workers.Wait()
	all := slices.Concat(latencies...)
	if len(all) == 0 {
		return map[string]float64{"perSecond": 0}
	}
	slices.Sort(all)
	measurement := map[string]float64{
		"perSecond": float64(len(all)) / seconds,
		"p50Ms":     all[len(all)/2],
		"p99Ms":     all[len(all)*99/100],
	}
	// A single shared name is wanted all the time.
	if j.Load.HoldMs > 0 && j.Load.SharedNames == 1 {
		measurement["heldShare"] = held.Seconds() / seconds
	}
	return measurement
}

// startProfile writes a CPU profile to a new file in the folder BENCH_GO_PROFILES, if that is set.
func startProfile() (stop func()) {
	folder := os.Getenv("BENCH_GO_PROFILES")
	if folder == "" {
		return func() {}
	}
	check(os.MkdirAll(folder, 0o755))
	file := must(os.CreateTemp(folder, os.Args[1]+"-*.pprof"))
	check(pprof.StartCPUProfile(file))
	return func() {
		pprof.StopCPUProfile()
		check(file.Close())
	}
}

func awaitFinished(count int64) {
	for finished.Load() < count {
		time.Sleep(5 * time.Millisecond)
	}
}

func milliseconds(count float64) time.Duration {
	return time.Duration(count * float64(time.Millisecond))
}

func report(kind string, measurement map[string]float64) {
	check(json.NewEncoder(os.Stdout).Encode(map[string]any{"kind": kind, "measurement": measurement}))
}

// check ends the process on any error, which fails the row.
func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
