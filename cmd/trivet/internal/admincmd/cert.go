package admincmd

import (
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/cli"
	"trivet/internal/certs"
)

// NewCert returns the cert command.
func NewCert() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cert COMMAND",
		Short: "Create and manage TLS certificates for a cluster",
		Long: `Create, show and renew a cluster's certificates. Each cluster has its own
certificate authority (CA), and running members renew their certificates
automatically.`,
		Example: `  trivet cert init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3
  trivet cert show certs/n1`,
		Args: cli.Takes(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.Failf(cli.ExitUsage, "missing subcommand: %s init, show or renew", cmd.CommandPath())
		},
	}
	cmd.AddCommand(newCertInit(), newCertShow(), newCertRenew())
	return cmd
}

func newCertInit() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "init ID=HOST…",
		Short: "Create a CA and certificates for a new cluster",
		Long: `Create a CA, a certificate directory for each member, and an admin directory
with the initial API token. HOST is a comma-separated list of the names or
addresses that clients use. Add a port to the first if it is not 7071.

Copy each member's directory to its host over a secure channel, then delete the
local copy: voters' directories contain the CA key. Add later members with
trivet token join.

Keep a copy of ca.crt and ca.key. If all members are lost, pass its directory as
--authority, and clients trust the new cluster without a change.`,
		Example: `  trivet cert init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3
  scp -r certs/n1 10.0.0.1:/etc/trivet/certs
  trivet serve --id n1 --certs /etc/trivet/certs …         # on 10.0.0.1
  TRIVET_CERTS=certs/admin trivet status`,
		Args: cli.Takes(1, 1000),
	}
	var dir string
	cmd.Flags().StringVar(&dir, "dir", "certs", "directory to create")
	_ = cmd.MarkFlagDirname("dir")
	var authority string
	cmd.Flags().StringVar(&authority, "authority", "", "use the CA in this directory's ca.crt and ca.key; - reads both from standard input")
	_ = cmd.MarkFlagDirname("authority")
	cli.NotFromEnv(cmd, "authority") // TRIVET_AUTHORITY, if set for cert renew, would make init reuse a CA during a rotation
	cli.NeedValues(cmd, "dir", "authority")
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, args []string) error {
		hosts, err := parseHosts(args)
		if err != nil {
			return cli.WithStatus(cli.ExitUsage, err)
		}
		if err := initCerts(cmd.InOrStdin(), dir, authority, hosts); err != nil {
			return err
		}
		out := cmd.OutOrStdout()
		table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
		for _, h := range hosts {
			fmt.Fprintf(table, "%s\tto %s, for trivet serve --id %s --certs\n", filepath.Join(dir, h.ID), h.Names[0], h.ID)
		}
		admin := filepath.Join(dir, "admin")
		fmt.Fprintf(table, "%s\tfor you: export TRIVET_CERTS=%s\n", admin, admin)
		fmt.Fprintf(table, "%s\tthe initial token; if the cluster already has tokens, replace it with yours\n", filepath.Join(admin, certs.TokenFile))
		for i, h := range hosts {
			at := filepath.Join(admin, certs.EndpointsFile)
			if i > 0 {
				at = ""
			}
			fmt.Fprintf(table, "%s\t%s, the endpoint of %s\n", at, h.API, h.ID)
		}
		return table.Flush()
	})
	return cmd
}

func newCertShow() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show [DIR]",
		Short: "Show certificates and their expiry dates",
		Long: `Show the subject, hosts and expiry date of every certificate under a directory.
The exit status is 1 if any has expired or is not yet valid by the local clock.`,
		Example: `  trivet cert show
  trivet cert show /etc/trivet/certs`,
		Args: cli.Takes(0, 1),
	}
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, args []string) error {
		dir := "certs"
		if len(args) > 0 {
			dir = args[0]
		}
		now := time.Now()
		table := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "FILE\tOF\tHOSTS\tVALID\tSHA-256")
		found, bad := 0, ""
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || filepath.Ext(path) != ".crt" {
				return err
			}
			found++
			cert, err := certs.ReadCert(path)
			if err != nil {
				return err
			}
			valid := "always"
			switch {
			case now.Before(cert.NotBefore):
				valid, bad = "from "+cert.NotBefore.Format(time.DateOnly), path
			case now.After(cert.NotAfter):
				valid, bad = "expired "+cert.NotAfter.Format(time.DateOnly), path
			case cert.NotAfter.Year() < 9999:
				valid = "until " + cert.NotAfter.Format(time.DateOnly)
			}
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%x…\n", path, owner(cert), strings.Join(certs.Names(cert), " "), valid, fingerprint(cert)[:8])
			return nil
		})
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("directory %s does not exist: specify another, or create it with trivet cert init", dir)
		}
		if err != nil {
			return err
		}
		if found == 0 {
			return fmt.Errorf("%s has no certificates (*.crt)", dir)
		}
		if err := table.Flush(); err != nil {
			return err
		}
		if bad != "" {
			return fmt.Errorf("%s is not valid at %s (local clock): if the clock is correct, start the member to renew it, or on a voter run trivet cert renew %s", bad, now.Format(time.DateTime), filepath.Dir(bad))
		}
		return nil
	})
	return cmd
}

// owner describes a certificate's subject: the CA, a member, or a member's API.
func owner(cert *x509.Certificate) string {
	switch id := certs.MemberID(cert); {
	case cert.IsCA:
		return "the authority"
	case id != "":
		return "member " + id
	}
	return "the API of " + cert.Subject.CommonName
}

func fingerprint(cert *x509.Certificate) []byte {
	sum := sha256.Sum256(cert.Raw)
	return sum[:]
}

func newCertRenew() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "renew DIR",
		Short: "Renew a member's API certificate",
		Long: `Create a new API certificate and key in a member's directory, for the existing
hosts and any --host. A running member loads it within seconds. Routine renewal
is automatic; use this command to add hosts or replace a compromised key.

To replace a compromised CA, pass --authority with a directory from a new trivet
cert init, then restart the member. It keeps its peer key, and receives the new
CA key only if it had the old one.`,
		Example: `  trivet cert renew /etc/trivet/certs
  trivet cert renew /etc/trivet/certs --host trivet.example
  trivet cert renew /etc/trivet/certs --authority new/n1`,
		Args: cli.TakesNames(1, 1),
	}
	var names []string
	cmd.Flags().StringSliceVar(&names, "host", nil, "additional host name or address for the certificate")
	var authority string
	cmd.Flags().StringVar(&authority, "authority", "", "switch to the CA in this directory's ca.crt and ca.key; - reads both from standard input")
	_ = cmd.MarkFlagDirname("authority")
	cli.NeedValues(cmd, "authority")
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, args []string) error {
		for _, name := range names {
			if err := checkHost(name); err != nil {
				return cli.Failf(cli.ExitUsage, "--host: %q %w", name, err)
			}
		}
		cert, err := renew(cmd.InOrStdin(), args[0], authority, names)
		if err != nil {
			return err
		}
		if authority == "-" {
			authority = "standard input"
		}
		if authority != "" {
			fmt.Fprintf(cmd.ErrOrStderr(), "trivet: %s now has the CA of %s: restart the member\n", args[0], authority)
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s is valid until %s, for %s\n",
			filepath.Join(args[0], "api.crt"), cert.NotAfter.Format(time.DateOnly), strings.Join(certs.Names(cert), " "))
		return err
	})
	return cmd
}

// renew issues a new API certificate in a member's directory, from the CA that --authority names if it is set.
func renew(stdin io.Reader, dir, authority string, names []string) (*x509.Certificate, error) {
	if authority == "" {
		certDir, err := certs.Open(dir, "")
		if err != nil {
			return nil, err
		}
		return certDir.Renew(names, time.Now())
	}
	ca, err := readAuthority(stdin, authority)
	if err != nil {
		return nil, fmt.Errorf("--authority: %w", err)
	}
	return certs.ChangeAuthority(dir, ca, names, time.Now())
}

// initCerts creates a cluster's certificates, from the CA that --authority names if it is set.
func initCerts(stdin io.Reader, dir, authority string, hosts []certs.Host) error {
	if authority == "" {
		return certs.Init(dir, hosts, time.Now())
	}
	ca, err := readAuthority(stdin, authority)
	if err != nil {
		return fmt.Errorf("--authority: %w", err)
	}
	return ca.Init(dir, hosts, time.Now())
}

// maxAuthorityBytes limits the CA input read from standard input. It leaves room for a bundle of all public
// CAs.
const maxAuthorityBytes = 4 << 20

// readAuthority reads the CA from a directory, or from standard input for "-".
func readAuthority(stdin io.Reader, from string) (*certs.Authority, error) {
	if from != "-" {
		return certs.ReadAuthority(from)
	}
	both, err := io.ReadAll(io.LimitReader(stdin, maxAuthorityBytes))
	if err != nil {
		return nil, err
	}
	if len(both) == 0 {
		return nil, errors.New("standard input is empty: pipe ca.crt and ca.key into it, and pass -i to kubectl exec or docker exec")
	}
	return certs.ParseAuthority("standard input", both)
}
