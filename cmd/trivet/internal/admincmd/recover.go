package admincmd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/cli"
	"trivet/internal/apijson"
	"trivet/internal/atomicfile"
	"trivet/internal/memlimit"
	"trivet/internal/textfile"
	"trivet/raftnode"
)

// recoverySource holds the flags that select the state of a stopped member.
type recoverySource struct {
	data       string
	stopBefore uint64
}

func (s *recoverySource) addFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&s.data, "data", "", "data directory of the surviving member")
	flags.Uint64Var(&s.stopBefore, "stop-before", 0, "leave out the log entry with this `index` and all later ones")
	cli.NotFromEnv(cmd, "stop-before")
	cli.NeedValues(cmd, "data")
	// The Mark calls fail only if the flag does not exist.
	_ = cmd.MarkFlagRequired("data")
	_ = cmd.MarkFlagDirname("data")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if flags.Changed("stop-before") && s.stopBefore == 0 { // RecoverOptions would take 0 to mean "keep the whole log"
			return cli.Failf(cli.ExitUsage, "--stop-before: log entries start at 1: pass the index of an entry, or omit the flag to keep the whole log")
		}
		return nil
	}
}

func (s *recoverySource) options() raftnode.RecoverOptions {
	return raftnode.RecoverOptions{StopBefore: s.stopBefore, MemoryBytes: memlimit.Own()}
}

// NewRecover returns the recover command.
func NewRecover() *cobra.Command {
	var source recoverySource
	var peersFile string
	var yes, asJSON bool
	cmd := &cobra.Command{
		Use:   "recover --data DIR --peers FILE",
		Short: "Recover a cluster after permanent loss of quorum",
		Long: `Start a new cluster from a surviving member's data directory. Use this if a
majority of the voters have permanently lost their data. If a quorum can be
restarted, do that instead. To replace a single member, use trivet cluster
replace, or in an unsecured cluster, cluster remove and serve --join.

FILE lists the new voters, one ID=HOST:PORT per line or as JSON:
[{"id":"n1","peer":"10.0.0.1:7171"}]. Preferably list only this member, start
it, check it with trivet status, and join the others with empty data
directories. If several survive, choose the one whose log has the highest term,
then the highest index.

The member must be stopped. Acknowledged writes that never reached it are lost,
and unacknowledged writes in its log may be committed. The new cluster has a new
ID and rejects members of the old one.

If every member panics at the same log entry, copy the data directory, and pass
the entry's index to --stop-before. What that discards is shown first.

With --json, the text goes to standard error. The field "outcome" is recovered,
unconfirmed, empty or failed, and "member" describes the data that was found.`,
		Example: `  echo n3=10.0.0.3:7171 > peers
  trivet recover --data /var/lib/trivet --peers peers
  trivet serve --id n3 --data /var/lib/trivet --peer 10.0.0.3:7171 …`,
		Args: cli.Takes(0, 0),
	}
	cmd.AddCommand(newRecoverExport())
	source.addFlags(cmd)
	flags := cmd.Flags()
	flags.StringVar(&peersFile, "peers", "", "file that lists the new cluster's voters, including this member")
	flags.BoolVar(&yes, "yes", false, "do not ask for confirmation")
	flags.BoolVar(&asJSON, "json", false, "print the result as JSON")
	cli.NeedValues(cmd, "peers")
	_ = cmd.MarkFlagRequired("peers") // fails only if there is no such flag
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, _ []string) error {
		peers, err := readPeers(peersFile)
		if err != nil {
			return err
		}
		if !asJSON {
			_, err := source.recover(cmd, cmd.OutOrStdout(), peers, yes)
			return err
		}
		result, err := source.recover(cmd, cmd.ErrOrStderr(), peers, yes)
		return cmp.Or(err, json.NewEncoder(cmd.OutOrStdout()).Encode(result))
	})
	return cmd
}

// recover recovers the data directory, and explains that on out. The result is valid even if there is an error.
func (s *recoverySource) recover(cmd *cobra.Command, out io.Writer, peers []raftnode.Peer, yes bool) (apijson.Recovery, error) {
	result := apijson.Recovery{Outcome: apijson.RecoveryFailed}
	if _, err := os.Stat(s.data); err != nil { // recover must not create the directory
		if errors.Is(err, fs.ErrNotExist) {
			result.Outcome = apijson.RecoveryEmpty
		}
		return result, err
	}
	begun := false
	done, err := raftnode.RecoverWith(s.data, peers, s.options(), func(r raftnode.Recovery) (err error) {
		defer func() { begun = err == nil }()
		result.Member = &apijson.Survivor{
			ID: r.ID, Cluster: r.Cluster, Revision: r.Revision, Keys: r.Keys, LastIndex: r.LastIndex, LastTerm: r.LastTerm, Lost: r.Lost,
		}
		printRecovery(out, r)
		if yes {
			return nil
		}
		return cli.Ask(cmd, fmt.Sprintf("Start a new cluster from %s?", s.data),
			"recover detaches the member from its cluster: pass --yes to confirm", "nothing was changed")
	})
	switch {
	case begun:
		// Recovery often runs as root, so restore file ownership even after a failure. Leave the directory
		// alone if recovery never started: it may not be a data directory.
		err = errors.Join(err, atomicfile.InheritOwnerAll(s.data))
	case result.Member != nil:
		result.Outcome = apijson.RecoveryUnconfirmed
	case errors.Is(err, raftnode.ErrNothingToRecover):
		result.Outcome = apijson.RecoveryEmpty
	}
	if err != nil {
		return result, err
	}
	result.Outcome = apijson.RecoveryDone
	next := "check it with trivet status, then join the others with empty data directories"
	if len(done.After) > 1 {
		next = fmt.Sprintf("and recover and start the other listed voters with the same file; if their data is lost, repeat this command with only %s in it", done.ID)
	}
	_, err = fmt.Fprintf(out, "recovered: start %s, %s\n", done.ID, next)
	return result, err
}

// printReplayed describes the state recovered from the data directory, and any log entries that are lost or
// discarded.
func printReplayed(out io.Writer, r raftnode.Recovery) {
	log := "its log"
	if r.Discarded != nil {
		log = "the log that is kept"
	}
	fmt.Fprintf(out, "member %s of cluster %s: revision %d, %d keys; %s ends at entry %d of term %d\n",
		r.ID, r.Cluster, r.Revision, r.Keys, log, r.LastIndex, r.LastTerm)
	if r.Lost != "" {
		fmt.Fprintf(out, "WRITES MAY BE LOST: %s; whatever followed entry %d is gone\n", r.Lost, r.LastIndex)
	}
	if r.Discarded != nil {
		printDiscarded(out, r.Discarded)
	}
}

func printDiscarded(out io.Writer, d *raftnode.Discarded) {
	var counts []string
	for _, kind := range slices.Sorted(maps.Keys(d.Counts)) {
		counts = append(counts, fmt.Sprint(d.Counts[kind], " ", kind))
	}
	fmt.Fprintf(out, "DISCARDING log entries %d to %d: %s\n", d.FirstIndex, d.LastIndex, cmp.Or(strings.Join(counts, ", "), "no commands"))
	for _, command := range d.FirstEntry {
		fmt.Fprintf(out, "  entry %d: %s\n", d.FirstIndex, command)
	}
	fmt.Fprintf(out, "if any member has applied entry %d, these may include acknowledged writes\n", d.FirstIndex)
}

func printRecovery(out io.Writer, r raftnode.Recovery) {
	printReplayed(out, r)
	fmt.Fprintf(out, "previous members:")
	for _, m := range r.Before {
		role := ""
		if m.Replica {
			role = " (replica)"
		}
		fmt.Fprintf(out, " %s=%s%s", m.ID, m.Addr, role)
	}
	fmt.Fprintf(out, "\nvoters of the new cluster %s:", r.NewCluster)
	for _, p := range r.After {
		fmt.Fprintf(out, " %s=%s", p.ID, p.Addr)
	}
	fmt.Fprintln(out)
	if voters := len(r.After); voters > 1 {
		fmt.Fprintf(out, "NO QUORUM until %d of these %d are recovered from identical logs: do not list members that have lost their data\n", voters/2+1, voters)
	}
}

// maxPeersFile is the size limit of the --peers file, in bytes.
const maxPeersFile = 1 << 20

// readPeers reads a list of members, as lines of ID=HOST:PORT or as JSON.
func readPeers(path string) ([]raftnode.Peer, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("--peers: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxPeersFile+1))
	if err == nil && len(b) > maxPeersFile {
		err = errors.New("the file is too large for a member list")
	}
	if err != nil {
		return nil, fmt.Errorf("--peers: %s: %w", path, err)
	}
	if b, err = textfile.Decode(b); err != nil {
		return nil, fmt.Errorf("--peers: %s: %w", path, err)
	}
	peers, err := parsePeers(b)
	if err != nil {
		return nil, fmt.Errorf("--peers: %s: %s", path, strings.TrimPrefix(err.Error(), "initial cluster: "))
	}
	return peers, nil
}

func parsePeers(b []byte) ([]raftnode.Peer, error) {
	var parts []string
	if text := bytes.TrimSpace(b); len(text) > 0 && text[0] == '[' {
		var list []struct{ ID, Peer string }
		d := json.NewDecoder(bytes.NewReader(text))
		d.DisallowUnknownFields()
		if err := d.Decode(&list); err != nil {
			return nil, err
		}
		for _, p := range list {
			parts = append(parts, p.ID+"="+p.Peer)
		}
	} else {
		for line := range strings.Lines(string(b)) {
			if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
				parts = append(parts, line)
			}
		}
	}
	if len(parts) == 0 {
		return nil, errors.New("the file lists no members")
	}
	return raftnode.ParseInitialCluster(strings.Join(parts, ","))
}
