package holdfast

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"

	"holdfast/internal/driver"
	"holdfast/internal/unary"
)

// resolverPrefix matches the gRPC schemes that the other clients accept before host:port.
var resolverPrefix = regexp.MustCompile(`^(?:dns:///|dns:|ipv4:|ipv6:)(.+:\d+)$`)

func init() {
	driver.NewClient = func(config any, fromEnv bool, open func(driver.Settings) driver.Driver) (any, error) {
		return newWithDriver(config.(Config), fromEnv, open)
	}
}

func newWithDriver(config Config, fromEnv bool, open func(driver.Settings) driver.Driver) (*Client, error) {
	if config.Transport != nil {
		return nil, errors.New("invalid configuration: Transport is for HTTP; pass gRPC dial options instead")
	}
	secure, origin := config.TLS.Clone(), "servers"
	settings := driver.Settings{TLS: func() (*tls.Config, error) { return secure, nil }}
	if fromEnv {
		if err := config.identityFromEnv(); err != nil {
			return nil, err
		}
		if source, usesTLS, err := config.securityFromEnv(); err != nil {
			return nil, err
		} else if usesTLS && source != "" {
			config.TLS, settings.TLS = &tls.Config{}, tlsFromEnv
		}
		if len(config.Servers) == 0 {
			switch origin = "HOLDFAST_SERVER"; firstSet(origin, "HOLDFAST_HTTP_SERVER") {
			case origin:
				config.Servers = urlsOf(os.Getenv(origin), "")
			case "":
				config.Servers = []string{"localhost:7420"}
			default:
				return nil, errors.New("invalid environment: grpcdriver needs HOLDFAST_SERVER, not HOLDFAST_HTTP_SERVER")
			}
		}
	}
	if len(config.Servers) == 0 {
		return nil, fmt.Errorf("invalid %s: give at least one address, such as localhost:7420", origin)
	}
	var servers []*unary.Server
	for index, address := range config.Servers {
		target, host, err := grpcServer(resolverPrefix.ReplaceAllString(strings.TrimSpace(address), "$1"), config)
		if err != nil {
			return nil, fmt.Errorf("invalid %s: %w", origin, err)
		}
		servers = append(servers, unary.NewServer(index, target.Address, host))
		settings.Servers = append(settings.Servers, target)
	}
	c, err := newClient(config, servers)
	if err != nil {
		return nil, err
	}
	settings.Name, settings.Namespace, settings.UserAgent = c.name, c.namespace, unary.UserAgent
	settings.Header, settings.Logf = c.transport.CallerHeader, c.transport.Logf
	settings.PreferFirst, settings.Closed = config.PreferFirst, c.closed
	opened := open(settings)
	c.session = opened
	c.transport.UseDriver(opened)
	return c, nil
}

// grpcServer validates an address. Its errors omit an invalid one, which may contain a password.
func grpcServer(address string, config Config) (driver.Server, *unary.Host, error) {
	target := driver.Server{Address: address}
	if strings.HasPrefix(address, "unix:") {
		return target, &unary.Host{}, nil
	}
	// gRPC reaches every server through the proxy for https.
	u, err := url.Parse("https://" + address)
	if err != nil || u.Host != address || u.Hostname() == "" || !isPort(u.Port()) {
		return target, nil, errors.New("give the host:port of --listen, such as localhost:7420, and no URL")
	}
	if config.Token != nil && config.TLS == nil && !config.PlaintextToken && !unary.IsLocal(u) {
		return target, nil, fmt.Errorf(
			"token without TLS: set TLS for %s, or set PlaintextToken or, for FromEnv, HOLDFAST_TLS=false", address)
	}
	host := unary.NewHost(u)
	proxy, err := unary.ProxyFor(u, os.Getenv)
	if proxy == nil {
		target.Dial = host.DialAround
	}
	return target, host, err
}

func isPort(text string) bool {
	port, err := strconv.ParseUint(text, 10, 16)
	return err == nil && port > 0
}
