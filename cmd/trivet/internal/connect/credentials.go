package connect

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"trivet/cmd/trivet/internal/cli"
	"trivet/internal/access"
	"trivet/internal/certs"
	"trivet/internal/textfile"
	"trivet/internal/tlsconn"
)

// Credentials authenticate a command to the cluster, and the cluster to the command.
type Credentials struct {
	// Certs is a directory with ca.crt, token and endpoints, each of which may be missing.
	Certs, CA, Token, tokenFile string
	certificate                 ClientCertificate
	// TLS is nil if neither a CA nor a client certificate is given. Without a CA, the system's root CAs are
	// used.
	TLS *tls.Config
	// policy is set by Flags.Check.
	policy tlsconn.TokenPolicy
	loaded bool // set once Flags.LoadCredentials has succeeded
	// reloaded is the last valid content of tokenFile. It is nil unless the token is from a file that can be read again.
	reloaded *atomic.Pointer[string]
}

func (c *Credentials) addFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&c.Certs, "certs", "", "client directory with ca.crt, token and endpoints, such as certs/admin from trivet cert init")
	flags.StringVar(&c.CA, "ca", "", "CA certificate bundle; overrides the one in --certs")
	flags.StringVar(&c.tokenFile, "token-file", "", "API token file; overrides the one in --certs")
	flags.StringVar(&c.Token, "token", "", "API token; visible in the process list, so prefer TRIVET_TOKEN or --token-file")
	c.certificate.AddFlags(flags, "for members")
	_ = cmd.MarkFlagDirname("certs")
	_ = cmd.MarkFlagFilename("ca")
	_ = cmd.MarkFlagFilename("token-file")
}

// chooseToken gives a token file precedence over a token in the environment. It rejects --token together with
// --token-file on the command line. It also rejects an empty value for either, because the token used instead
// might have more permissions.
func (c *Credentials) chooseToken(cmd *cobra.Command) error {
	for _, flag := range []string{"token", "token-file"} {
		if cli.OnCommandLine(cmd, flag) && strings.TrimSpace(cmd.Flags().Lookup(flag).Value.String()) == "" {
			return fmt.Errorf("--%s is empty: set a value or omit the flag", flag)
		}
	}
	switch typed := cli.OnCommandLine(cmd, "token"); {
	case typed && cli.OnCommandLine(cmd, "token-file"):
		return errors.New("--token and --token-file are mutually exclusive")
	case !typed && c.tokenFile != "":
		c.Token = ""
	}
	return nil
}

// load reads the CA, client certificate and token files. It may be called more than once.
func (c *Credentials) load(warnings io.Writer) error {
	c.Token = strings.TrimSpace(c.Token) // a variable set from a file may end with a newline
	if c.Certs != "" {
		// Looking up "." needs the permission to enter the directory, without which its files would seem to be missing.
		switch _, err := os.Stat(c.Certs + string(filepath.Separator) + "."); {
		case errors.Is(err, fs.ErrNotExist):
			return fmt.Errorf("--certs: directory %s does not exist: copy certs/admin from where trivet cert init was run", c.Certs)
		case errors.Is(err, fs.ErrPermission):
			return fmt.Errorf("--certs: cannot open %s: permission denied: run this command as the directory's owner or as root", c.Certs)
		case err != nil:
			return fmt.Errorf("--certs: cannot open the directory %s: %w", c.Certs, errors.Unwrap(err))
		}
		// If a token is given, a member's directory can supply the CA.
		if c.Token == "" && c.tokenFile == "" || certs.KindOf(c.Certs) != certs.OfMember {
			if err := certs.ForCaller(c.Certs); err != nil {
				return fmt.Errorf("--certs: %w", err)
			}
		}
		if path := filepath.Join(c.Certs, certs.CAFile); c.CA == "" && Exists(path) {
			c.CA = path
		}
		if path := filepath.Join(c.Certs, certs.TokenFile); c.tokenFile == "" && c.Token == "" && Exists(path) {
			c.tokenFile = path
		}
	}
	if c.CA != "" {
		pool, err := certs.ReadPool(c.CA)
		if err != nil {
			return fmt.Errorf("--ca: %w", err)
		}
		c.TLS = &tls.Config{RootCAs: pool}
	}
	certificate, err := c.certificate.Read()
	if err != nil {
		return err
	}
	if c.SetClientCertificate(certificate); certificate != nil {
		c.TLS.GetClientCertificate = c.certificate.Follow(certificate)
	}
	if c.Token == "" && c.tokenFile != "" {
		token, err := ReadTokenFile(c.tokenFile)
		if err != nil {
			return fmt.Errorf("--token-file: %w", err)
		}
		c.Token = token
		if _, ok := rereadToken(c.tokenFile); ok {
			c.reloaded = new(atomic.Pointer[string])
			c.reloaded.Store(&token)
		}
		if warning := PermissionWarning(c.tokenFile); warning != "" {
			fmt.Fprintln(warnings, "trivet:", warning)
		}
	}
	if certs.IsJoinToken(c.Token) {
		return errors.New("this is a join token, for trivet serve --join-token-file: use an API token from trivet token create")
	}
	return nil
}

// CurrentToken returns the token for the next request. If the token came from a regular file, CurrentToken
// reads the file again, and falls back to the last valid token if the file is missing or invalid. It is safe
// for concurrent use.
func (c *Credentials) CurrentToken() string {
	if c.reloaded == nil {
		return c.Token
	}
	if token, ok := rereadToken(c.tokenFile); ok {
		c.reloaded.Store(&token)
	}
	return *c.reloaded.Load()
}

// SendsToken reports whether a request to a URL carries the token. A token for a proxy is always sent.
func (c *Credentials) SendsToken(target string) bool {
	u, err := url.Parse(target)
	return c.Token != "" && err == nil && (!access.IsSecret(c.Token) || c.policy.Allows(u))
}

// SetClientCertificate sets the client certificate. It does nothing if certificate is nil.
func (c *Credentials) SetClientCertificate(certificate *tls.Certificate) {
	if certificate == nil {
		return
	}
	if c.TLS == nil {
		c.TLS = &tls.Config{}
	}
	c.TLS.Certificates = []tls.Certificate{*certificate}
}

// ClientCertificate holds the paths of a client certificate and its key.
type ClientCertificate struct{ Cert, Key string }

func (c *ClientCertificate) AddFlags(flags *pflag.FlagSet, purpose string) {
	flags.StringVar(&c.Cert, "client-cert", "", "client certificate file "+purpose+" with --client-ca")
	flags.StringVar(&c.Key, "client-key", "", "private key file for --client-cert")
	_ = cobra.MarkFlagFilename(flags, "client-cert")
	_ = cobra.MarkFlagFilename(flags, "client-key")
}

// Read loads the certificate. It returns nil if none is configured.
func (c ClientCertificate) Read() (*tls.Certificate, error) {
	if (c.Cert == "") != (c.Key == "") {
		return nil, errors.New("--client-cert and --client-key must be used together")
	}
	if c.Cert == "" {
		return nil, nil
	}
	pair, err := certs.ReadPair(c.Cert, c.Key)
	if err != nil {
		return nil, fmt.Errorf("--client-cert, --client-key: %w", err)
	}
	return &pair, nil
}

// Follow returns a GetClientCertificate callback that reloads the files for each connection. If they
// are invalid, it presents the last valid certificate.
func (c ClientCertificate) Follow(first *tls.Certificate) func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	var good atomic.Pointer[tls.Certificate]
	good.Store(first)
	return func(asked *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		if isFile(c.Cert) && isFile(c.Key) { // a pipe cannot be read twice
			if read, err := c.Read(); err == nil && certs.CheckDates(read.Leaf, time.Now()) == nil && asked.SupportsCertificate(read) == nil {
				good.Store(read)
			}
		}
		if shown := good.Load(); asked.SupportsCertificate(shown) == nil {
			return shown, nil
		}
		return &tls.Certificate{}, nil // send no certificate, as crypto/tls does if none matches
	}
}

// Endpoints returns the endpoints listed in the certificate directory, if any.
func (c *Credentials) Endpoints() []string {
	if c.Certs == "" {
		return nil
	}
	data, err := os.ReadFile(filepath.Join(c.Certs, certs.EndpointsFile))
	if err == nil {
		data, err = textfile.Decode(data)
	}
	if err != nil {
		return nil
	}
	return strings.FieldsFunc(string(data), func(r rune) bool { return r == ',' || r == '\n' || r == '\r' || r == ' ' || r == '\t' })
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

func Exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
