package haproxy

import (
	"bytes"
	"os"
	"slices"
	"strings"

	"trivet/internal/atomicfile"
)

// processesComment starts the state file's list of HAProxy processes. From it, a restarted Follower
// learns which former processes may still have requests.
const processesComment = "# processes:"

// writeFile atomically replaces a file. It is world-readable, because HAProxy may run as another user.
func writeFile(path string, content []byte) error {
	return atomicfile.Write(path, content, atomicfile.Options{Mode: 0o644})
}

// saveMap writes the pool's map file if it has changed.
func (p *followed) saveMap() error {
	if p.mapFile == "" {
		return nil
	}
	file := p.wanted.file()
	if p.saved != nil && bytes.Equal(file, p.saved) {
		return nil
	}
	if err := writeFile(p.mapFile, file); err != nil {
		return err
	}
	p.saved = append([]byte{}, file...)
	return nil
}

// saveState writes the state file if it has changed. The file lists only slots, because the saved state of any
// other server would override that server's configuration.
func (f *Follower) saveState() error {
	if f.StateFile == "" {
		return nil
	}
	var file, stable strings.Builder
	file.WriteString("1\n# " + strings.Join(f.states.columns, " ") + "\n" + processesComment + f.processes.list() + "\n")
	stable.WriteString(file.String())
	for _, row := range f.states.rows {
		if !f.isSlot(row) {
			continue
		}
		row.words = slices.Clone(row.words)
		file.WriteString(strings.Join(row.words, " ") + "\n")
		for _, volatile := range []string{"srv_time_since_last_change", "srv_check_state", "srv_check_result"} {
			row.set(volatile, "")
		}
		stable.WriteString(strings.Join(row.words, " ") + "\n")
	}
	if stable.String() == f.saved {
		return nil
	}
	if err := writeFile(f.StateFile, []byte(file.String())); err != nil {
		return err
	}
	f.saved = stable.String()
	return nil
}

// isSlot reports whether a server is a slot of this Follower, or of another that shares the state
// file.
func (f *Follower) isSlot(row stateRow) bool {
	if row.get("srv_fqdn") == slotHost {
		return true
	}
	return slices.ContainsFunc(f.followed, func(p *followed) bool {
		_, ok := slotNumber(row.get("srv_name"), p.Prefix)
		return ok && row.get("be_name") == p.Name
	})
}

// savedProcesses returns the HAProxy processes that a state file lists.
func savedProcesses(path string) []string {
	content, _ := os.ReadFile(path) // a missing file lists no processes
	_, rest, _ := strings.Cut(string(content), processesComment)
	list, _, _ := strings.Cut(rest, "\n")
	return strings.Fields(list)
}
