package backupcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"strings"

	"trivet/cmd/trivet/internal/backup"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/store"
)

// history describes one of the backup histories among which the user must choose for a restore.
type history struct {
	series backup.Series
	// start and end are the times at which the history's first span begins and its last span ends. If it has no
	// span or cannot be listed, start is empty and problem says why.
	start, end, problem string
}

func listHistory(ctx context.Context, series backup.Series) history {
	h := history{series: series, problem: "no current snapshot"}
	for _, a := range series {
		c, err := a.Contents(ctx)
		if err != nil {
			return history{series: series, problem: "unreadable"}
		}
		for _, s := range c.Spans {
			h.start, h.end = cmp.Or(h.start, moment(s.First.At)), moment(s.Until)
		}
	}
	return h
}

// lastState describes the history's last state. It rebuilds that state, because the newest snapshot may predate
// a restore, or the first write.
func (h history) lastState(ctx context.Context, progress *cli.Progress) string {
	defer debug.FreeOSMemory() // release this history's state before the next one is loaded
	defer progress.End()
	progress.Show("loading %s", h.series[0].Name)
	var r backup.Restored
	a, err := h.series.For(ctx, backup.Moment{})
	if err == nil {
		r, err = a.View(ctx, backup.Moment{}, func(*store.View) error { return nil }, nil)
	}
	if err != nil {
		return "size and ancestor unknown: " + cli.OneLine(err)
	}
	size, ancestor := fmt.Sprintf("%s, %d bytes", cli.Plural(int64(r.Keys), "key"), r.DataBytes), "no ancestor"
	if r.Keys == 0 {
		size = "0 keys (empty)"
	}
	if r.Ancestor != "" {
		ancestor = "descends from cluster " + connect.Printable(r.Ancestor)
	}
	return size + ", " + ancestor
}

// chooseHistory describes several histories, and returns the error that asks the user to choose one with a
// flag. The choice cannot be automatic: the history that ends last may be an empty replacement, a test restore
// or an abandoned cluster.
func chooseHistory(ctx context.Context, stderr io.Writer, target, flag string, all []backup.Series) error {
	var histories []history
	for _, series := range all {
		histories = append(histories, listHistory(ctx, series))
	}
	var choices []string
	for _, h := range histories {
		summary := h.problem
		if h.start != "" {
			summary = "until " + h.end
		}
		choices = append(choices, fmt.Sprintf("%s %s (%s)", flag, h.series[0].Name, summary))
	}
	slices.SortStableFunc(histories, func(a, b history) int { return strings.Compare(a.start, b.start) })
	progress := cli.NewProgress(stderr, "")
	for _, h := range histories {
		text := h.problem
		if h.start != "" {
			text = fmt.Sprintf("from %s to %s, %s", h.start, h.end, h.lastState(ctx, progress))
		}
		if ctx.Err() != nil {
			break
		}
		fmt.Fprintf(stderr, "trivet: history %s: %s\n", h.series[0].Name, text)
	}
	problem := target + " has backups of several clusters or histories"
	if flag == "--archive" {
		problem = "that cluster was rolled back and has several histories, so nothing was restored"
	}
	return cli.Failf(cli.ExitUsage, "%s; choose one: %s", problem, strings.Join(choices, ", "))
}

// warnEmpty warns that a restored state has no keys.
func warnEmpty(w io.Writer, a *backup.Archive, m backup.Moment, othersExist bool) {
	advice := "check --from and --to"
	if othersExist {
		advice = "the target has other histories, which trivet restore describes if you omit --cluster and --archive"
	}
	fmt.Fprintf(w, "trivet: warning: history %s is empty at %s: %s\n", a.Name, m, advice)
}
