package migratecmd

import (
	"crypto/tls"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/client/pkg/v3/transport"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

// migrateFlags holds the flags of migrate.
type migrateFlags struct {
	*connect.Flags
	from, to     []string
	prefix       string
	once, merge  bool
	keepRevision bool
	user         string
	passwordFile string
	etcdTLS      transport.TLSInfo
	// etcdConfig is built from etcdTLS. It is nil without TLS.
	etcdConfig *tls.Config
}

const keepRevisionAdvice = "pass --keep-revision, and restart every client that remembers a revision after the copy"

// New returns the migrate command.
func New() *cobra.Command {
	f := &migrateFlags{}
	cmd := &cobra.Command{
		Use:   "migrate {--from-etcd URL | --to-etcd URL}",
		Short: "Move keys and leases from or to a running etcd",
		Long: `With --from-etcd, copy all keys from a running etcd and follow its changes:

  1. Start this command, and wait until it reports that it is following.
  2. Stop all writers to etcd, then press Ctrl-C. The command copies the
     remaining changes and compares both clusters. It exits with status 0 only
     if keys, values, leases and creation order match.
  3. Restart the applications with Trivet's addresses.

Leases keep their IDs and are renewed when the command exits, so complete step 3
well within the shortest TTL. Leases without keys are copied too, unless
--prefix is set. The members must serve the etcd API (trivet serve --etcd).

Keys get new revisions and versions. Trivet's revision is first advanced past
etcd's and its history is compacted, so that clients which remember a revision
resynchronize. This requires admin permission, and nothing is copied without it.
--keep-revision skips the step: you must then restart those clients, or their
watches may silently miss changes.

With --to-etcd, copy from Trivet to etcd. etcd's revision cannot be advanced, so
this requires --keep-revision.`,
		Example: `  trivet migrate --from-etcd http://10.0.0.9:2379
  trivet migrate --from-etcd https://10.0.0.9:2379 --etcd-ca ca.crt
  trivet migrate --from-etcd http://10.0.0.9:2379 --prefix /registry/ --once
  trivet migrate --to-etcd http://10.0.0.9:2379 --keep-revision`,
		Args: cli.Takes(0, 0),
	}
	f.Flags = connect.AddConnectionFlags(cmd)
	flags := cmd.Flags()
	flags.StringSliceVar(&f.from, "from-etcd", nil, "URLs of the etcd to copy from")
	flags.StringSliceVar(&f.to, "to-etcd", nil, "URLs of the etcd to copy to")
	flags.StringVar(&f.prefix, "prefix", "", "copy only keys with this prefix")
	cli.NotFromEnv(cmd, "prefix") // TRIVET_PREFIX may be set for another command, and would silently omit keys here
	flags.BoolVar(&f.once, "once", false, "copy, verify and exit without following changes")
	flags.BoolVar(&f.merge, "merge", false, "allow a destination that already has keys, and overwrite those with the same name")
	flags.BoolVar(&f.keepRevision, "keep-revision", false, "do not advance the destination's revision, although resumed watches may then miss changes")
	flags.StringVar(&f.etcdTLS.TrustedCAFile, "etcd-ca", "", "CA certificate file for verifying etcd")
	flags.StringVar(&f.etcdTLS.CertFile, "etcd-cert", "", "client certificate file for etcd")
	flags.StringVar(&f.etcdTLS.KeyFile, "etcd-key", "", "private key file for --etcd-cert")
	flags.StringVar(&f.user, "etcd-user", "", "user name for etcd")
	flags.StringVar(&f.passwordFile, "etcd-password-file", "", "file containing the password of --etcd-user")
	cli.NeedValues(cmd, "prefix", "etcd-ca")
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, _ []string) error {
		switch {
		case len(f.from)+len(f.to) == 0:
			return cli.Failf(cli.ExitUsage, "specify --from-etcd URL or --to-etcd URL; to import a file, use trivet load")
		case len(f.from) > 0 && len(f.to) > 0:
			return cli.Failf(cli.ExitUsage, "--from-etcd and --to-etcd are mutually exclusive: one side is always the cluster at --endpoints")
		case len(f.to) > 0 && !f.keepRevision:
			return cli.Failf(cli.ExitUsage, "etcd's revision cannot be advanced, so watches that resume at a revision of Trivet would miss changes: %s", keepRevisionAdvice)
		}
		return f.migrate(cmd)
	})
	return cmd
}
