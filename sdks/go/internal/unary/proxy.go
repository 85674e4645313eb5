package unary

import (
	"errors"
	"net"
	"net/url"
	"strings"
)

// ProxyFor returns the proxy that the environment names for a server, or nil. http.ProxyFromEnvironment would break
// the manual's rules for all clients: it prefers NO_PROXY to no_proxy, does not match example.com with the entry
// .example.com, and allows no port after a range.
func ProxyFor(server *url.URL, getenv func(string) string) (*url.URL, error) {
	first := func(variables ...string) (variable, value string) {
		for _, variable := range variables {
			// In a CGI program, HTTP_PROXY holds a header of the request.
			if value := getenv(variable); value != "" && (variable != "HTTP_PROXY" || getenv("REQUEST_METHOD") == "") {
				return variable, value
			}
		}
		return "", ""
	}
	variable, address := first(strings.ToUpper(server.Scheme)+"_PROXY", server.Scheme+"_proxy")
	if _, direct := first("no_proxy", "NO_PROXY"); address == "" || IsLocal(server) || isListed(server, direct) {
		return nil, nil
	}
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	proxy, err := url.Parse(address)
	if err != nil || proxy.Host == "" {
		// The value may contain a password.
		return nil, errors.New("invalid proxy: " + variable + " is not a URL")
	}
	return proxy, nil
}

// isListed reports whether an entry of a no_proxy list matches a server.
func isListed(server *url.URL, list string) bool {
	host, port := strings.TrimSuffix(strings.ToLower(server.Hostname()), "."), portOf(server)
	for entry := range strings.SplitSeq(strings.ToLower(list), ",") {
		entry = strings.TrimSpace(entry)
		if entryHost, entryPort, err := net.SplitHostPort(entry); err == nil {
			if entry = entryHost; entryPort != port {
				continue
			}
		}
		if matchesHost(strings.Trim(entry, "[]"), host) {
			return true
		}
	}
	return false
}

func matchesHost(entry, host string) bool {
	if entry == "*" {
		return true
	}
	if address := net.ParseIP(host); address != nil {
		_, network, err := net.ParseCIDR(entry)
		return err == nil && network.Contains(address) || address.Equal(net.ParseIP(entry))
	}
	domain := strings.TrimSuffix(strings.TrimPrefix(strings.TrimPrefix(entry, "*."), "."), ".")
	return domain != "" && (host == domain || strings.HasSuffix(host, "."+domain))
}
