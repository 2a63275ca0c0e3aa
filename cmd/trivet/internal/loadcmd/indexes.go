package loadcmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"trivet/client"
	"trivet/cmd/trivet/internal/connect"
)

// readyIndexes returns the ready indexes that the caller may list, except those that the --key template shows
// to be unaffected by the load. The result is used only for warnings, so errors are ignored.
func (l *fileLoad) readyIndexes(ctx context.Context) (ready []client.IndexInfo) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	all, _ := l.c.Indexes(ctx)
	for _, index := range all {
		if l.isTable() && !strings.HasPrefix(index.Prefix, l.format.Key.Prefix()) && !strings.HasPrefix(l.format.Key.Prefix(), index.Prefix) {
			continue // this load writes no key under the index's prefix
		}
		if index.State == client.IndexReady {
			ready = append(ready, index)
		}
	}
	return ready
}

// warnOfOmissions names the indexes that omit more documents than before the load.
func (l *fileLoad) warnOfOmissions(ctx context.Context, before []client.IndexInfo) {
	if len(before) == 0 {
		return
	}
	for _, now := range l.readyIndexes(ctx) {
		for _, old := range before {
			if name := connect.Printable(now.Name); old.Name == now.Name && (now.Skipped > old.Skipped || now.Total-now.Documents > old.Total-old.Documents) {
				fmt.Fprintf(l.log.out, "trivet: warning: index %s covers %d of %d documents: see trivet index report %[1]s\n", name, now.Documents, now.Total)
			}
		}
	}
}
