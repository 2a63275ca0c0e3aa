package admincmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/apijson"
	"trivet/raftnode"
)

// NewStatus returns the status command.
func NewStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show member health",
		Long: `Show the status of every endpoint and of all members that they report.

  HEALTH    ok; not ready (cannot serve now); failed (stopped serving after a
            fatal error); refused (rejected the request or token); unreachable.
            Reasons are printed below the table.
  APPLIED   index of the last applied log entry
  LAG       committed entries not yet applied
  REVISION  revision of the member's data; KEYS and BYTES give its size

On a terminal, or if the exit status is 1, a line on standard error says whether
the cluster has a healthy quorum, which is a majority of ready voters, and how
many more may fail. With --json, this is the field "quorum". It is unknown, and
null, if no cluster or several respond.

The exit status is 1 if a voter is unreachable or has failed, if there is a
split brain, or if a member of a cluster that was recovered or restored
elsewhere is still running. It is 3 if no member responds.`,
		Example: `  trivet status
  trivet status --json | jq '.nodes[] | select(.health != "ok")'`,
		Args: cli.Takes(0, 0),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, _ []string) error {
		if err := f.Check(); err != nil {
			return err
		}
		endpoints, err := f.URLs()
		if err != nil {
			return err
		}
		ctx, stop := connect.Interruptible(cmd.Context())
		defer stop()
		ctx, cancel := context.WithTimeout(ctx, f.Timeout)
		defer cancel()
		s := fetchClusterStatus(ctx, connect.NewRawClient(f.Credentials), endpoints, f.Timeout)
		wrong := strings.Trim(cmp.Or(s.leftBehind(), s.splitBrain())+"; "+s.describeDownVoters(), "; ")
		stderr, isFile := cmd.ErrOrStderr().(*os.File)
		if q := s.quorum(); f.JSON {
			err = json.NewEncoder(cmd.OutOrStdout()).Encode(struct {
				clusterStatus
				Quorum *apijson.Quorum `json:"quorum"`
			}{s, q})
		} else if err = s.print(cmd.OutOrStdout()); err == nil && q != nil && (wrong != "" || isFile && cli.IsTerminal(stderr)) {
			fmt.Fprintln(cmd.ErrOrStderr(), q) // scripts read a healthy cluster's output as one member per line, also with 2>&1
		}
		if err == nil && !slices.ContainsFunc(s.Nodes, func(n nodeRow) bool { return n.Status != nil }) {
			// The table has already shown the reasons.
			if slices.ContainsFunc(s.Nodes, func(n nodeRow) bool { return n.Health != healthUnreachable }) {
				return cli.Failf(cli.ExitUnserved, "no member returned its status")
			}
			return cli.Failf(cli.ExitUnserved, "unavailable: no member responded")
		}
		if err == nil && wrong != "" {
			return cli.Failf(cli.ExitNo, "%s", wrong)
		}
		return err
	})
	return cmd
}

// clusterStatus is the output of status.
type clusterStatus struct {
	Nodes []nodeRow `json:"nodes"`

	members []member // the member lists of all clusters that responded
}

// nodeRow is one member's row in the output of trivet status. Status is nil if the member did not return its
// status.
type nodeRow struct {
	Endpoint string `json:"endpoint"`
	// Node is the member's ID, "" if it is unknown.
	Node    string              `json:"node"`
	Health  string              `json:"health"`
	Reasons []string            `json:"reasons,omitempty"`
	Lag     uint64              `json:"lag"`
	Status  *connect.NodeStatus `json:"status"`

	member *member // nil if the row matches no entry of a member list
	err    error   // why Status is nil, if the member was asked
}

// The values of nodeRow.Health.
const (
	healthOK          = "ok"
	healthNotReady    = "not ready"
	healthFailed      = "failed"
	healthRefused     = "refused"
	healthUnreachable = "unreachable"
)

// fetchClusterStatus collects the status of the endpoints, and then of any other members that they list.
func fetchClusterStatus(ctx context.Context, c *connect.RawClient, endpoints []string, timeout time.Duration) clusterStatus {
	var s clusterStatus
	// A hung endpoint must leave time to query the other members.
	first, cancel := context.WithTimeout(ctx, timeout/2)
	s.Nodes = fetchStatuses(first, c, endpoints)
	cancel()
	var more []string
	var unaddressed []nodeRow
	members := fetchMembers(ctx, c, s.Nodes)
	s.members = members
	for i := range members {
		m := &members[i]
		known := slices.ContainsFunc(s.Nodes, func(n nodeRow) bool {
			return n.Endpoint == m.API || n.Node == m.ID && n.cluster() == m.cluster
		})
		switch {
		case known:
		case m.API != "":
			more = append(more, m.API)
		default:
			unaddressed = append(unaddressed, nodeRow{Node: m.ID, Health: healthUnreachable, member: m, Reasons: []string{noAddress(s.Nodes, members)}})
		}
	}
	s.Nodes = append(append(s.Nodes, fetchStatuses(ctx, c, more)...), unaddressed...)

	// Two URLs of the same member get one row.
	seen := map[[2]string]bool{}
	s.Nodes = slices.DeleteFunc(s.Nodes, func(n nodeRow) bool {
		name := [2]string{n.cluster(), n.Node}
		again := n.Node != "" && seen[name]
		seen[name] = true
		return again
	})
	committed := map[string]uint64{} // highest commit index, by cluster ID
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if n.Status != nil {
			committed[n.cluster()] = max(committed[n.cluster()], n.Status.CommitIndex)
		}
		for j := range members {
			m := &members[j]
			if n.Status != nil && m.ID == n.Node && m.cluster == n.cluster() || n.Status == nil && m.API != "" && m.API == n.Endpoint {
				n.Node, n.member = m.ID, m
			}
		}
	}
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.Status != nil {
			most := committed[n.cluster()]
			n.Lag = most - min(most, n.Status.AppliedIndex)
		}
	}
	slices.SortStableFunc(s.Nodes, func(a, b nodeRow) int { return strings.Compare(a.name(), b.name()) })
	return s
}

// noAddress returns the reason to show for a member whose API address is unknown. It names the endpoints that
// returned no status and match no listed member, because one of them may be this member.
func noAddress(asked []nodeRow, members []member) string {
	var silent []string
	for _, n := range asked {
		if n.Status == nil && !slices.ContainsFunc(members, func(m member) bool { return m.API == n.Endpoint }) {
			silent = append(silent, n.Endpoint)
		}
	}
	if len(silent) == 0 {
		return "its API address is unknown; start it, or add it to --endpoints if it is running"
	}
	return "its API address is unknown, but may be " + strings.Join(silent, " or ") + "; start it, or add it to --endpoints if it is running elsewhere"
}

// fetchStatuses queries the endpoints concurrently, and returns one row for each.
func fetchStatuses(ctx context.Context, c *connect.RawClient, endpoints []string) []nodeRow {
	rows := make([]nodeRow, len(endpoints))
	var wg sync.WaitGroup
	for i, endpoint := range endpoints {
		wg.Go(func() {
			rows[i] = nodeRow{Endpoint: endpoint}
			a, err := c.Ask(ctx, endpoint)
			if err != nil {
				rows[i].err = err
				rows[i].Health, rows[i].Reasons = healthUnreachable, []string{err.Error()}
				switch refusal, refused := errors.AsType[*connect.Problem](err); {
				case len(a.Reasons) > 0 && (errors.Is(err, connect.ErrNoResponse) || refused && refusal.Retryable):
					rows[i].Health, rows[i].Reasons = healthNotReady, a.Reasons
				case refused:
					rows[i].Health = healthRefused
				}
				return
			}
			rows[i].Node, rows[i].Status = a.Node, &a.NodeStatus
			switch {
			case a.Failed != "":
				rows[i].Health, rows[i].Reasons = healthFailed, []string{a.Failed}
			case !a.Ready:
				rows[i].Health, rows[i].Reasons = healthNotReady, a.Reasons
			default:
				rows[i].Health = healthOK
			}
		})
	}
	wg.Wait()
	return rows
}

// memberList is the response to GET /v1/cluster.
type memberList struct {
	Members []member `json:"members"`
}

// member is a member in the response to GET /v1/cluster.
type member struct {
	apijson.Member
	cluster string
}

// fetchMembers fetches the member list from one member after another, until the API addresses of all members
// are known. Lists are merged per cluster, because the endpoints may belong to several.
func fetchMembers(ctx context.Context, c *connect.RawClient, nodes []nodeRow) []member {
	var all []member
	complete := map[string]bool{} // by cluster ID: whether all API addresses are known
	for _, n := range nodes {
		var cluster memberList
		if n.Status == nil || complete[n.cluster()] || c.GetJSON(ctx, n.Endpoint+"/v1/cluster", &cluster, 200) != nil {
			continue
		}
		complete[n.cluster()] = true
		for _, m := range cluster.Members {
			m.cluster = n.cluster()
			i := slices.IndexFunc(all, func(o member) bool { return o.ID == m.ID && o.cluster == m.cluster })
			if i < 0 {
				i, all = len(all), append(all, m)
			} else if all[i].API == "" {
				all[i] = m
			}
			complete[n.cluster()] = complete[n.cluster()] && all[i].API != ""
		}
	}
	return all
}

// cluster returns the ID of the member's cluster, or "" if the member returned no status or has not
// bootstrapped.
func (n nodeRow) cluster() string {
	if n.Status == nil {
		return ""
	}
	return n.Status.Cluster
}

// isFormer reports whether any member in s says that its own cluster was recovered or restored from the given
// cluster.
func (s clusterStatus) isFormer(cluster string) bool {
	return slices.ContainsFunc(s.Nodes, func(n nodeRow) bool { return n.Status != nil && slices.Contains(n.Status.RecoveredFrom, cluster) })
}

// leftBehind returns advice about running members of a former cluster (isFormer), or "" if there are none.
func (s clusterStatus) leftBehind() string {
	var names []string
	for _, n := range s.Nodes {
		if s.isFormer(n.cluster()) {
			names = append(names, n.name()+" at "+n.Endpoint)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "stop " + strings.Join(names, ", ") + ", left behind by trivet recover or restore, and start no other member of the old cluster: a quorum of them would accept writes that the new cluster never sees"
}

// splitBrain describes the evidence that two copies of a cluster are running, or returns "" if there is none.
func (s clusterStatus) splitBrain() string {
	const remedy = "; both may accept writes, so stop the one that should not exist"
	for _, a := range s.Nodes {
		if a.cluster() == "" {
			continue
		}
		if a.Status.Twins != "" {
			return fmt.Sprintf("split brain: %s of cluster %s is in contact with %s%s", a.name(), a.cluster(), a.Status.Twins, remedy)
		}
		for _, b := range s.Nodes {
			switch {
			case a.Endpoint == b.Endpoint || !raftnode.SameOrigin(a.cluster(), b.cluster()):
			case a.cluster() != b.cluster():
				return fmt.Sprintf("split brain: %s is in cluster %s and %s in cluster %s, which have the same initial members%s", a.name(), a.cluster(), b.name(), b.cluster(), remedy)
			case a.Status.Role == "leader" && b.Status.Role == "leader": // copies of the data directories have the same ID
				return fmt.Sprintf("split brain, unless leadership is just changing: %s and %s both claim to lead cluster %s%s", a.name(), b.name(), a.cluster(), remedy)
			}
		}
	}
	return ""
}

// describeDownVoters describes the voters that are down and their effect on quorum, the voters whose API is
// unreachable from here, and the members that have not bootstrapped. It returns "" if there are none.
func (s clusterStatus) describeDownVoters() string {
	var notes []string
	for _, n := range s.Nodes {
		if n.Status != nil && n.cluster() == "" {
			notes = append(notes, n.name()+" has not bootstrapped: all initial members must be running")
		}
	}
	voters, healthy, gone := map[string]int{}, map[string]int{}, map[string][]string{}
	for _, n := range s.Nodes {
		if m := n.member; m != nil && m.Role == "voter" && !s.isFormer(m.cluster) { // a former cluster's voters must stay down
			voters[m.cluster]++
			switch {
			case n.Health == healthOK:
				healthy[m.cluster]++
			case n.Health == healthUnreachable && m.Healthy:
				notes = append(notes, n.name()+" is running, but its API is unreachable from here")
			case n.Health == healthUnreachable, n.Health == healthFailed:
				gone[m.cluster] = append(gone[m.cluster], n.name())
			}
		}
	}
	for _, cluster := range slices.Sorted(maps.Keys(gone)) {
		all, lost := voters[cluster], len(gone[cluster])
		verb, it := "is", "it"
		if lost > 1 {
			verb, it = "are", "them"
		}
		what := "the cluster can tolerate another failure"
		switch left := all - lost; {
		case left <= all/2:
			what = "quorum is lost and writes are unavailable: start " + it + " again, or see trivet recover"
		case healthy[cluster] == 0:
			what = "no remaining voter is ready, so there may be no quorum"
		case left-1 <= all/2:
			what = "one more failure would lose quorum: start " + it + " again, or replace " + it
		}
		notes = append(notes, fmt.Sprintf("of %d voters, %d %s down (%s): %s", all, lost, verb, strings.Join(gone[cluster], ", "), what))
	}
	return strings.Join(notes, "; ")
}

// name returns the name of the row: the member's ID, or its address if the ID is unknown.
func (n nodeRow) name() string {
	if n.Node == "" {
		return n.Endpoint
	}
	return n.Node
}

// print prints the table, followed by the reasons why members are not ok and by other notes, such as resource
// shortages.
func (s clusterStatus) print(out io.Writer) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NODE\tROLE\tHEALTH\tTERM\tAPPLIED\tLAG\tREVISION\tKEYS\tBYTES\tVERSION")
	for _, n := range s.Nodes {
		if st := n.Status; st != nil {
			fmt.Fprintf(table, "%s\t%s\t%s\t%d\t%d\t%d\t%d\t%d\t%d\t%s\n",
				n.name(), st.Role, n.Health, st.Term, st.AppliedIndex, n.Lag, st.Revision, st.Keys, st.Bytes, st.Version)
		} else {
			version := "-"
			if n.member != nil && n.member.Version != "" {
				version = n.member.Version
			}
			fmt.Fprintf(table, "%s\t-\t%s\t-\t-\t-\t-\t-\t-\t%s\n", n.name(), n.Health, version)
		}
	}
	if err := table.Flush(); err != nil {
		return err
	}
	for _, n := range s.Nodes {
		if len(n.Reasons) > 0 {
			if _, err := fmt.Fprintf(out, "%s: %s: %s\n", n.name(), n.Health, strings.Join(n.Reasons, "; ")); err != nil {
				return err
			}
		}
	}
	if _, err := io.WriteString(out, s.shortages()+s.heavyUsers()); err != nil {
		return err
	}
	for _, n := range s.Nodes {
		if n.Status != nil && n.Status.HoldLevel != 0 && n.Health == healthOK { // a member that is not ready may not have applied the finalize yet
			if _, err := fmt.Fprintf(out, "%s: holds feature level %d until trivet cluster finalize\n", n.name(), n.Status.HoldLevel); err != nil {
				return err
			}
		}
	}
	if several := s.describeMultipleClusters(); several != "" {
		_, err := fmt.Fprintln(out, several)
		return err
	}
	return nil
}

// describeMultipleClusters lists the members by cluster, or returns "" if there are fewer than two clusters.
// Several clusters appear if, for example, an endpoint belongs to another cluster or a member was left out of a
// recovery.
func (s clusterStatus) describeMultipleClusters() string {
	var clusters []string
	nodes := map[string][]string{}
	for _, n := range s.Nodes {
		if id := n.cluster(); id != "" {
			if nodes[id] == nil {
				clusters = append(clusters, id)
			}
			nodes[id] = append(nodes[id], n.name())
		}
	}
	if len(clusters) < 2 {
		return ""
	}
	for i, id := range clusters {
		clusters[i] = id + ": " + strings.Join(nodes[id], ", ")
	}
	return fmt.Sprintf("these are members of %d clusters: %s", len(clusters), strings.Join(clusters, "; "))
}
