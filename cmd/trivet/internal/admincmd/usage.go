package admincmd

import (
	"bufio"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/units"
)

// usagePageSize is the number of children in one request.
const usagePageSize = "10000"

// usageJSON is the usage of a child, or with Direct that of the keys that are in no child.
type usageJSON struct {
	Prefix   string          `json:"prefix,omitzero"`
	Prefix64 []byte          `json:"prefix64,omitzero"`
	Direct   bool            `json:"direct,omitzero"`
	Keys     uint64          `json:"keys"`
	Bytes    uint64          `json:"bytes"`
	Quota    *quotaUsageJSON `json:"quota,omitzero"`
}

func (u *usageJSON) name() string { return u.Prefix + string(u.Prefix64) }

// size returns what the child's quota counts, or the size of its keys if it has no quota or that is still counting.
func (u *usageJSON) size() uint64 {
	if u.Quota == nil {
		return u.Bytes
	}
	return max(u.Bytes, u.Quota.Used)
}

// NewUsage returns the usage command.
func NewUsage() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "usage [PREFIX]",
		Short: "Show the size of each child of a prefix, largest first",
		Long: `Show the keys, bytes and quota of each child of PREFIX, largest first. A child is
PREFIX up to the next slash. Without PREFIX, show the top level.

BYTES counts keys, values and 128 bytes for each key, and also the index entries
that the child's quota counts.
The command requires permission to read PREFIX. --json prints one object per line.`,
		Example: `  trivet usage
  trivet usage comments/ | head`,
		Args: cli.Takes(0, 1),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		rows, err := readUsage(f, strings.Join(args, ""))
		if err != nil {
			return err
		}
		slices.SortStableFunc(rows, func(a, b usageJSON) int { return cmp.Compare(b.size(), a.size()) })
		out := bufio.NewWriter(cmd.OutOrStdout())
		if f.JSON {
			err = printLines(out, rows)
		} else {
			err = printUsage(out, rows)
		}
		return cmp.Or(err, out.Flush())
	})
	return cmd
}

// readUsage reads all pages. It continues with after, because a cursor expires soon in a full store.
func readUsage(f *connect.Flags, prefix string) (rows []usageJSON, _ error) {
	encode := func(key string) string { return base64.StdEncoding.EncodeToString([]byte(key)) }
	query := url.Values{"prefix64": {encode(prefix)}, "delimiter": {"/"}, "usage": {"true"}, "count_only": {"true"}, "limit": {usagePageSize}}
	direct := usageJSON{Direct: true}
	for {
		response, err := f.Send(client.JSONRequest{Method: http.MethodGet, Path: "/v1/kv", Query: query})
		if err != nil {
			return nil, err
		}
		var page struct {
			Usage     []usageJSON
			ItemUsage usageJSON `json:"item_usage"`
			Next      string
		}
		if err := json.Unmarshal(response, &page); err != nil {
			return nil, err
		}
		rows = append(rows, page.Usage...)
		direct.Keys += page.ItemUsage.Keys
		direct.Bytes += page.ItemUsage.Bytes
		if page.Next == "" || len(page.Usage) == 0 {
			break
		}
		query.Set("after64", encode(rows[len(rows)-1].name()))
	}
	if direct.Keys > 0 {
		rows = append(rows, direct)
	}
	return rows, nil
}

func printUsage(out io.Writer, rows []usageJSON) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "PREFIX\tKEYS\tBYTES\tQUOTA\tUSED")
	for _, u := range rows {
		name, quota, used := connect.Printable(u.name()), "-", "-"
		if u.Direct {
			name = "(other keys)"
		}
		if u.Quota != nil {
			quota, used = units.Size(u.Quota.Limit).String(), u.Quota.describe()
		}
		fmt.Fprintf(table, "%s\t%d\t%d\t%s\t%s\n", name, u.Keys, u.size(), quota, used)
	}
	return table.Flush()
}

// printLines prints each row as a line of JSON.
func printLines[T any](out io.Writer, rows []T) error {
	encoder := connect.NewJSON(out)
	for _, row := range rows {
		if err := encoder.Encode(row); err != nil {
			return err
		}
	}
	return nil
}
