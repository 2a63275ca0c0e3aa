package admincmd

import (
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/cli"
	"trivet/internal/certs"
)

func NewCert() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cert COMMAND",
		Short: "Make the certificates that close a cluster to strangers",
		Long: `Make, show and renew the certificates of a cluster. It has a certificate authority
of its own, so nothing is bought or registered, and running nodes renew by
themselves what expires.`,
		Example: `  trivet cert init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3
  trivet cert show certs/n1`,
		Args: cli.Takes(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.Failf(cli.ExitUsage, "a command is missing: %s init, show or renew", cmd.CommandPath())
		},
	}
	cmd.AddCommand(newCertInit(), newCertShow(), newCertRenew())
	return cmd
}

func newCertInit() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "init ID=HOST…",
		Short: "Make a folder of certificates for each member of a new cluster",
		Long: `Make a certificate authority, a folder for each member, and the folder admin with
the first API token. HOST is the name or address under which callers reach the
member; several have commas between them, and a port, if it is not 7071, stands
behind the first.

Copy each member's folder to its host, over a way that others cannot read, and
remove it here. Nobody but its member needs it: the folders of voters have the
key of the authority. A host that comes later joins with trivet token join.`,
		Example: `  trivet cert init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3
  scp -r certs/n1 10.0.0.1:/etc/trivet/certs
  trivet serve --id n1 --certs /etc/trivet/certs …         # on 10.0.0.1
  TRIVET_CERTS=certs/admin trivet status`,
		Args: cli.Takes(1, 1000),
	}
	var dir string
	cmd.Flags().StringVar(&dir, "dir", "certs", "folder that is made")
	_ = cmd.MarkFlagDirname("dir")
	cli.NeedValues(cmd, "dir")
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, args []string) error {
		hosts, err := parseHosts(args)
		if err != nil {
			return cli.WithStatus(cli.ExitUsage, err)
		}
		if err := certs.Init(dir, hosts, time.Now()); err != nil {
			return err
		}
		out := cmd.OutOrStdout()
		table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
		for _, h := range hosts {
			fmt.Fprintf(table, "%s\tto %s, for trivet serve --id %s --certs\n", filepath.Join(dir, h.ID), h.Names[0], h.ID)
		}
		admin := filepath.Join(dir, "admin")
		fmt.Fprintf(table, "%s\tfor you: export TRIVET_CERTS=%s\n", admin, admin)
		fmt.Fprintf(table, "%s\tthe first token, for a cluster that has none yet; for any other, put your present one here\n", filepath.Join(admin, certs.TokenFile))
		for i, h := range hosts {
			at := filepath.Join(admin, certs.EndpointsFile)
			if i > 0 {
				at = ""
			}
			fmt.Fprintf(table, "%s\t%s, where callers find %s\n", at, h.API, h.ID)
		}
		return table.Flush()
	})
	return cmd
}

func newCertShow() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show [DIR]",
		Short: "Show the certificates in a folder, and when they end",
		Long: `Show the certificates in a folder and in the folders in it: whose they are, for
which hosts, and until when. Exit status 1 where one has ended, or is not valid
yet by this machine's clock.`,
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
				valid, bad = "ended "+cert.NotAfter.Format(time.DateOnly), path
			case cert.NotAfter.Year() < 9999:
				valid = "until " + cert.NotAfter.Format(time.DateOnly)
			}
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%x…\n", path, owner(cert), strings.Join(certs.Names(cert), " "), valid, fingerprint(cert)[:8])
			return nil
		})
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("there is no folder %s: name one, or make it with trivet cert init", dir)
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
			return fmt.Errorf("%s is not valid now, %s by this machine's clock: if the clock is right, start the member, which renews it, or at a voter run trivet cert renew %s", bad, now.Format(time.DateTime), filepath.Dir(bad))
		}
		return nil
	})
	return cmd
}

// owner says whose certificate it is.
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
		Short: "Make a new certificate for callers now",
		Long: `Make a new certificate and key for callers in a member's folder, with the hosts
of the old one and those of --host. A running node does that by itself in time,
and takes up the new one within seconds: this is for a key that others may have
seen, and for further hosts.

With --authority the folder changes to the CA of another one, which trivet cert
init has made: for a CA whose key others may have seen. The member keeps the key
that the others know it by, and is then to be restarted. Only a folder that had
the old CA's key gets the new one.`,
		Example: `  trivet cert renew /etc/trivet/certs
  trivet cert renew /etc/trivet/certs --host trivet.example
  trivet cert renew /etc/trivet/certs --authority new/n1`,
		Args: cli.TakesNames(1, 1),
	}
	var names []string
	cmd.Flags().StringSliceVar(&names, "host", nil, "further name or address under which callers reach the member")
	var authority string
	cmd.Flags().StringVar(&authority, "authority", "", "folder whose CA this one changes to")
	_ = cmd.MarkFlagDirname("authority")
	cli.NeedValues(cmd, "authority")
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, args []string) error {
		for _, name := range names {
			if err := checkHost(name); err != nil {
				return cli.Failf(cli.ExitUsage, "--host: %q %w", name, err)
			}
		}
		cert, err := renew(args[0], authority, names)
		if err != nil {
			return err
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

// renew makes a new certificate for callers in a member's folder, of the CA in the folder authority if there
// is one.
func renew(dir, authority string, names []string) (*x509.Certificate, error) {
	if authority == "" {
		folder, err := certs.Open(dir, "")
		if err != nil {
			return nil, err
		}
		return folder.Renew(names, time.Now())
	}
	from, err := certs.Open(authority, "")
	if err != nil {
		return nil, fmt.Errorf("--authority: %w", err)
	}
	return certs.ChangeAuthority(dir, from, names, time.Now())
}
