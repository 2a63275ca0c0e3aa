package loadcmd

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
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
trivet load --key '{trivet_key}' with --format json, csv or raw-csv.
--columns can name nested fields, such as /address/city.

The format csv is for spreadsheets: an apostrophe precedes text that would turn
into a formula, number or date, and integers of more than 15 digits. Without
--columns, the first name in the header then has one too, so that trivet load
removes them even after a spreadsheet has saved the file. Use raw-csv for a
database or a program.

With --revision, the export fails at a key whose TTL or expiry time has since
ended or been replaced, because the history does not keep it.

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
		// Count first, because the client's errors explain connection failures and missing revisions better
		// than the stream's.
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
			source:   connect.Stream{Credentials: f.Credentials, Endpoints: f.Endpoints, Timeout: f.Timeout, At: *revision},
			prefixes: kvfile.DisjointPrefixes(args),
			w:        rowfile.Writer{Out: bufio.NewWriterSize(cmd.OutOrStdout(), 64<<10), Format: exportFormats[format.Value], Selected: len(*columns) > 0},
			c:        c,
			leased:   *leased,
			log:      loadLog{out: cmd.ErrOrStderr(), progress: cli.NewProgress(cmd.ErrOrStderr(), "")},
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
	source   connect.Stream // each pass over a prefix uses its own copy of this Stream
	prefixes []string       // sorted and disjoint
	w        rowfile.Writer
	log      loadLog
	c        *client.Client
	// leased allows keys, in an export of an earlier revision, whose expiry time is no longer known.
	leased bool
	// undated counts those keys in the latest pass.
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
	if e.undated > 0 {
		e.log.printf("left out the expiry time of %s that expired or changed after that revision", cli.Plural(e.undated, "key"))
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

// pass calls visit for each key, in order. It reads every prefix at the revision of the first, and returns that
// revision with the counts of all streams.
func (e *export) pass(ctx context.Context, verb string, visit func(kvfile.Pair) error) (all connect.Stream, err error) {
	e.undated = 0
	for _, prefix := range e.prefixes {
		s := e.source
		s.Prefix, s.At = prefix, cmp.Or(all.Revision, s.At)
		err = e.read(ctx, &s, verb, visit)
		all.Revision, all.Total, all.Done = s.Revision, all.Total+s.Total, all.Done+s.Done
		if err != nil {
			break
		}
	}
	return all, err
}

// read calls visit for each key of a stream. If the stream lacks a key's TTL, read collects a batch of keys and
// looks up their TTLs concurrently before it visits them.
func (e *export) read(ctx context.Context, s *connect.Stream, verb string, visit func(kvfile.Pair) error) error {
	var batch []kvfile.Pair
	batchBytes := 0
	flush := func() error {
		if len(batch) > 0 && batch[0].Lease != 0 {
			if err := lookUpExpiry(ctx, e.c, batch); err != nil {
				return err
			}
		}
		for _, p := range batch {
			if err := visit(p); err != nil {
				return err
			}
		}
		batch, batchBytes = batch[:0], 0
		return nil
	}
	needsExpiry := !e.w.Selected || e.w.Columns.Has(rowfile.ExpiresColumn) || e.w.Columns.Has(rowfile.TTLColumn)
	err := s.Each(ctx, func(it connect.StreamedItem) error {
		p := kvfile.Pair{Key: bytesOf(it.Key, it.Key64), Value: bytesOf(it.Value, it.Value64), ExpiresAt: it.ExpiresAt, Evictable: it.Evictable}
		switch {
		case !e.w.Selected:
		case it.Key == nil && !e.w.Columns.Has(rowfile.Key64Column):
			return fmt.Errorf("the key %.200q is not UTF-8: add %s to --columns", p.Key, rowfile.Key64Column)
		case it.Value == nil && !e.w.Columns.Has(rowfile.Value64Column):
			return fmt.Errorf("the value of %.200q is not UTF-8: add %s to --columns", p.Key, rowfile.Value64Column)
		}
		e.log.progress.Show("%s %d of %d keys", verb, s.Done, s.Total)
		switch {
		case !needsExpiry || it.Lease == 0:
		case it.TTL != "":
			p.RealTime = !it.Deadline.IsZero()
			var err error
			if p.TTL, err = time.ParseDuration(it.TTL); err != nil {
				return fmt.Errorf("the TTL of %.200q: %w", p.Key, err)
			}
		case e.source.At == 0:
			p.Lease = it.Lease
		case !e.leased:
			return fmt.Errorf("the history lacks the expiry of %.200q, so a load would make it permanent, and a delayed job would never run: use trivet restore --prefix with a backup, or accept that with --leased", p.Key)
		default:
			e.undated++
		}
		batch, batchBytes = append(batch, p), batchBytes+len(p.Value)
		if batch[0].Lease == 0 || len(batch) == lookupRows || batchBytes >= lookupBytes {
			return flush()
		}
		return nil
	})
	if err == nil {
		err = flush()
	}
	return err
}
