package unary

import (
	"context"
	"time"
)

// With Config.PreferFirst, a client that has failed over checks this often whether an earlier server is ready again.
const returnInterval = 5 * time.Second

// isCheckDue reports true to one caller per interval.
func (t *Transport) isCheckDue() bool {
	due, at := t.nextCheck.Load(), now().Monotonic
	return int64(at) >= due && t.nextCheck.CompareAndSwap(due, int64(at+returnInterval))
}

// returnFrom sends later calls to the first server before index that is ready. It runs beside the calls, so that a
// silent server delays none of them.
func (t *Transport) returnFrom(index int32) {
	for _, earlier := range t.Servers[:index] {
		tried := earlier.route()
		ctx, cancel := context.WithTimeout(context.Background(), CallTimeout)
		defer cancel()
		if t.isReady(ctx, earlier) {
			t.preferred.CompareAndSwap(index, earlier.index)
			return
		}
		// The next check tries the server's next IP address.
		earlier.host.rotate(tried.rotations)
	}
}
