package client

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"trivet/internal/certs"
	"trivet/internal/envname"
	"trivet/internal/textfile"
)

// ConfigFromEnv returns the configuration in the environment variables that the command line and the other
// clients read. [Open] itself reads none. An empty variable counts as unset.
//
//   - TRIVET_ENDPOINTS lists the members, separated by commas or white space. With a CA or a client
//     certificate, an endpoint without a scheme uses HTTPS.
//   - TRIVET_CERTS is a directory with the files ca.crt, token and endpoints, for which the other variables
//     take precedence.
//   - TRIVET_CA is the path of the CA bundle.
//   - TRIVET_TOKEN_FILE is the path of the token, and takes precedence over TRIVET_TOKEN.
//   - TRIVET_CLIENT_CERT and TRIVET_CLIENT_KEY are the paths of a client certificate and its key, which are
//     read once.
//
// It fails if no variable names an endpoint, but one such as TRIVET_ENDPOINT seems meant to.
func ConfigFromEnv() (Config, error) {
	cfg, err := configFromEnv()
	if err != nil {
		return Config{}, fmt.Errorf("trivet: %w", err)
	}
	return cfg, nil
}

func configFromEnv() (cfg Config, err error) {
	dir := os.Getenv("TRIVET_CERTS")
	inDir := func(name string) string {
		path := filepath.Join(dir, name)
		if _, err := os.Stat(path); dir == "" || errors.Is(err, fs.ErrNotExist) {
			return ""
		}
		return path
	}
	if dir != "" && inDir(certs.CAFile)+inDir(certs.TokenFile)+inDir(certs.EndpointsFile) == "" {
		return cfg, fmt.Errorf("TRIVET_CERTS: %s is not a directory with ca.crt, token or endpoints", dir)
	}
	if cfg.TokenFile = os.Getenv("TRIVET_TOKEN_FILE"); cfg.TokenFile == "" {
		if cfg.Token = strings.TrimSpace(os.Getenv("TRIVET_TOKEN")); cfg.Token == "" {
			cfg.TokenFile = inDir(certs.TokenFile)
		}
	}
	if cfg.TLS, err = tlsFromEnv(cmp.Or(os.Getenv("TRIVET_CA"), inDir(certs.CAFile))); err != nil {
		return cfg, err
	}
	list := os.Getenv("TRIVET_ENDPOINTS")
	if path := inDir(certs.EndpointsFile); list == "" && path != "" {
		data, err := os.ReadFile(path)
		if err == nil {
			data, err = textfile.Decode(data)
		}
		if err != nil {
			return cfg, fmt.Errorf("TRIVET_CERTS: %s: %w", path, err)
		}
		list = string(data) + "\n" // never empty, so that splitEndpoints rejects an empty file
	}
	if list == "" { // Open would fall back to localhost
		if err := envname.Check(os.Environ(), nil, "TRIVET_ENDPOINTS", "TRIVET_CERTS"); err != nil {
			return cfg, err
		}
	}
	cfg.Endpoints, err = splitEndpoints(list, cfg.TLS != nil)
	return cfg, err
}

// tlsFromEnv returns the TLS configuration for the CA file and the client certificate in the environment, or
// nil if there is neither.
func tlsFromEnv(ca string) (_ *tls.Config, err error) {
	cert, key := os.Getenv("TRIVET_CLIENT_CERT"), os.Getenv("TRIVET_CLIENT_KEY")
	if (cert == "") != (key == "") {
		return nil, errors.New("TRIVET_CLIENT_CERT and TRIVET_CLIENT_KEY must be set together")
	}
	if ca == "" && cert == "" {
		return nil, nil
	}
	config := &tls.Config{}
	if ca != "" {
		if config.RootCAs, err = certs.ReadPool(ca); err != nil {
			return nil, fmt.Errorf("the CA of TRIVET_CA or TRIVET_CERTS: %w", err)
		}
	}
	if cert != "" {
		pair, err := certs.ReadPair(cert, key)
		if err != nil {
			return nil, fmt.Errorf("TRIVET_CLIENT_CERT, TRIVET_CLIENT_KEY: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// splitEndpoints returns the endpoints in a list, in which # begins a comment. It rejects a non-empty list without
// any endpoint, since Open would otherwise fall back to localhost.
func splitEndpoints(list string, secured bool) (endpoints []string, err error) {
	seen := map[string]bool{}
	for line := range strings.Lines(list) {
		line, _, _ = strings.Cut(line, "#")
		for text := range strings.FieldsSeq(strings.ReplaceAll(line, ",", " ")) {
			u, err := parseEndpoint(text)
			if err != nil {
				return nil, fmt.Errorf("an endpoint of TRIVET_ENDPOINTS or TRIVET_CERTS: %w", err)
			}
			bare := !strings.Contains(text, "://")
			if bare && secured {
				u.Scheme = "https"
			}
			if seen[u.String()] {
				continue
			}
			if text, seen[u.String()] = u.String(), true; bare {
				text = strings.TrimPrefix(text, "http://") // with that scheme, Open would send the token unencrypted
			}
			endpoints = append(endpoints, text)
		}
	}
	if list != "" && endpoints == nil {
		return nil, errors.New("TRIVET_ENDPOINTS or the endpoints file of TRIVET_CERTS lists no endpoint")
	}
	return endpoints, nil
}
