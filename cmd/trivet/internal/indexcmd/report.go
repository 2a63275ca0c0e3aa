package indexcmd

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/apijson"
)

func newReport() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "report NAME",
		Short: "List the documents that an index omits, and duplicates",
		Long: `Check all documents against an index, even one whose build has failed, and list:

  duplicates  groups with equal values in a unique index
  skipped     invalid documents, and fields of the wrong type or size
  incomplete  documents with a field that is missing, null or an empty array;
              those that were encoded as JSON twice come first

The report changes nothing and does not block writes.`,
		Example: "  trivet index report email",
		Args:    cli.TakesNames(1, 1),
	}
	limit := cmd.Flags().Int("limit", 100, "maximum length of each list, up to 1000")
	cli.NotFromEnv(cmd, "limit")
	return action(cmd, func(ctx context.Context, c *client.Client, args []string, asJSON bool) error {
		r, err := c.IndexReport(ctx, args[0], *limit)
		if err != nil {
			return err
		}
		if asJSON {
			return printReportJSON(cmd.OutOrStdout(), r)
		}
		out := bufio.NewWriter(cmd.OutOrStdout())
		fmt.Fprintf(out, "documents: %d\n", r.Total)
		section := func(title string, count uint64, lines []string) {
			fmt.Fprintf(out, "%s: %d\n", title, count)
			for _, line := range lines {
				fmt.Fprintln(out, " ", line)
			}
			if more := count - uint64(len(lines)); more > 0 {
				fmt.Fprintf(out, "  and %d more\n", more)
			}
		}
		section("groups of duplicates", r.DuplicateCount, duplicateLines(r.Duplicates))
		section("skipped", r.SkippedCount, omittedLines(r.Skipped))
		section("incomplete", r.IncompleteCount, omittedLines(r.Incomplete))
		return out.Flush()
	})
}

func omittedLines(keys []client.OmittedKey) (lines []string) {
	for _, k := range keys {
		lines = append(lines, connect.Printable(k.Key)+": "+connect.Printable(k.Reason))
	}
	return lines
}

func duplicateLines(groups []client.DuplicateGroup) (lines []string) {
	for _, g := range groups {
		var keys []string
		for _, key := range g.Keys {
			keys = append(keys, connect.Printable(key))
		}
		if more := g.Count - uint64(len(keys)); more > 0 {
			keys = append(keys, fmt.Sprintf("and %d more", more))
		}
		lines = append(lines, strings.Join(keys, ", ")+" have equal values")
	}
	return lines
}

// reportWait limits the time spent on an index report that is fetched only for a warning or hint.
const reportWait = 2 * time.Second

// reportHint returns advice to run trivet index report if the index has failed or is known to omit documents.
// It returns "" otherwise, or if i.Total is 0. For a failed index or skipped documents, the advice includes an
// example if one is found within reportWait.
func reportHint(ctx context.Context, c *client.Client, i client.IndexInfo) string {
	hint := "see trivet index report " + connect.Printable(i.Name)
	switch {
	case i.Total == 0:
		return ""
	case i.State == client.IndexFailed || i.Skipped > 0:
		ctx, cancel := context.WithTimeout(ctx, reportWait)
		defer cancel()
		r, _ := c.IndexReport(ctx, i.Name, 1) // on failure, the hint has no example
		if examples := append(duplicateLines(r.Duplicates), omittedLines(r.Skipped)...); len(examples) > 0 {
			return examples[0] + "; " + hint
		}
	case i.State == client.IndexBuilding || i.Documents == i.Total:
		return ""
	}
	return hint
}

// warnIfAllSkipped warns of a ready index that has skipped documents and has no entries. The usual cause is a
// field with the wrong type.
func warnIfAllSkipped(ctx context.Context, stderr io.Writer, c *client.Client, i client.IndexInfo) {
	if i.State == client.IndexReady && i.Entries == 0 && i.Skipped > 0 {
		fmt.Fprintf(stderr, "trivet: warning: index %s skips documents and has no entries: %s\n",
			connect.Printable(i.Name), cmp.Or(reportHint(ctx, c, i), "check the types of its fields"))
	}
}

// printReportJSON prints a report in the format of the HTTP API.
func printReportJSON(out io.Writer, r client.IndexReport) error {
	omitted := func(k client.OmittedKey) apijson.ReportedKey {
		return apijson.NewReportedKey(k.Key, k.Reason, k.EncodedTwice)
	}
	group := func(g client.DuplicateGroup) apijson.Findings[apijson.ReportedKey] {
		return apijson.NewFindings(g.Count, g.Keys, func(key string) apijson.ReportedKey { return apijson.NewReportedKey(key, "", false) })
	}
	return apijson.Write(out, apijson.IndexReport{
		Revision: r.Revision, Total: r.Total, Skipped: apijson.NewFindings(r.SkippedCount, r.Skipped, omitted),
		Incomplete: apijson.NewFindings(r.IncompleteCount, r.Incomplete, omitted), Duplicates: apijson.NewFindings(r.DuplicateCount, r.Duplicates, group),
	})
}
