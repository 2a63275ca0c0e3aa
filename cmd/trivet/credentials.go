package main

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"trivet/internal/certs"
)

// credentials are how a command proves who sends it, and checks whom it talks to.
type credentials struct {
	// certs is a folder with ca.crt, token and endpoints, each of which may be missing.
	certs, ca, token, tokenFile string
	certificate                 clientCertificate
	// tls is nil if neither a CA nor a certificate is given. Without a CA the system's are used.
	tls    *tls.Config
	loaded bool // by clusterFlags.loadCredentials
}

func (c *credentials) addFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&c.certs, "certs", "", "folder with ca.crt, token and endpoints, as trivet cert init makes one for callers (certs/admin)")
	flags.StringVar(&c.ca, "ca", "", "file with the certificate of the cluster's CA, or of several; instead of that in --certs")
	flags.StringVar(&c.tokenFile, "token-file", "", "file with the API token; instead of that in --certs")
	flags.StringVar(&c.token, "token", "", "the API token itself; others may see it in the list of processes, so use TRIVET_TOKEN or --token-file")
	c.certificate.addFlags(flags, "for nodes")
	_ = cmd.MarkFlagDirname("certs")
	_ = cmd.MarkFlagFilename("ca")
	_ = cmd.MarkFlagFilename("token-file")
}

// chooseToken lets a token's file win over a token in the environment. It refuses an empty flag, as from a variable
// that is not set: the command would take another token instead, which may allow more.
func (c *credentials) chooseToken(cmd *cobra.Command) error {
	for _, flag := range []string{"token", "token-file"} {
		if isTyped(cmd, flag) && strings.TrimSpace(cmd.Flags().Lookup(flag).Value.String()) == "" {
			return fmt.Errorf("--%s is empty: give it a value, or leave it out", flag)
		}
	}
	switch typed := isTyped(cmd, "token"); {
	case typed && isTyped(cmd, "token-file"):
		return errors.New("--token and --token-file exclude each other")
	case !typed && c.tokenFile != "":
		c.token = ""
	}
	return nil
}

// load reads the files. It may be called more than once.
func (c *credentials) load(warnings io.Writer) error {
	c.token = strings.TrimSpace(c.token) // a variable may have the line end of a file
	if c.certs != "" {
		if info, err := os.Stat(c.certs); err != nil || !info.IsDir() {
			return fmt.Errorf("--certs: there is no folder %s: copy certs/admin from where trivet cert init was run", c.certs)
		}
		// On a member's machine its folder has the CA, which is all that is wanted beside a token.
		if c.token == "" && c.tokenFile == "" || certs.KindOf(c.certs) != certs.OfMember {
			if err := certs.ForCaller(c.certs); err != nil {
				return fmt.Errorf("--certs: %w", err)
			}
		}
		if path := filepath.Join(c.certs, certs.CAFile); c.ca == "" && exists(path) {
			c.ca = path
		}
		if path := filepath.Join(c.certs, certs.TokenFile); c.tokenFile == "" && c.token == "" && exists(path) {
			c.tokenFile = path
		}
	}
	if c.ca != "" {
		pool, err := certs.ReadPool(c.ca)
		if err != nil {
			return fmt.Errorf("--ca: %w", err)
		}
		c.tls = &tls.Config{RootCAs: pool}
	}
	certificate, err := c.certificate.read()
	if err != nil {
		return err
	}
	if c.show(certificate); certificate != nil {
		c.tls.GetClientCertificate = c.certificate.follow(certificate)
	}
	if c.token == "" && c.tokenFile != "" {
		token, err := readTokenFile(c.tokenFile)
		if err != nil {
			return fmt.Errorf("--token-file: %w", err)
		}
		c.token = token
		if warning := exposure(c.tokenFile); warning != "" {
			fmt.Fprintln(warnings, "trivet:", warning)
		}
	}
	if certs.IsJoinToken(c.token) {
		return errors.New("this is a join token, for trivet serve --join-token-file: commands take one from trivet token create")
	}
	return nil
}

// show has the certificate shown to nodes that ask for one; nil is none.
func (c *credentials) show(certificate *tls.Certificate) {
	if certificate == nil {
		return
	}
	if c.tls == nil {
		c.tls = &tls.Config{}
	}
	c.tls.Certificates = []tls.Certificate{*certificate}
}

// clientCertificate is the files of a certificate that a caller shows.
type clientCertificate struct{ cert, key string }

func (c *clientCertificate) addFlags(flags *pflag.FlagSet, purpose string) {
	flags.StringVar(&c.cert, "client-cert", "", "file with a caller's certificate, "+purpose+" with --client-ca")
	flags.StringVar(&c.key, "client-key", "", "file with the key of --client-cert")
	_ = cobra.MarkFlagFilename(flags, "client-cert")
	_ = cobra.MarkFlagFilename(flags, "client-key")
}

// read returns nil if none is given.
func (c clientCertificate) read() (*tls.Certificate, error) {
	if (c.cert == "") != (c.key == "") {
		return nil, errors.New("--client-cert and --client-key go together")
	}
	if c.cert == "" {
		return nil, nil
	}
	pair, err := certs.ReadPair(c.cert, c.key)
	if err != nil {
		return nil, fmt.Errorf("--client-cert, --client-key: %w", err)
	}
	return &pair, nil
}

// follow returns a function for tls.Config that reads the files for each new connection, so that a command
// that runs for long outlives its first certificate. While they have none that is of use, the last good one is shown.
func (c clientCertificate) follow(first *tls.Certificate) func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	var good atomic.Pointer[tls.Certificate]
	good.Store(first)
	return func(asked *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		if isFile(c.cert) && isFile(c.key) { // a pipe gives its content once
			if read, err := c.read(); err == nil && certs.CheckDates(read.Leaf, time.Now()) == nil && asked.SupportsCertificate(read) == nil {
				good.Store(read)
			}
		}
		if shown := good.Load(); asked.SupportsCertificate(shown) == nil {
			return shown, nil
		}
		return &tls.Certificate{}, nil // none, as crypto/tls does
	}
}

// endpoints returns the nodes that the folder names; nil if it names none.
func (c *credentials) endpoints() []string {
	if c.certs == "" {
		return nil
	}
	data, err := os.ReadFile(filepath.Join(c.certs, certs.EndpointsFile))
	if err != nil {
		return nil
	}
	return strings.FieldsFunc(string(data), func(r rune) bool { return r == ',' || r == '\n' || r == '\r' || r == ' ' || r == '\t' })
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
