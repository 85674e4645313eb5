package grpcdriver

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"holdfast/grpcdriver/internal/session"
	"holdfast/internal/driver"
)

const (
	returnInterval = 5 * time.Second
	healthTimeout  = 3 * time.Second
)

// locker implements driver.Locker. It runs a session under one mutex, with real clocks and connections.
type locker struct {
	dialer    dialer
	mutex     sync.Mutex
	session   *session.Session
	closeOnce sync.Once
}

func newLocker(d dialer, caller driver.Caller) *locker {
	options := session.Options{Name: d.Name, Namespace: d.Namespace, PreferFirst: d.PreferFirst}
	for _, server := range d.Servers {
		options.Servers = append(options.Servers, server.Address)
	}
	l := &locker{dialer: d}
	l.session = session.New(l, options)
	context.AfterFunc(d.Closed, func() { l.locked(l.session.Stop) })
	if d.PreferFirst {
		go l.keepReturning(caller)
	}
	return l
}

func (l *locker) locked(action func()) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	action()
}

func (l *locker) Acquire(request driver.Request, holder driver.Holder) func() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	cancel := l.session.Acquire(request, lockingHolder{holder, l})
	return func() { l.locked(cancel) }
}

// lockingHolder makes the release of a grant take the mutex.
type lockingHolder struct {
	driver.Holder
	locker *locker
}

func (h lockingHolder) Granted(grant driver.Grant) {
	release := grant.Release
	grant.Release = func(isLost bool, done func(*driver.Failure)) { h.locker.locked(func() { release(isLost, done) }) }
	h.Holder.Granted(grant)
}

func (l *locker) Close() {
	l.closeOnce.Do(func() {
		closed := make(chan struct{})
		l.locked(func() { l.session.Close(func() { close(closed) }) })
		<-closed
	})
}

// keepReturning moves the session to the first server that is ready.
func (l *locker) keepReturning(caller driver.Caller) {
	for {
		select {
		case <-l.dialer.Closed.Done():
			return
		case <-time.After(returnInterval):
		}
		var current int
		l.locked(func() { current = l.session.Server() })
		for server := range current {
			ctx, cancel := context.WithTimeout(l.dialer.Closed, healthTimeout)
			isReady := caller.IsReady(ctx, server)
			if cancel(); isReady {
				l.locked(func() { l.session.ReturnTo(server) })
				break
			}
		}
	}
}

func (*locker) NewSeed() (seed [32]byte) {
	rand.Read(seed[:])
	return seed
}

func (*locker) Now() driver.Instant { return driver.Now() }

func (l *locker) After(delay time.Duration, due func()) (stop func()) {
	// A timer that has fired may be waiting for the mutex when it is stopped.
	timer := time.AfterFunc(delay, func() {
		l.mutex.Lock()
		defer l.mutex.Unlock()
		if due != nil {
			due()
		}
	})
	return func() {
		due = nil
		timer.Stop()
	}
}

// Logf keeps a slow logger from delaying heartbeats.
func (l *locker) Logf(format string, args ...any) { go l.dialer.Logf(format, args...) }
