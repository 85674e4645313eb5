package holdfast

import (
	"context"
	"encoding/json"
	"net/http"

	"holdfast/internal/driver"
)

// driverWire makes calls through a driver.
type driverWire struct{ driver driver.Driver }

func (w driverWire) send(ctx context.Context, to *server, c call) *Error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	body, failure := w.driver.Call(ctx, c.forDriver(to))
	if failure == nil && !c.decode(body) {
		return to.unavailable("the response is not from Holdfast")
	}
	return driverError(failure)
}

func (w driverWire) watch(ctx context.Context, to *server, request watchRequest, receive func(watchResponse)) *Error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c := call{method: "Watch", request: func() any { return request }}
	return driverError(w.driver.Watch(ctx, c.forDriver(to), func(body []byte) {
		var response watchResponse
		if json.Unmarshal(body, &response) != nil {
			cancel()
		} else if ctx.Err() == nil {
			receive(response)
		}
	}))
}

func (w driverWire) isReady(ctx context.Context, s *server) bool {
	return w.driver.IsReady(ctx, int(s.index))
}

// dropIdleUpkeep does nothing, because a driver replaces a connection on which a call has timed out.
func (driverWire) dropIdleUpkeep() {}

func (w driverWire) close() { w.driver.Close() }

func (c call) forDriver(to *server) driver.Call {
	_, isBinary := c.response.(*protobuf)
	encode := func() ([]byte, error) {
		if isBinary {
			return c.request().(protobuf), nil
		}
		return json.Marshal(c.request())
	}
	return driver.Call{
		Server: int(to.index), Service: c.serviceName(), Method: c.method, Request: encode, IsBinary: isBinary,
	}
}

func driverError(failure *driver.Failure) *Error {
	if failure == nil {
		return nil
	}
	err := classify(failure.Server, failure.Reason, failure.Message, failure.IsTransient)
	err.retryAfter, err.holder = failure.RetryAfter, failure.Holder
	if failure.IsUnimplemented {
		err.status = http.StatusNotFound
	}
	return err
}
