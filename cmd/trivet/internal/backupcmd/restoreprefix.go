package backupcmd

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/backup"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/kvfile"
	"trivet/internal/atomicfile"
	"trivet/store"
)

// mayReplaceOutput returns an error if the output file must not be overwritten.
func (f *restoreFlags) mayReplaceOutput() error {
	if len(f.prefixes) == 0 {
		return mayReplace(f.out)
	}
	return mayReplaceKind(f.out, "a file of exported keys", func(r io.Reader) bool {
		start := make([]byte, len(kvfile.ExportStart))
		_, err := io.ReadFull(r, start)
		return err == nil && string(start) == kvfile.ExportStart
	})
}

// exportPrefix runs restore --prefix. It leaves the output file as it is unless there are keys to write.
// The file preserves binary keys and values, and includes a queue's jobs if the prefix covers queues/NAME/.
func (f *restoreFlags) exportPrefix(ctx context.Context, cmd *cobra.Command, archive *backup.Archive, m backup.Moment) (err error) {
	var (
		r        backup.Restored
		exported kvfile.Exported
		stderr   = cmd.ErrOrStderr()
	)
	write := func(w io.Writer) (err error) {
		p := cli.NewProgress(stderr, "")
		r, err = archive.View(ctx, m, func(v *store.View) (err error) {
			p.End()
			exported, err = kvfile.Export(w, v, f.prefixes...)
			return err
		}, func(entries uint64) { p.Show("applied %d log entries", entries) })
		if p.End(); err != nil {
			return withRestoreStatus(err)
		}
		f.notice(stderr, m, r)
		if exported.LeftOut > 0 {
			fmt.Fprintf(stderr, "trivet: left out %s of locks and pools\n", cli.Plural(int64(exported.LeftOut), "key"))
		}
		if exported.Keys == 0 {
			return fmt.Errorf("no key to restore begins with %s at revision %d, as of %s, so nothing was written: if they were deleted, pass an earlier time or revision as --to", anyOf(f.prefixes), r.Revision, moment(r.At))
		}
		if len(exported.Empty) > 0 {
			fmt.Fprintf(stderr, "trivet: no key begins with %s at revision %d\n", anyOf(exported.Empty), r.Revision)
		}
		return nil
	}
	summary := cmd.OutOrStdout()
	if f.out == "-" {
		summary, err = stderr, write(cmd.OutOrStdout())
	} else {
		err = atomicfile.WriteFunc(f.out, atomicfile.Options{}, func(file *os.File) error { return write(file) })
	}
	if err != nil {
		return err
	}
	if f.JSON {
		return connect.NewJSON(summary).Encode(struct {
			File     string    `json:"file"`
			Keys     uint64    `json:"keys"`
			Revision uint64    `json:"revision"`
			At       time.Time `json:"at"`
		}{f.out, exported.Keys, r.Revision, r.At.UTC()})
	}
	_, err = fmt.Fprintf(summary, "exported %s of revision %d, as of %s\n", cli.Plural(int64(exported.Keys), "key"), r.Revision, moment(r.At))
	return err
}

func anyOf(prefixes []string) string {
	var quoted []string
	for _, prefix := range prefixes {
		quoted = append(quoted, strconv.Quote(prefix))
	}
	return strings.Join(quoted, " or ")
}
