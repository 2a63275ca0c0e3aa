package kvcmd

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/prefix"
)

// NewDelete returns the delete command.
func NewDelete() *cobra.Command {
	var ifRevision uint64
	cmd := &cobra.Command{
		Use:   "delete (KEY | --prefix P...)",
		Short: "Delete a key, or all keys with a prefix",
		Long: `Delete a key, or atomically delete up to 100,000 keys with a prefix. Repeat
--prefix to delete several prefixes at one revision.

--non-atomic deletes any number of keys in small batches, which other writes do
not have to wait long for. Keys that are written meanwhile may remain. If it is
interrupted, run it again. With --where, it deletes only the documents that
still match at the time of their batch. --dry-run counts the keys instead.

` + connect.WhereHelp + `

The exit status is 1 if the key does not exist, or if --if-revision or --guard
fails. A prefix that matches no keys is not an error.`,
		Example: `  trivet delete greeting
  trivet delete greeting --if-revision 7
  trivet delete --prefix carts/
  trivet delete --prefix tickets/acme/ --prefix comments/acme/
  trivet delete --prefix events/2025/ --non-atomic
  trivet delete --prefix scans/ --non-atomic --where-time '/at < "2030-01-01"'`,
		Args: cli.Takes(0, 1),
	}
	cmd.Flags().Uint64Var(&ifRevision, "if-revision", 0, "delete only if this is still the key's mod_revision")
	bulk := addBulkFlags(cmd, "deleted")
	guard := connect.AddGuardFlag(cmd)
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		if err := bulk.check(); err != nil {
			return err
		}
		ranged := bulk.ranged()
		switch {
		case ranged == (len(args) == 1):
			return cli.Failf(cli.ExitUsage, "specify either a KEY or --prefix: %s", cmd.UseLine())
		case cmd.Flags().Changed("if-revision") && ifRevision == 0:
			return cli.Failf(cli.ExitUsage, "--if-revision must be at least 1: trivet get -v shows the key's mod_revision")
		}
		guards, err := guard.Options()
		if err != nil {
			return err
		}
		if bulk.where.Given() && len(guards) > 0 {
			return cli.Failf(cli.ExitUsage, "--guard cannot be combined with --where or --where-time")
		}
		if bulk.where.Given() || bulk.dryRun {
			return bulk.run(cmd, f, (*client.Client).DeleteAll)
		}
		identity := connect.WithNewIdentity()
		options, ranging, committing := []client.DeleteOption{identity}, []client.WriteOption{}, []client.TxnOption{identity}
		for _, g := range guards {
			options, ranging, committing = append(options, g), append(ranging, g), append(committing, g)
		}
		if cmd.Flags().Changed("if-revision") {
			options = append(options, client.IfRevision(ifRevision))
		}
		c, ctx, end, err := f.Open(cmd, bulk.nonAtomic) // batches need failover and a session
		if err != nil {
			return err
		}
		defer end()
		var r client.DeleteResult
		switch prefixes := prefix.Disjoint(bulk.prefixes); {
		case bulk.nonAtomic:
			for _, prefix := range prefixes {
				part, err := deleteInBatches(ctx, c, prefix, ranging, cli.NewProgress(cmd.ErrOrStderr(), ""))
				r.Deleted, r.Revision = r.Deleted+part.Deleted, part.Revision
				if err != nil {
					return cli.PartlyDone{Err: err, Done: fmt.Sprintf("at least %d keys were deleted; the same command deletes the rest", r.Deleted)}
				}
			}
		case len(prefixes) > 1:
			r, err = deletePrefixes(ctx, c, prefixes, committing)
		case ranged:
			r, err = c.DeleteRange(ctx, client.Prefix(prefixes[0]), append(ranging, identity)...)
		default:
			r, err = c.Delete(ctx, args[0], options...)
		}
		if ranged && errors.Is(err, client.ErrTooLarge) {
			return cli.PartlyDone{Err: err, Done: "--non-atomic deletes any number of keys"}
		}
		if err != nil {
			return err
		}
		if f.JSON || ranged || r.Deleted > 0 {
			err = printChanged(cmd, f, bulk.done, r.Deleted, r.Revision)
		}
		if err != nil {
			return cli.AfterWrite(err)
		}
		if !ranged && r.Deleted == 0 {
			return cli.Failf(cli.ExitNo, "delete %q: key_not_found: there is no such key", args[0])
		}
		return nil
	})
	return cmd
}

// deletePrefixes deletes disjoint prefixes in one transaction.
func deletePrefixes(ctx context.Context, c *client.Client, prefixes []string, options []client.TxnOption) (client.DeleteResult, error) {
	txn := c.Txn()
	for _, prefix := range prefixes {
		txn.Then(client.OpDeleteRange(client.Prefix(prefix)))
	}
	committed, err := txn.Commit(ctx, options...)
	done := client.DeleteResult{Revision: committed.Revision}
	for _, result := range committed.Results {
		done.Deleted += result.Delete.Deleted
	}
	return done, err
}

const deleteBatchKeys = 500

// deleteInBatches deletes consecutive ranges, each with one write. It stops at the key that was last when it began, so
// that a writer who appends keys cannot keep it running.
func deleteInBatches(ctx context.Context, c *client.Client, prefix string, guards []client.WriteOption, progress *cli.Progress) (done client.DeleteResult, err error) {
	defer progress.End()
	total, err := c.Count(ctx, client.Prefix(prefix))
	if err != nil {
		return done, err
	}
	end, err := endOfList(c.List(ctx, client.Prefix(prefix), client.KeysOnly(), client.Reverse(), client.Limit(1)))
	if err != nil {
		return done, err
	}
	done.Revision = c.Revision()
	for start := prefix; start < end; {
		next, err := endOfList(c.List(ctx, client.Between(start, end), client.KeysOnly(), client.Limit(deleteBatchKeys)))
		if err != nil || next == "" {
			return done, err
		}
		r, err := c.DeleteRange(ctx, client.Between(start, next), guards...)
		if err != nil {
			return done, err
		}
		start, done.Deleted, done.Revision = next, done.Deleted+r.Deleted, r.Revision
		progress.Show("deleted %d of %d keys", done.Deleted, total)
	}
	return done, nil
}

// endOfList returns the successor of the last listed key, or "" for an empty list.
func endOfList(items iter.Seq2[client.Item, error]) (end string, _ error) {
	for item, err := range items {
		if err != nil {
			return "", err
		}
		end = item.Key + "\x00"
	}
	return end, nil
}
