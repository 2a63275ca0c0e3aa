package admincmd

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/cli"
	"trivet/raftnode"
	"trivet/store"
)

func newRecoverExport() *cobra.Command {
	var source recoverySource
	cmd := &cobra.Command{
		Use:   "export --data DIR",
		Short: "Export the keys of a stopped member",
		Long: `Write the keys in a stopped member's data directory to standard output, as JSON
Lines for trivet load. The member stays in its cluster. Use this if no member
can run with its state, even after trivet recover.

A key keeps its fixed expiry time or remaining TTL. Locks, pools and their
keys are left out, as are indexes, quotas and API tokens.

The output is complete only if the exit status is 0.`,
		Example: `  trivet recover export --data /var/lib/trivet --stop-before 5120 > keys.jsonl`,
		Args:    cli.Takes(0, 0),
	}
	source.addFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, _ []string) error {
		if _, err := os.Stat(source.data); err != nil { // the directory must not be created
			return err
		}
		state, found, err := raftnode.ReadState(source.data, source.options())
		if err != nil {
			return err
		}
		printReplayed(cmd.ErrOrStderr(), found)
		keys, err := exportKeys(cmd.OutOrStdout(), state, time.Now())
		if err != nil {
			return fmt.Errorf("the output is incomplete: %w", err)
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "exported %d of %d keys\n", keys, found.Keys)
		return nil
	})
	return cmd
}

// exportedKey is a line that trivet load reads.
type exportedKey struct {
	Key     *string `json:"key,omitempty"`
	Key64   []byte  `json:"key64,omitempty"`
	Value   *string `json:"value,omitempty"`
	Value64 []byte  `json:"value64,omitempty"`
	TTL     string  `json:"ttl,omitempty"`

	ExpiresAt time.Time `json:"trivet_expires_at,omitzero"`
}

// exportKeys writes the keys that belong to no lock or pool, and returns their number.
func exportKeys(w io.Writer, state *store.Store, now time.Time) (keys uint64, err error) {
	view, err := state.View(0)
	if err != nil {
		return 0, err
	}
	defer view.Close()
	out, nowMS := bufio.NewWriter(w), uint64(now.UnixMilli())
	lines := json.NewEncoder(out)
	lines.SetEscapeHTML(false)
	for item := range view.Range(store.PrefixRange(nil), store.RangeOptions{}) {
		lease, leased := state.Lease(item.Lease)
		if lease.Lock != "" || lease.Pool != "" || belongsToPool(state, item.Key) {
			continue
		}
		var line exportedKey
		line.Key, line.Key64 = textOrBinary(item.Key)
		line.Value, line.Value64 = textOrBinary(string(item.Value))
		if lease.ExpiresAtMS != 0 {
			line.ExpiresAt = time.UnixMilli(int64(lease.ExpiresAtMS)).UTC()
		} else if leased { // even if it is overdue, because a delayed job becomes ready only when its key expires
			endMS := max(view.ExpiresAtMS(item.Lease, nowMS), nowMS+store.MinTTLMS)
			line.TTL = fmt.Sprintf("%dms", min(endMS-nowMS, store.MaxTTLMS))
		}
		if err := lines.Encode(line); err != nil {
			return keys, err
		}
		keys++
	}
	return keys, out.Flush()
}

// belongsToPool reports whether a key is under a pool's prefix, where it would prevent creating the pool again.
func belongsToPool(state *store.Store, key string) bool {
	rest, ok := strings.CutPrefix(key, "pools/")
	name, _, below := strings.Cut(rest, "/")
	if !ok || !below {
		return false
	}
	_, exists := state.PoolSettings(name)
	return exists
}

func textOrBinary(s string) (*string, []byte) {
	if utf8.ValidString(s) {
		return &s, nil
	}
	return nil, []byte(s)
}
