package loadcmd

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
	compare, sync, yes       bool
	expectRows               uint64
	ttl                      time.Duration
	ttlPauses                bool
	rows                     rowFlags
}

// mergesFile reports whether a file may overwrite keys. TRIVET_MERGE may be set for a migration, so it does not count.
func (f *loadFlags) mergesFile(cmd *cobra.Command) bool {
	return f.merge && cli.OnCommandLine(cmd, "merge")
}

// NewLoad returns the load command.
func NewLoad() *cobra.Command {
	f := &loadFlags{}
	cmd := &cobra.Command{
		Use:   "load [FILE | --from-etcd URL]",
		Short: "Import keys or table rows from a file, or migrate keys from or to etcd",
		Long: `Import keys from FILE, or from standard input if FILE is -. The whole input is
validated first. Invalid rows and duplicate keys are reported with their line,
and nothing is loaded unless --skip-bad-rows is set.

A key that already has another value or expiry is reported and left alone, and
the exit status is 1. --merge overwrites such keys, and --if-absent skips them.
An interrupted load is completed by the same command.

With --key, each row of a table becomes a JSON document. The input is CSV with a
header, PostgreSQL's COPY text, JSON Lines or a JSON array. The dialect is
detected and printed, and --format overrides it: tsv has no quotes, spreadsheet
removes the apostrophes that mark text, and mongo converts mongoexport's types.
In the template, {id} stands for the column id, {id:08} pads it with zeros, and
{/address/city} is a nested field. CSV columns are text unless --type is set.

Without --key, the input is either the output of trivet list --json, or CSV with
two columns and an optional header line "key,value". Of the lines that give a
key different values, --merge takes the last, and --if-absent the first.

If the cluster rejects rows, for example because of a unique index or their
size, they are reported, the others are loaded, and the exit status is 1.

The jobs of queues are loaded last, each atomically, so workers may be running.
A job that the cluster already has keeps its state. If new jobs would overtake
those from another cluster, the revision is advanced, as described below.

--compare writes nothing. It lists the missing, changed and extra keys under the
prefix of --key or --prefix, or else the one that the file's keys share. With
--if-absent, it lists only missing keys. The exit status is 0 if it lists none,
1 if it lists any, and higher after an error.

--sync makes the prefix of --key or --prefix equal to the file: it deletes the
extra keys, and writes the missing and changed ones. It first validates the
whole input, prints the counts, and asks for confirmation. With --yes or a pipe,
it deletes keys only with --expect-rows. A key that changes after it was
compared is reported and left alone, and the exit status is then 1.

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
  trivet load users.jsonl --key 'users/{id}' --sync --expect-rows 1952
  trivet load users.jsonl --key 'users/{id}' --compare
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
	flags.BoolVar(&f.ifAbsent, "if-absent", false, "with FILE: skip the keys that already exist")
	flags.BoolVar(&f.leased, "leased", false, "with FILE: load keys that had a lease of unknown duration, as permanent keys")
	flags.DurationVar(&f.ttl, "ttl", 0, "with FILE: TTL of the keys that have none in the file")
	flags.BoolVar(&f.ttlPauses, "ttl-pauses", false, "with FILE: make the TTLs of --ttl and --ttl-column pause during an outage")
	flags.BoolVar(&f.dryRun, "dry-run", false, "with FILE: validate it and print the first rows, without contacting the cluster")
	flags.BoolVar(&f.compare, "compare", false, "with FILE: list its differences from the cluster, and write nothing")
	flags.BoolVar(&f.sync, "sync", false, "with FILE: write only its differences from the cluster, and delete the extra keys under its prefix")
	flags.BoolVar(&f.yes, "yes", false, "with --sync: do not ask for confirmation")
	flags.Uint64Var(&f.expectRows, "expect-rows", 0, "with FILE: write nothing unless it has exactly this `number` of rows, not counting a header")
	f.rows.add(cmd)
	fileFlags := append([]string{"key", "ttl", "ttl-pauses", "dry-run", "compare", "sync", "yes", "expect-rows", "format", "columns", "separator", "encoding", "skip-bad-rows"}, keyOnlyFlags...)
	for _, name := range fileFlags {
		cli.NotFromEnv(cmd, name) // these flags describe one file, and TRIVET_TTL may be set for another command
	}
	flags.BoolVar(&f.once, "once", false, "copy, verify and exit without following changes")
	flags.BoolVar(&f.merge, "merge", false, "allow a destination that already has keys, and overwrite those with the same name")
	flags.BoolVar(&f.keepRevision, "keep-revision", false, "with --from-etcd or jobs from another cluster: do not advance Trivet's revision or compact its history")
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
		case len(f.to) > 0 && cli.OnCommandLine(cmd, "keep-revision"):
			return cli.Failf(cli.ExitUsage, "--keep-revision requires --from-etcd or a FILE")
		case etcd:
			return f.migrate(cmd)
		case len(args) == 0:
			return cli.Failf(cli.ExitUsage, "nothing to load: specify a FILE, - for standard input, --from-etcd URL or --to-etcd URL")
		case cli.OnCommandLine(cmd, "once"):
			return cli.Failf(cli.ExitUsage, "--once requires --from-etcd or --to-etcd")
		case f.mergesFile(cmd) && f.ifAbsent:
			return cli.Failf(cli.ExitUsage, "--merge overwrites existing keys, so it cannot be combined with --if-absent")
		case f.sync && (f.compare || f.dryRun), f.compare && f.dryRun:
			return cli.Failf(cli.ExitUsage, "--sync, --compare and --dry-run are mutually exclusive: --compare alone shows what --sync would change")
		case f.sync && f.ifAbsent:
			return cli.Failf(cli.ExitUsage, "--sync overwrites and deletes keys, so it cannot be combined with --if-absent")
		case f.sync && f.rows.skipBadRows && f.rows.key != "":
			return cli.Failf(cli.ExitUsage, "--sync cannot be combined with --skip-bad-rows, because it would delete the keys of the skipped rows")
		}
		return f.loadFile(cmd, args[0])
	})
	return cmd
}
