package kvcmd

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"iter"
	"math"
	"strconv"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

// NewList returns the list command.
func NewList() *cobra.Command {
	var limit int
	var keysOnly, count, reverse bool
	var revision uint64
	var prefix, after string
	cmd := &cobra.Command{
		Use:   "list [PREFIX]",
		Short: "List keys and values",
		Long: `List all keys, or those with a prefix, in byte order at a single revision. Each
line has a key and its value, separated by a tab. Unprintable text is quoted as
a Go string. --json prints one item per line, with metadata.

Results are streamed, so there is no limit on their size. To write documents as
the rows of a table, use trivet export.

--after continues behind a key, and reads each page at the current revision. Use
it to page through a list or resume one. --after "" lists everything that way,
for a reader that may pause for longer than the history is retained.

` + connect.WhereHelp,
		Example: `  trivet list carts/
  trivet list --keys-only --limit 10
  trivet list carts/ --after carts/7 --limit 50
  trivet list carts/ --count
  trivet list parcels/ --where '/depot == "oslo"' --where '/carrier is_null'
  trivet list --json | jq -r .key`,
		Args: cli.Takes(0, 1),
	}
	cmd.Flags().StringVar(&prefix, "prefix", "", "alternative to the PREFIX argument")
	cli.NotFromEnv(cmd, "prefix") // TRIVET_PREFIX may be set for another command, and would hide keys here
	cmd.Flags().StringVar(&after, "after", "", "list only the keys after this one")
	cli.NotFromEnv(cmd, "after")
	cmd.Flags().IntVar(&limit, "limit", 0, "maximum number of keys (default: all)")
	cmd.Flags().BoolVar(&keysOnly, "keys-only", false, "omit values")
	cmd.Flags().BoolVar(&reverse, "reverse", false, "list from the last key to the first")
	cli.NotFromEnv(cmd, "reverse")
	cmd.Flags().BoolVar(&count, "count", false, "print only the number of keys")
	cmd.Flags().Uint64Var(&revision, "revision", 0, "list the state as of this revision")
	cmd.MarkFlagsMutuallyExclusive("count", "limit")
	cmd.MarkFlagsMutuallyExclusive("count", "keys-only")
	cmd.MarkFlagsMutuallyExclusive("count", "after")
	whereFlags := connect.AddWhereFlags(cmd)
	read := connect.AddReadFlags(cmd)
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		freshness, err := read.Freshness(cmd)
		if err != nil {
			return err
		}
		where, err := whereFlags.Conditions()
		if err != nil {
			return err
		}
		listing, counting := []client.ListOption{where}, []client.CountOption{where}
		for _, o := range freshness {
			listing, counting = append(listing, o), append(counting, o)
		}
		if cmd.Flags().Changed("revision") {
			if revision == 0 {
				return connect.ErrRevisionZero
			}
			at := client.AtRevision(revision)
			listing, counting = append(listing, at), append(counting, at)
		}
		if cmd.Flags().Changed("limit") {
			if limit < 1 {
				return cli.Failf(cli.ExitUsage, "--limit must be at least 1")
			}
			listing = append(listing, client.Limit(limit))
		}
		if cmd.Flags().Changed("after") {
			listing = append(listing, client.After(after))
		}
		if reverse {
			listing = append(listing, client.Reverse())
		}
		if keysOnly {
			listing = append(listing, client.KeysOnly())
		}
		if len(args) == 1 {
			if prefix != "" {
				return cli.Failf(cli.ExitUsage, "a PREFIX and --prefix are mutually exclusive")
			}
			prefix = args[0]
		}
		keys := client.All()
		if prefix != "" {
			keys = client.Prefix(prefix)
		}
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()

		out := bufio.NewWriterSize(cmd.OutOrStdout(), 64<<10)
		if count {
			n, err := c.Count(ctx, keys, counting...)
			if err != nil {
				return err
			}
			if f.JSON {
				fmt.Fprintf(out, "{\"count\":%d}\n", n)
			} else {
				fmt.Fprintln(out, n)
			}
			return out.Flush()
		}
		shown := cli.NewProgress(cmd.ErrOrStderr(), "")
		if cli.TerminalOf(cmd.OutOrStdout()) != nil {
			shown = cli.NewProgress(io.Discard, "") // the listing itself shows progress
		}
		defer shown.End()
		listed := 0
		advance := func() {
			if listed++; listed%1000 == 0 {
				shown.Show("listed %d keys", listed)
			}
		}
		show := func(item client.Item) error {
			advance()
			return connect.PrintListed(out, item, f.JSON)
		}
		if cmd.Flags().Changed("after") || whereFlags.Given() { // a Stream needs the number of its items in advance
			err = each(c.List(ctx, keys, listing...), show)
		} else {
			// Ask the client first, because its errors name the range, which those of a stream do not.
			for _, err := range c.List(ctx, keys, append(listing, client.Limit(1), client.KeysOnly())...) {
				if err != nil {
					return err
				}
			}
			s := connect.Stream{Client: c, At: revision, Query: read.Query(cmd)}
			s.Query.Set("prefix", prefix)
			s.Query.Set("keys_only", strconv.FormatBool(keysOnly))
			s.Query.Set("reverse", strconv.FormatBool(reverse))
			if limit > 0 {
				s.Query.Set("limit", strconv.Itoa(min(limit, math.MaxInt32)))
			}
			lines := connect.NewJSON(out)
			err = s.Each(ctx, func(it connect.StreamedItem) error {
				if !f.JSON {
					return show(it.Item())
				}
				advance()
				return lines.Encode(new(it.ItemJSON))
			})
		}
		return cmp.Or(err, out.Flush()) // the items before an error are valid
	})
	return cmd
}

// each calls visit for the items of a list, and stops at the first error.
func each(items iter.Seq2[client.Item, error], visit func(client.Item) error) error {
	for item, err := range items {
		if err == nil {
			err = visit(item)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
