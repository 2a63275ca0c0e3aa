package indexcmd

import (
	"bufio"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/jsonobj"
	"trivet/internal/jsondoc"
	"trivet/internal/units"
)

func newQuery() *cobra.Command {
	var q client.Query
	cmd := &cobra.Command{
		Use:   "query NAME [VALUE...]",
		Short: "List documents by their indexed fields",
		Long: `List the documents that meet the conditions, in index order. The output is that
of trivet list.

` + connect.WhereHelp + `

Conditions narrow the part of the index that is read if they are == on its
leading fields, then one in, then bounds or prefix on the next field. Any other
is a filter, which is tested on each document and rules out --offset.

Instead of --where, VALUEs give the leading fields by position, --in the next
one, and --start, --start-after, --end, --end-at and --prefix the one after.

If --limit cuts the results short, the --after token for the next page is
printed to standard error. It never expires.

The exit status is 1 if the index does not exist or is not ready.`,
		Example: `  trivet index query email --where '/email == "ann@example.com"'
  trivet index query price --where '/shelf == "books"' --where '/price < 20'
  trivet index query price --where '/shelf in ["books","games"]' --count
  trivet index query sales --where-time '/created >= "2030-05-01"'`,
		Args: cli.Takes(1, 5),
	}
	in := cmd.Flags().StringArray("in", nil, "accepted value of the next field (repeat for up to 1000)")
	cmd.Flags().IntVar(&q.Offset, "offset", 0, "number of documents to skip")
	cmd.Flags().BoolVar(&q.Count, "count", false, "print only the number of all matches")
	bounds := []struct {
		flag, usage string
		value       *any
	}{
		{"start", "lowest value of the next field, inclusive", &q.Start},
		{"start-after", "lowest value of the next field, exclusive", &q.StartAfter},
		{"end", "highest value of the next field, exclusive", &q.End},
		{"end-at", "highest value of the next field, inclusive", &q.EndAt},
	}
	for _, b := range bounds {
		cmd.Flags().String(b.flag, "", b.usage)
		cli.NotFromEnv(cmd, b.flag)
	}
	cmd.Flags().StringVar(&q.Prefix, "prefix", "", "beginning of the next field, which must be a text")
	cmd.Flags().BoolVar(&q.Reverse, "reverse", false, "list in descending order")
	cmd.Flags().IntVar(&q.Limit, "limit", 0, "maximum number of documents (default: all)")
	cmd.Flags().StringVar(&q.After, "after", "", "continue with the token of an earlier page")
	keysOnly := cmd.Flags().Bool("keys-only", false, "omit values")
	for _, name := range []string{"prefix", "after", "in", "offset", "count"} {
		cli.NotFromEnv(cmd, name)
	}
	where := connect.AddWhereFlags(cmd)
	read := connect.AddReadFlags(cmd)
	return action(cmd, func(ctx context.Context, c *client.Client, args []string, asJSON bool) error {
		freshness, err := read.Freshness(cmd)
		if err != nil {
			return err
		}
		if cmd.Flags().Changed("limit") && q.Limit < 1 {
			return cli.Failf(cli.ExitUsage, "--limit must be at least 1")
		}
		if q.Where, err = where.Conditions(); err != nil {
			return err
		}
		index, err := c.Index(ctx, args[0], freshness...)
		if err != nil {
			return err
		}
		warnIfAllSkipped(ctx, cmd.ErrOrStderr(), c, index)
		for _, text := range args[1:] {
			value, err := valueOf(index.Fields, len(q.Equal), text)
			if err != nil {
				return err
			}
			q.Equal = append(q.Equal, value)
		}
		var accepted []any
		for _, text := range *in {
			value, err := valueOf(index.Fields, len(q.Equal), text)
			if err != nil {
				return err
			}
			accepted = append(accepted, value)
		}
		bounded := len(q.Equal)
		if len(accepted) > 0 {
			q.In, bounded = client.AnyOf(accepted), bounded+1
		}
		for _, b := range bounds {
			if f := cmd.Flags().Lookup(b.flag); f.Changed {
				if *b.value, err = valueOf(index.Fields, bounded, f.Value.String()); err != nil {
					return err
				}
			}
		}
		if q.Count {
			q.Limit = 1
			page, err := c.QueryPage(ctx, index.Name, q, freshness...)
			if err == nil && asJSON {
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "{\"count\":%d}\n", page.Count)
			} else if err == nil {
				_, err = fmt.Fprintln(cmd.OutOrStdout(), page.Count)
			}
			return err
		}
		out := bufio.NewWriterSize(cmd.OutOrStdout(), 64<<10) // Flush reports any error
		for {
			page, err := c.QueryPage(ctx, index.Name, q, freshness...)
			if err != nil {
				return err
			}
			for _, it := range page.Items {
				if *keysOnly {
					it.Value = nil
				}
				_ = connect.PrintListed(out, it, asJSON)
			}
			if err := out.Flush(); err != nil || page.Next == "" {
				return err
			}
			if q.Limit > 0 && len(page.Items) >= q.Limit {
				fmt.Fprintln(cmd.ErrOrStderr(), "trivet: more results follow: continue with --after", page.Next)
				return nil
			}
			q.After, q.Offset, q.Limit = page.Next, 0, max(q.Limit-len(page.Items), 0)
		}
	})
}

// valueOf converts an argument to the JSON value for a field. The member validates decimals and times.
func valueOf(fields []client.IndexField, field int, text string) (any, error) {
	if field >= len(fields) {
		return nil, cli.Failf(cli.ExitUsage, "no field is left for the value %q: the index has %s", text, fieldsText(fields))
	}
	switch f := fields[field]; f.Type {
	case client.IndexText, "":
		return text, nil
	case client.IndexBoolean:
		b, err := strconv.ParseBool(strings.TrimSpace(text))
		if err != nil {
			return nil, cli.Failf(cli.ExitUsage, "field %s is a boolean, but %q is not true or false", f.Field, text)
		}
		return b, nil
	case client.IndexTime:
		// Normalize only the times that a member would not accept, because the exact text of a default is part
		// of the index's definition.
		t, _, err := units.ParseTime(text, units.TimeOptions{DateZone: time.UTC})
		if text = strings.TrimSpace(text); err == nil && text != t.Format(time.DateOnly) {
			if _, accepted := jsondoc.AppendTime(nil, jsonobj.AppendString(nil, text)); !accepted {
				return t.UTC().Format(time.RFC3339Nano), nil
			}
		}
	}
	return strings.TrimSpace(text), nil
}
