package holdfast

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/internal/unary"
)

// setEnv replaces Holdfast's variables by settings such as "SERVER=a:1 TLS=on".
func setEnv(t *testing.T, settings string) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "HOLDFAST_") {
			t.Setenv(name, "")
		}
	}
	for setting := range strings.FieldsSeq(settings) {
		name, value, _ := strings.Cut(setting, "=")
		t.Setenv("HOLDFAST_"+name, value)
	}
}

func TestFromEnvChoosesTheServers(t *testing.T) {
	for _, c := range []struct {
		settings string
		config   Config
		want     string
	}{
		{"TOKEN=7", Config{}, "http://localhost:7422"},
		{"SERVER=a:1,[::1]:2,", Config{}, "http://a:1 http://[::1]:2"},
		{"SERVER=a:1 TLS=Yes", Config{}, "https://a:1"},
		{"SERVER=a:1 TLS_SERVER_NAME=b", Config{}, "https://a:1"},
		{"SERVER=a:1", Config{TLS: &tls.Config{}}, "https://a:1"},
		{"SERVER=a:1 TLS=off TLS_SERVER_NAME=b ACCESS_TOKEN=secret", Config{}, "http://a:1"},
		{"SERVER=a:1 HTTP_SERVER=https://b/locks,http://c", Config{}, "https://b/locks http://c"},
		{"HTTP_SERVER=https://a,b:2,b:2 TLS=0", Config{}, "https://a http://b:2"},
		{"HTTP_SERVER=http://b TLS=0", Config{Servers: []string{"https://c"}}, "https://c"},
	} {
		setEnv(t, c.settings)
		client, err := FromEnv(c.config)
		expect(t, err, nil)
		var urls []string
		for _, server := range client.transport.Servers {
			urls = append(urls, server.URL)
		}
		if got := strings.Join(urls, " "); got != c.want {
			t.Error(c.settings, got)
		}
	}
}

func TestFromEnvNamesABadVariableButNotItsValue(t *testing.T) {
	for settings, variable := range map[string]string{
		"SERVER=unix:/secret":                       "SERVER",
		"SERVER=dns:///secret:1":                    "SERVER",
		"SERVER=,":                                  "SERVER",
		"SERVER=a:1 ACCESS_TOKEN=secret":            "SERVER",
		"HTTP_SERVER=https://user:secret@a":         "HTTP_SERVER",
		"HTTP_SERVER=http://a TLS=1":                "TLS",
		"HTTP_SERVER=HTTP://a TLS=1":                "TLS",
		"NAMESPACE=secret\x01":                      "NAMESPACE",
		"TLS=secret":                                "TLS",
		"CA=secret":                                 "CA",
		"CA=go.mod":                                 "CA",
		"CLIENT_KEY=secret":                         "CLIENT_CERT",
		"CLIENT_CERT=go.mod CLIENT_KEY=secret":      "CLIENT_KEY",
		"ACCESS_TOKEN=secreté":                      "ACCESS_TOKEN",
		"ACCESS_TOKEN=secret ACCESS_TOKEN_FILE=a":   "ACCESS_TOKEN_FILE",
		"ACCESS_TOKEN_FILE=secret":                  "ACCESS_TOKEN_FILE",
		"ACCESS_TOKEN_FILE=" + os.DevNull + " TLS=": "ACCESS_TOKEN_FILE",
	} {
		setEnv(t, settings)
		_, err := FromEnv(Config{})
		if text := fmt.Sprint(err); !strings.Contains(text, "HOLDFAST_"+variable) || strings.Contains(text, "secret") {
			t.Error(settings, err)
		}
	}
}

type roundTripper func(*http.Request)

func (see roundTripper) RoundTrip(request *http.Request) (*http.Response, error) {
	see(request)
	header := http.Header{"Content-Type": {"application/json"}}
	return &http.Response{StatusCode: 200, Header: header, Body: io.NopCloser(strings.NewReader("{}"))}, nil
}

func TestACustomTransportGetsTheCallsWithTheCurrentToken(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	expect(t, os.WriteFile(file, []byte("first\n"), 0o600), nil)
	setEnv(t, "NAMESPACE=shop ACCESS_TOKEN_FILE="+file)
	var seen string
	config := Config{Transport: roundTripper(func(request *http.Request) {
		seen = fmt.Sprint(request.UserAgent(), " ", request.Header.Get("Authorization"), " ", requestOf(request).Namespace)
	})}
	client, err := FromEnv(config)
	expect(t, err, nil)
	defer client.Close()
	expect(t, os.WriteFile(file, []byte("second\n"), 0o600), nil)
	if _, err := client.Holders(context.Background(), "a"); err != nil || seen != unary.UserAgent+" Bearer second shop" {
		t.Fatal(seen, err)
	}
	config.TLS = &tls.Config{}
	if _, err := FromEnv(config); !strings.Contains(fmt.Sprint(err), "TLS has no effect") {
		t.Fatal(err)
	}
}
