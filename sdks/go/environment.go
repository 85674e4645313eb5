package holdfast

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"strings"
	"unicode"

	"holdfast/internal/unary"
)

const maxNamespaceBytes = 256

// FromEnv is like New, and takes what config leaves unset from the environment variables of the holdfast command:
//
//   - Servers: HOLDFAST_HTTP_SERVER, else HOLDFAST_SERVER, else localhost:7422. Both are separated by commas, and must
//     name HTTP listeners.
//   - Namespace: HOLDFAST_NAMESPACE, which must have no blanks or quotes around it.
//   - Token: HOLDFAST_ACCESS_TOKEN, or HOLDFAST_ACCESS_TOKEN_FILE, which is read for each call.
//   - TLS: HOLDFAST_TLS, HOLDFAST_CA, HOLDFAST_TLS_SERVER_NAME, HOLDFAST_CLIENT_CERT and HOLDFAST_CLIENT_KEY. The client
//     certificate is read for each connection.
//
// An empty variable counts as unset.
func FromEnv(config Config) (*Client, error) {
	if err := config.identityFromEnv(); err != nil {
		return nil, err
	}
	if err := config.addressFromEnv(); err != nil {
		return nil, err
	}
	return New(config)
}

// identityFromEnv completes Namespace and Token.
func (c *Config) identityFromEnv() (err error) {
	if c.Namespace == "" {
		err = c.namespaceFromEnv()
	}
	if c.Token == nil && err == nil {
		c.Token, err = tokenFromEnv()
	}
	return err
}

// namespaceFromEnv refuses stray characters, because trimming them would separate this client from those that already run.
func (c *Config) namespaceFromEnv() error {
	c.Namespace = os.Getenv("HOLDFAST_NAMESPACE")
	hasControl := strings.IndexFunc(c.Namespace, unicode.IsControl) >= 0
	if hasControl || len(c.Namespace) > maxNamespaceBytes || checkText(c.Namespace) != nil {
		return fmt.Errorf("invalid HOLDFAST_NAMESPACE: give at most %d bytes without control characters", maxNamespaceBytes)
	}
	isStray := func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune("\"'\ufeff", r) }
	if meant := strings.TrimFunc(c.Namespace, isStray); meant != c.Namespace {
		if meant == "" {
			meant = "default"
		}
		return fmt.Errorf("invalid HOLDFAST_NAMESPACE: %q has blanks or quotes around it, so it shares no locks with %q. "+
			"To keep this namespace, pass it as Config.Namespace. To change it, stop all its clients first; "+
			"the new namespace does not see their records", c.Namespace, meant)
	}
	return nil
}

func tokenFromEnv() (func(context.Context) (string, error), error) {
	token, path := os.Getenv("HOLDFAST_ACCESS_TOKEN"), os.Getenv("HOLDFAST_ACCESS_TOKEN_FILE")
	read := func(context.Context) (string, error) { return unary.CheckToken("HOLDFAST_ACCESS_TOKEN", token) }
	switch {
	case token != "" && path != "":
		return nil, errors.New("invalid environment: set HOLDFAST_ACCESS_TOKEN or HOLDFAST_ACCESS_TOKEN_FILE, not both")
	case token == "" && path == "":
		return nil, nil
	case path != "":
		read = func(context.Context) (string, error) {
			content, err := readFile("HOLDFAST_ACCESS_TOKEN_FILE", path)
			if err != nil {
				return "", err
			}
			return unary.CheckToken("token in HOLDFAST_ACCESS_TOKEN_FILE", string(content))
		}
	}
	// Reading the token once reports a bad setting now, not at the first call.
	_, err := read(context.Background())
	return read, err
}

// securityFromEnv completes TLS and PlaintextToken. source is the variable that turns TLS on or off, if any.
func (c *Config) securityFromEnv() (source string, usesTLS bool, err error) {
	if c.TLS != nil {
		return "", true, nil
	}
	source, usesTLS, err = wantsTLS()
	// An explicit HOLDFAST_TLS=false permits sending the token in plain text.
	c.PlaintextToken = c.PlaintextToken || source != "" && !usesTLS
	if file := firstSet(certificateVariables...); usesTLS && file != "" {
		if c.Transport != nil {
			return "", false, fmt.Errorf("unsupported %s: with Config.Transport, set TLS in that transport", file)
		}
		c.TLS, err = tlsFromEnv()
	}
	return source, usesTLS, err
}

// addressFromEnv completes Servers and TLS.
func (c *Config) addressFromEnv() error {
	source, usesTLS, err := c.securityFromEnv()
	if err != nil {
		return err
	}
	scheme, origin := "http://", "Config.Servers"
	if usesTLS {
		scheme = "https://"
	}
	if len(c.Servers) == 0 {
		if origin = firstSet("HOLDFAST_HTTP_SERVER", "HOLDFAST_SERVER"); origin == "" {
			c.Servers = []string{scheme + "localhost:7422"}
			return nil
		}
		c.Servers = urlsOf(os.Getenv(origin), scheme)
	}
	// An https URL wins over HOLDFAST_TLS=false, but no URL causes plain text where TLS is wanted.
	for _, server := range c.Servers {
		if usesTLS && source != "" && strings.HasPrefix(strings.ToLower(strings.TrimSpace(server)), "http://") {
			return fmt.Errorf("invalid %s: it has an http:// URL, which %s rules out", origin, source)
		}
	}
	if _, err := serversOf(*c); err != nil {
		return fmt.Errorf("invalid %s: %w", origin, err)
	}
	return nil
}

// urlsOf splits a list of addresses, and adds the scheme to those of the form host:port.
func urlsOf(list, scheme string) (urls []string) {
	isListed := map[string]bool{}
	for server := range strings.SplitSeq(list, ",") {
		server = strings.TrimSpace(server)
		if _, _, err := net.SplitHostPort(server); err == nil && !strings.Contains(server, "/") {
			server = scheme + server
		}
		if server != "" && !isListed[server] {
			urls, isListed[server] = append(urls, server), true
		}
	}
	return urls
}

// Each of these variables implies TLS.
var certificateVariables = []string{
	"HOLDFAST_CA", "HOLDFAST_CLIENT_CERT", "HOLDFAST_CLIENT_KEY", "HOLDFAST_TLS_SERVER_NAME",
}

func wantsTLS() (source string, usesTLS bool, err error) {
	switch strings.ToLower(os.Getenv("HOLDFAST_TLS")) {
	case "true", "1", "yes", "on":
		return "HOLDFAST_TLS", true, nil
	case "false", "0", "no", "off":
		return "HOLDFAST_TLS", false, nil
	case "":
		source = firstSet(certificateVariables...)
		return source, source != "", nil
	}
	return "", false, errors.New("invalid HOLDFAST_TLS: it is neither true nor false")
}

func tlsFromEnv() (*tls.Config, error) {
	config := &tls.Config{ServerName: os.Getenv("HOLDFAST_TLS_SERVER_NAME")}
	if path := os.Getenv("HOLDFAST_CA"); path != "" {
		authorities, err := readFile("HOLDFAST_CA", path)
		if err != nil {
			return nil, err
		}
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(authorities) {
			return nil, errors.New("invalid HOLDFAST_CA: its file contains no PEM certificate")
		}
	}
	certPath, keyPath := os.Getenv("HOLDFAST_CLIENT_CERT"), os.Getenv("HOLDFAST_CLIENT_KEY")
	if certPath == "" && keyPath == "" {
		return config, nil
	}
	if certPath == "" || keyPath == "" {
		return nil, errors.New("invalid environment: set both HOLDFAST_CLIENT_CERT and HOLDFAST_CLIENT_KEY, or neither")
	}
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		cert, err := readFile("HOLDFAST_CLIENT_CERT", certPath)
		if err != nil {
			return nil, err
		}
		key, err := readFile("HOLDFAST_CLIENT_KEY", keyPath)
		if err != nil {
			return nil, err
		}
		pair, err := tls.X509KeyPair(cert, key)
		if err != nil {
			return nil, fmt.Errorf("invalid HOLDFAST_CLIENT_CERT or HOLDFAST_CLIENT_KEY: %w", err)
		}
		return &pair, nil
	}
	_, err := config.GetClientCertificate(nil)
	return config, err
}

// firstSet returns the name of the first variable that is not empty.
func firstSet(variables ...string) string {
	for _, variable := range variables {
		if os.Getenv(variable) != "" {
			return variable
		}
	}
	return ""
}

// readFile omits the path from its error, because the variable may hold the secret itself.
func readFile(variable, path string) ([]byte, error) {
	content, err := os.ReadFile(path)
	if failure, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, fmt.Errorf("invalid %s: its file cannot be read (%w); give its path", variable, failure.Err)
	}
	return content, err
}
