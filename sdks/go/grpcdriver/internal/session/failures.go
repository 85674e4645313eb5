package session

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "holdfast/grpcdriver/holdfastv1"
	"holdfast/internal/driver"
)

var transientCodes = []codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted, codes.Internal}

// FailureOf classifies a status. One without Holdfast's own details comes from a proxy or from gRPC, and is transient.
func FailureOf(server string, status *status.Status) *driver.Failure {
	failure := &driver.Failure{Server: server, Message: status.Message()}
	for _, detail := range status.Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.Domain == "holdfast" {
			failure.Reason, failure.Holder = info.Reason, info.Metadata["holder"]
		} else if info, ok := detail.(*errdetails.RetryInfo); ok {
			failure.RetryAfter = info.RetryDelay.AsDuration()
		}
	}
	failure.IsTransient = failure.Reason == "" || slices.Contains(transientCodes, status.Code())
	failure.IsUnimplemented = status.Code() == codes.Unimplemented
	return failure
}

// Unavailable returns a transient failure that arose in the client.
func Unavailable(server, problem string) *driver.Failure {
	return &driver.Failure{Server: server, Message: problem, IsTransient: true}
}

func (s *Session) serverName() string {
	if s.current == nil {
		return s.options.Servers[max(s.lastServer, 0)]
	}
	return s.options.Servers[s.current.Server]
}

func (s *Session) unavailable(problem string) *driver.Failure {
	return Unavailable(s.serverName(), problem)
}

func (s *Session) unconfirmed() *driver.Failure { return s.unavailable("the release is not confirmed") }

func (s *Session) releaseFailure(outcome pb.Released_Outcome) *driver.Failure {
	switch outcome {
	case pb.Released_OUTCOME_RELEASED:
		return nil
	case pb.Released_OUTCOME_EXPIRED:
		return &driver.Failure{Reason: "LEASE_LOST", Message: "it had ended before its release"}
	}
	return s.unconfirmed()
}

func (r *request) heldBy(holder *pb.Holder, position uint32) *driver.Failure {
	who := "another client"
	if name := holder.GetClientName(); name != "" {
		who = strconv.Quote(name)
	}
	message := fmt.Sprintf("%s is held by %s", strings.Join(r.Names, " or "), who)
	if position > 0 {
		message += fmt.Sprintf("; last seen at position %d in the queue", position)
	}
	return &driver.Failure{Reason: "HELD", Message: message}
}
