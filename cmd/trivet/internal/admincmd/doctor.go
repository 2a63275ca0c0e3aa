package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/doctor"
	"trivet/internal/sizing"
	"trivet/internal/units"
)

// NewDoctor returns the doctor command.
func NewDoctor() *cobra.Command {
	var data string
	var snapshotBytes units.Size
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Diagnose host and cluster problems",
		Long: `Check this host and the cluster. Each finding shows a measurement, its threshold
and, if needed, a remedy.

  host      fsync latency, free space, resource pressure, and limits on CPU,
            memory and open files
  cluster   health, capacity, versions, connectivity, latency, clock skew, and
            certificates and tokens that expire soon

The disk checks use --data (TRIVET_DATA), which need not be initialized. Run
this command as the member's user.

The exit status is 1 if any finding needs attention.`,
		Example: `  trivet doctor --data /var/lib/trivet
  trivet doctor --json | jq '.[] | select(.level != "ok")'`,
		Args: cli.Takes(0, 0),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.Flags().StringVar(&data, "data", "", "existing or planned data directory on this host")
	cmd.Flags().Var(&snapshotBytes, "snapshot-bytes", "the member's --snapshot-bytes, if it is set")
	_ = cmd.MarkFlagDirname("data")
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, _ []string) error {
		findings, err := examine(cmd, f, data, int64(snapshotBytes))
		if err != nil {
			return err
		}
		if f.JSON {
			err = connect.NewJSON(cmd.OutOrStdout()).Encode(findings)
		} else {
			err = printFindings(cmd.OutOrStdout(), findings)
		}
		todo := 0
		for _, f := range findings {
			if f.Level == doctor.Warning || f.Level == doctor.Problem {
				todo++
			}
		}
		if err == nil && todo > 0 {
			return cli.Failf(cli.ExitNo, "%d of %d findings need attention", todo, len(findings))
		}
		return err
	})
	return cmd
}

// examine runs the host and cluster checks. The fsync benchmark runs concurrently with the cluster checks.
func examine(cmd *cobra.Command, f *connect.Flags, data string, snapshotBytes int64) ([]doctor.Finding, error) {
	ctx, stop := connect.Interruptible(cmd.Context())
	defer stop()
	var disk, cluster []doctor.Finding
	var held doctor.Data
	var both sync.WaitGroup
	if data != "" {
		both.Go(func() { disk = []doctor.Finding{doctor.Syncs(data)} })
	}
	err := f.Check()
	var endpoints []string
	if err == nil {
		endpoints, err = f.URLs()
	}
	if err != nil && !errors.Is(err, connect.ErrNoLocalCluster) {
		return nil, err
	}
	both.Go(func() { cluster, held = examineCluster(ctx, connect.NewRawClient(f.Credentials), endpoints, f.Timeout) })
	both.Wait()
	if data == "" {
		disk = []doctor.Finding{{What: "disk", Level: doctor.Skipped, Found: "not examined", Remedy: "specify the data directory: --data DIR"}}
	} else {
		disk = append(disk, doctor.Space(data, held.LiveBytes, snapshotBytes)...)
	}
	return slices.Concat(disk, doctor.Host(data, held), cluster), nil
}

func printFindings(out io.Writer, findings []doctor.Finding) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, f := range findings {
		fmt.Fprintf(table, "%s\t%s\t%s\n", f.Level, f.What, f.Found)
		if f.Remedy != "" {
			fmt.Fprintf(table, "\t\t→ %s\n", f.Remedy)
		}
	}
	return table.Flush()
}

// examineCluster returns the cluster's findings, and the data size of the largest member.
func examineCluster(ctx context.Context, c *connect.RawClient, endpoints []string, timeout time.Duration) (findings []doctor.Finding, held doctor.Data) {
	asking, cancel := context.WithTimeout(ctx, timeout)
	s := fetchClusterStatus(asking, c, endpoints, timeout)
	cancel() // a hung member uses up this timeout, so later checks get their own
	var versions, leaders []string
	var members []*member
	var quota, memory, disk uint64
	for _, n := range s.Nodes {
		if st := n.Status; st != nil {
			if quota = sizing.Least(quota, st.QuotaBytes); st.Bytes-st.EvictableBytes >= held.LiveBytes {
				held = doctor.Data{LiveBytes: st.Bytes - st.EvictableBytes, ReservedBytes: st.ReservedBytes}
			}
			versions = append(versions, st.Version)
			if st.Leader != "" {
				leaders = append(leaders, st.Leader)
			}
		}
		if n.member != nil {
			members = append(members, n.member)
			memory, disk = sizing.Least(memory, n.member.Resources.MemoryLimitBytes), sizing.Least(disk, n.member.Resources.DiskSizeBytes)
		}
	}
	if len(versions) == 0 {
		return explainNoStatus(s.Nodes), held
	}
	if split := s.splitBrain(); split != "" && s.leftBehind() == "" {
		return []doctor.Finding{{What: "cluster", Level: doctor.Problem, Found: split, Remedy: "save a snapshot of each, and check that the one to keep has a healthy quorum; then empty the data directories of the other and join its members to it"}}, held
	}
	if several := s.describeMultipleClusters(); several != "" { // the remaining checks assume a single cluster
		remedy := cmp.Or(s.leftBehind(), "list the members of only one cluster in --endpoints")
		return []doctor.Finding{{What: "cluster", Level: doctor.Problem, Found: several, Remedy: remedy}}, held
	}
	add := func(what, found string, bad bool, remedy string) {
		level := doctor.OK
		if !bad {
			remedy = ""
		} else if level = doctor.Warning; strings.HasPrefix(remedy, "!") {
			level, remedy = doctor.Problem, remedy[1:]
		}
		findings = append(findings, doctor.Finding{What: what, Level: level, Found: found, Remedy: remedy})
	}
	leaders = slices.Compact(slices.Sorted(slices.Values(leaders)))
	add("leader", cmp.Or(strings.Join(leaders, ", "), "none"), len(leaders) != 1, "!start a quorum of voters and check trivet status")
	var memories []uint64
	for _, m := range members {
		if m.Role == "voter" {
			memories = append(memories, m.Resources.MemoryLimitBytes)
		}
	}
	voters := len(memories)
	gone := s.describeDownVoters()
	add("voters", fmt.Sprintf("%d (should be an odd number, and all of them running)", voters), gone != "" || voters%2 == 0, strings.TrimPrefix(gone+"; ", "; ")+oddVoters(voters))
	for _, n := range s.Nodes {
		if n.Health == healthNotReady {
			add("readiness of "+n.name(), strings.Join(n.Reasons, "; "), true,
				"check its log, its CPU, memory and disk, and its connections to the other members; the list of symptoms in the manual has a remedy for each reason")
		}
		if low := n.lowDisk(); low != "" && n.member.Resources.DiskStalled {
			add("disk of "+n.name(), low, true, "!check its storage; the member continues by itself when the disk returns")
		} else if low != "" {
			add("disk of "+n.name(), low, true, "!free space, or use a larger disk")
		}
	}
	versions = slices.Compact(slices.Sorted(slices.Values(versions)))
	add("versions", strings.Join(versions, ", "), len(versions) > 1, "finish the upgrade: new features stay disabled until all members support them")
	if memory > 0 || disk >= sizing.MinDisk {
		findings = append(findings, doctor.Capacity(held, quota, memory, disk))
	}
	findings = append(findings, doctor.ExcessQuota(quota, memories)...)
	for _, n := range s.Nodes {
		if n.Health == healthOK {
			findings = append(findings, examineTokens(ctx, c, n.Endpoint, timeout)...)
			findings = append(findings, examineQuotas(ctx, c, n.Endpoint, timeout)...)
			break
		}
	}
	findings = append(findings, examineConnections(ctx, c, s.Nodes, timeout)...)
	return append(findings, examineAddresses(ctx, c, members)...), held
}

func oddVoters(voters int) string {
	if voters%2 == 1 {
		return "see trivet status"
	}
	return fmt.Sprintf("%d voters tolerate no more failures than %d: add one, or demote one (trivet cluster demote)", voters, voters-1)
}

// maxLANRoundTrip is the round-trip time above which the LAN timeouts are too short.
const maxLANRoundTrip = 10 * time.Millisecond

// examineAddresses checks each member's advertised addresses: whether both ports are reachable, whether the
// peer address is a loopback address while others are not, the round-trip time and the clock skew.
func examineAddresses(ctx context.Context, c *connect.RawClient, members []*member) []doctor.Finding {
	local := 0
	for _, m := range members {
		if isLoopbackAddress(m.Peer) {
			local++
		}
	}
	found := make([]doctor.Finding, len(members))
	var all sync.WaitGroup
	for i, m := range members {
		all.Go(func() {
			f := &found[i]
			f.What, f.Level = "member "+m.ID, doctor.OK
			trip, err := minConnectTime(ctx, m.Peer)
			api, _ := url.Parse(m.API)
			if err == nil && api != nil && api.Host != "" {
				_, err = minConnectTime(ctx, api.Host)
			}
			f.Found = fmt.Sprintf("%s and %s, round trip %v (at most %v)", m.Peer, m.API, trip.Round(time.Microsecond), maxLANRoundTrip)
			switch {
			case isLoopbackAddress(m.Peer) && local < len(members):
				f.Level, f.Remedy = doctor.Problem, "the member advertises a loopback address: set --advertise-peer to one that the others can reach"
			case err != nil:
				f.Level, f.Found, f.Remedy = doctor.Problem, err.Error(), "start the member, or allow this host to reach both of its ports"
			case trip > maxLANRoundTrip:
				f.Level, f.Remedy = doctor.Warning, "start all members with --timing wan, or reduce the latency between them"
			default:
				off, err := clockSkew(ctx, c, m.API)
				if err != nil {
					f.Level, f.Found, f.Remedy = doctor.Problem, m.API+": "+err.Error(), "check the member's log, and restart it if it is hung"
				} else if off.Abs() > maxClockSkew {
					f.Level, f.Found, f.Remedy = doctor.Warning, fmt.Sprintf("clock skew is %v (at most %v)", off, maxClockSkew), "synchronize the clocks with NTP: expires_at, run_at, certificates and logs depend on them"
				}
			}
		})
	}
	all.Wait()
	return found
}

// isLoopbackAddress reports whether the host of an address is localhost or a loopback address.
func isLoopbackAddress(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// minConnectTime opens three TCP connections to an address, and returns the shortest connect time.
func minConnectTime(ctx context.Context, address string) (shortest time.Duration, err error) {
	var d net.Dialer
	for range 3 {
		ctx, cancel := context.WithTimeout(ctx, connect.ResponseTimeout)
		began := time.Now()
		conn, err := d.DialContext(ctx, "tcp", address)
		took := time.Since(began)
		cancel()
		if err != nil {
			return 0, err
		}
		conn.Close()
		if shortest == 0 || took < shortest {
			shortest = took
		}
	}
	return shortest, nil
}

// maxClockSkew is the clock difference above which a member is reported. It must exceed the one-second
// resolution of the Date header.
const maxClockSkew = 3 * time.Second

// clockSkew returns how far the member's clock is ahead of ours, or 0 if unknown. The only error is
// ErrNoResponse.
func clockSkew(ctx context.Context, c *connect.RawClient, endpoint string) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, connect.ResponseTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, endpoint+"/livez", nil)
	if err != nil {
		return 0, nil // the member's address is not known yet
	}
	resp, err := c.HTTP.Do(req)
	if errors.Is(err, context.DeadlineExceeded) {
		return 0, connect.ErrNoResponse
	} else if err != nil {
		return 0, nil
	}
	resp.Body.Close()
	there, err := http.ParseTime(resp.Header.Get("Date"))
	if err != nil {
		return 0, nil
	}
	return time.Until(there).Round(time.Second), nil
}
