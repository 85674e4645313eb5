package session

import (
	"testing"

	pb "holdfast/grpcdriver/holdfastv1"
	"holdfast/internal/driver"
)

func TestAGoawayBeforeTheFirstAnswerMovesTheSessionAfterGrowingPauses(t *testing.T) {
	for dismissals, streams := range map[int]int{0: 1, 1: 2, 2: 3, 100: 5} {
		f := start(t, "a")
		f.onDial = func(w *wire) {
			if w.Connected(); len(f.wires) <= dismissals {
				w.GoingAway()
			}
			w.answer(0, w.opened(5*second))
		}
		f.answerHeartbeats(&pb.Extended{})
		f.request(driver.Request{Wait: never})
		f.pass(9 * second)
		equal(f, len(f.wires), streams)
		equal(f, f.current, f.latest().Stream)
	}
}
