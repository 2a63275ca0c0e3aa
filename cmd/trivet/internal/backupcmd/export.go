package backupcmd

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/cmd/trivet/internal/rowfile"
)

var exportFormats = map[string]rowfile.Format{"jsonl": rowfile.JSONLines, "csv": rowfile.SpreadsheetCSV, "raw-csv": rowfile.RawCSV}

// NewExport returns the export command.
func NewExport() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export PREFIX",
		Short: "Write the documents under a prefix as table rows, in JSON Lines or CSV",
		Long: `Write the documents under a prefix to standard output, one row each, all at one
revision. Numbers keep every digit. A row also has trivet_key, trivet_expires_at
if the key expires, and trivet_value if its value is not a JSON object.
trivet load --key '{trivet_key}' restores all three.

The format csv is for spreadsheets: an apostrophe precedes text that would turn
into a formula, number or date, and numbers of more than 15 digits. Use raw-csv
for a database or a program.

The output is complete only if the exit status is 0.`,
		Example: `  trivet export users/ >users.jsonl
  trivet export users/ --format csv >users.csv
  trivet export users/ --format raw-csv --columns id,email >users.csv`,
		Args: cli.Takes(1, 1),
	}
	format := cli.ChoiceFlag(cmd, "format", "output format", "jsonl", "csv", "raw-csv")
	columns := cmd.Flags().StringSlice("columns", nil, "`names` of the columns to write, in order (default: all)")
	cli.NotFromEnv(cmd, "columns")
	f := connect.AddConnectionFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		if _, err := c.Count(ctx, client.Prefix(args[0])); err != nil { // the client explains connection errors best
			return err
		}
		e := export{
			source: connect.Stream{Credentials: f.Credentials, Endpoints: f.Endpoints, Timeout: f.Timeout, Prefix: args[0]},
			w:      rowfile.Writer{Out: bufio.NewWriterSize(cmd.OutOrStdout(), 64<<10), Format: exportFormats[format.Value], Selected: len(*columns) > 0},
			log:    loadLog{out: cmd.ErrOrStderr(), progress: cli.NewProgress(cmd.ErrOrStderr(), "")},
		}
		if cli.TerminalOf(cmd.OutOrStdout()) != nil {
			e.log.progress = cli.NewProgress(io.Discard, "")
		}
		defer e.log.progress.End()
		if err := e.findColumns(ctx, trimAll(*columns)); err != nil {
			return cli.PartlyDone{Err: err, Done: "nothing was exported"}
		}
		return e.run(ctx)
	})
	return cmd
}

type export struct {
	source connect.Stream // each pass reads a copy
	w      rowfile.Writer
	log    loadLog
	// needsExpiry reports whether the output includes expiry times.
	needsExpiry bool
}

// findColumns uses the selected columns. Without any, CSV takes an extra pass to find them.
func (e *export) findColumns(ctx context.Context, selected []string) error {
	e.needsExpiry = !e.w.Selected || slices.Contains(selected, rowfile.ExpiresColumn)
	scan := !e.w.Selected && e.w.Format != rowfile.JSONLines
	if scan {
		selected = []string{rowfile.KeyColumn}
	}
	for _, name := range selected {
		if err := e.w.Columns.Add(name); err != nil {
			return err
		}
	}
	if !scan {
		return nil
	}
	_, err := e.pass(ctx, "found the columns of", func(p kvfile.Pair) error {
		for _, field := range rowfile.Fields(p) {
			if err := e.w.Columns.Add(field.Name); err != nil {
				return err
			}
		}
		return nil
	})
	return err
}

func (e *export) run(ctx context.Context) error {
	if err := e.w.Begin(); err != nil {
		return err
	}
	s, err := e.pass(ctx, "exported", func(p kvfile.Pair) error { return e.w.Write(rowfile.Fields(p)) })
	if flushErr := e.w.Out.Flush(); err == nil {
		err = flushErr
	}
	if err != nil {
		return cli.PartlyDone{Err: err, Done: fmt.Sprintf("the output is incomplete, with at most %d of %d rows: export again", s.Done, s.Total)}
	}
	if unused := e.w.Unused(); e.w.Selected && s.Total > 0 && len(unused) > 0 {
		e.log.printf("warning: no document has the columns %q", unused)
	}
	if e.w.Marked > 0 {
		e.log.printf("marked %s as text with an apostrophe; use --format raw-csv for a database", plural(e.w.Marked, "cell"))
	}
	e.log.printf("exported %s at revision %d", plural(int64(s.Done), "row"), s.Revision)
	return nil
}

func (e *export) pass(ctx context.Context, verb string, visit func(kvfile.Pair) error) (connect.Stream, error) {
	s := e.source
	err := s.Each(ctx, func(it connect.StreamedItem) error {
		switch {
		case it.Key == nil:
			return fmt.Errorf("the key %.200q is not UTF-8: trivet list --json writes binary data", it.Key64)
		case it.Value == nil:
			return fmt.Errorf("the value of %.200q is not UTF-8: trivet list --json writes binary data", *it.Key)
		case it.Lease != 0 && it.ExpiresAt.IsZero() && e.needsExpiry:
			return fmt.Errorf("the expiry time of %.200q is unknown, because it changed during an interruption or the member is too old: --columns can leave it out", *it.Key)
		}
		e.log.progress.Show("%s %d of %d keys", verb, s.Done, s.Total)
		return visit(kvfile.Pair{Key: []byte(*it.Key), Value: []byte(*it.Value), ExpiresAt: it.ExpiresAt})
	})
	return s, err
}
