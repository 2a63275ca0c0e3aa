package loadcmd

import (
	"time"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

// loadFlags holds the flags of load.
type loadFlags struct {
	*connect.Flags
	prefix                   string
	merge, keepRevision      bool
	ifAbsent, leased, dryRun bool
	compare, sync, yes       bool
	expectRows               uint64
	ttl                      time.Duration
	ttlPauses                bool
	rows                     rowFlags
}

// NewLoad returns the load command.
func NewLoad() *cobra.Command {
	f := &loadFlags{}
	cmd := &cobra.Command{
		Use:   "load FILE",
		Short: "Import keys or table rows from a file",
		Long: `Import keys from FILE, or from standard input if FILE is -. The whole input is
validated first. Invalid rows and duplicate keys are reported with their line,
and nothing is loaded unless --skip-bad-rows is set.

A key that already has another value, expiry or evictable mark is reported and
left alone, and the exit status is 1. --merge overwrites such keys, and
--if-absent skips them. The same command completes an interrupted load.

With --key, each row of a table becomes a JSON document. The input is CSV with a
header, PostgreSQL's COPY text, JSON Lines or a JSON array. Name it with
--format: tsv has no quotes, spreadsheet removes the apostrophes that mark text,
and mongo converts mongoexport's types. Without the flag, the format is guessed,
and one value that suggests another format, such as NULL, stops the load.
In the template, {id} stands for the column id, {id:08} pads it with zeros, and
{/address/city} is a nested field. CSV columns are text unless --type is set.

Without --key, the input is either the output of trivet list --json, or CSV with
two columns and an optional header line "key,value". Of the lines that give a
key different values, --merge takes the last, and --if-absent the first.

If the cluster rejects rows, for example because of a unique index or their
size, they are reported, the others are loaded, and the exit status is 1.

The jobs of queues are loaded last, each atomically, so workers may be running.
A job that the cluster already has keeps its state. If new jobs would overtake
those from another cluster, the revision is advanced and the history compacted.

--compare writes nothing. It lists the missing, changed and extra keys under the
prefix of --key or --prefix, or else the one that the file's keys share. With
--if-absent, it lists only missing keys. The exit status is 0 if it lists none,
1 if it lists any, and higher after an error.

--sync makes the prefix of --key or --prefix equal to the file: it deletes the
extra keys, and writes the missing and changed ones. It first validates the
whole input, prints the counts, and asks for confirmation. To run it unattended,
pass --yes and --expect-rows. A key that changes after it was compared is
reported and left alone, and the exit status is then 1.`,
		Example: `  trivet load users.csv --format csv --key 'users/{id}' --type age=integer
  trivet load logins.jsonl --format json --key 'logins/{id}' --expiry-column ends
  trivet load users.jsonl --format json --key 'users/{id}' --sync
  trivet load users.jsonl --format json --key 'users/{id}' --compare
  trivet list --json >keys.json && trivet load keys.json
  trivet load settings.csv --format csv --if-absent`,
		Args: cli.TakesNames(0, 1),
	}
	f.Flags = connect.AddConnectionFlags(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.prefix, "prefix", "", "load only keys with this prefix")
	cli.NotFromEnv(cmd, "prefix") // TRIVET_PREFIX may be set for another command, and would silently omit keys here
	flags.BoolVar(&f.merge, "merge", false, "overwrite the keys that already exist")
	flags.BoolVar(&f.ifAbsent, "if-absent", false, "skip the keys that already exist")
	flags.BoolVar(&f.leased, "leased", false, "load keys that had a lease of unknown duration, as permanent keys")
	flags.DurationVar(&f.ttl, "ttl", 0, "TTL of the keys that have none in the file")
	flags.BoolVar(&f.ttlPauses, "ttl-pauses", false, "make the TTLs of --ttl and --ttl-column pause during an outage")
	flags.BoolVar(&f.dryRun, "dry-run", false, "validate it and print the first rows, without contacting the cluster")
	flags.BoolVar(&f.compare, "compare", false, "list its differences from the cluster, and write nothing")
	flags.BoolVar(&f.sync, "sync", false, "write only its differences from the cluster, and delete the extra keys under its prefix")
	flags.BoolVar(&f.yes, "yes", false, "with --sync: do not ask for confirmation; requires --expect-rows")
	flags.Uint64Var(&f.expectRows, "expect-rows", 0, "write nothing unless it has exactly this `number` of rows, not counting a header or blank rows")
	flags.BoolVar(&f.keepRevision, "keep-revision", false, "with jobs from another cluster: do not advance the revision or compact the history")
	f.rows.add(cmd)
	fileFlags := append([]string{"merge", "key", "ttl", "ttl-pauses", "dry-run", "compare", "sync", "yes", "expect-rows", "format", "omit", "columns", "separator", "encoding", "skip-bad-rows"}, keyOnlyFlags...)
	for _, name := range fileFlags {
		cli.NotFromEnv(cmd, name) // these flags describe one file, and TRIVET_TTL or TRIVET_MERGE may be set for another command
	}
	cli.NeedValues(cmd, "prefix")
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) == 0:
			return cli.Failf(cli.ExitUsage, "nothing to load: specify a FILE, or - for standard input")
		case f.merge && f.ifAbsent:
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
