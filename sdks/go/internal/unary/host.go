package unary

import (
	"context"
	"errors"
	"net"
	"net/url"
	"slices"
	"sync"
	"time"
)

// The next address of a name is dialled after this time, beside the earlier ones.
const fallbackDelay = 300 * time.Millisecond

var errAddressLeft = errors.New("the client has moved to another address of this name")

// Host keeps the IP addresses of a name in the order in which to try them, because a resolver may change its order at
// any time. A rotation moves a failed address to the end. Callers pass back the count of rotations that they saw.
type Host struct {
	name, port string

	mutex sync.Mutex
	// addresses is replaced, never changed.
	addresses []string
	rotations int
}

func NewHost(u *url.URL) *Host {
	return &Host{name: u.Hostname(), port: portOf(u)}
}

func portOf(u *url.URL) string {
	if port := u.Port(); port != "" {
		return port
	}
	return map[string]string{"http": "80", "https": "443"}[u.Scheme]
}

func (h *Host) state() (addresses []string, rotations int) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	return h.addresses, h.rotations
}

// rotate moves the first address to the end, unless that has happened since the failed call began.
func (h *Host) rotate(rotations int) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	if rotations == h.rotations && len(h.addresses) > 1 {
		h.addresses = startingAt(1, h.addresses)
		h.rotations++
	}
}

// prefer makes an address the first, unless the addresses have rotated since it was dialled.
func (h *Host) prefer(address string, rotations int) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	if index := slices.Index(h.addresses, address); index > 0 && rotations == h.rotations {
		h.addresses = startingAt(index, h.addresses)
	}
}

// resolve looks the name up. While that fails, the known addresses stay in use.
func (h *Host) resolve(ctx context.Context) (addresses []string, rotations int, _ error) {
	ips, err := net.DefaultResolver.LookupIPAddr(ctx, h.name)
	var found []string
	for _, ip := range ips {
		found = append(found, ip.String())
	}
	h.mutex.Lock()
	defer h.mutex.Unlock()
	if err != nil && len(h.addresses) > 0 {
		return h.addresses, h.rotations, nil
	}
	// Addresses that are still valid keep their order, and new ones follow.
	for _, list := range [][]string{h.addresses, found} {
		for _, address := range list {
			if slices.Contains(found, address) && !slices.Contains(addresses, address) {
				addresses = append(addresses, address)
			}
		}
	}
	h.addresses = addresses
	return addresses, h.rotations, err
}

// dial connects to the address that accepts first. Each has a head start on the next.
func (h *Host) dial(ctx context.Context) (net.Conn, error) {
	addresses, rotations, err := h.resolve(ctx)
	if err != nil {
		return nil, err
	}
	connection, address, err := h.race(ctx, addresses)
	if err != nil {
		return nil, err
	}
	h.prefer(address, rotations)
	return &hostConn{Conn: connection, host: h, rotations: rotations}, nil
}

// DialAround connects for a driver, which tries the address last at the end, and itself decides when to leave.
func (h *Host) DialAround(ctx context.Context, last string) (net.Conn, error) {
	addresses, _, err := h.resolve(ctx)
	if err != nil {
		return nil, err
	}
	connection, _, err := h.race(ctx, startingAt(slices.Index(addresses, last)+1, addresses))
	return connection, err
}

func (h *Host) race(ctx context.Context, addresses []string) (net.Conn, string, error) {
	type outcome struct {
		connection net.Conn
		address    string
		err        error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	outcomes := make(chan outcome)
	try := func(address string) {
		connection, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(address, h.port))
		select {
		case outcomes <- outcome{connection, address, err}:
		case <-ctx.Done():
			if err == nil {
				connection.Close()
			}
		}
	}
	err := errors.New(h.name + " has no address")
	for started, failed := 0, 0; failed < len(addresses); {
		if started < len(addresses) {
			go try(addresses[started])
			started++
		}
		select {
		case o := <-outcomes:
			if o.err == nil {
				return o.connection, o.address, nil
			}
			failed, err = failed+1, o.err
		case <-time.After(fallbackDelay):
		case <-ctx.Done():
			return nil, "", ctx.Err()
		}
	}
	return nil, "", err
}

// hostConn takes no further request after a rotation. net/http then sends the request over another connection.
type hostConn struct {
	net.Conn
	host      *Host
	rotations int
}

func (c *hostConn) Write(data []byte) (int, error) {
	if _, rotations := c.host.state(); rotations != c.rotations {
		return 0, errAddressLeft
	}
	return c.Conn.Write(data)
}

func startingAt(index int, list []string) []string {
	return slices.Concat(list[index:], list[:index])
}
