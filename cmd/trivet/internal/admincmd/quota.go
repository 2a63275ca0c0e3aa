package admincmd

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/units"
)

const quotasPath = "/v1/quotas"

type quotasJSON struct {
	Quotas []struct {
		Prefix    string `json:"prefix"`
		Limit     uint64 `json:"limit_bytes"`
		Used      uint64 `json:"used_bytes"`
		Evictable uint64 `json:"evictable_bytes,omitzero"`
		Counting  bool   `json:"counting"`
		Indexes   bool   `json:"indexes,omitzero"`
	}
}

// NewQuota returns the quota command.
func NewQuota() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "quota COMMAND",
		Short: "Limit the size of the keys under a prefix",
		Long: `A prefix quota keeps one service or queue from filling the store. Writes that
would exceed it evict the prefix's evictable keys, and otherwise fail with
quota_exceeded. Deletes, writes that add nothing, and workers still succeed.
These commands require admin permission.`,
		Example: `  trivet quota set queues/mail/ 100MiB
  trivet quota list`,
		Args: cli.Takes(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.Failf(cli.ExitUsage, "missing subcommand: %s set, list or remove", cmd.CommandPath())
		},
	}
	cmd.AddCommand(newQuotaSet(), newQuotaList(), newQuotaRemove())
	return cmd
}

func newQuotaSet() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set PREFIX SIZE",
		Short: "Set or change the quota of a prefix",
		Long: `Set or change the quota of a prefix. Existing keys are kept, even beyond it,
unless they are evictable.

Use --indexes for a prefix with documents: index entries can be larger than the
documents, and would otherwise fill the store for everyone.`,
		Example: `  trivet quota set shop/ 1GiB --indexes
  trivet quota set queues/mail/ 100MiB`,
		Args: cli.TakesNames(2, 2),
	}
	f := connect.AddClusterFlags(cmd)
	indexes := cmd.Flags().Bool("indexes", false, "count the keys' index entries too; an existing quota keeps its setting unless this is given")
	cmd.RunE = cli.Action(cli.ExitUnserved, func(_ *cobra.Command, args []string) error {
		size, err := units.ParseSize(args[1])
		if err != nil {
			return cli.Failf(cli.ExitUsage, "SIZE: %w", err)
		}
		if size == 0 {
			return cli.Failf(cli.ExitUsage, "SIZE must be positive: trivet quota remove removes a quota")
		}
		body := fmt.Appendf(nil, `{"limit_bytes":%d`, size)
		if cmd.Flags().Changed("indexes") {
			body = fmt.Appendf(body, `,"indexes":%t`, *indexes)
		}
		return changeQuota(f, http.MethodPut, args[0], append(body, '}'), "is limited to "+size.String())
	})
	return cmd
}

func newQuotaRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "remove PREFIX",
		Short:   "Remove the quota of a prefix",
		Long:    "Remove the quota of a prefix. Its keys are not changed, but evictable ones then\nshare a quarter of the store's quota.",
		Example: "  trivet quota remove queues/mail/",
		Args:    cli.TakesNames(1, 1),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(_ *cobra.Command, args []string) error {
		return changeQuota(f, http.MethodDelete, args[0], nil, "is no longer limited")
	})
	return cmd
}

func changeQuota(f *connect.Flags, method, prefix string, body []byte, outcome string) error {
	response, err := f.Send(client.JSONRequest{Method: method, Path: quotasPath, Query: url.Values{"prefix": {prefix}}, Body: body, IdempotencyKey: rand.Text()})
	if err != nil {
		return err
	}
	if !f.JSON {
		response = fmt.Appendln(nil, connect.Printable(prefix), outcome)
	}
	_, err = f.Cmd.OutOrStdout().Write(response)
	return cli.AfterWrite(err)
}

func newQuotaList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the prefix quotas and their usage",
		Long:    "List the prefix quotas and their usage. --json prints one object per line.",
		Example: "  trivet quota list",
		Args:    cli.Takes(0, 0),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, _ []string) error {
		response, err := f.Send(client.JSONRequest{Method: http.MethodGet, Path: quotasPath})
		if err != nil {
			return err
		}
		var list quotasJSON
		if err := json.Unmarshal(response, &list); err != nil {
			return err
		}
		if f.JSON {
			for _, q := range list.Quotas {
				if err := connect.NewJSON(cmd.OutOrStdout()).Encode(q); err != nil {
					return err
				}
			}
			return nil
		}
		table := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "PREFIX\tQUOTA\tBYTES\tUSED")
		for _, q := range list.Quotas {
			used := fmt.Sprintf("%.0f%%", 100*float64(q.Used)/float64(q.Limit))
			if q.Indexes {
				used += " with indexes"
			}
			if q.Evictable > 0 {
				used += fmt.Sprintf(", %.0f%% evictable", 100*float64(q.Evictable)/float64(q.Limit))
			}
			if q.Counting {
				used += ", still counting"
			}
			fmt.Fprintf(table, "%s\t%v\t%d\t%s\n", connect.Printable(q.Prefix), units.Size(q.Limit), q.Used, used)
		}
		return table.Flush()
	})
	return cmd
}
