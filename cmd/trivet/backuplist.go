package main

import (
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"trivet/internal/backup"
)

// archiveJSON describes what a backup of one cluster has.
type archiveJSON struct {
	Cluster string `json:"cluster"`
	// Spans are the times without a gap, the oldest first.
	Spans []spanJSON `json:"spans"`
	// EndsInGap says that there is more after the last span, which cannot be restored.
	EndsInGap bool `json:"ends_in_gap"`
}

type spanJSON struct {
	From      time.Time  `json:"from"`
	Until     time.Time  `json:"until"`
	Revision  uint64     `json:"first_revision"`
	Index     uint64     `json:"first_index"`
	LastIndex uint64     `json:"last_index"`
	Snapshots []fullJSON `json:"snapshots"`
}

type fullJSON struct {
	Cluster  string    `json:"cluster,omitempty"`
	At       time.Time `json:"at"`
	Revision uint64    `json:"revision"`
	Index    uint64    `json:"index"`
	Bytes    int64     `json:"bytes"`
	// Verified is replay, read, failed or no.
	Verified  string `json:"verified"`
	Encrypted bool   `json:"encrypted"`
}

func fullJSONOf(cluster string, f backup.Full, verified string) fullJSON {
	return fullJSON{cluster, f.At, f.Revision, f.Index, f.Bytes, verified, f.Encrypted}
}

func newBackupList() *cobra.Command {
	var f targetFlags
	var from string
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "list --from TARGET",
		Short: "Show what can be restored, and what is verified",
		Long: `Show the times from which any moment can be restored, and the snapshots in them. A
snapshot is verified by replay if the log since the one before it leads to the
same state, and by read if it was only read back.`,
		Example: `  trivet backup list --from s3://backups/trivet`,
		Args:    takes(0, 0),
	}
	cmd.Flags().StringVar(&from, "from", "", "folder or bucket with the backup")
	f.addS3(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	cmd.RunE = action(exitNo, func(cmd *cobra.Command, _ []string) error {
		ctx, stop := interruptible(cmd.Context())
		defer stop()
		t, keys, err := f.open("from", from)
		if err != nil {
			return err
		}
		archives, err := backup.Archives(ctx, t, keys)
		if err != nil {
			return err
		}
		var all []archiveJSON
		for _, a := range archives {
			contents, err := a.Contents(ctx)
			if err != nil {
				return err
			}
			all = append(all, describe(a.Folder, contents))
		}
		if asJSON {
			return newJSON(cmd.OutOrStdout()).Encode(all)
		}
		return printArchives(cmd.OutOrStdout(), all)
	})
	return cmd
}

func describe(folder string, c backup.Contents) archiveJSON {
	a := archiveJSON{Cluster: folder, EndsInGap: c.EndsInGap}
	for _, s := range c.Spans {
		span := spanJSON{From: s.First.At, Until: s.Until, Revision: s.First.Revision, Index: s.First.Index, LastIndex: s.Through}
		for _, full := range s.Fulls {
			span.Snapshots = append(span.Snapshots, fullJSONOf("", full, c.Verified(full)))
		}
		a.Spans = append(a.Spans, span)
	}
	return a
}

func printArchives(out io.Writer, all []archiveJSON) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for i, a := range all {
		if i > 0 {
			fmt.Fprintln(table)
		}
		fmt.Fprintf(table, "cluster %s\n", a.Cluster)
		for i, s := range a.Spans {
			if i > 0 {
				fmt.Fprintln(table, "a gap")
			}
			fmt.Fprintf(table, "any moment from %s to %s\n", moment(s.From), moment(s.Until))
			fmt.Fprintln(table, "  SNAPSHOT\tREVISION\tINDEX\tBYTES\tENCRYPTED\tVERIFIED")
			for _, f := range s.Snapshots {
				encrypted := "no"
				if f.Encrypted {
					encrypted = "yes"
				}
				fmt.Fprintf(table, "  %s\t%d\t%d\t%d\t%s\t%s\n", moment(f.At), f.Revision, f.Index, f.Bytes, encrypted, f.Verified)
			}
		}
		if a.EndsInGap {
			fmt.Fprintln(table, "a gap, and no snapshot after it: later moments cannot be restored")
		}
	}
	return table.Flush()
}

// moment returns a time as restore takes it.
func moment(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }
