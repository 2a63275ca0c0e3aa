package admincmd

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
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
		Prefix string `json:"prefix"`
		quotaUsageJSON
		Each      bool   `json:"each,omitzero"`
		Children  uint64 `json:"children,omitzero"`
		NearLimit uint64 `json:"near_limit,omitzero"`
		Override  bool   `json:"override,omitzero"`
	}
}

type quotaUsageJSON struct {
	Limit     uint64 `json:"limit_bytes"`
	Used      uint64 `json:"used_bytes"`
	Evictable uint64 `json:"evictable_bytes,omitzero"`
	Counting  bool   `json:"counting"`
	Indexes   bool   `json:"indexes,omitzero"`
}

// describe tells how full the quota is.
func (q quotaUsageJSON) describe() string {
	evictable := ""
	if q.Evictable > 0 {
		evictable = fmt.Sprintf(", %.0f%% evictable", 100*float64(q.Evictable)/float64(q.Limit))
	}
	return q.qualify(fmt.Sprintf("%.0f%%", 100*float64(q.Used)/float64(q.Limit)), evictable)
}

func (q quotaUsageJSON) qualify(used, detail string) string {
	if !q.Indexes {
		used += " without indexes"
	}
	if used += detail; q.Counting {
		used += ", still counting"
	}
	return used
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

With --each, the limit applies to each child of PREFIX, such as comments/acme/
for comments/. A quota on one child overrides it.`,
		Example: `  trivet quota set shop/ 1GiB
  trivet quota set queues/mail/ 100MiB
  trivet quota set comments/ 10MiB --each
  trivet quota set comments/acme/ 1GiB`,
		Args: cli.TakesNames(2, 2),
	}
	f := connect.AddClusterFlags(cmd)
	indexes := cmd.Flags().Bool("indexes", true, "count the keys' index entries too; an existing quota keeps its setting unless this is given")
	each := cmd.Flags().Bool("each", false, "limit each child of PREFIX, which must end with a slash, instead of their total")
	cmd.RunE = cli.Action(cli.ExitUnserved, func(_ *cobra.Command, args []string) error {
		if strings.Contains(args[0], "*") {
			return cli.Failf(cli.ExitUsage, "PREFIX has no wildcards, so no quota was set: omit the star, and pass --each to limit each child of the prefix; only the HTTP API sets a quota on a literal star")
		}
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
		return changeQuota(f, http.MethodPut, args[0], *each, append(body, '}'), "is limited to "+size.String())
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
	each := cmd.Flags().Bool("each", false, "remove the quota for each child of PREFIX; children keep their own quotas")
	cmd.RunE = cli.Action(cli.ExitUnserved, func(_ *cobra.Command, args []string) error {
		if *each {
			return changeQuota(f, http.MethodDelete, args[0], true, nil, "is no longer limited, unless it has a quota of its own")
		}
		err := changeQuota(f, http.MethodDelete, args[0], false, nil, "no longer has a quota of its own")
		if e, ok := errors.AsType[*client.Error](err); ok && e.Code == "not_found" && limitsEachChild(f, args[0]) {
			return fmt.Errorf("%w, but each of its children has one: pass --each to remove that", err)
		}
		return err
	})
	return cmd
}

// limitsEachChild reports whether the prefix is known to have a quota for each child.
func limitsEachChild(f *connect.Flags, prefix string) bool {
	list, _ := listQuotas(f) // without the list, an error only lacks a hint
	for _, q := range list.Quotas {
		if q.Each && q.Prefix == prefix {
			return true
		}
	}
	return false
}

func listQuotas(f *connect.Flags) (list quotasJSON, err error) {
	response, err := f.Send(client.JSONRequest{Method: http.MethodGet, Path: quotasPath})
	if err == nil {
		err = json.Unmarshal(response, &list)
	}
	return list, err
}

func changeQuota(f *connect.Flags, method, prefix string, each bool, body []byte, outcome string) error {
	query, subject := url.Values{"prefix": {prefix}}, connect.Printable(prefix)
	if each {
		query.Set("each", "true")
		subject = "each child of " + subject
	}
	response, err := f.Send(client.JSONRequest{Method: method, Path: quotasPath, Query: query, Body: body, IdempotencyKey: rand.Text()})
	if err != nil {
		return err
	}
	if !f.JSON {
		response = fmt.Appendln(nil, subject, outcome)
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
		list, err := listQuotas(f)
		if err != nil {
			return err
		}
		if f.JSON {
			return printLines(cmd.OutOrStdout(), list.Quotas)
		}
		table := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "PREFIX\tQUOTA\tBYTES\tUSED")
		for _, q := range list.Quotas {
			limit, used := units.Size(q.Limit).String(), q.describe()
			if q.Each {
				limit += " each"
				used = q.qualify(fmt.Sprintf("%d of %d children at %d%% or more", q.NearLimit, q.Children, quotaNoticePercent), "")
			}
			fmt.Fprintf(table, "%s\t%s\t%d\t%s\n", connect.Printable(q.Prefix), limit, q.Used, used)
		}
		return table.Flush()
	})
	return cmd
}
