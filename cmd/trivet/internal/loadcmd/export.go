package loadcmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/cmd/trivet/internal/loadcmd/rowfile"
)

var exportFormats = map[string]rowfile.Format{"jsonl": rowfile.JSONLines, "csv": rowfile.SpreadsheetCSV, "raw-csv": rowfile.RawCSV}

// NewExport returns the export command.
func NewExport() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export PREFIX...",
		Short: "Write the documents under a prefix as table rows, in JSON Lines or CSV",
		Long: `Write the documents under the prefixes to standard output, one row each, at one
revision. Numbers keep every digit. A row also has trivet_key, trivet_expires_at
if the key expires, trivet_ttl if touch can renew it, trivet_evictable if it is
evictable, and trivet_value if its value is not a JSON object. A binary key or
value is in trivet_key64 or trivet_value64, as base64. To restore them, run
trivet load --key '{trivet_key}' with --format json, csv or raw-csv. CSV columns
load as text unless you pass --type.
--columns can name nested fields, such as /address/city.

The format csv is for spreadsheets: an apostrophe precedes text that would turn
into a formula, number or date, and integers of more than 15 digits. Without
--columns, the first name in the header then has one too, so that trivet load
removes them even after a spreadsheet has saved the file. Use raw-csv for a
database or a program.

The history does not keep a TTL or expiry time that has ended or been replaced.
With --revision, such keys are left out and counted, except that the key of a
job fails the export.

The output is complete only if the exit status is 0.`,
		Example: `  trivet export users/ >users.jsonl
  trivet export users/ --format csv >users.csv
  trivet export users/ --format raw-csv --columns id,email >users.csv
  trivet export tickets/acme/ comments/acme/ >acme.jsonl`,
		Args: cli.Takes(1, math.MaxInt),
	}
	format := cli.ChoiceFlag(cmd, "format", "output format", "jsonl", "csv", "raw-csv")
	columns := cmd.Flags().StringSlice("columns", nil, "`names` of the columns to write, in order (default: all)")
	cli.NotFromEnv(cmd, "columns")
	revision := cmd.Flags().Uint64("revision", 0, "export the state as of this revision")
	cli.NotFromEnv(cmd, "revision")
	leased := cmd.Flags().Bool("leased", false, "with --revision: export keys whose expiry is no longer known, as permanent keys")
	cli.NotFromEnv(cmd, "leased")
	f := connect.AddConnectionFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("revision") && *revision == 0 {
			return connect.ErrRevisionZero
		}
		if len(args) > 1 && slices.Contains(args, "") {
			return cli.Failf(cli.ExitUsage, "one of the prefixes is empty, which would export every key")
		}
		c, ctx, end, err := f.Open(cmd, false)
		if err != nil {
			return err
		}
		defer end()
		var at []client.CountOption
		if *revision != 0 {
			at = append(at, client.AtRevision(*revision))
		}
		// Count first, to find a prefix that matches nothing.
		for _, prefix := range args {
			switch keys, err := c.Count(ctx, client.Prefix(prefix), at...); {
			case err != nil:
				return err
			case keys == 0 && strings.Contains(prefix, "*"):
				return cli.Failf(cli.ExitUsage, "no key begins with %q: pass a plain prefix such as users/, not a pattern with *", prefix)
			case keys == 0 && len(args) > 1:
				fmt.Fprintf(cmd.ErrOrStderr(), "trivet: no key begins with %q\n", prefix)
			}
		}
		e := export{
			source: connect.Stream{Client: c, Prefix: args[0], At: *revision},
			w:      rowfile.Writer{Out: bufio.NewWriterSize(cmd.OutOrStdout(), 64<<10), Format: exportFormats[format.Value], Selected: len(*columns) > 0},
			leased: *leased,
			log:    loadLog{out: cmd.ErrOrStderr(), progress: cli.NewProgress(cmd.ErrOrStderr(), "")},
		}
		if len(args) > 1 {
			e.source.Query = url.Values{"prefixes": args}
		}
		if cli.TerminalOf(cmd.OutOrStdout()) != nil {
			e.log.progress = cli.NewProgress(io.Discard, "")
		}
		defer e.log.progress.End()
		defer func() {
			if e.drafts != nil {
				e.drafts.close()
			}
		}()
		if err := e.findColumns(ctx, trimAll(*columns)); err != nil {
			return cli.PartlyDone{Err: err, Done: "nothing was exported"}
		}
		return e.run(ctx)
	})
	return cmd
}

type export struct {
	source connect.Stream // each pass uses its own copy
	w      rowfile.Writer
	log    loadLog
	// leased exports the keys of an earlier revision whose expiry is no longer known, as permanent keys.
	leased bool
	// undated counts those keys in the latest pass, whether or not they were exported.
	undated int64
	// drafts has the rows that findColumns has formatted, and scanned is the stream that it has read.
	drafts  *spool
	scanned connect.Stream
}

// findColumns sets the output columns to the selected ones. If none are selected, a CSV export must read all
// keys to find the columns, and to learn whether any cell needs an apostrophe, which the header must then announce.
func (e *export) findColumns(ctx context.Context, selected []string) (err error) {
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
	e.drafts = newOptionalSpool(maxOptionalBytes)
	var draft []byte
	e.scanned, err = e.pass(ctx, "scanned", func(p kvfile.Pair) (err error) {
		draft, err = e.w.AppendDraft(draft[:0], e.w.Fields(p))
		_, _ = e.drafts.add(draft) // writeRows reads the keys again after a failure
		return err
	})
	if err != nil {
		return err
	}
	return e.w.EndDrafts()
}

// writeRows writes the drafts if they were kept, and otherwise reads the keys.
func (e *export) writeRows(ctx context.Context) (connect.Stream, error) {
	if e.drafts == nil || e.drafts.flush() != nil {
		e.w.Marked, e.w.Inexact = 0, 0
		return e.pass(ctx, "exported", func(p kvfile.Pair) error { return e.w.Write(e.w.Fields(p)) })
	}
	s := e.scanned
	s.Done = 0
	err := e.drafts.each(func(draft []byte) error {
		e.log.progress.Show("exported %d of %d keys", s.Done, s.Total)
		if err := cmp.Or(context.Cause(ctx), e.w.WriteDraft(draft)); err != nil {
			return err
		}
		s.Done++
		return nil
	})
	return s, err
}

func (e *export) run(ctx context.Context) error {
	if err := e.w.Begin(); err != nil {
		return err
	}
	s, err := e.writeRows(ctx)
	if flushErr := e.w.Out.Flush(); err == nil {
		err = flushErr
	}
	if err != nil {
		return cli.PartlyDone{Err: err, Done: fmt.Sprintf("the output is incomplete, with at most %d of %d rows", s.Done, s.Total)}
	}
	if unused := e.w.Unused(); e.w.Selected && s.Total > 0 && len(unused) > 0 {
		e.log.printf("warning: no document has the columns %q", unused)
	}
	if e.undated > 0 && e.leased {
		e.log.printf("left out the expiry time of %s that expired or changed after that revision", cli.Plural(e.undated, "key"))
	} else if e.undated > 0 {
		e.log.printf("warning: left out %s whose expiry is not in the history: use trivet restore --prefix with a backup, or --leased to export such keys as permanent ones", cli.Plural(e.undated, "expiring key"))
	}
	if e.w.Marked > 0 {
		e.log.printf("marked %s as text with an apostrophe; use --format raw-csv for a database", cli.Plural(e.w.Marked, "cell"))
	}
	if e.w.Marked > 0 && e.w.Selected {
		e.log.printf("after a spreadsheet has saved this file, load it with --format spreadsheet")
	} else if e.w.Marked > 0 && !e.w.MarkHeader {
		e.log.printf("warning: those cells were written during the export, so load this file with --format spreadsheet")
	}
	if e.w.Inexact > 0 {
		e.log.printf("a spreadsheet will round %s to 15 digits; use --format raw-csv to keep every digit", cli.Plural(e.w.Inexact, "fraction"))
	}
	e.log.printf("exported %s at revision %d", cli.Plural(int64(s.Done), "row"), s.Revision)
	return nil
}

// pass calls visit for each key to export, in order. In the stream that it returns, Done and Total omit the keys that
// were left out.
func (e *export) pass(ctx context.Context, verb string, visit func(kvfile.Pair) error) (connect.Stream, error) {
	s, leftOut := e.source, uint64(0)
	e.undated = 0
	needsExpiry := !e.w.Selected || e.w.Columns.Has(rowfile.ExpiresColumn) || e.w.Columns.Has(rowfile.TTLColumn)
	err := s.Each(ctx, func(it connect.StreamedItem) (err error) {
		e.log.progress.Show("%s %d of %d keys", verb, s.Done, s.Total)
		p := kvfile.Pair{Key: bytesOf(it.Key, it.Key64), Value: bytesOf(it.Value, it.Value64), ExpiresAt: it.ExpiresAt, Evictable: it.Evictable}
		switch {
		case !needsExpiry || it.Lease == 0:
		case it.TTL != "":
			p.RealTime = !it.Deadline.IsZero()
			if p.TTL, err = time.ParseDuration(it.TTL); err != nil {
				return fmt.Errorf("the TTL of %.200q: %w", p.Key, err)
			}
		case s.At == 0:
			return fmt.Errorf("the export was interrupted and resumed from the history, which lacks the expiry of %.200q: repeat the export", p.Key)
		case e.leased:
			e.undated++
		case isJobKey(p.Key):
			return fmt.Errorf("the history lacks the expiry of %.200q, without which its job would lose its state: use trivet restore --prefix with a backup", p.Key)
		default:
			e.undated++
			leftOut++
			return nil
		}
		switch {
		case !e.w.Selected:
		case it.Key == nil && !e.w.Columns.Has(rowfile.Key64Column):
			return fmt.Errorf("the key %.200q is not UTF-8: add %s to --columns", p.Key, rowfile.Key64Column)
		case it.Value == nil && !e.w.Columns.Has(rowfile.Value64Column):
			return fmt.Errorf("the value of %.200q is not UTF-8: add %s to --columns", p.Key, rowfile.Value64Column)
		}
		return visit(p)
	})
	switch {
	case s.Query == nil:
	case errors.Is(err, client.ErrBadRequest):
		err = fmt.Errorf("%w: to export several prefixes, finish the upgrade, or pass only upgraded members in --endpoints", err)
	case errors.Is(err, client.ErrTooLarge):
		err = fmt.Errorf("%w: export fewer prefixes at a time, or one that covers them", err)
	}
	s.Done, s.Total = s.Done-leftOut, s.Total-leftOut
	return s, err
}
