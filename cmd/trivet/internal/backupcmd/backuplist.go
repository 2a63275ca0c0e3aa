package backupcmd

import (
	"errors"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/backup"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

// archiveJSON describes an archive.
type archiveJSON struct {
	Cluster string `json:"cluster"`
	// Ancestor is the cluster that the newest snapshot was last recovered or restored from, if that can be read.
	Ancestor string `json:"ancestor,omitempty"`
	// Spans are the gapless time ranges, oldest first.
	Spans []spanJSON `json:"spans"`
	// EndsInGap is true if the latest state cannot be restored.
	EndsInGap bool `json:"ends_in_gap"`
}

type spanJSON struct {
	From      time.Time  `json:"from"`
	Until     time.Time  `json:"until"`
	Revision  uint64     `json:"first_revision"`
	Index     uint64     `json:"first_index"`
	LastIndex uint64     `json:"last_index"`
	Snapshots []fullJSON `json:"snapshots"`
	// Restorable is false if every snapshot in the span is corrupt.
	Restorable bool `json:"restorable"`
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
		Short: "List the archives in a backup and their restorable time ranges",
		Long: `List each archive with its restorable time ranges and snapshots. VERIFIED is
replay if the log from the previous snapshot yields the same state, read if only
checksums were compared, and failed if the snapshot or the log before it is
unusable.

Unless it is encrypted, the newest snapshot also names the cluster from which its
state was recovered or restored. Apart from that, only object names are read.
Use trivet backup verify to detect corruption.`,
		Example: `  trivet backup list --from s3://backups/trivet`,
		Args:    cli.Takes(0, 0),
	}
	cmd.Flags().StringVar(&from, "from", "", "directory or bucket that contains the backup")
	f.addS3(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, _ []string) error {
		ctx, stop := connect.Interruptible(cmd.Context())
		defer stop()
		t, keys, err := f.open("from", from)
		if err != nil {
			return err
		}
		archives, err := backup.Archives(ctx, t, keys)
		if err != nil {
			return err
		}
		all := []archiveJSON{}
		var unreadable error
		for _, a := range archives {
			contents, err := a.Contents(ctx)
			if err != nil {
				unreadable = errors.Join(unreadable, err)
				continue
			}
			described := describe(a.Name, contents)
			if n := len(contents.Spans); n > 0 {
				if newest := contents.Spans[n-1].Fulls[len(contents.Spans[n-1].Fulls)-1]; !newest.Encrypted {
					described.Ancestor, _ = a.Ancestor(ctx, newest) // ignore errors, so that listing works without permission to read objects
				}
			}
			all = append(all, described)
		}
		if asJSON {
			return errors.Join(connect.NewJSON(cmd.OutOrStdout()).Encode(all), unreadable)
		}
		return errors.Join(printArchives(cmd.OutOrStdout(), all), unreadable)
	})
	return cmd
}

func describe(name string, c backup.Contents) archiveJSON {
	a := archiveJSON{Cluster: name, EndsInGap: c.EndsInGap(), Spans: []spanJSON{}}
	for _, s := range c.Spans {
		span := spanJSON{From: s.First.At, Until: s.Until, Revision: s.First.Revision, Index: s.First.Index, LastIndex: s.Through, Restorable: s.Restorable}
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
		if a.Ancestor != "" {
			fmt.Fprintf(table, "descends from cluster %s\n", connect.Printable(a.Ancestor))
		}
		for i, s := range a.Spans {
			if i > 0 {
				fmt.Fprintln(table, "a gap")
			}
			if s.Restorable {
				fmt.Fprintf(table, "any moment from %s to %s\n", moment(s.From), moment(s.Until))
			} else {
				fmt.Fprintf(table, "no intact snapshot from %s to %s\n", moment(s.From), moment(s.Until))
			}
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

// moment formats a time as restore --to accepts it.
func moment(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }
