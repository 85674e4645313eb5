package unary

import (
	"net/url"
	"strings"
	"testing"
)

func TestNoProxy(t *testing.T) {
	for _, c := range []struct{ list, direct, proxied string }{
		{"", "localhost 127.0.0.2 [::1]", "a 10.0.0.1"},
		{"*", "a 10.0.0.1", ""},
		{" , Example.com", "example.com a.EXAMPLE.com", "badexample.com example.com.au"},
		{".example.com,*.test", "example.com a.example.com test a.test", "latest"},
		{"example.com:8080,b:80", "a.example.com:8080 b", "example.com b:81"},
		{".a.com,b.com.", "x.a.com. b.com b.com.", "xa.com."},
		{"10.0.0.0/8,192.0.2.1,0.2", "10.1.2.3 192.0.2.1:1", "11.0.0.2 192.0.2.11 10.example"},
		{"fd00::/8,2001:db8::1,[2001:db8::2]:81", "[fd00::1] [2001:db8:0::1] [2001:db8::2]:81", "[fe00::1] [2001:db8::2]"},
		{"10.0.0.0/8:81", "10.0.0.1:81", "10.0.0.1"},
	} {
		for hosts, wantsProxy := range map[string]bool{c.direct: false, c.proxied: true} {
			for host := range strings.FieldsSeq(hosts) {
				for _, env := range []map[string]string{
					{"http_proxy": "proxy:3128", "NO_PROXY": c.list},
					{"HTTP_PROXY": "http://proxy:3128", "no_proxy": c.list + ",", "NO_PROXY": "*"},
				} {
					proxy, err := ProxyFor(&url.URL{Scheme: "http", Host: host}, func(name string) string { return env[name] })
					if err != nil || (proxy != nil) != wantsProxy || wantsProxy && proxy.String() != "http://proxy:3128" {
						t.Error(env, host, proxy, err)
					}
				}
			}
		}
	}
}
