package holdfast

import "testing"

// The manual lists this difference from the other clients. gRPC itself dials a server that has no Dial.
func TestADriverUsesOnlyTheProxyForHTTPS(t *testing.T) {
	isProxied := map[string]bool{
		"HTTPS_PROXY": true, "https_proxy": true, "HTTP_PROXY": false, "http_proxy": false, "grpc_proxy": false,
	}
	t.Setenv("no_proxy", "other.invalid")
	for variable, want := range isProxied {
		for other := range isProxied {
			t.Setenv(other, "")
		}
		t.Setenv(variable, "http://proxy.invalid:3128")
		server, _, err := grpcServer("locks.invalid:7420", Config{})
		if err != nil || (server.Dial == nil) != want {
			t.Error(variable, err)
		}
	}
}
