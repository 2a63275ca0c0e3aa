package kvcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/prefix"
)

// bulkFlags holds the flags with which patch and delete select the keys under prefixes.
type bulkFlags struct {
	// verb is the command's name, and done its past tense.
	verb, done        string
	prefixes          []string
	nonAtomic, dryRun bool
	where             *connect.WhereFlags
}

func addBulkFlags(cmd *cobra.Command, done string) *bulkFlags {
	b := &bulkFlags{verb: cmd.Name(), done: done, where: connect.AddWhereFlags(cmd)}
	cmd.Flags().StringArrayVar(&b.prefixes, "prefix", nil, b.verb+" all keys with this prefix (repeatable)")
	cmd.Flags().BoolVar(&b.nonAtomic, "non-atomic", false, "with --prefix: "+b.verb+" any number of keys, in batches")
	cmd.Flags().BoolVar(&b.dryRun, "dry-run", false, "with --prefix: count the matching keys, and change nothing")
	cli.KeepWhitespace(cmd, "prefix")
	cli.NotFromEnv(cmd, "non-atomic")
	cli.NotFromEnv(cmd, "dry-run")
	cmd.MarkFlagsMutuallyExclusive("prefix", "if-revision")
	return b
}

func (b *bulkFlags) ranged() bool { return len(b.prefixes) > 0 }

// check refuses the flags that the command would otherwise ignore.
func (b *bulkFlags) check() error {
	switch {
	case b.where.Given() && !b.ranged():
		return cli.Failf(cli.ExitUsage, "--where and --where-time require --prefix; for a condition on one key, use trivet txn")
	case b.where.Given() && !b.nonAtomic:
		return cli.Failf(cli.ExitUsage, "--where and --where-time require --non-atomic, because the documents are %s in batches", b.done)
	case b.nonAtomic && !b.ranged():
		return cli.Failf(cli.ExitUsage, "--non-atomic requires --prefix")
	case b.dryRun && !b.ranged():
		return cli.Failf(cli.ExitUsage, "--dry-run requires --prefix")
	case slices.Contains(b.prefixes, ""):
		return cli.Failf(cli.ExitUsage, "--prefix is empty, which would %s every key", b.verb)
	}
	return nil
}

// bulkCall is PatchAll or DeleteAll.
type bulkCall func(c *client.Client, ctx context.Context, prefix string, opts ...client.BulkOption) (uint64, error)

// run makes the call for each prefix, or counts the matches in a dry run, and prints the result.
func (b *bulkFlags) run(cmd *cobra.Command, f *connect.Flags, call bulkCall) error {
	where, err := b.where.Conditions()
	if err != nil {
		return err
	}
	c, ctx, end, err := f.Open(cmd, !b.dryRun) // batches need failover and a session
	if err != nil {
		return err
	}
	defer end()
	if b.dryRun {
		return b.count(ctx, cmd, f, c, where)
	}
	if err := b.printRevisionBefore(ctx, cmd, c); err != nil {
		return err
	}
	var total uint64
	progress := cli.NewProgress(cmd.ErrOrStderr(), "")
	defer progress.End()
	opts := []client.BulkOption{client.OnProgress(func(changed uint64) { progress.Show("%s %d keys", b.done, total+changed) })}
	if b.where.Given() {
		opts = append(opts, where)
	}
	for _, prefix := range prefix.Disjoint(b.prefixes) {
		changed, err := call(c, ctx, prefix, opts...)
		if err != nil && total > 0 { // the error has the count of its own prefix
			return cli.PartlyDone{Err: err, Done: fmt.Sprintf("another %d were %s under earlier prefixes", total, b.done)}
		} else if err != nil {
			return err
		}
		total += changed
	}
	progress.End()
	return cli.AfterWrite(printChanged(cmd, f, b.done, total, c.Revision()))
}

// printRevisionBefore prints the revision to restore after a mistake. Members log it only for range deletions.
func (b *bulkFlags) printRevisionBefore(ctx context.Context, cmd *cobra.Command, c *client.Client) error {
	switch _, err := c.Count(ctx, client.Prefix(b.prefixes[0])); {
	case err == nil:
		fmt.Fprintf(cmd.ErrOrStderr(), "trivet: the revision before this %s is %d\n", b.verb, c.Revision())
	case !errors.Is(err, client.ErrPermissionDenied): // the change needs the same permission, and reports a lack of it
		return err
	}
	return nil
}

func (b *bulkFlags) count(ctx context.Context, cmd *cobra.Command, f *connect.Flags, c *client.Client, where client.Conditions) (err error) {
	var total uint64
	for _, prefix := range prefix.Disjoint(b.prefixes) {
		n, err := c.Count(ctx, client.Prefix(prefix), where)
		if err != nil {
			return err
		}
		total += n
	}
	if f.JSON {
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "{\"count\":%d}\n", total)
	} else {
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "would %s %s\n", b.verb, cli.Plural(int64(total), "key"))
	}
	return err
}

// printChanged prints how many keys were deleted or patched, as done says.
func printChanged(cmd *cobra.Command, f *connect.Flags, done string, keys, revision uint64) error {
	format := "%s %d at revision %d\n"
	if f.JSON {
		format = "{%q:%d,\"revision\":%d}\n"
	}
	_, err := fmt.Fprintf(cmd.OutOrStdout(), format, done, keys, revision)
	return err
}
