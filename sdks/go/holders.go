package holdfast

import (
	"context"
	"time"

	"holdfast/internal/unary"
)

// Holder is one holder of a name.
type Holder struct {
	ClientName string `json:"clientName"`
	Value      string `json:"value"`
	LeaseID    string `json:"leaseId"`
	Token      uint64 `json:"token,string"`
	Shared     bool   `json:"shared"`
	// Slot is nil unless the holder has a semaphore permit.
	Slot *int `json:"slot"`
	// RemainingMs is the time until the store frees the lease unless it is extended; 0 if unknown, as in a watch.
	RemainingMs int64 `json:"remainingMs"`
}

// Holders returns up to 1,000 holders of a name. The answer can be outdated when it arrives.
func (c *Client) Holders(ctx context.Context, name string) ([]Holder, error) {
	if c.closing.Err() != nil {
		return nil, ErrClosed
	}
	if err := checkText(name); err != nil {
		return nil, err
	}
	var response struct{ Holders []Holder }
	request := func() any { return map[string]string{"namespace": c.namespace, "name": name} }
	get := unary.Call{Method: "GetHolders", Request: request, Response: &response}
	if err := c.transport.Repeat(ctx, get, func() time.Duration { return 0 }); err != nil {
		return nil, publicError(err)
	}
	return response.Holders, nil
}
