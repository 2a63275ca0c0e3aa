package admincmd

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/cli"
	"trivet/internal/atomicfile"
	"trivet/internal/textfile"
	"trivet/raftnode"
)

// NewRecover returns the recover command.
func NewRecover() *cobra.Command {
	var data, peersFile string
	var yes bool
	cmd := &cobra.Command{
		Use:   "recover --data DIR --peers FILE",
		Short: "Recover a cluster after permanent loss of quorum",
		Long: `Start a new cluster from a surviving member's data directory. Use this only if a
majority of the voters have permanently lost their data. If a quorum can be
restarted, do that instead. To replace a single member, use trivet cluster
remove and serve --join.

FILE lists the new voters, one ID=HOST:PORT per line or as JSON:
[{"id":"n1","peer":"10.0.0.1:7171"}]. Preferably list only this member, start
it, and join the others with empty data directories. If several survive, choose
the one whose log has the highest term, then the highest index.

The member must be stopped. Acknowledged writes that never reached it are lost,
and unacknowledged writes in its log may be committed. The new cluster has a new
ID and rejects members of the old one.`,
		Example: `  echo n3=10.0.0.3:7171 > peers
  trivet recover --data /var/lib/trivet --peers peers
  trivet serve --id n3 --data /var/lib/trivet --peer 10.0.0.3:7171 …`,
		Args: cli.Takes(0, 0),
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&data, "data", "", "data directory of the surviving member")
	flags.StringVar(&peersFile, "peers", "", "file that lists the new cluster's voters, including this member")
	flags.BoolVar(&yes, "yes", false, "do not ask for confirmation")
	cli.NeedValues(cmd, "data", "peers")
	for _, name := range []string{"data", "peers"} {
		// This fails only if there is no such flag.
		_ = cmd.MarkFlagRequired(name)
	}
	_ = cmd.MarkFlagDirname("data")
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, _ []string) error {
		peers, err := readPeers(peersFile)
		if err != nil {
			return err
		}
		if _, err := os.Stat(data); err != nil { // recover must not create the directory
			return err
		}
		out := cmd.OutOrStdout()
		begun := false
		done, err := raftnode.Recover(data, peers, slog.New(slog.DiscardHandler), func(r raftnode.Recovery) (err error) {
			defer func() { begun = err == nil }()
			printRecovery(out, r)
			if yes {
				return nil
			}
			return cli.Ask(cmd, fmt.Sprintf("Start a new cluster from %s?", data),
				"recover detaches the member from its cluster: pass --yes to confirm", "nothing was changed")
		})
		// Recovery often runs as root, so restore file ownership even after a failure. Leave the directory
		// alone if recovery never started: it may not be a data directory.
		if begun {
			err = errors.Join(err, atomicfile.InheritOwnerAll(data))
		}
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(out, "recovered: start %s, then join the others with empty data directories\n", done.ID)
		return err
	})
	return cmd
}

func printRecovery(out io.Writer, r raftnode.Recovery) {
	fmt.Fprintf(out, "member %s of cluster %s: revision %d, %d keys; its log ends at entry %d of term %d\n",
		r.ID, r.Cluster, r.Revision, r.Keys, r.LastIndex, r.LastTerm)
	if r.Lost != "" {
		fmt.Fprintf(out, "WRITES MAY BE LOST: %s; whatever followed entry %d is gone\n", r.Lost, r.LastIndex)
	}
	fmt.Fprintf(out, "previous members:")
	for _, m := range r.Before {
		role := ""
		if !m.Voter {
			role = " (replica)"
		}
		fmt.Fprintf(out, " %s=%s%s", m.ID, m.Peer, role)
	}
	fmt.Fprintf(out, "\nvoters of the new cluster %s:", r.NewCluster)
	for _, p := range r.After {
		fmt.Fprintf(out, " %s=%s", p.ID, p.Addr)
	}
	fmt.Fprintln(out)
}

// maxPeersFile is the largest file with a list of members.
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
