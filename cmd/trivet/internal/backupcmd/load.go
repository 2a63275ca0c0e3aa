package backupcmd

import (
	"crypto/tls"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/client/pkg/v3/transport"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

// loadFlags holds the flags of load.
type loadFlags struct {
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

	// The remaining flags apply only to loading a file.
	ifAbsent, leased, dryRun bool
	ttl                      time.Duration
	rows                     rowFlags
}

// NewLoad returns the load command.
func NewLoad() *cobra.Command {
	f := &loadFlags{}
	cmd := &cobra.Command{
		Use:   "load [FILE | --from-etcd URL]",
		Short: "Import keys or table rows from a file, or migrate keys from or to etcd",
		Long: `Import keys from FILE, or from standard input if FILE is -. Existing keys are
overwritten unless --if-absent is set.

With --key, each row of a table becomes a JSON document. The input is CSV with a
header, PostgreSQL's COPY text, JSON Lines or a JSON array. The dialect is
detected and printed, and --format overrides it: tsv has no quotes, spreadsheet
removes the apostrophes that mark text, and mongo converts mongoexport's types.
In the template, {id} stands for the column id, {id:08} pads it with zeros, and
{/address/city} is a nested field. CSV columns are text unless --type is set.
The whole input is validated first. Invalid rows and duplicate keys are reported
with their line, and nothing is loaded unless --skip-bad-rows is set. If the
cluster rejects rows, the others are loaded and the exit status is 1.

Without --key, the input is either the output of trivet list --json, or CSV with
two columns and an optional header line "key,value". A file is validated first,
so malformed input or an oversized key or value changes nothing. Invalid input
from a pipe may be loaded partially.

The jobs of queues are loaded last, each atomically, so workers may be running.
A job that the cluster already has keeps its state.

With --from-etcd, copy all keys from a running etcd and follow its changes:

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
resynchronize. This requires admin permission; --keep-revision skips it.

With --to-etcd, copy from Trivet to etcd. etcd's revision is not advanced.`,
		Example: `  trivet load users.csv --key 'users/{id}' --type age=integer,joined=time
  trivet load logins.jsonl --key 'logins/{token}' --expiry-column ends --dry-run
  trivet list --json >keys.json && trivet load keys.json
  trivet load settings.csv --if-absent
  trivet load --from-etcd http://10.0.0.9:2379
  trivet load --from-etcd https://10.0.0.9:2379 --etcd-ca ca.crt
  trivet load --from-etcd http://10.0.0.9:2379 --prefix /registry/ --once
  trivet load --to-etcd http://10.0.0.9:2379`,
		Args: cli.TakesNames(0, 1),
	}
	f.Flags = connect.AddConnectionFlags(cmd)
	flags := cmd.Flags()
	flags.StringSliceVar(&f.from, "from-etcd", nil, "URLs of the etcd to copy from")
	flags.StringSliceVar(&f.to, "to-etcd", nil, "URLs of the etcd to copy to")
	flags.StringVar(&f.prefix, "prefix", "", "copy only keys with this prefix")
	cli.NotFromEnv(cmd, "prefix") // TRIVET_PREFIX may be set for another command, and would silently omit keys here
	flags.BoolVar(&f.ifAbsent, "if-absent", false, "with FILE: do not overwrite existing keys")
	flags.BoolVar(&f.leased, "leased", false, "with FILE: also load keys that had a lease, as permanent keys")
	flags.DurationVar(&f.ttl, "ttl", 0, "with FILE: TTL of the keys that have none in the file")
	flags.BoolVar(&f.dryRun, "dry-run", false, "with FILE: validate it and print the first rows, without contacting the cluster")
	f.rows.add(cmd)
	fileFlags := append([]string{"key", "ttl", "dry-run"}, keyOnlyFlags...)
	for _, name := range fileFlags {
		cli.NotFromEnv(cmd, name) // these flags describe one file, and TRIVET_TTL may be set for another command
	}
	flags.BoolVar(&f.once, "once", false, "copy, verify and exit without following changes")
	flags.BoolVar(&f.merge, "merge", false, "allow a destination that already has keys, and overwrite those with the same name")
	flags.BoolVar(&f.keepRevision, "keep-revision", false, "with --from-etcd: do not advance Trivet's revision or compact its history")
	flags.StringVar(&f.etcdTLS.TrustedCAFile, "etcd-ca", "", "CA certificate file for verifying etcd")
	flags.StringVar(&f.etcdTLS.CertFile, "etcd-cert", "", "client certificate file for etcd")
	flags.StringVar(&f.etcdTLS.KeyFile, "etcd-key", "", "private key file for --etcd-cert")
	flags.StringVar(&f.user, "etcd-user", "", "user name for etcd")
	flags.StringVar(&f.passwordFile, "etcd-password-file", "", "file containing the password of --etcd-user")
	cli.NeedValues(cmd, "prefix", "etcd-ca")
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		switch etcd := len(f.from)+len(f.to) > 0; {
		case etcd && len(args) > 0:
			return cli.Failf(cli.ExitUsage, "FILE cannot be combined with --from-etcd or --to-etcd")
		case etcd && f.ifAbsent:
			return cli.Failf(cli.ExitUsage, "--if-absent requires a FILE: a migration overwrites existing keys with --merge, and otherwise refuses to start")
		case etcd && firstGiven(cmd, fileFlags) != "":
			return cli.Failf(cli.ExitUsage, "--%s requires a FILE", firstGiven(cmd, fileFlags))
		case len(f.from) > 0 && len(f.to) > 0:
			return cli.Failf(cli.ExitUsage, "--from-etcd and --to-etcd are mutually exclusive: one side is always the cluster at --endpoints")
		case len(f.from) == 0 && cli.OnCommandLine(cmd, "keep-revision"):
			return cli.Failf(cli.ExitUsage, "--keep-revision requires --from-etcd")
		case etcd:
			return f.migrate(cmd)
		case len(args) == 0:
			return cli.Failf(cli.ExitUsage, "nothing to load: specify a FILE, - for standard input, --from-etcd URL or --to-etcd URL")
		case cli.OnCommandLine(cmd, "merge") || cli.OnCommandLine(cmd, "once"):
			return cli.Failf(cli.ExitUsage, "--merge and --once require --from-etcd or --to-etcd")
		}
		return f.loadFile(cmd, args[0])
	})
	return cmd
}
