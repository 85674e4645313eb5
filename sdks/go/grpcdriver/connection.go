package grpcdriver

import (
	"context"
	"runtime"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	pb "holdfast/grpcdriver/holdfastv1"
	"holdfast/grpcdriver/internal/session"
)

// connection carries one stream of a session, on a channel of its own.
type connection struct {
	peer   peer
	wake   chan struct{}
	cancel context.CancelFunc
}

func (c *connection) Wake() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *connection) End() { c.cancel() }

func (l *locker) Dial(stream *session.Stream, previous session.Connection) session.Connection {
	ctx, cancel := context.WithCancel(context.Background())
	c := &connection{wake: make(chan struct{}, 1), cancel: cancel}
	if previous != nil {
		c.peer.address.Store(previous.(*connection).peer.String())
	}
	go func() {
		channel, err := l.dialer.newChannel(stream.Server, &c.peer)
		if err == nil {
			defer channel.Close()
			err = l.read(ctx, channel, stream, c.wake)
		}
		failure := l.dialer.failure(stream.Server, err)
		failure.IsTransient = failure.IsTransient && !failure.IsMistake
		l.locked(func() { stream.Ended(failure) })
	}()
	return c
}

// read makes the call, and passes on its messages until it fails.
func (l *locker) read(ctx context.Context, channel *grpc.ClientConn, stream *session.Stream, wake <-chan struct{}) error {
	ctx, err := l.dialer.withHeader(ctx)
	if err != nil {
		return err
	}
	call, err := pb.NewLeaseServiceClient(channel).Session(ctx)
	if err != nil {
		return err
	}
	l.locked(stream.Connected)
	go l.write(ctx, call, stream, wake)
	go func() {
		// A GOAWAY takes the channel out of Ready, while the call continues. The call can begin just before the channel
		// reports Ready.
		if channel.WaitForStateChange(ctx, connectivity.Connecting) && channel.WaitForStateChange(ctx, connectivity.Ready) {
			l.locked(stream.GoingAway)
		}
	}()
	for {
		message, err := call.Recv()
		if err != nil {
			return err
		}
		l.dialer.hasWorked.Store(true)
		l.locked(func() { stream.Received(message.Frames) })
	}
}

func (l *locker) write(ctx context.Context, call pb.LeaseService_SessionClient, stream *session.Stream, wake <-chan struct{}) {
	for {
		var message *pb.SessionRequest
		if l.locked(func() { message = stream.NextMessage() }); message != nil {
			// Recv reports why sending has failed.
			if call.Send(message) != nil {
				return
			}
			continue
		}
		select {
		case <-wake:
			// Goroutines that are ready to run add their frames to this message.
			runtime.Gosched()
		case <-ctx.Done():
			return
		}
	}
}
