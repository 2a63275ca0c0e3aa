package indexcmd

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/apijson"
	"trivet/internal/units"
)

// New returns the index command.
func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "index COMMAND",
		Short: "Create, query and drop indexes on JSON documents",
		Long: `An index sorts the JSON documents under a key prefix by up to six fields, and
can require their values to be unique. The cluster maintains it on every write.`,
		Example: `  trivet index create email --prefix users/ --field /email:text-fold --unique
  trivet index query email ann@example.com`,
		Args: cli.Takes(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.Failf(cli.ExitUsage, "missing subcommand: %s create, list, status, report, query or drop", cmd.CommandPath())
		},
	}
	cmd.AddCommand(newCreate(), newList(), newStatus(), newReport(), newQuery(), newDrop())
	return cmd
}

// action adds the cluster flags, and makes cmd call run with a client.
func action(cmd *cobra.Command, run func(ctx context.Context, c *client.Client, args []string, asJSON bool) error) *cobra.Command {
	f := connect.AddClusterFlags(cmd)
	f.Logger = slog.New(slog.DiscardHandler) // the commands print their own warnings
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		return run(ctx, c, args, f.JSON)
	})
	return cmd
}

func newList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the indexes",
		Long:    "List the indexes. --json prints one object per line.",
		Example: "  trivet index list",
		Args:    cli.Takes(0, 0),
	}
	return action(cmd, func(ctx context.Context, c *client.Client, _ []string, asJSON bool) error {
		indexes, err := c.Indexes(ctx)
		if err != nil {
			return err
		}
		for _, info := range indexes {
			warnIfAllSkipped(ctx, cmd.ErrOrStderr(), c, info)
		}
		if asJSON {
			for _, info := range indexes {
				if err := printJSON(cmd.OutOrStdout(), info); err != nil {
					return err
				}
			}
			return nil
		}
		table := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "NAME\tPREFIX\tFIELDS\tUNIQUE\tSTATE\tENTRIES\tSKIPPED\tSIZE\tDOCUMENTS")
		for _, i := range indexes {
			fields := fieldsText(i.Fields)
			if i.Strict {
				fields += " (strict)"
			}
			fmt.Fprintf(table, "%s\t%s\t%s\t%t\t%s\t%d\t%d\t%v\t%s\n",
				connect.Printable(i.Name), connect.Printable(i.Prefix), fields, i.Unique, i.State, i.Entries, i.Skipped, units.Size(i.Bytes), coverage(i))
		}
		return table.Flush()
	})
}

func newStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status NAME",
		Short: "Show an index's definition and state",
		Long: `Show an index's definition, build state and size. Skipped documents are invalid,
oversized, or have a field of the wrong type.

The exit status is 1 if the index does not exist.`,
		Example: "  trivet index status email",
		Args:    cli.TakesNames(1, 1),
	}
	return action(cmd, func(ctx context.Context, c *client.Client, args []string, asJSON bool) error {
		i, err := c.Index(ctx, args[0])
		if err != nil {
			return err
		}
		if asJSON {
			return printJSON(cmd.OutOrStdout(), i)
		}
		table := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
		fmt.Fprintf(table, "prefix:\t%s\nfields:\t%s\nunique:\t%t\nstate:\t%s\n", connect.Printable(i.Prefix), fieldsText(i.Fields), i.Unique, i.State)
		if i.Strict {
			fmt.Fprintln(table, "strict:\ttrue")
		}
		if i.State == client.IndexBuilding {
			fmt.Fprintf(table, "scanned:\t%d of %d keys\n", i.Scanned, i.Total)
		}
		if i.Failure != "" {
			fmt.Fprintf(table, "error:\t%s\n", connect.Printable(i.Failure))
		}
		fmt.Fprintf(table, "entries:\t%d\nskipped:\t%d\nsize:\t%v\n", i.Entries, i.Skipped, units.Size(i.Bytes))
		fmt.Fprintf(table, "indexed:\t%s documents\n", coverage(i))
		if hint := reportHint(ctx, c, i); hint != "" {
			fmt.Fprintf(table, "omitted:\t%s\n", hint)
		}
		return table.Flush()
	})
}

func newDrop() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drop NAME",
		Short: "Delete an index",
		Long: `Delete an index. Its documents are not changed.

The exit status is 1 if the index does not exist.`,
		Example: "  trivet index drop email",
		Args:    cli.TakesNames(1, 1),
	}
	return action(cmd, func(ctx context.Context, c *client.Client, args []string, asJSON bool) error {
		dropped, err := c.DropIndex(ctx, args[0])
		switch {
		case err != nil:
			return err
		case !dropped:
			return cli.Failf(cli.ExitNo, "index_not_found: index %q does not exist", args[0])
		case asJSON:
			_, err = fmt.Fprintln(cmd.OutOrStdout(), `{"deleted":true}`)
		default:
			_, err = fmt.Fprintln(cmd.OutOrStdout(), "dropped", connect.Printable(args[0]))
		}
		return cli.AfterWrite(err)
	})
}

// coverage returns how many documents are indexed, such as "3 of 140".
func coverage(i client.IndexInfo) string {
	if i.Total == 0 {
		return fmt.Sprint(i.Documents)
	}
	return fmt.Sprintf("%d of %d", i.Documents, i.Total)
}

// fieldsText formats fields in the syntax of --field, followed by their options.
func fieldsText(fields []client.IndexField) string {
	var texts []string
	for _, f := range fields {
		text := f.Field + ":" + string(f.Type)
		if f.FoldASCII {
			text = f.Field + ":" + textFold
		}
		if f.Each {
			text += "(each)"
		}
		if f.Default != nil {
			text += fmt.Sprintf("(default=%v)", f.Default)
		}
		texts = append(texts, connect.Printable(text))
	}
	return strings.Join(texts, " ")
}

// printJSON prints an index in the format of the HTTP API.
func printJSON(out io.Writer, i client.IndexInfo) error {
	doc := apijson.Index{
		Name: i.Name, State: string(i.State), Scanned: apijson.UnlessZero(i.Scanned), Error: apijson.UnlessZero(i.Failure),
		Entries: i.Entries, Skipped: i.Skipped, Bytes: i.Bytes, Documents: i.Documents, Total: i.Total,
	}
	doc.Prefix, doc.Prefix64 = apijson.Split(i.Prefix)
	doc.Unique, doc.Strict = i.Unique, apijson.UnlessZero(i.Strict)
	for _, f := range i.Fields {
		var defaultJSON bytes.Buffer
		if f.Default != nil {
			_ = connect.NewJSON(&defaultJSON).Encode(f.Default) // a string, json.Number or bool always encodes
		}
		doc.Fields = append(doc.Fields, apijson.NewIndexField(f.Field, string(f.Type), f.FoldASCII, defaultJSON.Bytes(), f.Each))
	}
	return apijson.Write(out, doc)
}
