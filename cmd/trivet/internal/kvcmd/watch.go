package kvcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/proc"
)

// NewWatch returns the watch command.
func NewWatch() *cobra.Command {
	var prefix, command string
	var from uint64
	var initial bool
	cmd := &cobra.Command{
		Use:   "watch (KEY | --prefix P)",
		Short: "Print changes as they happen, or run a command for each",
		Long: `Print changes to a key or prefix until interrupted. Each line has the revision,
event type (put, delete, expired or evicted), key and, for a put, value,
separated by tabs. Unprintable text is quoted as a Go string. An empty prefix
matches all keys.

If a member fails, the watch resumes on another without gaps or duplicates.
--from starts at a revision that has not been compacted. --initial first prints
the existing keys as "item" events; if a failure interrupts them, they start
again after a "reset" line.

Events of one transaction share a revision. To resume an earlier watch, pass its
last revision to --from and expect that revision's events again.

--json prints one HTTP API frame per line: change, items, synced or reset.

--exec runs a shell command for each event, sequentially, with the value on
standard input. It sets TRIVET_EVENT (the event type, item or reset),
TRIVET_KEY, TRIVET_KEY64 (base64), TRIVET_MOD_REVISION and TRIVET_VALUE.
TRIVET_KEY and TRIVET_VALUE are omitted if they contain a NUL byte or exceed 64
KiB. On Linux, leftover child processes receive SIGTERM when the watch exits and
SIGKILL 10s later, unless they have called setsid.

The exit status is 0 after Ctrl-C, and 1 if the command of --exec fails, or 141
if standard output is then a broken pipe. It is 3 if the revision has been
compacted; in that case, restart with --initial.`,
		Example: `  trivet watch greeting
  trivet watch --prefix config/ --initial
  trivet watch --prefix jobs/ --exec 'echo "$TRIVET_EVENT $TRIVET_KEY"; cat'
  trivet watch --prefix '' --json | jq -r '.events[]?.key'`,
		Args: cli.Takes(0, 1),
	}
	flags := cmd.Flags()
	flags.StringVar(&prefix, "prefix", "", "watch all keys with this prefix")
	flags.Uint64Var(&from, "from", 0, "start at this revision (default: the next change)")
	flags.BoolVar(&initial, "initial", false, "print the existing keys first")
	flags.StringVar(&command, "exec", "", "run this shell command for each event")
	cli.NeedValues(cmd, "exec")
	cmd.MarkFlagsMutuallyExclusive("from", "initial")
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		if flags.Changed("prefix") == (len(args) == 1) {
			return cli.Failf(cli.ExitUsage, "specify either a KEY or --prefix: %s", cmd.UseLine())
		}
		keys := client.Prefix(prefix)
		if len(args) == 1 {
			keys = client.Key(args[0])
		}
		var options []client.WatchOption
		switch {
		case flags.Changed("from") && from == 0:
			return cli.Failf(cli.ExitUsage, "--from must be at least 1")
		case flags.Changed("from"):
			options = append(options, client.FromRevision(from))
		case initial:
			options = append(options, client.Initial())
		}
		c, ctx, end, err := f.Open(cmd, true)
		if err != nil {
			return err
		}
		defer end()
		if len(args) == 1 && strings.HasSuffix(args[0], "/") {
			fmt.Fprintf(cmd.ErrOrStderr(), "trivet: watching only the key %[1]s; use --prefix %[1]s to watch the keys under it\n", connect.Printable(args[0]))
		}
		tell := printFrame(cmd.OutOrStdout())
		switch {
		case command != "":
			proc.AdoptOrphans()
			defer proc.EndOrphans(execGrace)
			tell = (&watchExec{cmd, command}).frame
		case f.JSON:
			tell = encodeFrame(cmd.OutOrStdout())
		}
		return watch(ctx, c, f, keys, options, tell)
	})
	return cmd
}

// watch passes every frame to tell until the watch or tell fails, or until ctx is done, which is not an error.
// A member sends its first frame at once, so it is an error if none arrives within --timeout.
func watch(ctx context.Context, c *client.Client, f *connect.Flags, keys client.KeyRange, options []client.WatchOption, tell func(context.Context, client.WatchFrame) error) error {
	watching, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	first := time.AfterFunc(f.Timeout, func() { cancel(connect.ErrNoFrame) })
	defer first.Stop()
	for frame, err := range c.Watch(watching, keys, options...) {
		first.Stop()
		if err == nil {
			err = tell(ctx, frame)
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, connect.ErrNoFrame) && f.Leaderless(ctx):
			return cli.Failf(cli.ExitUnserved, "watch %v: %w", keys, connect.ErrNoLeader)
		case err != nil:
			return err
		}
	}
	return nil
}

// eventLine is one line of output: a change, an initial item or a reset.
type eventLine struct {
	name string // put, delete, expired, evicted, item or reset
	item client.Item
}

// linesOf returns the events of a frame.
func linesOf(f client.WatchFrame) (lines []eventLine) {
	if f.Kind == client.FrameReset {
		return []eventLine{{name: "reset"}}
	}
	for _, item := range f.Items {
		lines = append(lines, eventLine{"item", item})
	}
	for _, e := range f.Events {
		lines = append(lines, eventLine{nameOf(e), e.Item})
	}
	return lines
}

// nameOf returns "put", or the reason for a deletion.
func nameOf(e client.Event) string {
	switch {
	case e.Expired:
		return "expired"
	case e.Evicted:
		return "evicted"
	}
	return e.Type.String()
}

// printFrame prints one line for each event.
func printFrame(out io.Writer) func(context.Context, client.WatchFrame) error {
	return func(_ context.Context, f client.WatchFrame) error {
		var b []byte
		for _, l := range linesOf(f) {
			switch l.name {
			case "reset":
				b = append(b, "0\treset\n"...)
			case "delete", "expired", "evicted":
				b = fmt.Appendf(b, "%d\t%s\t%s\n", l.item.ModRevision, l.name, connect.Printable(l.item.Key))
			default:
				b = fmt.Appendf(b, "%d\t%s\t%s\t%s\n", l.item.ModRevision, l.name, connect.Printable(l.item.Key), connect.Printable(l.item.Value))
			}
		}
		_, err := out.Write(b)
		return err
	}
}

// encodeFrame prints frames in the format of the HTTP API.
func encodeFrame(out io.Writer) func(context.Context, client.WatchFrame) error {
	type frameJSON struct {
		Type     string             `json:"type"`
		Revision uint64             `json:"revision,omitempty"`
		Items    []connect.ItemJSON `json:"items,omitempty"`
		Events   []any              `json:"events,omitempty"`
	}
	encoder := connect.NewJSON(out)
	return func(_ context.Context, f client.WatchFrame) error {
		doc := frameJSON{Revision: f.Revision}
		switch f.Kind {
		case client.FrameReset:
			doc.Type = "reset"
		case client.FrameSynced:
			doc.Type = "synced"
		case client.FrameItems:
			doc.Type = "items"
			for _, item := range f.Items {
				doc.Items = append(doc.Items, connect.JSONOf(item))
			}
		case client.FrameChange:
			doc.Type = "change"
			for _, e := range f.Events {
				doc.Events = append(doc.Events, eventOf(e))
			}
		}
		return encoder.Encode(doc)
	}
}

// eventOf returns an event in the format of the HTTP API.
func eventOf(e client.Event) any {
	item := connect.JSONOf(e.Item)
	if e.Type == client.EventPut {
		return struct {
			Type string `json:"type"`
			connect.ItemJSON
		}{"put", item}
	}
	return struct {
		Type        string  `json:"type"`
		Key         *string `json:"key,omitempty"`
		Key64       []byte  `json:"key64,omitempty"`
		ModRevision uint64  `json:"mod_revision"`
		Reason      string  `json:"reason"`
	}{"delete", item.Key, item.Key64, item.ModRevision, nameOf(e)}
}
